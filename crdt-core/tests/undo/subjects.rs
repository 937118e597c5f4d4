//! The documents of the random histories, and their edits.
#![expect(clippy::unwrap_used, reason = "the helpers of a test fail like the test")]

use crdt_core::clock::Stamp;
use crdt_core::codec::{DecodeError, EncodeError, Reader, Wire, Writer};
use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Kind, Value};
use crdt_core::view::{At, Change, LocalDot, Look, Renames, Tx};
use crdt_core::{Crdt, Dot, Json, List, LwwMap, LwwRegister, OrMap, PnCounter, Text};
use serde::Serialize;
use serde_json::json;

use super::{Desk, Rng, edit_text};

/// Makes random edits.
pub(super) struct EditGenerator {
    pub(super) rng: Rng,
    /// The code point of the last written string, if each string must be unique. With `None`, a few values repeat.
    pub(super) mark: Option<u32>,
}

pub(super) trait Subject: Wire {
    /// Makes a random edit. `part` is constant within a history, so that its edits affect the same field.
    fn change(generator: &mut EditGenerator, editor: &Self::Editor<'_>, part: u64);

    fn to_json(&self) -> serde_json::Value;
}

impl EditGenerator {
    fn word(&mut self) -> String {
        let Some(mark) = &mut self.mark else { return ["", "x", "y z"][self.rng.below(3)].to_owned() };
        *mark += 1;
        char::from_u32(*mark).unwrap().to_string()
    }

    fn key(&mut self) -> &'static str {
        ["a", "b", "a", "b", "id"][self.rng.below(5)]
    }

    fn plain(&mut self, depth: usize) -> serde_json::Value {
        match self.rng.below(if depth == 0 { 5 } else { 11 }) {
            0 => json!(null),
            1 | 2 => json!(self.rng.below(3)),
            3 | 4 => json!(self.word()),
            5 | 6 => (0..self.rng.below(3)).map(|_| (self.key(), self.plain(depth - 1))).collect(),
            7 | 8 => (0..self.rng.below(4)).map(|_| self.plain(depth - 1)).collect(),
            _ => (0..self.rng.below(4))
                .map(|_| json!({"id": self.rng.below(4), "a": self.plain(depth - 1)}))
                .collect(),
        }
    }

    fn value(&mut self) -> Value {
        let depth = self.rng.below(3);
        serde_json::from_value(self.plain(depth)).unwrap()
    }

    fn json(&mut self, node: JsonEditor<'_>, depth: usize) -> Result<(), Error> {
        match self.rng.below(if depth == 0 { 30 } else { 14 }) {
            0 | 1 => return node.set(self.value()),
            2 => return node.merge_patch(&self.value()),
            3 => node.clear(),
            _ => {}
        }
        let kinds = [Kind::Map, Kind::List, Kind::Text, Kind::Counter, Kind::Value];
        let fresh = kinds[[self.rng.below(4) / 3, self.rng.below(5), 2 + self.rng.below(3)][depth.min(2)]];
        let (size, turn) = (node.size(), self.rng.below(6));
        let (at, key) = (self.rng.below(size.max(1)), self.key());
        match (node.kind().unwrap_or(fresh), node.value()) {
            (Kind::Map, _) if turn == 0 => _ = node.remove(key),
            (Kind::Map, _) => self.json(node.entry(key)?, depth + 1)?,
            (Kind::List, _) if turn == 0 || size == 0 => self.json(node.insert(at)?, depth + 1)?,
            (Kind::List, _) if turn == 1 => node.remove_item(at)?,
            (Kind::List, _) if turn == 2 => node.move_item(at, self.rng.below(size))?,
            // Any other difference could copy a character of another writer.
            (Kind::List, Value::List(items)) if turn == 3 && self.mark.is_some() => {
                node.set([items, vec![self.word().into()]].concat())?;
            }
            (Kind::List, Value::List(mut items)) if turn == 3 => {
                let item = if self.rng.below(2) == 0 { items.remove(at) } else { self.value() };
                items.insert(self.rng.below(items.len() + 1), item);
                node.set(items)?;
            }
            (Kind::List, _) => self.json(node.item(at)?, depth + 1)?,
            (Kind::Text | Kind::Counter, Value::Number(_)) if turn == 0 => node.set(self.rng.below(3))?,
            (Kind::Text, _) | (_, Value::String(_)) if turn > 1 => {
                let text = node.text()?;
                let at = self.rng.below(text.len() + 1);
                text.replace(at..text.len().min(at + self.rng.below(3)), &self.word());
            }
            (Kind::Counter, _) | (_, Value::Number(_)) if turn < 5 => node.add(turn as i64 - 2)?,
            _ if turn < 3 => node.set(self.word())?,
            _ => node.set(self.value())?,
        }
        Ok(())
    }

    fn task(&mut self, task: &TaskEditor<'_>) {
        if task.author.get().is_none() {
            task.author.set(self.rng.below(2) as u8);
        }
        match self.rng.below(8) {
            0 => task.author.set(self.rng.below(2) as u8),
            1 => edit_text(&mut self.rng, &task.title, 0),
            2 => task.votes.add(self.rng.below(3) as u64),
            3 => task.votes.sub(self.rng.below(3) as u64),
            4 => task.votes.reset(),
            5 => task.labels.insert(self.rng.below(2) as u8, self.rng.below(2) as u8),
            6 => _ = task.labels.remove(&(self.rng.below(2) as u8)),
            _ => {}
        }
    }
}

