//! The operations that a case may use on each type, and the JSON representation of each type.

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::clock::Stamp;
use crdt_core::codec::Wire;
use crdt_core::editor::OrMapEditor;
use crdt_core::json;
use crdt_core::view::Reset;
use crdt_core::{
    BoundedCounter, Crdt, DwFlag, EwFlag, ExpiringLwwMap, ExpiringMap, GCounter, GSet, Json, List, LwwMap,
    LwwRegister, Max, Min, MvRegister, OrMap, OrSet, PnCounter, RankedRegister, ReplicaId, Resolve,
    ResolvedRegister, RwSet, Text,
};
use serde_json::{Value, json};

/// The reason why an operation was not performed.
#[derive(Debug)]
pub(crate) enum Fail {
    /// The type rejects the operation. A case may expect this.
    Refused,
    /// The case is wrong, because the type has no such operation.
    Unknown,
}

type Done = Result<(), Fail>;
pub(crate) type Ids = BTreeMap<String, ReplicaId>;

pub(crate) trait Subject: Wire + Clone {
    /// `call` contains the operation and its arguments.
    fn apply(editor: &Self::Editor<'_>, call: &[Value], ids: &Ids) -> Done;
    fn read(&self) -> Value;
    /// Returns the winner and the other readable values, winner first.
    fn listed(&self) -> Option<Value> {
        None
    }
}

/// The possible calls: the operation, then a text or a number for each argument. `try` marks calls that can be
/// rejected.
macro_rules! calls {
    ($call:ident: $($op:literal ($($arg:ident: $kind:ident),*) $(try $may:expr)? $(=> $do:expr)?),+ $(,)?) => {
        match $call {
            $([Value::String(op), $(calls!(@pattern $arg $kind)),*] if op == $op => {
                $(let $arg = calls!(@take $arg $kind);)*
                $($may)?
                $($do; Ok(()))?
            })+
            _ => Err(Fail::Unknown),
        }
    };
    (@pattern $arg:ident text) => { Value::String($arg) };
    (@pattern $arg:ident number) => { Value::Number($arg) };
    (@take $arg:ident text) => { $arg.as_str() };
    (@take $arg:ident number) => { $arg.as_u64().ok_or(Fail::Unknown)? };
}

impl Subject for GCounter {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
        calls!(call: "add"(n: number) => editor.add(n), "reset"() => editor.reset())
    }

    fn read(&self) -> Value {
        json!(self.value() as u64)
    }
}

impl Subject for PnCounter {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
        calls!(call:
            "add"(n: number) => editor.add(n),
            "sub"(n: number) => editor.sub(n),
            "reset"() => editor.reset(),
        )
    }

    fn read(&self) -> Value {
        json!(self.value() as i64)
    }
}

impl Subject for BoundedCounter {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], ids: &Ids) -> Done {
        calls!(call:
            "add"(n: number) => editor.add(n),
            "sub"(n: number) try editor.sub(n).map_err(|_| Fail::Refused),
            "transfer"(to: text, n: number) try {
                let to = ids.get(to).ok_or(Fail::Unknown)?;
                editor.transfer(*to, n).map_err(|_| Fail::Refused)
            },
        )
    }

    fn read(&self) -> Value {
        json!(self.value() as u64)
    }

    /// Returns the rights of all holders, ascending. Ids are omitted because they differ between runs.
    fn listed(&self) -> Option<Value> {
        let mut held: Vec<u64> = self.holders().iter().map(|(_, held)| *held as u64).collect();
        held.sort_unstable();
        Some(json!(held))
    }
}

impl Subject for Max<u64> {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
        calls!(call: "raise"(n: number) => editor.raise(n), "reset"() => editor.reset())
    }

    fn read(&self) -> Value {
        json!(self.get())
    }
}

impl Subject for Min<u64> {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
        calls!(call: "lower"(n: number) => editor.lower(n), "reset"() => editor.reset())
    }

    fn read(&self) -> Value {
        json!(self.get())
    }
}

impl Subject for EwFlag {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
        calls!(call: "enable"() => editor.enable(), "disable"() => editor.disable())
    }

    fn read(&self) -> Value {
        json!(self.is_enabled())
    }
}

impl Subject for DwFlag {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
        calls!(call: "enable"() => editor.enable(), "disable"() => editor.disable())
    }

    fn read(&self) -> Value {
        json!(self.is_enabled())
    }
}

impl Subject for LwwRegister<String> {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
        calls!(call: "set"(x: text) => editor.set(x.to_owned()), "clear"() => editor.clear())
    }

    fn read(&self) -> Value {
        json!(self.get())
    }

    fn listed(&self) -> Option<Value> {
        Some(json!(self.siblings().collect::<Vec<_>>()))
    }
}

