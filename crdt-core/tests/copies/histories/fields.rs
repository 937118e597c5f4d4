//! A document with each type and nesting, and the value that a set of writes must give for each target.

use std::borrow::Borrow;

use crdt_core::editor::JsonEditor;
use crdt_core::value::Resolve;
use crdt_core::view::Reset;
use crdt_core::{
    Crdt, DwFlag, EwFlag, GCounter, GSet, Json, List, LwwMap, LwwRegister, Max, Min, MvRegister, OrMap,
    OrSet, PnCounter, RankedRegister, ResolvedRegister, RwSet, Text,
};

#[derive(Clone, Crdt)]
pub(super) struct Root {
    record: Record,
    map: OrMap<u8, Record>,
    list: List<Record>,
    json: Json,
    grow: GCounter,
    values: MvRegister<u8>,
    ranked: RankedRegister<(u8, bool)>,
    resolved: ResolvedRegister<u8, Least>,
    most: Max<u8>,
    least: Min<u8>,
    enable_wins: EwFlag,
    disable_wins: DwFlag,
    kept: GSet<u8>,
    remove_wins: RwSet<u8>,
    settings: LwwMap<u8, u8>,
}

#[derive(Clone, Crdt)]
pub(super) struct Record {
    count: PnCounter,
    value: LwwRegister<u8>,
    set: OrSet<u8>,
    text: Text,
    items: List<LwwRegister<u8>>,
}

#[derive(Clone)]
pub(super) struct Least;

impl Resolve<u8> for Least {
    fn resolve(siblings: &[&u8]) -> u8 {
        **siblings.iter().min().expect("a resolver gets a value")
    }
}

/// The part of the document that a write changes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Target {
    Nested(Container, Field),
    Json(Field),
    GCounter,
    MvRegister,
    Ranked,
    Resolved,
    Max,
    Min,
    EnableWins,
    DisableWins,
    GSet,
    RemoveWins,
    Settings,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Container {
    Struct,
    Map,
    List,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Field {
    Count,
    Value,
    Set,
    Text,
    Items,
}

impl Target {
    pub(super) fn from_byte(byte: u8) -> Self {
        // Counters continue earlier entries, so they get more histories.
        let fields =
            [Field::Count, Field::Count, Field::Count, Field::Value, Field::Set, Field::Text, Field::Items];
        let others = [
            Self::GCounter,
            Self::MvRegister,
            Self::Ranked,
            Self::Resolved,
            Self::Max,
            Self::Min,
            Self::EnableWins,
            Self::DisableWins,
            Self::GSet,
            Self::RemoveWins,
            Self::Settings,
        ];
        let index = usize::from(byte / 5);
        let field = fields[index % fields.len()];
        match byte % 5 {
            0 => Self::Nested(Container::Struct, field),
            1 => Self::Nested(Container::Map, field),
            2 => Self::Nested(Container::List, field),
            3 => Self::Json(field),
            _ => others[index % others.len()],
        }
    }

    /// Creates the list item or the counter that all copies share.
    pub(super) fn prepare(self, root: &RootEditor<'_>) {
        if matches!(self, Self::Nested(Container::List, _)) {
            let _ = root.list.push();
        } else if self == Self::Json(Field::Count) {
            root.json.entry("count").and_then(|count| count.add(0)).expect("a free key");
        }
    }

    /// Makes the write with this number. Flags and the `RwSet` are switched on by even numbers.
    pub(super) fn write(self, root: &RootEditor<'_>, number: u8) {
        let is_on = number.is_multiple_of(2);
        match self {
            Self::Nested(home, field) => home.edit(root, |record| field.write(record, number)),
            Self::Json(field) => field.write_json(&root.json, number).expect("each key keeps its kind"),
            Self::GCounter => root.grow.add(u64::from(number) + 1),
            Self::MvRegister => root.values.set(number),
            Self::Ranked => root.ranked.set((number, true)),
            Self::Resolved => root.resolved.set(number),
            Self::Max => _ = root.most.raise(number),
            Self::Min => _ = root.least.lower(number),
            Self::EnableWins if is_on => root.enable_wins.enable(),
            Self::EnableWins => root.enable_wins.disable(),
            Self::DisableWins if is_on => root.disable_wins.enable(),
            Self::DisableWins => root.disable_wins.disable(),
            Self::GSet => _ = root.kept.insert(number),
            Self::RemoveWins if is_on => root.remove_wins.insert(0),
            Self::RemoveWins => _ = root.remove_wins.remove(&0),
            Self::Settings => root.settings.insert(0, number),
        }
    }

    /// Removes the content, or returns false if the target has no plain removal.
    pub(super) fn remove(self, root: &RootEditor<'_>) -> bool {
        match self {
            Self::Nested(Container::Map, _) => _ = root.map.remove(&0),
            Self::Nested(home, _) => home.edit(root, Record::reset),
            Self::Json(Field::Value) => _ = root.json.remove("value"),
            // The removal of the key would hide concurrent additions, as conflicts.
            Self::Json(Field::Count) => {
                root.json.entry("count").and_then(|count| count.set(0)).expect("a counter")
            }
            Self::GCounter => root.grow.reset(),
            Self::MvRegister => root.values.clear(),
            _ => return false,
        }
        true
    }

    /// Returns whether a removal of this target also removes the writes to `other`.
    pub(super) fn removes(self, other: Self) -> bool {
        match (self, other) {
            (Self::Nested(home, _), Self::Nested(other, _)) => home == other,
            _ => self == other,
        }
    }

    /// Returns whether a write replaces those that its copy has.
    pub(super) fn overwrites(self) -> bool {
        match self {
            Self::Nested(_, field) | Self::Json(field) => field == Field::Value,
            _ => !matches!(self, Self::GCounter | Self::Max | Self::Min | Self::GSet),
        }
    }

    /// Returns the content as sorted numbers. A counter at zero has none.
    pub(super) fn read(self, root: &Root) -> Vec<i128> {
        match self {
            Self::Nested(home, field) => home.read(root).map_or_else(Vec::new, |record| field.read(record)),
            Self::Json(field) => {
                root.json.get(field.key()).map_or_else(Vec::new, |json| field.read_json(json))
            }
            Self::GCounter => count(root.grow.value() as i128),
            Self::MvRegister => sorted(root.values.siblings()),
            Self::Ranked => sorted(root.ranked.get().map(|(number, _)| number)),
            Self::Resolved => sorted(root.resolved.get()),
            Self::Max => sorted(root.most.get()),
            Self::Min => sorted(root.least.get()),
            Self::EnableWins => count(root.enable_wins.is_enabled().into()),
            Self::DisableWins => count(root.disable_wins.is_enabled().into()),
            Self::GSet => sorted(root.kept.iter()),
            Self::RemoveWins => count(root.remove_wins.contains(&0).into()),
            Self::Settings => sorted(root.settings.get(&0)),
        }
    }

    /// Returns the result of [`read`](Self::read) for the ascending numbers of the writes that are not removed.
    pub(super) fn expected(self, live: &[u8]) -> Vec<i128> {
        let is_on = |number: &u8| number.is_multiple_of(2);
        match self {
            Self::Nested(_, Field::Count) | Self::Json(Field::Count) | Self::GCounter => {
                count(live.iter().map(|number| i128::from(*number) + 1).sum())
            }
            Self::Nested(_, Field::Value)
            | Self::Json(Field::Value)
            | Self::Ranked
            | Self::Max
            | Self::Settings => sorted(live.last()),
            Self::Resolved | Self::Min => sorted(live.first()),
            Self::EnableWins => count(live.iter().any(is_on).into()),
            Self::DisableWins | Self::RemoveWins => {
                count((!live.is_empty() && live.iter().all(is_on)).into())
            }
            Self::Nested(..) | Self::Json(_) | Self::MvRegister | Self::GSet => sorted(live),
        }
    }
}

impl Container {
    fn edit(self, root: &RootEditor<'_>, edit: impl FnOnce(&RecordEditor<'_>)) {
        match self {
            Self::Struct => edit(&root.record),
            Self::Map => edit(&root.map.entry(&0)),
            Self::List => edit(&root.list.entry(0)),
        }
    }

    fn read(self, root: &Root) -> Option<&Record> {
        match self {
            Self::Struct => Some(&root.record),
            Self::Map => root.map.get(&0),
            Self::List => root.list.first(),
        }
    }
}

