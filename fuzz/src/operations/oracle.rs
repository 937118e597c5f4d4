//! Computes the expected value of a replica from the effects of all updates and the updates that it has
//! received.
//!
//! The model treats two kinds of state differently. Outside of counters, an entry is an addition, and later
//! updates that saw it can remove it. A replica shows the additions that it has received, unless it has
//! received a removal of them. A counter consists of steps. A replica shows the steps that it has received,
//! unless it has received a removal of them. Dots serve only as names of additions.

use std::collections::{BTreeMap, BTreeSet};

use crdt_core::clock::Stamp;
use crdt_core::entry::{RunEntry, Tally};
use crdt_core::{Dot, ReplicaId};

use super::shown::{Cells, Count, Counts, PRESENT, Place};
use super::step::Edit;

/// The writer and the value of each write, by path, as far as they are known.
type Writes = BTreeMap<Place, Vec<(Option<Dot>, Option<u8>)>>;

/// The meaning of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    /// An addition of a value at a path. It has a timestamp if the type needs one.
    Cell { place: Place, stamp: Option<Stamp>, value: Option<u8> },
    /// The steps of a run up to this one.
    Steps { run: usize, upto: usize },
    /// A removal of the steps of a run up to this one.
    Taken { run: usize, upto: usize },
}

/// Consecutive steps of one replica on one counter. The replica knew of no removal of any of them.
#[derive(Clone, Debug)]
struct Run {
    owner: ReplicaId,
    place: Count,
    /// The sequence number that identifies the run in entries, once there is an entry.
    first: Option<u64>,
    steps: Vec<i64>,
}

impl Run {
    fn is_of(&self, owner: ReplicaId, place: Count) -> bool {
        self.owner == owner && self.place == place
    }
}

/// The data that a replica has received, or that is in flight to one.
#[derive(Clone, Debug, Default)]
pub struct Knowledge {
    /// The received entries.
    pub seen: BTreeSet<Dot>,
    /// The removed dots.
    pub dead: BTreeSet<Dot>,
    /// The updates that are completely known.
    pub events: BTreeSet<usize>,
    /// The updates that the writers of any known data had seen.
    pub required: BTreeSet<usize>,
}

impl Knowledge {
    /// Merges `other` into this knowledge.
    pub fn join(&mut self, other: &Self) {
        self.seen.extend(&other.seen);
        self.dead.extend(&other.dead);
        self.events.extend(&other.events);
        self.required.extend(&other.required);
    }

    /// Whether the knowledge is causally complete: it includes all dependencies of its data.
    pub fn is_whole(&self) -> bool {
        self.events.is_superset(&self.required)
    }

    /// Returns the causal dependencies of an update that is made with this knowledge.
    pub fn causes(&self) -> BTreeSet<usize> {
        self.events.union(&self.required).copied().collect()
    }

    fn live(&self) -> impl Iterator<Item = &Dot> {
        self.seen.difference(&self.dead)
    }
}

/// All updates so far.
#[derive(Debug, Default)]
pub struct Oracle {
    facts: BTreeMap<Dot, Fact>,
    runs: Vec<Run>,
    /// The steps that updates removed from their writer's own runs: the run and the number of steps. If the
    /// same update adds steps, no entry records this removal.
    own: BTreeMap<usize, Vec<(usize, usize)>>,
}

impl Oracle {
    /// The meaning of a dot, if its entry outlived the update that made it.
    pub fn fact(&self, dot: Dot) -> Option<&Fact> {
        self.facts.get(&dot)
    }

    /// Records the meaning of a new entry.
    pub fn record(&mut self, dot: Dot, fact: Fact) {
        let again = self.facts.insert(dot, fact);
        assert!(again.is_none(), "{dot:?} was minted twice");
    }

    /// Returns the values at every path. The winner comes first.
    pub fn cells(&self, known: &Knowledge) -> Cells {
        let mut cells = Cells::new();
        for (place, added) in self.places(known) {
            // An element is present or absent, however often it was added.
            let shown = if matches!(place, Place::Tag(_) | Place::Cart(..)) { 1 } else { added.len() };
            cells.insert(place, added.iter().map(|(_, value)| *value).take(shown).collect());
        }
        cells
    }

    /// Returns the live additions at every path as dot and value. The winner comes first.
    fn places(&self, known: &Knowledge) -> BTreeMap<Place, Vec<(Dot, Option<u8>)>> {
        let facts = known.live().filter_map(|dot| Some((*dot, self.facts.get(dot)?)));
        let mut ranked: Vec<_> = facts
            .filter_map(|(dot, fact)| match fact {
                Fact::Cell { place, stamp, value } => Some((*place, *stamp, dot, *value)),
                _ => None,
            })
            .collect();
        ranked.sort_unstable_by(|a, b| b.cmp(a));
        let mut places: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (place, _, dot, value) in ranked {
            places.entry(place).or_default().push((dot, value));
        }
        places
    }

