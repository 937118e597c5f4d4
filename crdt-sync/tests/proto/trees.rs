//! Documents with texts and lists on links and in stores: they cost about their size.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::time::Duration;

use crdt_core::editor::JsonEditor;
use crdt_core::json::Value;
use crdt_core::{Json, UndoLog};
use crdt_sync::proto::{PeerId, Stored, UpdateError};

use crate::proto::lab::{Lab, config};

const NOTE: &str = "/notes/3f2b8c1e-0000-4000-8000-5a6b7c8d9e0f/body";

impl Lab<Json> {
    fn edit(&mut self, name: &str, edit: impl FnOnce(JsonEditor<'_>)) {
        let now = self.now;
        self.engine(name).update(now, edit).unwrap();
    }

    fn append(&mut self, name: &str, text: &str) {
        self.edit(name, |doc| doc.at(NOTE).unwrap().text().unwrap().push_str(text));
    }

    fn value_at(&mut self, name: &str, pointer: &str) -> Value {
        self.engine(name).doc().pointer(pointer).map(Json::value).unwrap_or_default()
    }

    /// Delivers all frames between two nodes. Returns the bytes from the first one.
    fn traffic(&mut self, from: &'static str, to: &'static str) -> usize {
        let mut bytes = 0;
        loop {
            let (sent, back) = (self.send(from, to, 64 << 10), self.send(to, from, 64 << 10));
            bytes += sent;
            if sent + back == 0 {
                return bytes;
            }
        }
    }

    fn save(&mut self, name: &str, stored: &mut Stored) {
        let (now, engine) = (self.now, self.engine(name));
        while let Some(mut batch) = engine.poll_persist() {
            while engine.extend_persist(&mut batch) {}
            stored.apply(&batch);
            engine.persisted(now);
        }
    }
}

fn size(stored: &Stored) -> usize {
    stored.state.iter().map(Vec::len).chain(stored.records.iter().map(|record| record.bytes.len())).sum()
}

/// A to-do list whose open tasks are finished in an irregular order, so that paths grow.
#[derive(Default)]
struct Tasks {
    model: Vec<u64>,
    open: usize,
    rng_state: u64,
}

impl Tasks {
    fn edit(&mut self, doc: JsonEditor<'_>) {
        self.rng_state =
            self.rng_state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let (list, random) = (doc.entry("tasks").unwrap(), (self.rng_state >> 33) as usize);
        if self.open < 2 || self.open < 12 && random.is_multiple_of(2) {
            list.insert(self.open).unwrap().set(self.model.len() as u64).unwrap();
            self.model.insert(self.open, self.model.len() as u64);
            self.open += 1;
        } else {
            let from = random / 2 % self.open;
            self.open -= 1;
            list.move_item(from, self.open).unwrap();
            self.model[from..=self.open].rotate_left(1);
        }
    }

    fn value(&self) -> Value {
        Value::List(self.model.iter().map(|task| Value::from(*task)).collect())
    }
}

#[test]
fn a_large_paste_is_one_update_of_its_own_size() {
    let (mut lab, paste) = (Lab::<Json>::new(&["a", "b"], &config()), "0123456789".repeat(500_000));
    lab.link("a", "b");
    lab.append("a", &paste);
    assert!(lab.traffic("a", "b") < paste.len() * 101 / 100);
    assert!(lab.value_at("b", NOTE) == Value::from(paste));
    assert_eq!(lab.engine("b").status().counters.walks_in, 0);
}

#[test]
fn a_size_error_names_the_limit_and_an_undo_may_exceed_it() {
    let mut config = config();
    config.max_update_bytes = 2_000;
    let (mut lab, mut undo, part) =
        (Lab::<Json>::new(&["a", "b"], &config), UndoLog::new(), "x".repeat(1_500));
    lab.link("a", "b");
    let now = lab.now;
    let error = lab.engine("a").update(now, |doc| doc.text().unwrap().push_str(&part.repeat(2))).unwrap_err();
    assert!(matches!(error, UpdateError::TooLarge { allowed: 2_000, .. }));
    assert!(error.to_string().contains("`max_update_bytes` allows only 2000"), "{error}");

    (0..3).for_each(|_| lab.append("a", &part));
    lab.engine("a").update_undoable(now, &mut undo, |doc| doc.remove("notes")).unwrap();
    lab.settle();
    lab.engine("a").undo(now, &mut undo).unwrap().unwrap();
    lab.append("a", "!");
    lab.run_for(Duration::from_secs(5));
    assert_eq!(lab.value_at("b", NOTE), Value::from(part.repeat(3) + "!"));
}

#[test]
fn a_link_leaves_out_the_path_of_the_last_update_and_survives_its_loss() {
    let (mut lab, mut tasks) = (Lab::<Json>::new(&["a", "b"], &config()), Tasks::default());
    lab.link("a", "b");
    let mut bytes = Vec::new();
    for _ in 0..1_000 {
        lab.edit("a", |doc| tasks.edit(doc));
        bytes.push(lab.traffic("a", "b"));
        lab.wait(Duration::from_millis(10));
    }
    let usual = bytes[900..].iter().sum::<usize>() / 100;
    assert!(usual <= 75, "{usual} bytes");
    assert_eq!(lab.value_at("b", "/tasks"), tasks.value());

    lab.edit("a", |doc| tasks.edit(doc));
    lab.enqueue("a", "b", 10);
    lab.drop_wire("a", "b");
    for _ in 0..3 {
        lab.edit("a", |doc| tasks.edit(doc));
        lab.traffic("a", "b");
    }
    assert!(lab.engine("b").status().counters.unresolved > 0);
    lab.run_for(Duration::from_secs(5));
    assert_eq!(lab.value_at("b", "/tasks"), tasks.value());
}

#[test]
fn a_link_leaves_out_the_keys_above_a_deep_path() {
    let mut lab = Lab::<Json>::new(&["a", "b"], &config());
    lab.link("a", "b");
    let split = |doc: JsonEditor<'_>| {
        let note = doc.at(NOTE).unwrap().text().unwrap();
        note.insert(note.len() / 2, "ab");
    };
    let mut sizes = (0..200).map(|_| {
        lab.edit("a", split);
        lab.traffic("a", "b")
    });
    let last = sizes.by_ref().last().unwrap();
    assert!(last < NOTE.len(), "{last} bytes");
    assert_eq!(lab.value_at("b", NOTE), lab.value_at("a", NOTE));
}

