//! Edits based on a stale view (`Observed`), and edits while deltas are missing. Each must remove only the entries that
//! its view contained.

use std::collections::BTreeSet;

use crdt_core::codec::Wire;
use crdt_core::{Delta, MvRegister, Observed, OrMap, OrSet, RwSet};

use super::sites::{Rng, Site, assert_same, shuffle};

/// The effect of a write on its slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum What {
    Put(u8),
    Remove,
}

/// A write in the model, and the earlier writes that it removed.
struct ModelWrite {
    slot: u8,
    op: What,
    removed: BTreeSet<usize>,
}

/// A type whose writes remove earlier writes in the same slot.
trait Taking: Wire {
    /// Whether a removal stays in its slot until a later write removes it.
    const BANS: bool;
    /// Whether several equal values in a slot are shown as one.
    const IS_SET: bool;

    fn write(editor: &Self::Editor<'_>, place: u8, what: What);

    /// The values in a slot, ascending. The value is 1 for a present element.
    fn shown(&self, place: u8) -> Vec<u8>;
}

macro_rules! taking_sets {
    ($($set:ty, $bans:literal;)+) => {$(
        impl Taking for $set {
            const BANS: bool = $bans;
            const IS_SET: bool = true;

            fn write(editor: &Self::Editor<'_>, place: u8, what: What) {
                match what {
                    What::Put(_) => editor.insert(place),
                    What::Remove => drop(editor.remove(&place)),
                }
            }

            fn shown(&self, place: u8) -> Vec<u8> {
                self.contains(&place).then_some(1).into_iter().collect()
            }
        }
    )+};
}

taking_sets! {
    OrSet<u8>, false;
    RwSet<u8>, true;
}

impl Taking for OrMap<u8, MvRegister<u8>> {
    const BANS: bool = false;
    const IS_SET: bool = false;

    fn write(editor: &Self::Editor<'_>, slot: u8, op: What) {
        match op {
            What::Put(value) => editor.entry(&slot).set(value),
            What::Remove => drop(editor.remove(&slot)),
        }
    }

    fn shown(&self, slot: u8) -> Vec<u8> {
        let mut values: Vec<_> =
            self.get(&slot).into_iter().flat_map(MvRegister::siblings).copied().collect();
        values.sort_unstable();
        values
    }
}

/// Sites that edit with their current view, and with earlier views of any site.
struct World<T: Taking> {
    sites: Vec<Site<T>>,
    /// The writes that each site has received.
    received: Vec<BTreeSet<usize>>,
    /// Saved views, with the writes that they had seen, live or removed.
    views: Vec<(Observed, BTreeSet<usize>)>,
    writes: Vec<ModelWrite>,
    sent: Vec<Delta<T>>,
    /// The number of edits that were made while a delta was missing.
    edits_with_gaps: usize,
}

const SLOTS: u8 = 3;

impl<T: Taking> World<T> {
    fn new(ids: [u128; 3]) -> Self {
        let received = vec![BTreeSet::new(); ids.len()];
        let sites = ids.map(Site::new).into();
        Self { sites, received, views: Vec::new(), writes: Vec::new(), sent: Vec::new(), edits_with_gaps: 0 }
    }

    /// Returns the live writes of a site that has received these.
    fn live(&self, received: &BTreeSet<usize>) -> BTreeSet<usize> {
        let removed: BTreeSet<_> = received.iter().flat_map(|&number| &self.writes[number].removed).collect();
        received.iter().filter(|number| !removed.contains(number)).copied().collect()
    }

    fn write(&mut self, at: usize, slot: u8, op: What, screen: Option<usize>) {
        self.edits_with_gaps += usize::from(self.sites[at].doc.stats().gaps > 0);
        let screen = screen.map(|screen| self.views[screen].clone());
        let live = self.live(&self.received[at]);
        let is_shown = |number: &usize| screen.as_ref().is_none_or(|(_, known)| known.contains(number));
        let here = live.into_iter().filter(|&number| self.writes[number].slot == slot);
        let removed = here.filter(is_shown).collect();

        let edit = |editor: T::Editor<'_>| T::write(&editor, slot, op);
        let delta = match &screen {
            None => self.sites[at].edit(edit),
            Some((observed, _)) => {
                let Site { doc, me, .. } = &mut self.sites[at];
                doc.update_observed(me, observed, edit)
            }
        };
        self.received[at].insert(self.writes.len());
        self.writes.push(ModelWrite { slot, op, removed });
        self.sent.push(delta);
    }