    /// Returns the values of the counters that have steps.
    pub fn counts(&self, known: &Knowledge) -> Counts {
        let mut counts = Counts::new();
        for (run, (taken, upto)) in self.runs.iter().zip(self.reach(known)) {
            if taken < upto {
                let sum: i128 = run.steps[taken..upto].iter().map(|step| i128::from(*step)).sum();
                *counts.entry(run.place).or_default() += sum;
            }
        }
        counts
    }

    /// Returns for each run the number of removed steps, and the number of known steps.
    fn reach(&self, known: &Knowledge) -> Vec<(usize, usize)> {
        let mut reach = vec![(0, 0); self.runs.len()];
        let own = self.own.iter().filter(|(event, _)| known.events.contains(event));
        for &(run, upto) in own.flat_map(|(_, taken)| taken) {
            reach[run].0 = upto.max(reach[run].0);
        }
        for (dot, fact) in &self.facts {
            match *fact {
                Fact::Taken { run, upto } if known.seen.contains(dot) => {
                    reach[run].0 = upto.max(reach[run].0)
                }
                Fact::Steps { run, upto } if known.seen.contains(dot) => {
                    reach[run].1 = upto.max(reach[run].1)
                }
                _ => {}
            }
        }
        reach
    }

    /// Adds the steps of an update by `me`, and ends the runs that it removed.
    pub fn step(&mut self, event: usize, me: ReplicaId, known: &Knowledge, acts: &[(Count, Act)]) {
        let mut taken = BTreeMap::new();
        for (place, act) in acts {
            let Act::Step(step) = act else {
                let own = (0..self.runs.len()).filter(|run| self.runs[*run].is_of(me, *place));
                taken.extend(own.map(|run| (run, self.runs[run].steps.len())));
                continue;
            };
            let last = self.last_run(me, *place);
            match last.filter(|run| self.reach(known)[*run].0 == 0 && !taken.contains_key(run)) {
                Some(run) => self.runs[run].steps.push(*step),
                None => self.runs.push(Run { owner: me, place: *place, first: None, steps: vec![*step] }),
            }
        }
        if !taken.is_empty() {
            self.own.insert(event, taken.into_iter().collect());
        }
    }

    fn last_run(&self, owner: ReplicaId, place: Count) -> Option<usize> {
        self.runs.iter().rposition(|run| run.is_of(owner, place))
    }

    /// Returns the meaning of a counter entry that `me` has just made.
    pub fn count_fact(&mut self, me: ReplicaId, place: Count, entry: &RunEntry, known: &Knowledge) -> Fact {
        match entry {
            RunEntry::Run { first, tally } => {
                let run = self.run(Dot::new(me, *first), place);
                assert_eq!(
                    *tally,
                    self.tally(run, self.runs[run].steps.len()),
                    "steps of {me:?} at {place:?}"
                );
                Fact::Steps { run, upto: self.runs[run].steps.len() }
            }
            RunEntry::Taken { run, tally } => {
                let own = run.replica == me;
                let run = self.run(*run, place);
                let upto = usize::try_from(tally.count).expect("steps are few");
                let (taken, steps) = self.reach(known)[run];
                let known = if own { self.runs[run].steps.len() } else { taken.max(steps) };
                assert!(upto <= known, "a removal takes {upto} steps of {place:?} where {known} are known");
                assert_eq!(*tally, self.tally(run, upto), "taken at {place:?}");
                Fact::Taken { run, upto }
            }
        }
    }

    /// Returns the index of the run that the dot `name` identifies.
    fn run(&mut self, name: Dot, place: Count) -> usize {
        let named = |run: &Run| run.is_of(name.replica, place) && run.first == Some(name.seq);
        let named = self.runs.iter().position(named);
        named.unwrap_or_else(|| {
            let last = self.last_run(name.replica, place).expect("a run has steps");
            assert_eq!(self.runs[last].first.replace(name.seq), None, "a run has one name");
            last
        })
    }

    fn tally(&self, run: usize, upto: usize) -> Tally {
        let steps = &self.runs[run].steps[..upto];
        let sum = |sign: i64| {
            steps
                .iter()
                .filter(|step| step.signum() == sign)
                .map(|step| u128::from(step.unsigned_abs()))
                .sum()
        };
        Tally { count: upto as u64, plus: sum(1), minus: sum(-1) }
    }
}

/// A change of a counter.
#[derive(Clone, Copy, Debug)]
pub enum Act {
    /// One step.
    Step(i64),
    /// Everything that the writer has seen is removed.
    Take,
}

/// The oracle's model of an update before it is complete.
#[derive(Debug)]
pub struct Draft {
    /// The visible values, including the changes so far. New additions have no dot yet.
    cells: Writes,
    counts: BTreeMap<Count, i128>,
    /// The dots that the update removes.
    pub dead: BTreeSet<Dot>,
    /// The update's changes of counters.
    pub acts: Vec<(Count, Act)>,
    /// Whether the update changes anything.
    pub changes: bool,
}

