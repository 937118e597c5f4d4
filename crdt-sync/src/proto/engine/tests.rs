//! An engine with a simulated disk, for unit tests of the calls that only a driver can make.

use std::time::Duration;

use crdt_core::codec::Wire;

use super::Engine;
use crate::proto::{Config, Now, PeerId};
use crate::store::{FaultyStore, Store, inherit};

/// One incarnation of a node. It stores data only when the test calls [`save`](Self::save).
pub(crate) struct TestNode<T: Wire> {
    pub(crate) engine: Engine<T>,
    pub(crate) now: Now,
    /// The id of this incarnation on its peers.
    id: PeerId,
}

impl<T: Wire> TestNode<T> {
    /// Starts a node without a store. Each incarnation in a test needs its own `serial`.
    pub(crate) fn new(name: &str, serial: u8) -> Self {
        let engine = Engine::new(config(name), [serial; 32], Now::default()).unwrap();
        Self { engine, now: Now::default(), id: PeerId(serial.into()) }
    }

    /// Starts a node from a store, as the driver does.
    pub(crate) fn recover(name: &str, serial: u8, store: &mut dyn Store) -> Self {
        let now = Now::default();
        let mut engine = Engine::recover(config(name), [serial; 32], now, &store.load().unwrap()).unwrap();
        engine.recall(&store.members().unwrap()).unwrap();
        inherit(engine.machine(), store, ("", false), now).unwrap();
        Self { engine, now, id: PeerId(serial.into()) }
    }

    pub(crate) fn save(&mut self, disk: &mut FaultyStore) {
        while let Some(batch) = self.engine.poll_persist() {
            disk.commit(&batch).unwrap();
            self.engine.persisted(self.now);
        }
    }

    pub(crate) fn link(&mut self, other: &mut Self) {
        self.engine.connected(other.id, &other.engine.config().name, self.now);
        other.engine.connected(self.id, &self.engine.config().name, other.now);
        self.exchange(other);
    }

    pub(crate) fn unlink(&mut self, other: &mut Self) {
        self.engine.disconnected(other.id, self.now);
        other.engine.disconnected(self.id, other.now);
    }

    /// Delivers all frames in both directions. Half a second passes on the other node, so that it sends its delayed acks.
    pub(crate) fn exchange(&mut self, other: &mut Self) {
        while self.send(other) | other.send(self) {}
        other.wait();
        while self.send(other) | other.send(self) {}
    }

    /// Fires the timers for a minute, and calls `step` after each half second.
    pub(crate) fn run(&mut self, mut step: impl FnMut(&mut Self)) {
        for _ in 0..120 {
            self.wait();
            step(self);
        }
    }

    fn wait(&mut self) {
        self.now = self.now.after(Duration::from_millis(500));
        self.engine.handle_timeout(self.now);
    }

    fn send(&mut self, other: &mut Self) -> bool {
        let Some(frame) = self.engine.poll_message(other.id, 16 << 10, self.now) else { return false };
        other.engine.handle_message(self.id, &frame, other.now).unwrap();
        true
    }
}

fn config(name: &str) -> Config {
    let mut config = Config::new("test");
    name.clone_into(&mut config.name);
    config
}