impl Subject for MvRegister<String> {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
        calls!(call:
            "set"(x: text) => editor.set(x.to_owned()),
            "resolve"(x: text) => editor.resolve(|_| x.to_owned()),
            "clear"() => editor.clear(),
        )
    }

    fn read(&self) -> Value {
        json!(sorted(self.values()))
    }

    fn listed(&self) -> Option<Value> {
        Some(json!(sorted(self.siblings().collect())))
    }
}

impl Subject for RankedRegister<(u64, String)> {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
        calls!(call:
            "set"(rank: number, x: text) => editor.set((rank, x.to_owned())),
            "clear"() => editor.clear(),
        )
    }

    fn read(&self) -> Value {
        json!(self.get())
    }

    fn listed(&self) -> Option<Value> {
        Some(json!(self.siblings().collect::<Vec<_>>()))
    }
}

impl Subject for Text {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
        calls!(call:
            "insert"(at: number, x: text) => editor.insert(at as usize, x),
            "remove"(at: number, count: number) => editor.remove(at as usize..(at + count) as usize),
            "replace"(at: number, count: number, x: text) => {
                editor.replace(at as usize..(at + count) as usize, x)
            },
        )
    }

    fn read(&self) -> Value {
        json!(self.to_string())
    }
}

impl Subject for List<LwwRegister<String>> {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
        calls!(call:
            "insert"(at: number, x: text) => editor.insert(at as usize).set(x.to_owned()),
            "set"(at: number, x: text) => editor.entry(at as usize).set(x.to_owned()),
            "move"(from: number, to: number) => editor.move_to(from as usize, to as usize),
            "remove"(at: number) => editor.remove(at as usize),
        )
    }

    fn read(&self) -> Value {
        json!(self.iter().map(LwwRegister::get).collect::<Vec<_>>())
    }
}

impl Subject for Json {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
        let [Value::String(op), Value::String(path), arguments @ ..] = call else {
            return Err(Fail::Unknown);
        };
        let number = |value: &Value| value.as_i64().ok_or(Fail::Unknown);
        let plain = |value: &Value| serde_json::from_value::<json::Value>(value.clone()).expect("it is JSON");
        let at = || editor.at(path).map_err(|_| Fail::Refused);
        let result = match (op.as_str(), arguments) {
            ("set", [value]) => at()?.set(plain(value)),
            ("patch", [value]) => at()?.merge_patch(&plain(value)),
            ("remove", []) => editor.remove_at(path),
            ("add", [amount]) => at()?.add(number(amount)?),
            ("type", [index, Value::String(new)]) => {
                let index = number(index)? as usize;
                at()?.text().map(|text| text.insert(index, new))
            }
            ("move", [from, to]) => at()?.move_item(number(from)? as usize, number(to)? as usize),
            _ => return Err(Fail::Unknown),
        };
        result.map_err(|_| Fail::Refused)
    }

    fn read(&self) -> Value {
        json!(self)
    }

    /// Returns the hidden siblings of each root key that has any.
    fn listed(&self) -> Option<Value> {
        let others = |key: &str| (format!("/{key}"), self.get(key).map(Json::others).unwrap_or_default());
        let others = self.keys().map(others).filter(|(_, others)| !others.is_empty());
        Some(json!(others.collect::<BTreeMap<_, _>>()))
    }
}

/// Returns the sum of concurrent values. A merge could not compute it, because it would count repeated
/// deliveries again.
#[derive(Clone)]
pub(crate) struct Sum;

impl Resolve<u64> for Sum {
    fn resolve(siblings: &[&u64]) -> u64 {
        siblings.iter().copied().sum()
    }
}

impl Subject for ResolvedRegister<u64, Sum> {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
        calls!(call: "set"(n: number) => editor.set(n), "clear"() => editor.clear())
    }

    fn read(&self) -> Value {
        json!(self.get())
    }

    fn listed(&self) -> Option<Value> {
        Some(json!(sorted(self.siblings().collect())))
    }
}

/// Implements the trait for sets with removable elements.
macro_rules! sets {
    ($($set:ident),+) => {$(
        impl Subject for $set<String> {
            fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
                calls!(call:
                    "insert"(x: text) => editor.insert(x.to_owned()),
                    "remove"(x: text) => editor.remove(x),
                    "clear"() => editor.clear(),
                )
            }

            fn read(&self) -> Value {
                json!(self.sorted())
            }
        }
    )+};
}

sets!(OrSet, RwSet);

impl Subject for GSet<String> {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
        calls!(call: "insert"(x: text) => editor.insert(x.to_owned()))
    }

    fn read(&self) -> Value {
        json!(self.sorted())
    }
}

