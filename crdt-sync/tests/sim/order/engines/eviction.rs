//! Released members adopt and refute the marks of `evict_after`, although they do not set it.

use std::collections::BTreeMap;
use std::time::Duration;

const TIMEOUT_SECONDS: u64 = 120;
/// Enough for a stability round, and less than the timeout.
const ROUND_SECONDS: u64 = 40;

/// The member with the lowest name. It runs the release.
const COLLECTOR: usize = 0;
const EVICTOR: usize = 1;
/// It runs the release too.
const ABSENT: usize = 3;

/// An engine of either version, with an `LwwMap`.
trait Member {
    fn set_link(&mut self, peer: usize, is_up: bool, now: Duration);
    fn send(&mut self, peer: usize, now: Duration) -> Option<Vec<u8>>;
    fn receive(&mut self, peer: usize, message: &[u8], now: Duration);
    fn tick(&mut self, now: Duration);
    /// Sets or removes a key.
    fn write(&mut self, key: u8, value: Option<u8>, now: Duration);
    fn entries(&self) -> BTreeMap<u8, u8>;
    fn has_tombstones(&self) -> bool;
    fn has_written(&self) -> bool;
}

macro_rules! version {
    ($module:ident, $core:ident, $sync:ident) => {
        mod $module {
            use std::collections::BTreeMap;
            use std::time::Duration;

            use $core::LwwMap;
            use $sync::proto::{Config, Engine, Event, Now, PeerId};

            use super::Member;

            pub(super) fn start(index: usize, configure: fn(&mut Config)) -> Box<dyn Member> {
                let mut config = Config::new("eviction");
                config.name = format!("node-{index}");
                configure(&mut config);
                let engine = Engine::<LwwMap<u8, u8>>::new(config, [index as u8; 32], clocks(Duration::ZERO));
                Box::new(engine.expect("a valid configuration"))
            }

            fn clocks(mono: Duration) -> Now {
                Now { mono, wall_ms: 1_700_000_000_000 + mono.as_millis() as u64 }
            }

            impl Member for Engine<LwwMap<u8, u8>> {
                fn set_link(&mut self, peer: usize, is_up: bool, now: Duration) {
                    if is_up {
                        self.connected(PeerId(peer as u64), &format!("node-{peer}"), clocks(now));
                    } else {
                        self.disconnected(PeerId(peer as u64), clocks(now));
                    }
                }

                fn send(&mut self, peer: usize, now: Duration) -> Option<Vec<u8>> {
                    self.poll_message(PeerId(peer as u64), 16 << 10, clocks(now))
                }

                fn receive(&mut self, peer: usize, message: &[u8], now: Duration) {
                    self.handle_message(PeerId(peer as u64), message, clocks(now)).expect("an honest frame");
                }

                fn tick(&mut self, now: Duration) {
                    if self.poll_timeout().is_some_and(|due| due <= now) {
                        self.handle_timeout(clocks(now));
                    }
                    while let Some(event) = self.poll_event() {
                        assert!(!matches!(event, Event::Diverged { .. }), "{event:?}");
                    }
                    assert_eq!(self.poll_refused(), None);
                }

                fn write(&mut self, key: u8, value: Option<u8>, now: Duration) {
                    let written = self.update(clocks(now), |map| match value {
                        Some(value) => _ = map.insert(key, value),
                        None => _ = map.remove(&key),
                    });
                    written.expect("a small write");
                }

                fn entries(&self) -> BTreeMap<u8, u8> {
                    self.doc().iter().map(|(key, value)| (*key, *value)).collect()
                }

                fn has_tombstones(&self) -> bool {
                    !self.doc().collect_removed_keys(&self.doc().context(), 1).is_empty()
                }

                fn has_written(&self) -> bool {
                    self.status().replica.is_some_and(|id| self.vector().get(id).is_some())
                }
            }
        }
    };
}

version!(current, crdt_core, crdt_sync);
version!(released, released_core, released_sync);

struct Cluster {
    members: Vec<Box<dyn Member>>,
    now: Duration,
}

impl Cluster {
    fn new(members: Vec<Box<dyn Member>>) -> Self {
        let mut cluster = Self { members, now: Duration::ZERO };
        for member in 0..cluster.members.len() {
            cluster.set_links(member, 0..member, true);
        }
        cluster
    }

    fn set_links(&mut self, member: usize, peers: impl IntoIterator<Item = usize>, is_up: bool) {
        for peer in peers {
            self.members[member].set_link(peer, is_up, self.now);
            self.members[peer].set_link(member, is_up, self.now);
        }
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..10 * seconds {
            self.now += Duration::from_millis(100);
            for from in 0..self.members.len() {
                self.members[from].tick(self.now);
                for to in 0..self.members.len() {
                    while let Some(message) = self.members[from].send(to, self.now) {
                        self.members[to].receive(from, &message, self.now);
                    }
                }
            }
        }
    }

    fn write(&mut self, member: usize, key: u8, value: Option<u8>) {
        self.members[member].write(key, value, self.now);
        self.run(1);
    }

    #[track_caller]
    fn assert_converged(&self, entries: &[(u8, u8)]) {
        for (index, member) in self.members.iter().enumerate() {
            assert_eq!(Vec::from_iter(member.entries()), entries, "node-{index}");
            assert!(!member.has_tombstones(), "node-{index} keeps a tombstone");
        }
    }
}

#[test]
fn a_released_member_is_evicted_returns_with_its_writes_and_counts_again() {
    let evictor = |index| {
        current::start(index, |config| config.evict_after = Some(Duration::from_secs(TIMEOUT_SECONDS)))
    };
    let old = |index| released::start(index, |_| {});
    let mut cluster = Cluster::new(vec![old(COLLECTOR), evictor(EVICTOR), evictor(2), old(ABSENT)]);
    cluster.write(EVICTOR, 1, Some(10));
    cluster.write(EVICTOR, 2, Some(20));

    cluster.set_links(ABSENT, 0..ABSENT, false);
    cluster.write(ABSENT, 3, Some(30));
    cluster.write(EVICTOR, 1, None);
    cluster.run(TIMEOUT_SECONDS);
    assert!(cluster.members[COLLECTOR].has_tombstones(), "the round waits until the eviction");
    assert!(!cluster.members[COLLECTOR].has_written());
    cluster.run(ROUND_SECONDS);
    assert!(!cluster.members[EVICTOR].has_tombstones(), "the round skips the evicted member");
    assert!(cluster.members[COLLECTOR].has_written(), "the released member has collected the tombstone");

    // A hello clears the mark at its receiver. This new member has no mark yet, so the evicted one must refute it.
    let bridge = cluster.members.len();
    cluster.members.push(evictor(bridge));
    cluster.set_links(bridge, [ABSENT], true);
    cluster.run(1);
    cluster.set_links(bridge, 0..ABSENT, true);
    cluster.run(ROUND_SECONDS);
    cluster.assert_converged(&[(2, 20), (3, 30)]);

    // If a round still skipped the member, its older write would resurrect the key.
    cluster.set_links(ABSENT, [bridge], false);
    cluster.write(ABSENT, 2, Some(21));
    cluster.write(EVICTOR, 2, None);
    cluster.run(ROUND_SECONDS);
    assert!(cluster.members[COLLECTOR].has_tombstones(), "the round waits for the member again");
    cluster.set_links(ABSENT, (0..ABSENT).chain([bridge]), true);
    cluster.run(ROUND_SECONDS);
    cluster.assert_converged(&[(3, 30)]);
}
