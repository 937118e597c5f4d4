//! Random JSON edits, used by hosts, honest tabs and malicious clients.

use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Value};

use super::input::Input;

/// The validation rule rejects this string as a value.
pub(super) const BAD: &str = "bad";
/// The validation rule rejects all client writes under this key.
pub(super) const ADMIN: &str = "admin";

/// The paths that edits target. Most edits use the usual path for their kind, and the others change the kind at a path.
const PATHS: [&str; 9] = ["/x", "/y", "/map/x", "/map", "/sum", "/text", "/list", "/list/0", "/list/1/x"];

#[derive(Clone, Debug)]
pub(super) enum Edit {
    Set(&'static str, Value),
    Remove(&'static str),
    Add(&'static str, i64),
    InsertText(&'static str, usize),
    RemoveText(&'static str, usize),
    Insert(&'static str, usize, Value),
    Move(&'static str, usize, usize),
    RemoveItem(&'static str, usize),
    /// The closure fails after this edit.
    Failing(Box<Edit>),
}

impl Edit {
    pub(super) fn read(input: &mut Input<'_>) -> Self {
        let (kind, other) = (input.below(32), input.pick(&PATHS));
        let is_odd = input.one_in(8);
        let at = |usual| if is_odd { other } else { usual };
        match kind {
            0..=4 => Self::Set(other, value(input)),
            5 => Self::Set(at("/list"), Value::List((0..3).map(|_| value(input)).collect())),
            6 => Self::Set("/sum", i64::from(input.byte()).into()),
            7 => Self::Set(input.pick(&["/x", "/y"]), BAD.into()),
            8 => Self::Set("/admin", value(input)),
            9..=11 => Self::Remove(other),
            12 => Self::Remove("/sum"),
            13..=17 => Self::Add(at("/sum"), input.pick(&[1, 2, 3, -1])),
            18..=21 => Self::InsertText(at("/text"), input.below(16)),
            22 | 23 => Self::RemoveText(at("/text"), input.below(16)),
            24..=26 => Self::Insert(at("/list"), input.below(4), value(input)),
            27 | 28 => Self::Move(at("/list"), input.below(4), input.below(4)),
            29 => Self::RemoveItem(at("/list"), input.below(4)),
            30 => Self::Set(other, long_string(input.byte()).into()),
            _ => Self::Failing(Box::new(Self::InsertText("/text", 0))),
        }
    }

    pub(super) fn run(&self, doc: JsonEditor<'_>) -> Result<(), Error> {
        match self {
            Self::Set(at, value) => doc.set_at(at, value.clone()),
            Self::Remove(at) => doc.remove_at(at),
            Self::Add(at, amount) => doc.at(at)?.add(*amount),
            Self::InsertText(at, index) => {
                doc.at(at)?.text().map(|text| text.insert(text.len().min(*index), "abü"))
            }
            Self::RemoveText(at, index) => {
                doc.at(at)?.text().map(|text| text.remove(text.len().min(*index)..text.len().min(index + 2)))
            }
            Self::Insert(at, index, value) => {
                let list = doc.at(at)?;
                list.insert(list.size().min(*index))?.set(value.clone())
            }
            Self::Move(at, from, to) => {
                let list = doc.at(at)?;
                list.move_item(from % list.size().max(1), to % list.size().max(1))
            }
            Self::RemoveItem(at, index) => doc.at(at)?.remove_item(*index),
            Self::Failing(edit) => edit.run(doc).and(Err(Error::TooDeep)),
        }
    }
}

fn value(input: &mut Input<'_>) -> Value {
    let number = Value::from(input.below(4) as i64);
    match input.below(6) {
        0 | 1 => number,
        2 => "word".into(),
        3 => Value::List(vec![number, "item".into()]),
        _ => Value::Map([("x".to_owned(), number)].into()),
    }
}

/// Returns a string that takes a good part of a small quota.
pub(super) fn long_string(salt: u8) -> String {
    format!("{salt:03}").repeat(300)
}
