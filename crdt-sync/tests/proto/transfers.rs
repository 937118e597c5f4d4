//! The allocation of a donor's state transfer slots.

use std::time::Duration;

use crdt_core::OrSet;
use crdt_sync::proto::{Engine, Now, PeerId};

use crate::proto::lab::{BUDGET, short_log};

type Set = OrSet<u64>;

const ELEMENTS: usize = 400;
/// A time in seconds that outlasts a client's first turn in a slot.
const TURN_SECONDS: u64 = 40;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Behaviour {
    /// Reads all frames at once.
    Reads,
    /// Reads nothing, and repeats its request every two seconds.
    Retries,
    /// Reads one frame every five seconds, so its transfer never times out.
    Trickles,
}

/// A donor whose log is too short for its peers.
struct Donor {
    engine: Engine<Set>,
    peers: Vec<(Engine<Set>, Behaviour)>,
    seconds: u64,
}

impl Donor {
    fn new(slots: usize) -> Self {
        let mut config = short_log();
        config.max_donor_walks = slots;
        let mut engine = Engine::<Set>::new(config, [0; 32], Now::default()).expect("a valid configuration");
        for element in 0..ELEMENTS as u64 {
            engine.update(Now::default(), |set| set.insert(element)).expect("a small write");
        }
        Self { engine, peers: Vec::new(), seconds: 0 }
    }

    fn now(&self) -> Now {
        Now::default().after(Duration::from_secs(self.seconds))
    }

    /// Connects a client replica, or a member if the name is "member". Returns its index.
    fn join(&mut self, name: &str, behaviour: Behaviour) -> usize {
        let (number, now) = (self.peers.len(), self.now());
        let link = PeerId(number as u64);
        let mut peer = Engine::new(short_log(), [number as u8 + 1; 32], now).expect("a valid configuration");
        peer.connected(link, "donor", now);
        match name {
            "member" => self.engine.connected(link, name, now),
            _ => self.engine.connected_guest(link, name, false, now),
        }
        self.engine
            .handle_message(link, &peer.poll_message(link, BUDGET, now).expect("a hello"), now)
            .expect("a valid frame");
        self.peers.push((peer, behaviour));
        if behaviour == Behaviour::Trickles {
            // The transfer starts at once if a slot is free.
            self.exchange(number, 8);
        }
        number
    }

    /// Lets a peer read up to this many frames, and answer them.
    fn exchange(&mut self, number: usize, frames: usize) {
        let (link, now) = (PeerId(number as u64), self.now());
        let peer = &mut self.peers[number].0;
        for _ in 0..frames {
            while let Some(bytes) = peer.poll_message(link, BUDGET, now) {
                self.engine.handle_message(link, &bytes, now).expect("a valid frame");
            }
            let Some(bytes) = self.engine.poll_message(link, BUDGET, now) else { return };
            peer.handle_message(link, &bytes, now).expect("a valid frame");
        }
    }

    /// In each second, the peers act in the order of their arrival.
    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.seconds += 1;
            let now = self.now();
            self.engine.handle_timeout(now);
            for number in 0..self.peers.len() {
                self.peers[number].0.handle_timeout(now);
                match self.peers[number].1 {
                    Behaviour::Reads => self.exchange(number, usize::MAX),
                    Behaviour::Trickles if self.seconds.is_multiple_of(5) => self.exchange(number, 1),
                    Behaviour::Retries if self.seconds.is_multiple_of(2) => {
                        // A request with a new id and an empty context.
                        let request = [1, 7, u8::try_from(self.seconds / 2).expect("a short run"), 0];
                        self.engine
                            .handle_message(PeerId(number as u64), &request, now)
                            .expect("a valid frame");
                    }
                    Behaviour::Trickles | Behaviour::Retries => {}
                }
            }
        }
    }

    fn elements(&self, number: usize) -> usize {
        self.peers[number].0.doc().len()
    }

    fn transfers(&self) -> usize {
        self.engine.status().donor_walks
    }
}

#[test]
fn stalled_clients_do_not_occupy_member_slots() {
    let mut donor = Donor::new(4);
    for name in ["a", "b", "c", "d", "e"] {
        donor.join(name, Behaviour::Retries);
    }
    donor.run(2);
    assert_eq!(donor.transfers(), 4);
    let member = donor.join("member", Behaviour::Reads);
    donor.run(1);
    assert_eq!(donor.elements(member), ELEMENTS);
}

#[test]
fn clients_with_one_name_leave_slots_for_other_clients() {
    for (slots, share) in [(1, 1), (4, 2)] {
        let mut donor = Donor::new(slots);
        for _ in 0..6 {
            donor.join("greedy", Behaviour::Retries);
        }
        donor.run(2);
        assert_eq!(donor.transfers(), share);
        let other = donor.join("other", Behaviour::Reads);
        donor.run(1);
        assert_eq!(donor.elements(other), ELEMENTS, "{slots} places");
    }
}

#[test]
fn a_waiting_client_eventually_gets_a_slot() {
    for behaviour in [Behaviour::Retries, Behaviour::Trickles] {
        for names in [&["a", "b", "c", "d"][..], &["late", "late"]] {
            let mut donor = Donor::new(4);
            for name in names {
                donor.join(name, behaviour);
            }
            donor.run(2);
            let late = donor.join("late", Behaviour::Reads);
            donor.run(5);
            assert_eq!(
                (donor.transfers(), donor.elements(late)),
                (names.len(), 0),
                "{behaviour:?} {names:?}"
            );
            donor.run(TURN_SECONDS);
            assert_eq!(donor.elements(late), ELEMENTS, "{behaviour:?} {names:?}");
        }
    }
}