impl Subject for Json {
    fn change(generator: &mut EditGenerator, editor: &JsonEditor<'_>, _: u64) {
        generator.json(*editor, 0).unwrap();
    }

    fn to_json(&self) -> serde_json::Value {
        json!(self)
    }
}

/// All types that support undo.
#[derive(Crdt)]
pub(super) struct Office {
    desk: Desk,
    tasks: OrMap<u8, Task>,
    queue: List<Task>,
    files: OrMap<u8, Json>,
}

#[derive(Crdt, Serialize)]
struct Task {
    #[crdt(required)]
    author: LwwRegister<u8>,
    title: Text,
    votes: PnCounter,
    labels: LwwMap<u8, u8>,
}

impl Subject for Office {
    fn change(generator: &mut EditGenerator, office: &OfficeEditor<'_>, part: u64) {
        let (key, turn, len) = (generator.rng.below(4) as u8 / 3, generator.rng.below(6), office.queue.len());
        let (desk, at) = (&office.desk, generator.rng.below(len.max(1)));
        match (part % 6, turn) {
            (0, _) => super::edit(&mut generator.rng, desk, 0),
            (1, 0) => _ = desk.stock.remove(&key),
            (1, 1 | 2) => desk.stock.entry(&key).sub(generator.rng.below(3) as u64),
            (1, _) => desk.stock.entry(&key).add(generator.rng.below(3) as u64),
            (2, 0..3) if key == 1 => desk.shared.enable(),
            (2, _) if key == 1 => desk.shared.disable(),
            (2, 0) => desk.bans.insert(0),
            (2, 1) => _ = desk.bans.remove(&0),
            (2, 2 | 3) => desk.settings.insert(0, turn as u8),
            (2, _) => _ = desk.settings.remove(&0),
            (3, 0) => _ = office.tasks.remove(&key),
            (3, _) => generator.task(&office.tasks.entry(&key)),
            (4, _) if turn == 0 || len == 0 => generator.task(&office.queue.insert(at)),
            (4, 1) => office.queue.remove(at),
            (4, 2) => office.queue.move_to(at, generator.rng.below(len)),
            (4, _) => generator.task(&office.queue.entry(at)),
            (_, 0) => _ = office.files.remove(&key),
            _ => generator.json(office.files.entry(&key), 0).unwrap(),
        }
    }

    fn to_json(&self) -> serde_json::Value {
        json!([super::alone::visible_state(&self.desk), self.tasks, self.queue, self.files])
    }
}

/// A handwritten type with the methods for an undo of version 0.1.1. It has no `standing`.
#[derive(Default)]
pub(super) struct Wrapped(Json);

impl Crdt for Wrapped {
    type Entry = <Json as Crdt>::Entry;
    type Slot = <Json as Crdt>::Slot;
    type Scratch = <Json as Crdt>::Scratch;
    type Editor<'a> = JsonEditor<'a>;

    fn take_in(&mut self, at: &mut At<'_>, dot: LocalDot, entry: Self::Entry) -> Self::Slot {
        self.0.take_in(at, dot, entry)
    }

    fn take_out(&mut self, at: &mut At<'_>, dot: LocalDot, slot: Self::Slot) {
        self.0.take_out(at, dot, slot);
    }

    fn entry_at(&self, at: Look<'_>, dot: LocalDot, slot: Self::Slot) -> Self::Entry {
        self.0.entry_at(at, dot, slot)
    }

    fn siblings(&self, dot: LocalDot, slot: Self::Slot, each: &mut dyn FnMut(LocalDot)) {
        self.0.siblings(dot, slot, each);
    }

    fn is_bottom(&self) -> bool {
        self.0.is_bottom()
    }

    fn is_empty(&self) -> bool {
        Crdt::is_empty(&self.0)
    }

    fn stamp(entry: &Self::Entry) -> Option<Stamp> {
        Json::stamp(entry)
    }

    fn edit<'a>(base: Option<&'a Self>, scratch: &'a Self::Scratch, tx: &'a Tx<'a>) -> JsonEditor<'a> {
        Json::edit(base.map(|base| &base.0), scratch, tx)
    }

    fn reads_empty(editor: &JsonEditor<'_>) -> bool {
        Json::reads_empty(editor)
    }

    fn tombstones(&self, each: &mut dyn FnMut(&[LocalDot])) {
        self.0.tombstones(each);
    }

    fn drain(scratch: &mut Self::Scratch, out: impl FnMut(u64, Self::Entry)) {
        Json::drain(scratch, out);
    }

    fn take_back(editor: &JsonEditor<'_>, change: &Change<'_, Self>) {
        Json::take_back(editor, &change.part(|of| Some(&of.0)));
    }

    fn rename_items(entry: &mut Self::Entry, dot: Dot, names: &Renames) {
        Json::rename_items(entry, dot, names);
    }
}

impl Wire for Wrapped {
    fn encode_entry(entry: &Self::Entry, out: &mut Writer) -> Result<(), EncodeError> {
        Json::encode_entry(entry, out)
    }

    fn decode_entry(input: &mut Reader<'_>) -> Result<Self::Entry, DecodeError> {
        Json::decode_entry(input)
    }
}

impl Subject for Wrapped {
    fn change(generator: &mut EditGenerator, editor: &JsonEditor<'_>, part: u64) {
        Json::change(generator, editor, part);
    }

    fn to_json(&self) -> serde_json::Value {
        self.0.to_json()
    }
}
