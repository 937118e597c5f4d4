//! Random histories of three writers who all undo. The oracles use only the values that the documents show.
#![expect(clippy::unwrap_used, reason = "the helpers of a test fail like the test")]

use std::collections::BTreeSet;

use crdt_core::codec::Limits;
use crdt_core::editor::{JsonEditor, OrMapEditor};
use crdt_core::json::{Error, Kind, Value};
use crdt_core::view::Reset;
use crdt_core::{
    Anchor, Crdt, Delta, Doc, Json, List, ListEditor, LwwRegister, OrMap, PnCounter, Replica, Side, Text,
    TextEditor, UndoLog,
};
use serde::Serialize;

use super::{Rng, replica_at};

const WRITERS: usize = 3;
/// A history edits one part of the board. The last two are JSON, with and without the rule that hides fragments.
const PARTS: u64 = 6;

#[derive(Crdt, Serialize)]
struct Board {
    text: Text,
    notes: List<Note>,
    by_name: OrMap<char, Note>,
    json: Json,
    tasks: OrMap<char, Task>,
}

#[derive(Crdt, Serialize)]
struct Task {
    #[crdt(required)]
    author: LwwRegister<bool>,
    note: Note,
}

#[derive(Crdt, Serialize)]
struct Note {
    title: LwwRegister<char>,
    body: Text,
    votes: PnCounter,
    tags: List<LwwRegister<char>>,
}

/// Makes random edits. Each written character is unique, and its code point identifies its writer.
struct EditGenerator {
    rng: Rng,
    writer: usize,
    written: usize,
}

impl EditGenerator {
    fn mark(&mut self) -> char {
        self.written += 1;
        char::from_u32((WRITERS * (7000 + self.written) + self.writer) as u32).unwrap()
    }

    fn edit(&mut self, board: &BoardEditor<'_>, part: u64) {
        match part % PARTS {
            0 => self.text(&board.text),
            1 => self.list(&board.notes, |generator, note| generator.note(&note)),
            2 => self.map(&board.by_name, |generator, note, _| generator.note(&note)),
            3 => self.map(&board.tasks, |generator, task, is_new| {
                if is_new {
                    task.author.set(true);
                }
                generator.note(&task.note);
            }),
            _ => self.json(board.json, 0).unwrap(),
        }
    }

    fn text(&mut self, text: &TextEditor<'_>) {
        let at = self.rng.below(text.len() + 1);
        let to = text.len().min(at + self.rng.below(2) * self.rng.below(8));
        let word: String = (0..self.rng.below(4)).map(|_| self.mark()).collect();
        text.replace(at..to, &word);
    }

    fn list<'a, V: Reset>(&mut self, list: &ListEditor<'a, V>, edit: fn(&mut Self, V::Editor<'a>)) {
        let len = list.len();
        match self.rng.below(if len == 0 { 1 } else { 6 }) {
            0 => {
                let item = list.insert(self.rng.below(len + 1));
                edit(self, item);
            }
            1 => list.remove(self.rng.below(len)),
            2 => list.move_to(self.rng.below(len), self.rng.below(len)),
            _ => {
                let item = list.entry(self.rng.below(len));
                edit(self, item);
            }
        }
    }

    fn note(&mut self, note: &NoteEditor<'_>) {
        match self.rng.below(8) {
            0 | 1 => note.title.set(self.mark()),
            2 => note.title.clear(),
            3 | 4 => self.text(&note.body),
            5 => note.votes.add(1 + self.rng.below(3) as u64),
            _ => self.list(&note.tags, |generator, tag| tag.set(generator.mark())),
        }
    }

    fn map<'a, V: Reset>(
        &mut self,
        map: &OrMapEditor<'a, char, V>,
        edit: fn(&mut Self, V::Editor<'a>, bool),
    ) {
        let mut keys = map.keys();
        keys.sort_unstable();
        let key = keys.get(self.rng.below(keys.len().max(2))).copied().unwrap_or_else(|| self.mark());
        if self.rng.below(5) == 0 {
            map.remove(&key);
        } else {
            edit(self, map.entry(&key), !keys.contains(&key));
        }
    }