impl Draft {
    /// Begins an update of a replica with this knowledge.
    pub fn new(oracle: &Oracle, known: &Knowledge) -> Self {
        let places = oracle.places(known).into_iter();
        let named = |cells: Vec<(Dot, Option<u8>)>| cells.into_iter().map(|(dot, value)| (Some(dot), value));
        Self {
            cells: places.map(|(place, cells)| (place, named(cells).collect())).collect(),
            counts: oracle.counts(known),
            dead: BTreeSet::new(),
            acts: Vec::new(),
            changes: false,
        }
    }

    /// The additions of the update.
    pub fn added(&self) -> BTreeMap<Place, Option<u8>> {
        let new = self.cells.iter().filter(|(_, cells)| cells.first().is_some_and(|(dot, _)| dot.is_none()));
        new.map(|(place, cells)| (*place, cells[0].1)).collect()
    }

    /// The value of a counter, including the changes so far.
    pub fn count(&self, place: Count) -> i128 {
        self.counts.get(&place).copied().unwrap_or(0)
    }

    /// Makes a change. If the change is a removal, returns whether there was something to remove.
    pub fn edit(&mut self, edit: Edit) -> bool {
        match edit {
            Edit::Tag(value) => self.write(Place::Tag(value), PRESENT),
            Edit::Untag(value) => self.forget(|place| place == Place::Tag(value)),
            Edit::ClearTags => self.forget(|place| matches!(place, Place::Tag(_))),
            Edit::Name(value) => self.write(Place::Name, Some(value)),
            Edit::ClearName => self.forget(|place| place == Place::Name),
            Edit::Profile(key, value) => self.write(Place::Profile(key), Some(value)),
            Edit::Unprofile(key) => self.bury(Place::Profile(key)),
            Edit::ClearProfile => {
                let profile = self.cells.keys().filter(|place| matches!(place, Place::Profile(_)));
                profile
                    .copied()
                    .filter(|place| self.has_value(*place))
                    .collect::<Vec<_>>()
                    .into_iter()
                    .fold(false, |any, place| self.bury(place) | any)
            }
            Edit::Sell(amount) => self.step(Count::Sold, amount),
            Edit::Unsell => self.take(|place| place == Count::Sold),
            Edit::Cart(key, value) => self.write(Place::Cart(key, value), PRESENT),
            Edit::Uncart(key, value) => self.forget(|place| place == Place::Cart(key, value)),
            Edit::RemoveCart(key) => self.forget(|place| matches!(place, Place::Cart(at, _) if at == key)),
            Edit::ClearCarts => self.forget(|place| matches!(place, Place::Cart(..))),
            Edit::Stock(key, amount) => self.step(Count::Stock(key), amount),
            Edit::RemoveStock(key) => self.take(|place| place == Count::Stock(key)),
            Edit::ClearStock => self.take(|place| matches!(place, Count::Stock(_))),
            Edit::Visit(key, amount) => self.step(Count::Visits(key), i64::from(amount)),
            Edit::Label(key, side, value) => self.write(Place::Label(key, side), Some(value)),
            Edit::Unlabel(key, side) => self.forget(|place| place == Place::Label(key, side)),
            Edit::RemoveShelf(key) => {
                let labels = self.forget(|place| matches!(place, Place::Label(at, _) if at == key));
                self.take(|place| place == Count::Visits(key)) | labels
            }
        }
    }

    fn write(&mut self, place: Place, value: Option<u8>) -> bool {
        self.forget(|other| other == place);
        self.cells.insert(place, vec![(None, value)]);
        self.changes = true;
        false
    }

    /// Removes the visible values at some paths.
    fn forget(&mut self, places: impl Fn(Place) -> bool) -> bool {
        let (gone, left) = std::mem::take(&mut self.cells).into_iter().partition(|(place, _)| places(*place));
        let gone: Writes = gone;
        self.cells = left;
        self.dead.extend(gone.values().flatten().filter_map(|(dot, _)| *dot));
        self.changes |= !gone.is_empty();
        !gone.is_empty()
    }

    /// Writes a tombstone, and returns whether the path had a value.
    fn bury(&mut self, place: Place) -> bool {
        let had_value = self.has_value(place);
        self.write(place, None);
        had_value
    }

    fn has_value(&self, place: Place) -> bool {
        self.cells.get(&place).is_some_and(|cells| cells[0].1.is_some())
    }

    fn step(&mut self, place: Count, amount: i64) -> bool {
        if amount != 0 {
            *self.counts.entry(place).or_default() += i128::from(amount);
            self.acts.push((place, Act::Step(amount)));
            self.changes = true;
        }
        false
    }

    fn take(&mut self, places: impl Fn(Count) -> bool) -> bool {
        let taken: Vec<Count> = self.counts.keys().copied().filter(|place| places(*place)).collect();
        for place in &taken {
            self.counts.remove(place);
            self.acts.push((*place, Act::Take));
        }
        self.changes |= !taken.is_empty();
        !taken.is_empty()
    }
}