#[test]
fn a_new_member_and_a_store_get_about_one_state() {
    let (mut lab, mut tasks, mut stored) =
        (Lab::<Json>::new(&["b"], &config()), Tasks::default(), Stored::default());
    let mut config = config();
    config.store_log_bytes = 16 << 10;
    lab.recover("a", &config, &stored);
    for _ in 0..2_000 {
        lab.edit("a", |doc| tasks.edit(doc));
        lab.save("a", &mut stored);
    }
    let state = lab.engine("a").doc().encode_content().unwrap().len();
    lab.link("a", "b");
    let join = lab.traffic("a", "b");
    assert!(
        join < state * 11 / 10 && size(&stored) < 3 * state,
        "{join} and {} bytes for {state}",
        size(&stored)
    );
    assert_eq!(lab.value_at("b", "/tasks"), tasks.value());
    lab.recover("a", &config, &stored);
    assert_eq!(lab.value_at("a", "/tasks"), tasks.value());

    lab.edit("a", |doc| _ = doc.remove("tasks"));
    lab.save("a", &mut stored);
    // Up to 2 KiB of old records stay for peers.
    assert!(size(&stored) < 9 << 10 && state > 16 << 10, "{} bytes after the removal", size(&stored));
}

#[test]
fn concurrent_new_clients_load_at_once_and_get_no_removed_value() {
    let mut lab = Lab::<Json>::new(&["host"], &config());
    lab.edit("host", |doc| doc.set([("password", "hunter2"), ("title", "Garden")]).unwrap());
    lab.edit("host", |doc| _ = doc.remove("password"));
    let (names, now) = (["1", "2", "3", "4", "5", "6"], lab.now);
    for (id, name) in (0..).zip(names) {
        lab.start(name, &config());
        lab.engine("host").connected_guest(PeerId(id), "visitor", false, now);
        lab.engine(name).connected(PeerId(0), "host", now);
    }
    for _ in 0..20 {
        for (id, name) in (0..).zip(names) {
            if let Some(frame) = lab.engine("host").poll_transmit(PeerId(id), 1 << 16, now) {
                assert!(!frame.windows(7).any(|part| part == b"hunter2"));
                lab.engine(name).handle_frame(PeerId(0), &frame, now).unwrap();
            }
            if let Some(frame) = lab.engine(name).poll_transmit(PeerId(0), 1 << 16, now) {
                lab.engine("host").handle_frame(PeerId(id), &frame, now).unwrap();
            }
        }
    }
    assert_eq!(names.map(|name| lab.value_at(name, "/title")), names.map(|_| Value::from("Garden")));
}

#[test]
fn settings_for_the_former_default_limit_stay_valid() {
    let mut config = config();
    (config.max_frame, config.log_bytes, config.max_chunk_bytes) = (4 << 20, 1 << 20, 2 << 20);
    let mut lab = Lab::<Json>::new(&["a"], &config);
    assert_eq!(lab.engine("a").config().max_update_bytes, 2 << 20);
}
