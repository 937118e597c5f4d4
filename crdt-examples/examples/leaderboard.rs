//! A hand-written replicated type: a list of the three best scores.
//!
//! Most types do not need this. Usually a struct that derives `Crdt`, with methods on its editor, is enough.
//! This type deletes scores that are no longer among the best, which no combination of the other types does.
//!
//! `cargo run -p crdt-examples --example leaderboard`

use std::cell::RefCell;
use std::cmp::Reverse;
use std::error::Error;

use crdt_core::clock::Stamp;
use crdt_core::codec::{DecodeError, EncodeError, Reader, Wire, Writer};
use crdt_core::laws::proptest::prelude::*;
use crdt_core::laws::{self, Subject};
use crdt_core::view::{At, LocalDot, Look, Tx};
use crdt_core::{Crdt, Doc, OrMap, Replica};
use serde::{Deserialize, Serialize};

const PLACES: usize = 3;

/// The content of one entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Score {
    points: u64,
    player: String,
}

/// The view: every live entry, in any order. Reads sort the entries, so that the result depends only on the
/// set of entries and not on their order of arrival.
#[derive(Debug, Default)]
struct Leaderboard {
    entries: Vec<(LocalDot, Score)>,
}

impl Leaderboard {
    fn best(&self) -> Vec<&Score> {
        best(self.entries.iter().map(|(_, score)| score))
    }
}

fn best<'a>(scores: impl Iterator<Item = &'a Score>) -> Vec<&'a Score> {
    let mut scores: Vec<&Score> = scores.collect();
    scores.sort_unstable_by_key(|score| Reverse(*score));
    scores.truncate(PLACES);
    scores
}

/// The editor that the closure of an update receives. It reads the view, and writes only to the scratch.
struct LeaderboardEditor<'a> {
    base: Option<&'a Leaderboard>,
    scratch: &'a Scratch,
    tx: &'a Tx<'a>,
}

type Scratch = RefCell<Vec<(LocalDot, Score)>>;

impl LeaderboardEditor<'_> {
    /// Adds a score. A score that is not among the best adds no entry.
    fn report(&self, points: u64, player: &str) {
        let score = Score { points, player: player.to_owned() };
        let mut known = self.known();
        if known.iter().filter(|(_, better)| *better >= score).count() >= PLACES {
            return;
        }
        self.scratch.borrow_mut().push((self.tx.mint(), score));
        // The new score takes one rank. Scores that no longer fit are superseded, but concurrent ones stay.
        known.sort_unstable_by(|(_, one), (_, other)| other.cmp(one));
        for (dot, _) in known.drain(..).skip(PLACES - 1) {
            self.tx.supersede(dot);
            self.scratch.borrow_mut().retain(|(own, _)| *own != dot);
        }
    }

    /// Returns the entries, including the changes of this edit.
    fn known(&self) -> Vec<(LocalDot, Score)> {
        let base = self.base.into_iter().flat_map(|base| &base.entries);
        let kept = base.filter(|(dot, _)| !self.tx.is_superseded(*dot));
        kept.chain(&*self.scratch.borrow()).cloned().collect()
    }
}

impl Crdt for Leaderboard {
    type Entry = Score;
    /// There are few entries, so they are found by their dots.
    type Slot = ();
    type Scratch = Scratch;
    type Editor<'a> = LeaderboardEditor<'a>;

    fn take_in(&mut self, _at: &mut At<'_>, dot: LocalDot, score: Score) {
        self.entries.push((dot, score));
    }

    fn take_out(&mut self, _at: &mut At<'_>, dot: LocalDot, (): ()) {
        self.entries.retain(|(entry, _)| *entry != dot);
    }

    fn entry_at(&self, _at: Look<'_>, dot: LocalDot, (): ()) -> Score {
        let found = self.entries.iter().find(|(entry, _)| *entry == dot);
        found.expect("a live dot has its entry").1.clone()
    }

    /// All entries share one slot.
    fn siblings(&self, _dot: LocalDot, (): (), each: &mut dyn FnMut(LocalDot)) {
        for (dot, _) in &self.entries {
            each(*dot);
        }
    }

    fn is_bottom(&self) -> bool {
        self.entries.is_empty()
    }

    fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// This type uses no clock.
    fn stamp(_: &Score) -> Option<Stamp> {
        None
    }

    fn edit<'a>(base: Option<&'a Self>, scratch: &'a Scratch, tx: &'a Tx<'a>) -> LeaderboardEditor<'a> {
        LeaderboardEditor { base, scratch, tx }
    }

    fn reads_empty(editor: &LeaderboardEditor<'_>) -> bool {
        editor.known().is_empty()
    }

    fn drain(scratch: &mut Scratch, mut out: impl FnMut(u64, Score)) {
        for (dot, score) in scratch.get_mut().drain(..) {
            out(dot.seq(), score);
        }
    }
}

/// Needed to store or send documents.
impl Wire for Leaderboard {
    fn encode_entry(score: &Score, out: &mut Writer) -> Result<(), EncodeError> {
        out.value(score)
    }

    fn decode_entry(input: &mut Reader<'_>) -> Result<Score, DecodeError> {
        input.value()
    }
}

/// Tells the property kit how to write and read the type.
struct LeaderboardLaws;

impl Subject for LeaderboardLaws {
    type Crdt = Leaderboard;
    type Edit = (u64, String);
    type Shown = Vec<Score>;

    fn edits() -> BoxedStrategy<Self::Edit> {
        (0..6u64, "[ab]").boxed()
    }

    fn apply(board: &LeaderboardEditor<'_>, (points, player): &Self::Edit) {
        board.report(*points, player);
    }

    fn show(board: &Leaderboard) -> Vec<Score> {
        board.best().into_iter().cloned().collect()
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    // In a test: `crdt_core::crdt_laws! { board: LeaderboardLaws }`.
    let coverage = laws::check_all::<LeaderboardLaws>()?;
    println!("the laws hold; histories reached {coverage}");

    // An example by hand: two arcades, and a map of boards. The type works like the built-in ones.
    type Boards = OrMap<String, Leaderboard>;
    let mut here = Doc::<Boards>::default();
    let mut there = Doc::<Boards>::default();
    let mut us = Replica::random();
    let mut them = Replica::random();
    let ours = here.update(&mut us, |boards| {
        for (points, player) in [(10, "ana"), (30, "bob"), (20, "cy"), (5, "dan")] {
            boards.entry("pinball").report(points, player);
        }
    });
    assert_eq!(ours.entries().len(), PLACES, "what is none of the best ships nothing");
    let theirs = there.update(&mut them, |boards| boards.entry("pinball").report(25, "eve"));
    here.merge(theirs);
    there.merge(ours);
    assert_eq!(here, there);
    let board = here.get("pinball").ok_or("the board is there")?;
    assert_eq!(board.best().iter().map(|score| score.points).collect::<Vec<_>>(), [30, 25, 20]);
    for Score { points, player } in board.best() {
        println!("{points:>3} {player}");
    }
    Ok(())
}