    fn observe(&mut self, at: usize) {
        let received = &self.received[at];
        let removed = received.iter().flat_map(|&number| self.writes[number].removed.iter());
        let known = received.iter().chain(removed).copied().collect();
        self.views.push((self.sites[at].doc.observe(), known));
    }

    fn step(&mut self, rng: &mut Rng) {
        let (at, other) = (rng.below(3), rng.below(3));
        let slot = rng.below(SLOTS.into()) as u8;
        let op = if rng.below(2) == 0 { What::Remove } else { What::Put(self.writes.len() as u8) };
        match rng.below(10) {
            0..=2 => self.write(at, slot, op, None),
            3 => self.observe(at),
            4 | 5 if !self.views.is_empty() => self.write(at, slot, op, Some(rng.below(self.views.len()))),
            6..=8 if !self.sent.is_empty() => {
                let number = rng.below(self.sent.len());
                self.sites[at].merge(&self.sent[number]);
                self.received[at].insert(number);
            }
            _ => {
                let doc = self.sites[other].doc.to_delta();
                self.sites[at].merge(&doc);
                let received = self.received[other].clone();
                self.received[at].extend(received);
            }
        }
        self.check(at);
    }

    fn check(&self, at: usize) {
        let live = self.live(&self.received[at]);
        for slot in 0..SLOTS {
            let here = live.iter().map(|&number| &self.writes[number]).filter(|write| write.slot == slot);
            let marks: Vec<_> = here.filter(|write| T::BANS || write.op != What::Remove).collect();
            let is_banned = marks.iter().any(|write| write.op == What::Remove);
            let put = marks.iter().filter_map(|write| match write.op {
                What::Put(value) if !is_banned => Some(value),
                _ => None,
            });
            let mut expected: Vec<_> = put.collect();
            if T::IS_SET {
                expected.truncate(1);
                expected.fill(1);
            }
            expected.sort_unstable();
            assert_eq!(self.sites[at].doc.shown(slot), expected, "place {slot} at {at}");
        }
    }

    /// Delivers everything to all sites, in a different order for each.
    fn deliver_all(&mut self, rng: &mut Rng) {
        for at in 0..self.sites.len() {
            let mut order: Vec<_> = (0..self.sent.len()).collect();
            shuffle(&mut order, rng.below(1_000) as u64);
            order.iter().for_each(|&number| _ = self.sites[at].merge(&self.sent[number]));
            self.received[at].extend(order);
            self.check(at);
        }
        self.sites[1..]
            .iter()
            .for_each(|site| assert_same(&site.doc, &self.sites[0].doc, "after all has arrived"));
    }
}

/// The context of a view must match its content exactly. With too many dots, an edit would remove entries that the user
/// never saw. With too few, it would leave entries that the user removed.
fn check_observed_edits<T: Taking>() {
    let mut edits_with_gaps = 0;
    for seed in 0..150 {
        let mut rng = Rng::new(seed);
        let mut world = World::<T>::new(if seed % 2 == 0 { [1, 2, 3] } else { [3, 1, 2] });
        (0..30).for_each(|_| world.step(&mut rng));
        world.deliver_all(&mut rng);
        edits_with_gaps += world.edits_with_gaps;
    }
    assert!(edits_with_gaps > 50, "{edits_with_gaps} edits were made where something was missing");
}

#[test]
fn stale_edits_of_a_set_remove_only_observed_entries() {
    check_observed_edits::<OrSet<u8>>();
}

#[test]
fn unobserved_removals_stay_in_a_remove_wins_set() {
    check_observed_edits::<RwSet<u8>>();
}

#[test]
fn stale_edits_of_registers_in_a_map_remove_only_observed_entries() {
    check_observed_edits::<OrMap<u8, MvRegister<u8>>>();
}
