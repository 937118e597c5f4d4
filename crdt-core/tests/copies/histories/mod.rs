//! Histories in which one replica edits several copies of a document. The fuzz target `operations` runs them too.
//!
//! The oracle numbers the writes. It knows only which of them a copy has received, and which of them are removed.

mod fields;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crdt_core::clock::Clock;
use crdt_core::codec::Limits;
use crdt_core::{Doc, Replica, ReplicaId};

use self::fields::{Root, Target};

const COPIES: usize = 4;
/// Each step makes up to two writes, and each write has a bit in a `u128`.
const MAX_STEPS: usize = 64;

/// Runs the history that these bytes describe, and panics if a copy shows a wrong value.
pub(crate) fn run(bytes: &[u8]) {
    let Some((&[first, second], steps)) = bytes.split_first_chunk() else { return };
    // With only two targets, edits often conflict.
    let mut world = World::new([first, second].map(Target::from_byte));
    for [opcode, operand] in steps.as_chunks().0.iter().take(MAX_STEPS) {
        world.perform(*opcode, *operand);
    }
    for from in 1..COPIES {
        world.merge(0, from);
    }
}

struct World {
    targets: [Target; 2],
    /// The first writer edits all copies. The second one is another device, which has only the last copy.
    writers: [Replica; 2],
    copies: [(Doc<Root>, WriteSets); COPIES],
    /// The target of each write.
    writes: Vec<Target>,
}

/// Sets of writes, as bits.
#[derive(Clone, Copy, Default)]
struct WriteSets {
    received: u128,
    removed: u128,
}

/// Both writers share this clock, so the write with the larger number has the later timestamp.
struct SharedClock(Arc<AtomicU64>);

impl Clock for SharedClock {
    fn now_millis(&mut self) -> u64 {
        1_700_000_000_000 + self.0.fetch_add(1, Ordering::Relaxed)
    }
}

impl World {
    fn new(targets: [Target; 2]) -> Self {
        let time = Arc::default();
        let mut writers =
            [1, 2].map(|id| Replica::with_clock(ReplicaId::from_u128(id), SharedClock(Arc::clone(&time))));
        let mut doc = Doc::<Root>::new();
        let _ = doc.update(&mut writers[0], |root| targets.map(|place| place.prepare(&root)));
        let copies = std::array::from_fn(|_| (doc.clone(), WriteSets::default()));
        Self { targets, writers, copies, writes: Vec::new() }
    }

    fn perform(&mut self, opcode: u8, operand: u8) {
        let at = usize::from(opcode / 16) % COPIES;
        let other = (at + 1 + usize::from(operand) % (COPIES - 1)) % COPIES;
        let target = self.targets[usize::from(operand % 2)];
        match opcode % 16 {
            0..=5 => self.edit(0, at, &[operand]),
            6 => self.edit(0, at, &[operand, operand.rotate_left(4)]),
            7 => self.edit(1, COPIES - 1, &[operand]),
            8..=11 => self.merge(at, other),
            // These two steps drop a copy, with the edits that only it has.
            12 => self.copies[at] = self.copies[other].clone(),
            13 => {
                let (doc, known) = &self.copies[other];
                let bytes = doc.encode().expect("it has bytes");
                self.copies[at] = (Doc::decode(&bytes, &Limits::default()).expect("own bytes"), *known);
            }
            14 => {
                let _cancelled = self.copies[at].0.try_update(&mut self.writers[0], |root| {
                    target.write(&root, 0);
                    Err::<(), ()>(())
                });
            }
            _ => {
                let _elsewhere = Doc::<Root>::new().update(&mut self.writers[0], |root| {
                    target.prepare(&root);
                    target.write(&root, 0);
                });
            }
        }
    }

    fn edit(&mut self, writer: usize, at: usize, operands: &[u8]) {
        let (doc, known) = &mut self.copies[at];
        let _ = doc.update(&mut self.writers[writer], |root| {
            for operand in operands {
                let target = self.targets[usize::from(operand % 2)];
                if operand / 2 % 4 == 0 && target.remove(&root) {
                    known.remove(&self.writes, |other| target.removes(other));
                    continue;
                }
                if target.overwrites() {
                    known.remove(&self.writes, |other| other == target);
                }
                target.write(&root, self.writes.len() as u8);
                known.received |= 1 << self.writes.len();
                self.writes.push(target);
            }
        });
        self.check(at);
    }

    fn merge(&mut self, to: usize, from: usize) {
        let [(doc, known), (other, incoming)] = self.copies.get_disjoint_mut([to, from]).expect("two copies");
        doc.merge_from(other);
        known.received |= incoming.received;
        known.removed |= incoming.removed;
        self.check(to);
    }

    fn check(&self, at: usize) {
        let (doc, known) = &self.copies[at];
        for target in self.targets {
            let live: Vec<u8> = known.live(&self.writes, |other| other == target).collect();
            assert_eq!(
                target.read(doc),
                target.expected(&live),
                "{target:?} of copy {at}, with the writes {live:?}"
            );
        }
    }
}

impl WriteSets {
    fn remove(&mut self, writes: &[Target], is_wanted: impl Fn(Target) -> bool) {
        for number in self.live(writes, is_wanted) {
            self.removed |= 1 << number;
        }
    }

    fn live(self, writes: &[Target], is_wanted: impl Fn(Target) -> bool) -> impl Iterator<Item = u8> {
        let live = self.received & !self.removed;
        (0..writes.len() as u8)
            .filter(move |number| live >> number & 1 == 1 && is_wanted(writes[usize::from(*number)]))
    }
}
