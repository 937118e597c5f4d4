//! The browser `Client`, tested natively with simulated stores and links in virtual time.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdt_core::OrSet;
use crdt_sync::proto::{Config, Engine, Now, PeerId, Stored};
use crdt_web::{Change, Client, Entry, OpenError};

type Set = OrSet<String>;

/// The key-value store of one tab.
#[derive(Clone, Default)]
struct Store(BTreeMap<String, Vec<u8>>);

impl Store {
    fn apply(&mut self, changes: Vec<Change>) {
        for change in changes {
            match change {
                Change::Put(key, value) => drop(self.0.insert(key, value)),
                Change::Remove(from, until) => self.0.retain(|key, _| *key < from || *key >= until),
            }
        }
    }

    fn entries(&self) -> Vec<Entry> {
        self.0.clone().into_iter().collect()
    }
}

struct World {
    server: Engine<Set>,
    now: Now,
    seeds: u8,
    links: u64,
}

struct Tab {
    client: Client<Set>,
    store: Store,
    link: Option<PeerId>,
}

impl World {
    fn new() -> Self {
        let now = Now { mono: Duration::ZERO, wall_ms: 1_800_000_000_000 };
        let server = Engine::new(Config::new("shop"), [255; 32], now).unwrap();
        Self { server, now, seeds: 0, links: 0 }
    }

    fn seed(&mut self) -> [u8; 32] {
        self.seeds += 1;
        [self.seeds; 32]
    }

    fn open(&mut self, store: Store) -> Tab {
        let client = Client::open("shop", self.seed(), self.now, store.entries()).unwrap();
        Tab { client, store, link: None }
    }

    fn connect(&mut self, tab: &mut Tab, may_write: bool) {
        self.links += 1;
        let link = PeerId(self.links);
        self.server.connected_guest(link, "alice", may_write, self.now);
        tab.client.connected("server", self.now);
        tab.link = Some(link);
    }

    fn disconnect(&mut self, tab: &mut Tab) {
        self.server.disconnected(tab.link.take().unwrap(), self.now);
        tab.client.disconnected(self.now);
    }

    /// Lets ten seconds pass.
    fn run(&mut self, tabs: &mut [&mut Tab]) {
        for _ in 0..100 {
            self.step(tabs);
        }
    }

    /// Advances the clock by 100 ms, and handles messages and timers as a browser would.
    fn step(&mut self, tabs: &mut [&mut Tab]) {
        for tab in &mut *tabs {
            tab.save(self.now);
            let Some(link) = tab.link else { continue };
            while let Some(message) = tab.client.next_message(self.now) {
                self.server.handle_message(link, &message, self.now).unwrap();
            }
            while let Some(message) = self.server.poll_message(link, 1_200, self.now) {
                tab.client.receive(&message, self.now).unwrap();
            }
            if tab.client.due_in(self.now) == Some(Duration::ZERO) {
                tab.client.timeout(self.now).unwrap();
            }
        }
        self.server.handle_timeout(self.now);
        self.now = self.now.after(Duration::from_millis(100));
    }
}

impl Tab {
    fn add(&mut self, now: Now, element: &str) {
        self.client.update(now, |set| set.insert(element.to_owned())).unwrap();
    }

    fn save(&mut self, now: Now) {
        while let Some(changes) = self.client.next_changes() {
            self.store.apply(changes);
            self.client.stored(true, now);
        }
    }

    fn elements(&self) -> BTreeSet<String> {
        self.client.doc().iter().cloned().collect()
    }
}

fn set(elements: &[&str]) -> BTreeSet<String> {
    elements.iter().map(|element| (*element).to_owned()).collect()
}

#[test]
fn offline_edits_survive_a_closed_tab_and_reach_the_server_later() {
    let mut world = World::new();
    let mut tab = world.open(Store::default());
    tab.add(world.now, "offline");
    tab.save(world.now);
    assert!(tab.client.is_stored());
    let mut tab = world.open(tab.store);
    assert_eq!((tab.elements(), tab.client.unsent()), (set(&["offline"]), None));

    world.server.update(world.now, |set| set.insert("server".to_owned())).unwrap();
    world.connect(&mut tab, true);
    assert!(!tab.client.is_current());
    world.run(&mut [&mut tab]);
    assert_eq!((tab.elements(), tab.client.unsent()), (set(&["offline", "server"]), Some(0)));
    assert!(tab.client.is_current() && world.server.doc().contains("offline"));

    world.disconnect(&mut tab);
    tab.add(world.now, "again");
    world.connect(&mut tab, true);
    world.run(&mut [&mut tab]);
    assert!(world.server.doc().contains("again"));
}