    fn json(&mut self, node: JsonEditor<'_>, depth: usize) -> Result<(), Error> {
        if depth > 0 && self.rng.below(6) == 0 {
            node.clear();
        }
        let kinds = [Kind::Map, Kind::List, Kind::Text, Kind::Counter, Kind::Value];
        let fresh = kinds[[0, self.rng.below(5), 2 + self.rng.below(3)][depth.min(2)]];
        let (size, turn) = (node.size(), self.rng.below(6));
        let at = self.rng.below(size.max(1));
        match node.kind().unwrap_or(fresh) {
            Kind::Map => {
                let Value::Map(map) = node.value() else { return self.json(node.entry("a")?, depth + 1) };
                let key =
                    map.into_keys().nth(at).filter(|_| turn > 0).unwrap_or_else(|| self.mark().to_string());
                if turn == 1 && size > 0 {
                    _ = node.remove(&key)
                } else {
                    self.json(node.entry(&key)?, depth + 1)?
                }
            }
            Kind::List if self.rng.below(3) == 0 => self.items(node)?,
            Kind::List if turn == 0 || size == 0 => self.json(node.insert(at)?, depth + 1)?,
            Kind::List if turn == 1 => node.remove_item(at)?,
            Kind::List if turn == 2 => node.move_item(at, self.rng.below(size))?,
            Kind::List => self.json(node.item(at)?, depth + 1)?,
            Kind::Text => self.text(&node.text()?),
            Kind::Counter if turn == 0 => node.set(self.rng.below(9))?,
            Kind::Counter => node.add(turn as i64)?,
            _ => node.set(self.mark().to_string())?,
        }
        Ok(())
    }

    /// Adds an item by a write of the whole list. Such an item has a name, and no insertion.
    fn items(&mut self, list: JsonEditor<'_>) -> Result<(), Error> {
        let mut items = list.value().as_list().unwrap_or_default().to_vec();
        let mark = self.mark().to_string();
        let item = if self.rng.below(2) == 0 { mark.into() } else { [("a", mark)].into() };
        items.insert(self.rng.below(items.len() + 1), item);
        list.set(items)
    }
}

#[derive(Default)]
struct User {
    doc: Doc<Board>,
    log: UndoLog<Board>,
    /// The containers that this copy has ever shown.
    known: BTreeSet<String>,
    /// The containers that a local change or undo has removed.
    removed: BTreeSet<String>,
    /// The characters that a local edit or redo has made visible. They can be hidden edits of others.
    revealed: BTreeSet<char>,
}

/// The visible data of a document.
struct Snapshot {
    value: serde_json::Value,
    /// The keys of all maps, and the ids of the notes in the list.
    containers: BTreeSet<String>,
    /// The characters of all values.
    marks: BTreeSet<char>,
}

impl Snapshot {
    fn new(board: &Board) -> Self {
        let value = serde_json::to_value(board).unwrap();
        let containers = board.notes.ids().map(|id| id.to_string()).collect();
        let mut snapshot = Self { value: value.clone(), containers, marks: BTreeSet::new() };
        snapshot.read(&value);
        snapshot
    }

    fn read(&mut self, value: &serde_json::Value) {
        match value {
            serde_json::Value::String(text) => self.marks.extend(text.chars()),
            serde_json::Value::Array(items) => items.iter().for_each(|item| self.read(item)),
            serde_json::Value::Object(map) => {
                self.containers.extend(map.keys().filter(|key| !key.is_ascii()).cloned());
                map.values().for_each(|value| self.read(value));
            }
            _ => {}
        }
    }
}

struct History {
    seed: u64,
    generator: EditGenerator,
    users: [User; WRITERS],
    replicas: [Replica; WRITERS],
    /// The steps so far, which a failed test prints.
    trace: Vec<String>,
}

impl Drop for History {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("seed {}\n{}", self.seed, self.trace.join("\n"));
        }
    }
}

impl History {
    /// Runs a history, and calls `check` now and then with a random writer.
    fn run(seed: u64, check: fn(&mut Self)) {
        let generator = EditGenerator { rng: Rng(seed), writer: 0, written: 0 };
        let replicas = [1, 2, 3].map(|id| replica_at(id, 1000));
        let mut history = Self { seed, generator, users: Default::default(), replicas, trace: Vec::new() };
        if seed % PARTS == PARTS - 1 {
            let marker =
                Doc::<Board>::default().update(&mut replica_at(4, 0), |board| board.json.hide_fragments());
            history.users.iter_mut().for_each(|user| _ = user.doc.merge(marker.clone()));
        }
        for turn in 0..120 {
            let writer = history.generator.rng.below(WRITERS);
            history.generator.writer = writer;
            match history.generator.rng.below(20) {
                0..=7 => history.edit(),
                8..=12 => history.pull(),
                13 => _ = history.undo(),
                14 => _ = history.redo(),
                15 => history.restart(turn),
                _ => check(&mut history),
            }
        }
    }

    fn edit(&mut self) {
        let part = self.seed;
        self.write("edit", |log, doc, me, generator| {
            Some(log.update(doc, me, |board| {
                (0..=generator.rng.below(2)).for_each(|_| generator.edit(&board, part))
            }))
        });
    }

    fn undo(&mut self) -> bool {
        self.write("undo", |log, doc, me, _| log.undo(doc, me))
    }

    fn redo(&mut self) -> bool {
        self.write("redo", |log, doc, me, _| log.redo(doc, me))
    }

