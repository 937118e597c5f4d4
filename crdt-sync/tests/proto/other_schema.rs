//! Peers and stores with another version of a struct. They do not share version 6 of the document format.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::time::Duration;

use crdt_core::codec::{Limits, Wire};
use crdt_core::{Crdt, Delta, Json, OrSet, Text};
use crdt_sync::proto::{Config, Engine, Now, PeerId, Stored};

use crate::proto::lab::{BUDGET, Lab, config};

#[derive(Crdt)]
struct Tags {
    tags: OrSet<u8>,
}

#[derive(Crdt)]
struct Note {
    tags: OrSet<u8>,
    body: Text,
    extras: Json,
}

/// [`Note`] with one more field.
#[derive(Crdt)]
struct WiderNote {
    tags: OrSet<u8>,
    body: Text,
    extras: Json,
    readers: OrSet<u8>,
}

/// A node with the wider struct, beside a lab of nodes with the narrower one.
struct Mixed {
    lab: Lab<Note>,
    wider: Engine<WiderNote>,
    /// The nodes of the lab that are linked to the wider one.
    links: Vec<(&'static str, PeerId)>,
}

impl Mixed {
    fn new(mut lab: Lab<Note>, config: Config, linked: &[&'static str]) -> Self {
        let now = lab.now;
        let mut wider = Engine::new(config, [99; 32], now).unwrap();
        let links: Vec<_> = linked.iter().copied().zip((1_000..).map(PeerId)).collect();
        for (name, link) in &links {
            lab.engine(name).connected(*link, "wider", now);
            wider.connected(*link, name, now);
        }
        Self { lab, wider, links }
    }

    /// Delivers all frames, and lets no time pass.
    fn settle(&mut self) {
        let now = self.lab.now;
        let mut is_busy = true;
        while std::mem::take(&mut is_busy) {
            self.lab.settle();
            for (name, link) in &self.links {
                is_busy |= deliver(self.lab.engine(name), &mut self.wider, *link, now);
                is_busy |= deliver(&mut self.wider, self.lab.engine(name), *link, now);
            }
        }
    }

    fn run_for(&mut self, seconds: u32) {
        for _ in 0..10 * seconds {
            self.settle();
            self.lab.wait(Duration::from_millis(100));
            self.wider.handle_timeout(self.lab.now);
        }
        self.settle();
    }

    fn append(&mut self, name: &str, text: &str) {
        let now = self.lab.now;
        self.lab.engine(name).update(now, |note| note.body.push_str(text)).unwrap();
    }
}

/// Delivers the waiting messages of one link. Returns whether there were any.
fn deliver<A: Wire, B: Wire>(from: &mut Engine<A>, to: &mut Engine<B>, link: PeerId, now: Now) -> bool {
    let mut has_sent = false;
    while let Some(message) = from.poll_message(link, BUDGET, now) {
        to.handle_message(link, &message, now).unwrap();
        has_sent = true;
    }
    has_sent
}

/// Starts a node from a store, makes an edit, and saves it. Returns the node.
fn edit_store<T: Wire>(stored: &mut Stored, seed: u8, edit: impl FnOnce(T::Editor<'_>)) -> Engine<T> {
    let now = Now::default();
    let mut engine = Engine::<T>::recover(config(), [seed; 32], now, stored).unwrap();
    engine.update(now, edit).unwrap();
    while let Some(mut batch) = engine.poll_persist() {
        while engine.extend_persist(&mut batch) {}
        stored.apply(&batch);
        engine.persisted(now);
    }
    engine
}

#[test]
fn a_peer_with_another_struct_gets_small_updates_in_its_format_and_large_ones_by_a_state_transfer() {
    let mut low_limit = config();
    low_limit.max_update_bytes = 16 << 10;
    let mut nodes = Mixed::new(Lab::new(&["a", "b"], &config()), low_limit, &["a", "b"]);
    nodes.settle();
    nodes.append("a", "one ");
    nodes.settle();
    nodes.wider.update(nodes.lab.now, |note| note.body.push_str("two ")).unwrap();
    nodes.settle();
    assert_eq!(nodes.lab.engine("b").doc().body.to_string(), "one two ");
    assert_eq!(nodes.wider.status().counters.walks_in, 0);

    // This text is within the limit in version 6, but not with an entry for each character.
    let long = "x".repeat(10_000);
    nodes.append("a", &long);
    nodes.append("a", " end");
    nodes.run_for(5);
    assert_eq!(nodes.wider.status().counters.walks_in, 1);
    let expected = format!("one two {long} end");
    assert_eq!(nodes.wider.doc().body.to_string(), expected);
    assert_eq!(nodes.lab.engine("b").doc().body.to_string(), expected);
}

#[test]
fn an_update_too_large_to_park_in_the_peers_format_arrives_at_once() {
    let named = |name: &str| {
        let mut config = Config::new("lab");
        config.name = name.to_owned();
        config
    };
    let mut lab = Lab::<Note>::new(&["a"], &named("a"));
    lab.start("b", &named("b"));
    lab.link("a", "b");
    let mut nodes = Mixed::new(lab, named("wider"), &["b"]);
    nodes.run_for(1);
    nodes.append("a", "first");
    nodes.settle();
    assert!(nodes.wider.doc().body.is_empty(), "`b` defers the update of another writer");

    let now = nodes.lab.now;
    let key = "k".repeat(1_000);
    let written = nodes.lab.engine("b").try_update(now, |note| {
        (0..1_500).try_for_each(|field| note.extras.set_at(&format!("/{key}/field-{field}"), field))
    });
    deliver(nodes.lab.engine("b"), &mut nodes.wider, nodes.links[0].1, now);
    assert!(nodes.wider.covers(&written.unwrap().token));
}

#[test]
fn a_store_without_version_6_becomes_compact_with_its_next_change() {
    // The version of the header, and whether a piece or a record is in version 6.
    let formats = |stored: &Stored| {
        let pieces = stored.state[1..].iter().map(|piece| &piece[..]);
        let mut deltas = pieces.chain(stored.records.iter().map(|record| &*record.bytes));
        assert!(deltas.clone().all(|bytes| Delta::<Note>::decode(bytes, &Limits::default()).is_ok()));
        (stored.state[0][0], deltas.any(|bytes| bytes[0] == 6))
    };
    let mut stored = Stored::default();
    edit_store::<Tags>(&mut stored, 1, |old| old.tags.insert(7));
    assert_eq!(formats(&stored), (2, false));
    for (seed, text, expected) in [(2, "", (2, false)), (3, "two ", (4, true)), (4, "three", (4, true))] {
        edit_store::<Note>(&mut stored, seed, |note| note.body.push_str(text));
        assert_eq!(formats(&stored), expected, "after {text:?}");
    }

    let reopened = edit_store::<Note>(&mut stored, 5, |_| {});
    assert!(reopened.doc().tags.contains(&7));
    assert_eq!(reopened.doc().body.to_string(), "two three");
}