#[test]
fn a_change_counts_as_sent_when_the_server_has_stored_it() {
    let mut world = World::new();
    world.server = Engine::recover(Config::new("shop"), [254; 32], world.now, &Stored::default()).unwrap();
    let mut tab = world.open(Store::default());
    world.connect(&mut tab, true);
    world.run(&mut [&mut tab]);
    assert_eq!(tab.client.unsent(), Some(0), "there is no change");
    tab.add(world.now, "tea");
    world.run(&mut [&mut tab]);
    assert!(world.server.doc().contains("tea"));
    assert_eq!(tab.client.unsent(), Some(1), "a crash of the server would lose it");
    world.disconnect(&mut tab);
    world.connect(&mut tab, false);
    world.step(&mut [&mut tab]);
    assert_eq!((tab.client.unsent(), tab.client.has_arrived()), (Some(1), true), "a reader needs no refusal");
    world.disconnect(&mut tab);
    world.connect(&mut tab, true);

    while world.server.poll_persist().is_some() {
        world.server.persisted(world.now);
    }
    world.run(&mut [&mut tab]);
    assert_eq!(tab.client.unsent(), Some(0));
    // The changes of others do not matter.
    world.server.update(world.now, |set| set.insert("milk".to_owned())).unwrap();
    world.run(&mut [&mut tab]);
    assert_eq!((tab.elements(), tab.client.unsent()), (set(&["milk", "tea"]), Some(0)));
}

#[test]
fn a_read_only_client_receives_everything_and_keeps_its_edits_local() {
    let mut world = World::new();
    let (mut reader, mut writer) = (world.open(Store::default()), world.open(Store::default()));
    world.connect(&mut reader, false);
    world.connect(&mut writer, true);
    reader.add(world.now, "scribble");
    writer.add(world.now, "news");
    world.run(&mut [&mut reader, &mut writer]);
    assert_eq!((reader.client.may_write(), writer.client.may_write()), (Some(false), Some(true)));
    assert_eq!((reader.elements(), writer.elements()), (set(&["news", "scribble"]), set(&["news"])));
    assert_eq!((reader.client.unsent(), reader.client.has_arrived()), (Some(1), false));

    // The reader gets write access later.
    world.disconnect(&mut reader);
    world.connect(&mut reader, true);
    world.run(&mut [&mut reader, &mut writer]);
    assert_eq!(writer.elements(), set(&["news", "scribble"]));
}

#[test]
fn the_stores_of_closed_tabs_merge_without_loss() {
    let mut world = World::new();
    let (mut one, mut other) = (world.open(Store::default()), world.open(Store::default()));
    for index in 0..300 {
        one.add(world.now, &format!("one {index}"));
        other.add(world.now, &format!("other {index}"));
    }
    one.save(world.now);
    other.save(world.now);
    // After a reload, the tab writes a snapshot and removes an element.
    let mut other = world.open(other.store);
    other.client.update(world.now, |set| set.remove("other 7")).unwrap();
    other.save(world.now);

    let mut tab = world.open(one.store);
    let (seed, now) = (world.seed(), world.now);
    tab.client.merge(seed, now, other.store.entries()).unwrap();
    let merged = tab.elements();
    assert!(merged.len() == 599 && !merged.contains("other 7") && merged.contains("other 299"));
    tab.save(world.now);
    assert!(tab.client.is_stored());
    assert_eq!(world.open(tab.store.clone()).elements(), merged);

    world.connect(&mut tab, true);
    world.run(&mut [&mut tab]);
    assert_eq!(world.server.doc().len(), 599);
}

/// Any write to the store may fail, and the tab may close at any time.
#[test]
fn the_store_always_has_everything_that_was_reported_as_stored() {
    let mut world = World::new();
    let (mut store, mut expected) = (Store::default(), BTreeSet::new());
    // Large values make the engine write snapshots often.
    let padding = "x".repeat(50_000);
    let names = |tab: &Tab| -> BTreeSet<String> {
        tab.client.doc().iter().map(|element| element[..element.len() - padding.len()].to_owned()).collect()
    };
    for start in 0..8 {
        let mut tab = world.open(store.clone());
        let loaded = names(&tab);
        assert!(loaded.is_superset(&expected), "start {start} lost {:?}", expected.difference(&loaded));
        for step in 0..20 {
            tab.add(world.now, &format!("{start} {step} {padding}"));
            while let Some(changes) = tab.client.next_changes() {
                let fails = (start * 7 + step * 3) % 5 == 0;
                if !fails {
                    tab.store.apply(changes);
                }
                tab.client.stored(!fails, world.now);
                if fails {
                    break;
                }
            }
            if tab.client.is_stored() {
                expected = names(&tab);
            }
        }
        store = tab.store;
    }
    assert!(expected.len() > 100);
    assert!(store.0.keys().any(|key| key.starts_with("piece/")), "the test wrote states");
}