    /// Makes a local change. Returns whether it wrote something.
    fn write(
        &mut self,
        name: &str,
        write: impl FnOnce(
            &mut UndoLog<Board>,
            &mut Doc<Board>,
            &mut Replica,
            &mut EditGenerator,
        ) -> Option<Delta<Board>>,
    ) -> bool {
        let Snapshot { containers: before, marks, .. } = self.snapshot();
        let (user, me) = (&mut self.users[self.generator.writer], &mut self.replicas[self.generator.writer]);
        let has_written = write(&mut user.log, &mut user.doc, me, &mut self.generator).is_some();
        let after = Snapshot::new(&user.doc);
        self.trace.push(format!("{} {name}: {}", self.generator.writer, after.value));
        user.removed.extend(before.difference(&after.containers).cloned());
        user.known.extend(before);
        if name != "undo" {
            user.revealed.extend(after.marks.difference(&marks));
        }
        has_written
    }

    fn pull(&mut self) {
        let (to, from) =
            (self.generator.writer, (self.generator.writer + 1 + self.generator.rng.below(2)) % WRITERS);
        let bytes = self.users[from].doc.difference(&self.users[to].doc).encode().unwrap();
        self.users[to].known.extend(Snapshot::new(&self.users[to].doc).containers);
        self.users[to].doc.merge(Delta::decode(&bytes, &Limits::default()).unwrap());
        self.trace.push(format!("{to} pulls from {from}: {}", self.snapshot().value));
    }

    /// Loads the document and the log from bytes, and takes a new replica id.
    fn restart(&mut self, turn: u64) {
        let user = &mut self.users[self.generator.writer];
        let saved = rmp_serde::to_vec(&(&user.doc, &user.log)).unwrap();
        (user.doc, user.log) = rmp_serde::from_slice(&saved).unwrap();
        self.replicas[self.generator.writer] = replica_at(u128::from(10 + turn), 1000 + turn);
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::new(&self.users[self.generator.writer].doc)
    }

    fn text(&self) -> &Text {
        &self.users[self.generator.writer].doc.text
    }
}

/// Returns the values at paths with a conflict. An undo of the winner may show the other value there.
fn contested(node: &Json) -> String {
    if !node.others().is_empty() {
        return serde_json::to_string(node).unwrap();
    }
    let values = node.keys().filter_map(|key| node.get(key));
    values.chain((0..node.size()).filter_map(|at| node.item(at))).map(contested).collect()
}

fn histories(check: fn(&mut History)) {
    (0..crate::size::scaled(16 * PARTS)).for_each(|seed| History::run(seed, check));
}

#[test]
fn undos_directly_after_own_changes_lead_back_through_all_values_in_any_state() {
    histories(|history| {
        let seed = history.seed;
        let sides = (0..=history.text().len()).flat_map(|at| [(at, Side::Before), (at, Side::After)]);
        let anchors: Vec<(usize, Anchor)> =
            sides.map(|(at, side)| (at, history.text().anchor(at, side))).collect();
        let mut values = vec![history.snapshot().value];
        for _ in 0..=history.generator.rng.below(3) {
            history.edit();
            // An undo may skip a change that nobody can see.
            if values.last() == Some(&history.snapshot().value) {
                return;
            }
            values.push(history.snapshot().value);
        }
        for pair in values.windows(2).rev() {
            assert!(history.undo(), "seed {seed}");
            assert_eq!(history.snapshot().value, pair[0], "seed {seed}, undo from {}", pair[1]);
        }
        assert!(anchors.iter().all(|(at, anchor)| history.text().index_of(anchor) == *at), "seed {seed}");
        for pair in values.windows(2) {
            assert!(history.redo(), "seed {seed}");
            assert_eq!(history.snapshot().value, pair[1], "seed {seed}, redo from {}", pair[0]);
        }
    });
}

#[test]
fn an_undo_hides_nothing_of_others_and_revives_nothing_that_others_removed() {
    histories(|history| {
        let (seed, writer, before) = (history.seed, history.generator.writer, history.snapshot());
        let user = &history.users[writer];
        let contested = contested(&user.doc.json);
        let would_undo = user.log.would_undo(&user.doc, history.replicas[writer].id());
        assert_eq!(history.undo(), would_undo, "seed {seed}");
        let (after, user) = (history.snapshot(), &history.users[writer]);
        let context = || format!("seed {seed}, writer {writer}: {}, then {}", before.value, after.value);
        let mut hidden = before
            .marks
            .difference(&after.marks)
            .filter(|mark| !contested.contains(**mark) && !user.revealed.contains(mark));
        assert_eq!(hidden.find(|mark| **mark as usize % WRITERS != writer), None, "{}", context());
        let mut restored = after.containers.difference(&before.containers);
        assert_eq!(
            restored.find(|name| user.known.contains(*name) && !user.removed.contains(*name)),
            None,
            "{}",
            context()
        );
    });
}
