//! Undo and redo: examples for each type, and random histories of one writer and of several.

mod alone;
mod cost;
mod examples;
mod histories;
mod ids;
mod merged;
mod others;
mod several;
mod subjects;
mod together;
mod twice;
mod unobserved;
mod upkeep;
mod ways;

use crdt_core::{
    Crdt, DwFlag, EwFlag, List, LwwMap, LwwRegister, MvRegister, OrMap, OrSet, PnCounter, Replica, ReplicaId,
    RwSet, Text,
};

use crate::support::replica;

/// A field of every type whose changes can all be undone.
#[derive(Clone, Crdt, Debug)]
struct Desk {
    #[crdt(tag = 1)]
    text: Text,
    #[crdt(tag = 2)]
    cards: List<Card>,
    #[crdt(tag = 3)]
    title: LwwRegister<u8>,
    #[crdt(tag = 4)]
    choices: MvRegister<u8>,
    #[crdt(tag = 5)]
    settings: LwwMap<u8, u8>,
    #[crdt(tag = 6)]
    tags: OrSet<u8>,
    #[crdt(tag = 7)]
    bans: RwSet<u8>,
    #[crdt(tag = 8)]
    stock: OrMap<u8, PnCounter>,
    #[crdt(tag = 9)]
    open: EwFlag,
    #[crdt(tag = 10)]
    shared: DwFlag,
}

/// An item with a text and a counter.
#[derive(Clone, Crdt, Debug)]
struct Card {
    #[crdt(tag = 1)]
    name: Text,
    #[crdt(tag = 2)]
    votes: PnCounter,
}

/// Returns a replica whose clock is fixed at this time.
fn replica_at(id: u128, millis: u64) -> Replica {
    struct FixedClock(u64);

    impl crdt_core::clock::Clock for FixedClock {
        fn now_millis(&mut self) -> u64 {
            self.0
        }
    }

    Replica::with_clock(ReplicaId::from_u128(id), FixedClock(millis))
}

/// A seeded linear congruential generator.
pub(crate) struct Rng(pub(crate) u64);

impl Rng {
    pub(crate) fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.0 >> 33) % end as u64) as usize
    }
}

/// Makes a random change. Writer 0 uses lowercase letters and even numbers, writer 1 uppercase letters and odd numbers.
fn edit(rng: &mut Rng, desk: &DeskEditor<'_>, writer: u8) {
    let value = 2 * rng.below(4) as u8 + writer;
    match rng.below(17) {
        0..=2 => edit_text(rng, &desk.text, writer),
        3 => {
            let card = desk.cards.insert(rng.below(desk.cards.len() + 1));
            edit_text(rng, &card.name, writer);
        }
        4 => _ = desk.cards.insert(rng.below(desk.cards.len() + 1)),
        5 if !desk.cards.is_empty() => desk.cards.remove(rng.below(desk.cards.len())),
        6 | 7 if !desk.cards.is_empty() => {
            desk.cards.move_to(rng.below(desk.cards.len()), rng.below(desk.cards.len()));
        }
        8 if !desk.cards.is_empty() => {
            let card = desk.cards.entry(rng.below(desk.cards.len()));
            edit_text(rng, &card.name, writer);
            card.votes.add(rng.below(3) as u64);
        }
        9 => desk.title.set(value),
        10 if value > 5 => desk.title.clear(),
        10 => desk.choices.set(value),
        11 if value > 5 => _ = desk.settings.remove(&value),
        11 => desk.settings.insert(value / 4, value),
        12 if value > 3 => _ = desk.tags.remove(&(value - 4)),
        12 => desk.tags.insert(value),
        13 if value > 3 => _ = desk.bans.remove(&(value - 4)),
        13 => desk.bans.insert(value),
        14 => desk.stock.entry(&(value / 4)).sub(rng.below(9) as u64),
        15 if value > 3 => _ = desk.stock.remove(&(value / 4)),
        15 => desk.stock.entry(&(value / 4)).add(rng.below(9) as u64),
        16 if value > 3 => desk.open.enable(),
        16 => desk.open.disable(),
        _ if value > 3 => desk.shared.enable(),
        _ => desk.shared.disable(),
    }
}

/// Inserts, replaces or removes a few letters, in lowercase for writer 0.
fn edit_text(rng: &mut Rng, text: &crdt_core::TextEditor<'_>, writer: u8) {
    let at = rng.below(text.len() + 1);
    let to = text.len().min(at + rng.below(4));
    let letters = ["abcdefghij", "ABCDEFGHIJ"][usize::from(writer)];
    let word = &letters[rng.below(5)..][..rng.below(5)];
    match rng.below(3) {
        0 => text.remove(at..to),
        1 => text.replace(at..to, word),
        _ => text.insert(at, word),
    }
}