#[test]
fn a_stored_sequence_number_of_u64_max_is_reported_as_damage() {
    let mut world = World::new();
    let mut tab = world.open(Store::default());
    for element in ["one", "two"] {
        tab.add(world.now, element);
        tab.save(world.now);
    }
    let (key, record) = tab.store.0.iter().rfind(|(key, _)| key.starts_with("record/")).unwrap();
    let last_update = (key.clone(), [&record[..16], &[u8::MAX; 8], &record[24..]].concat());
    let last_state = (format!("piece/{}/0", u64::MAX), Vec::new());
    let rejected = [last_update, last_state].map(|(key, value)| {
        let mut store = tab.store.clone();
        store.0.insert(key, value);
        matches!(Client::<Set>::open("shop", [9; 32], world.now, store.entries()), Err(OpenError::Damaged(_)))
    });
    assert_eq!(rejected, [true; 2]);
}

#[test]
fn a_damaged_store_is_rejected() {
    let mut world = World::new();
    let mut tab = world.open(Store::default());
    tab.add(world.now, "element");
    tab.save(world.now);
    for key in tab.store.0.keys() {
        let mut store = tab.store.clone();
        store.0.insert(key.clone(), b"x".to_vec());
        let opened = Client::<Set>::open("shop", [9; 32], world.now, store.entries());
        assert!(matches!(opened, Err(OpenError::Damaged(_) | OpenError::Recover(_))), "{key}");
    }
    let opened = Client::<Set>::open("other", [9; 32], world.now, tab.store.entries());
    assert!(opened.unwrap_err().to_string().contains("another cluster"));
}

#[test]
fn an_imported_copy_reaches_the_server_and_counts_once() {
    let mut world = World::new();
    let (mut tab, mut offline) = (world.open(Store::default()), world.open(Store::default()));
    tab.add(world.now, "removed");
    offline.client.import(world.now, tab.client.doc().to_delta()).unwrap();
    offline.client.update(world.now, |set| set.remove("removed")).unwrap();
    offline.add(world.now, "added");
    world.connect(&mut tab, true);
    world.run(&mut [&mut tab]);

    tab.client.import(world.now, offline.client.doc().to_delta()).unwrap();
    world.run(&mut [&mut tab]);
    assert_eq!(world.server.doc().iter().collect::<Vec<_>>(), ["added"]);
    tab.client.import(world.now, offline.client.doc().to_delta()).unwrap();
    assert_eq!((tab.client.unsent(), tab.client.is_stored()), (Some(0), true));
}

#[test]
fn a_keystroke_costs_one_message_per_tab_and_few_acks() {
    let mut world = World::new();
    world.server = Engine::recover(Config::new("shop"), [255; 32], world.now, &Stored::default()).unwrap();
    let mut tabs = [world.open(Store::default()), world.open(Store::default())];
    for tab in &mut tabs {
        world.connect(tab, true);
        world.run(&mut [tab]);
    }
    let message_counts = |server: &Engine<Set>| {
        let counters = server.status().counters;
        (counters.frames_in + counters.datagrams_in, counters.frames_out + counters.datagrams_out)
    };
    let before = message_counts(&world.server);
    for key in 0..100 {
        tabs[0].add(world.now, &key.to_string());
        world.step(&mut tabs.each_mut());
    }
    let after = message_counts(&world.server);
    let (received, sent) = (after.0 - before.0, after.1 - before.1);
    // Each tab sends one ack per second, and runs anti-entropy about once in these ten seconds.
    assert!(received <= 130 && sent <= 110, "{received} messages received, {sent} sent");
    assert_eq!(tabs[1].elements().len(), 100);

    assert_ne!(tabs[0].client.unsent(), Some(0));
    while world.server.poll_persist().is_some() {
        world.server.persisted(world.now);
    }
    world.step(&mut tabs.each_mut());
    assert_eq!(tabs[0].client.unsent(), Some(0));
}