impl Field {
    fn key(self) -> &'static str {
        ["count", "value", "set", "text", "items"][self as usize]
    }

    fn write(self, record: &RecordEditor<'_>, number: u8) {
        match self {
            Self::Count => {
                record.count.add(u64::from(number) + 2);
                record.count.sub(1);
            }
            Self::Value => record.value.set(number),
            Self::Set => record.set.insert(number),
            Self::Text => record.text.insert(index(number, record.text.len()), &letter(number)),
            Self::Items => record.items.insert(index(number, record.items.len())).set(number),
        }
    }

    fn write_json(self, root: &JsonEditor<'_>, number: u8) -> Result<(), crdt_core::json::Error> {
        let json = root.entry(self.key())?;
        match self {
            Self::Count => json.add(i64::from(number) + 1),
            Self::Value => json.set(number),
            Self::Set => json.entry(&letter(number))?.set(true),
            Self::Text => json.text().map(|text| text.insert(index(number, text.len()), &letter(number))),
            Self::Items => json.insert(index(number, json.size()))?.set(number),
        }
    }

    fn read(self, record: &Record) -> Vec<i128> {
        match self {
            Self::Count => count(record.count.value()),
            Self::Value => sorted(record.value.get()),
            Self::Set => sorted(record.set.iter()),
            Self::Text => sorted(record.text.to_string().bytes()),
            Self::Items => sorted(record.items.iter().map(|item| item.get().expect("an item has its value"))),
        }
    }

    fn read_json(self, json: &Json) -> Vec<i128> {
        match self {
            Self::Count => count(json.to_serde::<i64>().expect("a count").into()),
            Self::Value => sorted([json.to_serde::<u8>().expect("a number")]),
            Self::Set => sorted(json.keys().flat_map(str::bytes)),
            Self::Text => sorted(json.to_serde::<String>().expect("a text").bytes()),
            Self::Items => sorted(json.to_serde::<Vec<u8>>().expect("a list")),
        }
    }
}

fn index(number: u8, len: usize) -> usize {
    usize::from(number) % (len + 1)
}

fn letter(number: u8) -> String {
    char::from(number).into()
}

fn count(value: i128) -> Vec<i128> {
    if value == 0 { Vec::new() } else { vec![value] }
}

fn sorted(numbers: impl IntoIterator<Item: Borrow<u8>>) -> Vec<i128> {
    let mut sorted: Vec<_> = numbers.into_iter().map(|number| i128::from(*number.borrow())).collect();
    sorted.sort_unstable();
    sorted
}