impl Subject for LwwMap<String, String> {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
        calls!(call:
            "insert"(k: text, x: text) => editor.insert(k.to_owned(), x.to_owned()),
            "remove"(k: text) => editor.remove(k),
            "clear"() => editor.clear(),
        )
    }

    fn read(&self) -> Value {
        json!(self.iter().collect::<BTreeMap<_, _>>())
    }

    /// Returns the values of every key that has lost writes.
    fn listed(&self) -> Option<Value> {
        let contested = self.conflicts().map(|(key, _)| (key, self.siblings(key).collect::<Vec<_>>()));
        Some(json!(contested.collect::<BTreeMap<_, _>>()))
    }
}

impl<V> Subject for OrMap<String, V>
where
    V: Subject + Reset,
    Self: Wire + Clone + for<'a> Crdt<Editor<'a> = OrMapEditor<'a, String, V>>,
{
    fn apply(editor: &Self::Editor<'_>, call: &[Value], ids: &Ids) -> Done {
        match call {
            [op] if op == "clear" => {
                editor.clear();
                Ok(())
            }
            [op, Value::String(key)] if op == "remove" => {
                editor.remove(key.as_str());
                Ok(())
            }
            [op, Value::String(key), inner @ ..] if op == "entry" => {
                V::apply(&editor.entry(key.as_str()), inner, ids)
            }
            _ => Err(Fail::Unknown),
        }
    }

    fn read(&self) -> Value {
        json!(self.iter().map(|(key, value)| (key, value.read())).collect::<BTreeMap<_, _>>())
    }
}

impl<V: Subject + Reset> Subject for ExpiringMap<String, V> {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], ids: &Ids) -> Done {
        let [Value::String(op), arguments @ ..] = call else { return Err(Fail::Unknown) };
        let millis = |ttl: &Value| ttl.as_u64().map(Duration::from_millis).ok_or(Fail::Unknown);
        match (op.as_str(), arguments) {
            ("insert", [Value::String(key), ttl, inner @ ..]) => {
                V::apply(&editor.insert(key.clone(), millis(ttl)?), inner, ids)
            }
            ("entry", [Value::String(key), ttl, inner @ ..]) => {
                V::apply(&editor.entry(key.clone(), millis(ttl)?), inner, ids)
            }
            ("get", [Value::String(key), inner @ ..]) => {
                V::apply(&editor.get(key).ok_or(Fail::Refused)?, inner, ids)
            }
            ("touch", [Value::String(key), ttl]) => {
                editor.touch(key, millis(ttl)?).map(drop).ok_or(Fail::Refused)
            }
            _ => calls!(call: "remove"(key: text) => editor.remove(key), "clear"() => editor.clear()),
        }
    }

    /// Reads at the time 0. The deadlines determine the value at all later times.
    fn read(&self) -> Value {
        let live = self.at(Stamp::default());
        let record = |(key, value): (&String, &V)| {
            (key.clone(), json!({"until": live.expires_at(key).map(Stamp::millis), "value": value.read()}))
        };
        Value::Object(live.iter().map(record).collect())
    }
}

impl Subject for ExpiringLwwMap<String, String> {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], _: &Ids) -> Done {
        calls!(call:
            "insert"(key: text, value: text, ttl: number) =>
                editor.insert(key.to_owned(), value.to_owned(), Duration::from_millis(ttl)),
            "remove"(key: text) => editor.remove(key),
            "clear"() => editor.clear(),
        )
    }

    fn read(&self) -> Value {
        let live = self.at(Stamp::default());
        let record = |(key, value): (&String, &String)| {
            (key.clone(), json!({"until": live.expires_at(key).map(Stamp::millis), "value": value}))
        };
        Value::Object(live.iter().map(record).collect())
    }
}

/// A struct with one field of each kind that is common under a key.
#[derive(Crdt, Clone)]
pub(crate) struct Profile {
    name: LwwRegister<String>,
    email: MvRegister<String>,
    tags: OrSet<String>,
    visits: PnCounter,
    active: EwFlag,
}

impl Subject for Profile {
    fn apply(editor: &Self::Editor<'_>, call: &[Value], ids: &Ids) -> Done {
        let [Value::String(op), Value::String(field), inner @ ..] = call else { return Err(Fail::Unknown) };
        match (op.as_str(), field.as_str()) {
            ("field", "name") => LwwRegister::apply(&editor.name, inner, ids),
            ("field", "email") => MvRegister::apply(&editor.email, inner, ids),
            ("field", "tags") => OrSet::apply(&editor.tags, inner, ids),
            ("field", "visits") => PnCounter::apply(&editor.visits, inner, ids),
            ("field", "active") => EwFlag::apply(&editor.active, inner, ids),
            _ => Err(Fail::Unknown),
        }
    }

    fn read(&self) -> Value {
        json!({
            "name": self.name.read(),
            "email": self.email.read(),
            "tags": self.tags.read(),
            "visits": self.visits.read(),
            "active": self.active.read(),
        })
    }
}

fn sorted<V: Ord>(mut values: Vec<V>) -> Vec<V> {
    values.sort();
    values
}
