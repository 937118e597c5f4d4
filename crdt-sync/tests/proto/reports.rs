//! Durability acks to client replicas, and the snapshot of a large first write.

use std::time::Duration;

use crdt_core::{Json, OrSet};
use crdt_sync::proto::{Config, Engine, Now, PeerId, Stored};

use super::lab::{Lab, short_log};

type Set = Engine<OrSet<u8>>;

/// A node with a store, and two client replicas.
struct Site {
    host: Set,
    clients: [Set; 2],
    now: Now,
}

impl Site {
    fn new() -> Self {
        Self::with_config(&Config::new("c"))
    }

    fn with_config(config: &Config) -> Self {
        let now = Now::default();
        let mut host =
            Engine::recover(config.clone(), [9; 32], now, &Stored::default()).expect("the engine accepts it");
        host.will_ask_to_save();
        let clients = [0, 1].map(|id| {
            let mut client = Engine::new(config.clone(), [id; 32], now).expect("the engine accepts it");
            client.will_ask_to_save();
            client.connected(PeerId(0), "host", now);
            host.connected_guest(PeerId(id.into()), &id.to_string(), true, now);
            client
        });
        let mut site = Self { host, clients, now };
        site.exchange();
        site.write(0);
        site
    }

    fn exchange(&mut self) {
        for _ in 0..8 {
            for (id, client) in (0..).map(PeerId).zip(&mut self.clients) {
                while let Some(bytes) = client.poll_message(PeerId(0), 1 << 20, self.now) {
                    self.host.handle_message(id, &bytes, self.now).expect("the engine accepts it");
                }
                while let Some(bytes) = self.host.poll_message(id, 1 << 20, self.now) {
                    client.handle_message(PeerId(0), &bytes, self.now).expect("the engine accepts it");
                }
            }
        }
    }

    /// Writes on the first client, and commits on the host.
    fn write(&mut self, element: u8) {
        self.clients[0].update(self.now, |set| set.insert(element)).expect("the engine accepts it");
        self.wait(1);
        while self.host.poll_persist().is_some() {
            self.host.persisted(self.now);
        }
        self.exchange();
    }

    fn wait(&mut self, seconds: u64) {
        self.exchange();
        self.now.mono += Duration::from_secs(seconds);
        for engine in self.clients.iter_mut().chain([&mut self.host]) {
            if engine.poll_timeout().is_some_and(|due| due <= self.now.mono) {
                engine.handle_timeout(self.now);
            }
        }
        self.exchange();
    }

    /// Returns for each client whether it knows that the store has all updates.
    fn has_ack(&self) -> [bool; 2] {
        self.clients.each_ref().map(|client| client.replicas_covering(&self.host.token()) > 0)
    }
}

#[test]
fn a_writer_gets_the_durability_ack_of_a_write_that_arrives_during_a_commit() {
    let mut site = Site::new();
    site.clients[0].update(site.now, |set| set.insert(1)).expect("a small write");
    site.wait(1);
    assert!(site.host.poll_persist().is_some());
    site.clients[0].update(site.now, |set| set.insert(2)).expect("a small write");
    site.wait(1);
    site.host.persisted(site.now);
    site.exchange();
    assert_eq!(site.has_ack(), [false, false]);
    assert!(site.host.poll_persist().is_some());
    site.host.persisted(site.now);
    site.exchange();
    assert_eq!(site.has_ack(), [true, false]);
}

#[test]
fn a_writer_gets_the_durability_ack_of_a_state_transfer_without_delay() {
    let mut site = Site::with_config(&short_log());
    for element in 1..=200 {
        site.clients[1].update(site.now, |set| set.insert(element)).expect("a small write");
        while site.clients[1].poll_event().is_some() {}
    }
    site.wait(1);
    site.wait(1);
    assert_eq!((site.host.doc().len(), site.host.status().counters.walks_in_complete), (201, 1));
    while site.host.poll_persist().is_some() {
        site.host.persisted(site.now);
    }
    site.exchange();
    assert_eq!(site.has_ack(), [false, true]);
}

#[test]
fn a_reader_gets_a_durability_ack_on_request_or_after_a_delay() {
    let mut site = Site::new();
    assert_eq!(site.has_ack(), [true, true]);
    site.write(1);
    assert_eq!(site.has_ack(), [true, false]);
    let token = site.host.token();
    site.clients[1].ask_to_save(&token, site.now);
    site.exchange();
    assert_eq!(site.has_ack(), [true, true]);

    site.write(2);
    site.write(3);
    assert_eq!(site.has_ack(), [true, false]);
    site.wait(20);
    assert_eq!(site.has_ack(), [true, true]);
}

#[test]
fn a_large_first_write_is_its_own_snapshot_unless_another_write_follows() {
    let mut config = Config::new("c");
    (config.store_log_bytes, config.batch_bytes) = (1 << 10, 1 << 10);
    let now = Now::default();
    for writes in [1, 2] {
        let mut stored = Stored::default();
        let mut engine = Engine::<Json>::recover(config.clone(), [1; 32], now, &stored).unwrap();
        let value = |key: usize| format!("{key:04} ").repeat(40);
        for write in 0..writes {
            let keys = write * 1_000..(write + 1) * 1_000;
            engine
                .update(now, |json| {
                    keys.for_each(|key| {
                        json.entry("records")
                            .unwrap()
                            .entry(&key.to_string())
                            .unwrap()
                            .set(value(key))
                            .unwrap()
                    })
                })
                .unwrap();
        }
        while let Some(batch) = engine.poll_persist() {
            stored.apply(&batch);
            engine.persisted(now);
        }
        assert_eq!(stored.state.len() == 2, writes == 1, "{} pieces", stored.state.len());
        let loaded = Engine::<Json>::recover(config.clone(), [2; 32], now, &stored).unwrap();
        for key in 0..writes * 1_000 {
            assert_eq!(
                loaded.doc().get("records").unwrap().get(&key.to_string()).unwrap().value(),
                crdt_core::json::Value::from(value(key))
            );
        }
        assert_eq!(
            (loaded.doc().fingerprint(), loaded.token()),
            (engine.doc().fingerprint(), engine.token())
        );
    }
}

#[test]
fn the_snapshot_of_a_large_first_write_has_the_updates_of_a_freeze() {
    let mut config = Config::new("c");
    config.store_log_bytes = 1 << 10;
    let mut stored = Stored::default();
    let mut lab = Lab::<Json>::new(&["peer"], &config);
    lab.recover("node", &config, &stored);
    let now = Now::default();
    let value = |key: usize| format!("{key:04} ").repeat(40);
    let import = lab.engine("node").update(now, |json| {
        for key in 0..1_000 {
            json.entry(&key.to_string()).unwrap().set(value(key)).unwrap();
        }
    });
    import.unwrap();

    // The store is slow, and gets its first batch only after the freeze.
    lab.engine("node").freeze(now);
    lab.engine("peer").update(now, |json| json.entry("late").unwrap().set(true).unwrap()).unwrap();
    lab.link("node", "peer");
    lab.settle();
    let node = lab.engine("node");
    assert!(node.doc().get("late").is_none());
    while node.thaw(now) {}
    while let Some(batch) = node.poll_persist() {
        stored.apply(&batch);
        node.persisted(now);
    }

    let loaded = Engine::<Json>::recover(config, [2; 32], now, &stored).unwrap();
    assert_eq!(loaded.token().updates().len(), 2);
    assert_eq!(loaded.doc().get("late").map(|late| late.value()), Some(true.into()));
    assert_eq!(loaded.doc().get("999").unwrap().value(), crdt_core::json::Value::from(value(999)));
}
