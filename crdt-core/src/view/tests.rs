//! Model-based tests of the storage for sets and maps, against standard collections.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::rc::Rc;

use proptest::prelude::*;

use super::overflow_trees::OverflowTrees;
use super::pages::NONE;
use super::siblings::Siblings;
use super::slab::Slab;
use super::{Frozen, Keyed, LocalDot};
use crate::few::Few;
use crate::growth::MANY;

/// One step: add a payload under a key, or remove the n-th payload.
#[derive(Clone, Debug)]
enum Step {
    Add(u8, u32),
    Take(usize),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let add = (0u8..24, 0u32..1_000).prop_map(|(key, payload)| Step::Add(key, payload));
    let take = any::<usize>().prop_map(Step::Take);
    prop::collection::vec(prop_oneof![3 => add, 2 => take], 0..200)
}

/// Payloads by slot, and the order of each key's chain, largest first.
#[derive(Default)]
struct Model {
    slots: BTreeMap<u32, (String, u32)>,
}

impl Model {
    fn chain(&self, key: &str) -> Vec<u32> {
        let mut payloads: Vec<u32> =
            self.slots.values().filter(|(known, _)| known == key).map(|(_, payload)| *payload).collect();
        payloads.sort_unstable_by(|a, b| b.cmp(a));
        payloads
    }

    fn keys(&self) -> BTreeSet<&str> {
        self.slots.values().map(|(key, _)| key.as_str()).collect()
    }
}

fn check(store: &Keyed<String, u32>, model: &Model, is_ordered: bool) -> Result<(), TestCaseError> {
    let heads: Vec<&str> = store.heads().map(|(_, key, _)| key.as_str()).collect();
    prop_assert_eq!(heads.len(), store.len());
    prop_assert_eq!(heads.into_iter().collect::<BTreeSet<_>>(), model.keys());
    for key in 0u8..24 {
        let key = key.to_string();
        let mut chain: Vec<u32> = store.chain_of(key.as_str()).map(|(_, payload)| *payload).collect();
        if !is_ordered {
            chain.sort_unstable_by(|a, b| b.cmp(a));
        }
        prop_assert_eq!(chain, model.chain(&key));
    }
    for (&slot, (key, payload)) in &model.slots {
        prop_assert_eq!(store.get(slot), (key, payload));
        prop_assert_eq!(store.is_head(slot), store.head(key.as_str()) == Some(slot));
    }
    Ok(())
}

/// The order in which many payloads are added, or the order in which they are removed.
#[derive(Clone, Copy, Debug)]
enum Pattern {
    Rising,
    Falling,
    Random,
    BothEnds,
}

const PATTERNS: [Pattern; 4] = [Pattern::Rising, Pattern::Falling, Pattern::Random, Pattern::BothEnds];

impl Pattern {
    /// Returns the `n`-th payload to add.
    fn payload(self, n: u32) -> u32 {
        const MIDDLE: u32 = 1 << 31;
        match self {
            Self::Rising => MIDDLE + n,
            Self::Falling => MIDDLE - n,
            Self::Random => n.wrapping_mul(0x9e37_79b1),
            Self::BothEnds => {
                if n.is_multiple_of(2) {
                    MIDDLE + n
                } else {
                    MIDDLE - n
                }
            }
        }
    }

    /// Returns the index, among `len` payloads, of the `n`-th one to add or remove.
    fn index(self, n: u32, len: usize) -> usize {
        match self {
            Self::Rising => 0,
            Self::Falling => len - 1,
            Self::Random => n.wrapping_mul(0x9e37_79b1) as usize % len,
            Self::BothEnds => n as usize % 2 * (len - 1),
        }
    }
}

/// A burst of operations on one of three keys: `(is insertion, key, pattern, count)`.
type Burst = (bool, usize, Pattern, u32);

fn bursts() -> impl Strategy<Value = Vec<Burst>> {
    let burst = (any::<bool>(), 0usize..3, prop::sample::select(PATTERNS.to_vec()), 0u32..200);
    prop::collection::vec(burst, 1..6)
}

/// A store, its model, and the slots of three keys in order of insertion.
#[derive(Default)]
struct FilledStore {
    store: Keyed<String, u32>,
    model: Model,
    slots: [Vec<u32>; 3],
}

impl FilledStore {
    fn add(&mut self, key: usize, payload: u32, is_ordered: bool) {
        let name = key.to_string();
        let slot = if is_ordered {
            self.store.add(name.clone(), payload, |old| payload > *old)
        } else {
            self.store.add_anywhere(name.clone(), payload)
        };
        assert_eq!(self.model.slots.insert(slot, (name, payload)), None, "the slot was free");
        self.slots[key].push(slot);
    }

    fn take(&mut self, key: usize, pick_index: impl Fn(usize) -> usize) {
        if !self.slots[key].is_empty() {
            let index = pick_index(self.slots[key].len());
            let slot = self.slots[key].remove(index);
            assert_eq!(Some(self.store.take(slot)), self.model.slots.remove(&slot));
        }
    }
}

/// A linear scan would compare each new payload with half of the chain.
#[test]
fn adding_one_of_many_payloads_takes_logarithmic_comparisons() {
    const MANY: u32 = 20_000;
    for pattern in PATTERNS {
        let (mut store, comparisons) = (Keyed::default(), Cell::new(0));
        for payload in (0..MANY).map(|n| pattern.payload(n)) {
            store.add((), payload, |old| {
                comparisons.set(comparisons.get() + 1);
                payload > *old
            });
        }
        assert!(comparisons.get() < 64 * MANY, "{pattern:?}: {} comparisons", comparisons.get());
        let mut payloads: Vec<u32> = (0..MANY).map(|n| pattern.payload(n)).collect();
        payloads.sort_unstable_by(|a, b| b.cmp(a));
        assert!(store.chain_of(&()).map(|(_, payload)| *payload).eq(payloads), "{pattern:?}");
    }
}

/// A key that counts how often keys are hashed.
#[derive(Clone, PartialEq, Eq)]
struct HashCountingKey(u32, Rc<Cell<usize>>);

impl Hash for HashCountingKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.1.set(self.1.get() + 1);
        self.0.hash(state);
    }
}

/// A rebuild of the table reads every payload, not only those of the added and removed keys.
#[test]
fn changes_beside_a_key_with_many_payloads_do_not_rebuild_the_table() {
    let hash_count = Rc::new(Cell::new(0));
    let key = |number| HashCountingKey(number, Rc::clone(&hash_count));
    let mut store = Keyed::default();
    (0..1_000).for_each(|_| _ = store.add_anywhere(key(0), ()));
    hash_count.set(0);
    for _ in 0..100 {
        let slots: Vec<u32> = (1..=40).map(|number| store.add_anywhere(key(number), ())).collect();
        slots.into_iter().for_each(|slot| _ = store.take(slot));
    }
    assert!(hash_count.get() < 8_200, "{} hashes for 8,000 steps", hash_count.get());
}

#[test]
fn no_change_of_a_large_store_rehashes_many_keys() {
    const KEYS: u32 = 70_000;
    let hash_count = Rc::new(Cell::new(0));
    let mut store = Keyed::default();
    let mut slots = Vec::new();
    let check = |len: usize| {
        let hashes = hash_count.take();
        assert!(len <= 8_193 || hashes <= 16, "{hashes} hashes in one change of {len} keys");
    };
    for number in 0..KEYS {
        slots.push(store.add_anywhere(HashCountingKey(number, Rc::clone(&hash_count)), ()));
        check(store.len());
    }
    let peak_bytes = store.heap_bytes();
    for slot in slots.drain(10_000..) {
        store.take(slot);
        check(store.len());
    }
    assert!(store.heap_bytes() < peak_bytes / 3, "{} of {peak_bytes} bytes", store.heap_bytes());
}

/// Heads change in both directions, and slots are reused before and behind the point that a resize has reached.
#[test]
fn a_store_finds_its_keys_while_its_table_is_resized() {
    let mut store = Keyed::default();
    let mut model = BTreeMap::<u32, BTreeSet<u32>>::new();
    let mut slots = Vec::new();
    let mut state = 1u64;
    let mut random = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % bound
    };
    for step in 0..170_000 {
        let insertions_in_four = if step < 90_000 { 3 } else { 1 };
        let key = if slots.is_empty() || random(4) < insertions_in_four {
            let key = random(60_000) as u32;
            slots.push(store.add(key, step, |old| step > *old));
            model.entry(key).or_default().insert(step);
            key
        } else {
            let (key, payload) = store.take(slots.swap_remove(random(slots.len())));
            model.entry(key).or_default().remove(&payload);
            if model[&key].is_empty() {
                model.remove(&key);
            }
            key
        };
        assert_eq!(store.len(), model.len());
        for key in [key, random(60_000) as u32] {
            let expected = model.get(&key).into_iter().flatten().rev();
            assert!(store.chain_of(&key).map(|(_, payload)| payload).eq(expected), "step {step}");
        }
    }
}

/// Checks each slot's predecessor, and that the depth of the tree is bounded.
fn check_tree(trees: &OverflowTrees, chain: &[u32]) {
    let before = [None].into_iter().chain(chain.iter().copied().map(Some));
    for (&slot, before) in chain.iter().zip(before) {
        assert_eq!(trees.previous(slot), before);
        assert!(trees.depth(slot) < 64, "{} below the root of {}", trees.depth(slot), chain.len());
    }
}

#[test]
fn an_overflow_tree_stays_balanced_for_any_order_of_changes() {
    const MANY: u32 = 4_000;
    for (come, go) in PATTERNS.into_iter().flat_map(|inserts| PATTERNS.map(|removals| (inserts, removals))) {
        let (mut trees, mut chain) = (OverflowTrees::default(), vec![0, 1, 2]);
        trees.add_chain(chain.iter().copied());
        for slot in 3..MANY {
            let at = come.index(slot, chain.len() + 1);
            match at.checked_sub(1) {
                Some(before) => trees.insert_between(chain[before], slot, *chain.get(at).unwrap_or(&NONE)),
                None => trees.push_front(chain[0], slot),
            }
            chain.insert(at, slot);
        }
        check_tree(&trees, &chain);
        while chain.len() > 2 {
            trees.remove(chain.remove(go.index(chain.len() as u32, chain.len())));
            if chain.len() as u32 % (MANY / 4) == 2 {
                check_tree(&trees, &chain);
            }
        }
        trees.remove(chain[0]);
        assert!(trees.is_empty(), "one slot is no chain");
    }
}

/// Compares the entries of a path with a list that is sorted for every check: the larger payload first, then
/// the larger dot.
fn check_siblings(siblings: &Siblings<u32>, model: &[(LocalDot, u32)]) -> Result<(), TestCaseError> {
    let mut sorted: Vec<_> = model.iter().collect();
    sorted.sort_unstable_by_key(|(dot, payload)| std::cmp::Reverse((*payload, *dot)));
    prop_assert_eq!(siblings.iter().collect::<Vec<_>>(), sorted.clone());
    let folded = siblings.fold(Vec::new(), |mut all, entry| {
        all.push(entry);
        all
    });
    prop_assert_eq!(folded, sorted.clone());
    prop_assert_eq!(siblings.first(), sorted.first().copied());
    prop_assert_eq!((siblings.len(), siblings.iter().len()), (model.len(), model.len()));
    prop_assert!(model.iter().all(|(dot, payload)| siblings.get(*dot) == Some(payload)));
    sorted.reverse();
    prop_assert_eq!(siblings.iter().rev().collect::<Vec<_>>(), sorted);
    let fits = match siblings {
        Siblings::Few(_) => model.len() <= MANY,
        Siblings::Many(_) => model.len() > MANY / 2,
    };
    prop_assert!(fits, "the form of {}", model.len());
    Ok(())
}

/// Maps contain many registers, so the overflow tree must not make each register larger.
#[test]
fn a_register_without_an_overflow_tree_takes_no_room_for_one() {
    assert_eq!(size_of::<Siblings<u64>>(), size_of::<Few<(LocalDot, u64)>>());
    assert_eq!(size_of::<Siblings<bool>>(), size_of::<Few<(LocalDot, bool)>>());
    assert_eq!(size_of::<Siblings<String>>(), size_of::<Few<(LocalDot, String)>>());
}

/// The slot numbers exceed the size of a table for few keys. For every other key, the last payload is the
/// head of the chain.
#[test]
fn few_keys_are_found_in_any_slots() {
    let (mut store, mut slots) = (Keyed::default(), BTreeMap::new());
    for round in 0..400u32 {
        for key in 0..12 {
            let newest_first = key % 2 == 0;
            slots.entry(key).or_insert_with(Vec::new).push(store.add(key, round, |_| newest_first));
        }
    }
    for (key, slots) in &slots {
        let (first, last) = (slots[0], slots[slots.len() - 1]);
        assert_eq!(store.head(key), Some(if key % 2 == 0 { last } else { first }));
        assert_eq!(store.chain_of(key).count(), 400);
    }
    for (key, slots) in slots {
        slots.into_iter().for_each(|slot| assert_eq!(store.take(slot).0, key));
        assert_eq!(store.head(&key), None);
    }
    assert!(store.is_empty());
}

/// A key that counts how often it is compared.
#[derive(Clone, Debug)]
struct EqCountingKey(u32, Rc<Cell<usize>>);

impl PartialEq for EqCountingKey {
    fn eq(&self, other: &Self) -> bool {
        self.1.set(self.1.get() + 1);
        self.0 == other.0
    }
}

impl Eq for EqCountingKey {}

impl Hash for EqCountingKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

/// Each key comparison costs a cache miss. With only the seven hash bits of its control bytes, a table would compare
/// one key per ten unsuccessful lookups.
#[test]
fn a_lookup_reads_hardly_any_other_key() {
    let comparisons = Rc::new(Cell::new(0));
    let key = |number| EqCountingKey(number, Rc::clone(&comparisons));
    let mut store = Keyed::default();
    (0..10_000).for_each(|number| _ = store.add_anywhere(key(number), ()));
    assert!((10_000..20_000).all(|number| store.head(&key(number)).is_none()));
    assert!(comparisons.get() < 100, "{} keys read by 20,000 who looked for another", comparisons.get());
    comparisons.set(0);
    assert!((0..10_000).all(|number| store.head(&key(number)).is_some()));
    assert!(comparisons.get() < 10_100, "{} keys read by 10,000 who found theirs", comparisons.get());
}

#[test]
fn a_slab_frees_the_memory_of_removed_values() {
    let mut slab = Slab::default();
    let slots: Vec<u32> = (0..10_240).map(|value| slab.insert(value)).collect();
    slots.iter().step_by(2).for_each(|slot| _ = slab.take(*slot));
    assert!(slab.capacity() * 4 <= slab.len() * 5, "half: {} of {}", slab.capacity(), slab.len());
    slots.iter().skip(1).step_by(2).skip(1).for_each(|slot| _ = slab.take(*slot));
    assert_eq!((slab.len(), slab.get(slots[1])), (1, &1));
    assert!(slab.capacity() <= 256, "one: {}", slab.capacity());
}

#[test]
fn a_slab_with_many_changes_needs_memory_for_its_content_only() {
    let mut slab = Slab::default();
    let mut live_slots: std::collections::VecDeque<u32> =
        (0..1_000).map(|value| slab.insert(value)).collect();
    for value in 0..50_000 {
        live_slots.push_back(slab.insert(value));
        live_slots.pop_front().map(|oldest| slab.take(oldest)).unwrap();
    }
    assert_eq!(slab.len(), 1_000);
    assert!(slab.capacity() <= 1_280, "{}", slab.capacity());
}

proptest! {
    #![proptest_config(crate::laws::seeded())]

    /// Covers sizes below and above the threshold for the hash table, with reused slots and long chains.
    #[test]
    fn a_keyed_store_is_a_map_of_ordered_lists(steps in steps()) {
        let (mut store, mut model) = (Keyed::<String, u32>::default(), Model::default());
        for step in steps {
            match step {
                Step::Add(key, payload) => {
                    let key = key.to_string();
                    let slot = store.add(key.clone(), payload, |old| payload > *old);
                    prop_assert!(model.slots.insert(slot, (key, payload)).is_none(), "the slot was free");
                }
                Step::Take(at) if !model.slots.is_empty() => {
                    let slot = *model.slots.keys().nth(at % model.slots.len()).unwrap();
                    prop_assert_eq!(Some(store.take(slot)), model.slots.remove(&slot));
                }
                Step::Take(_) => {}
            }
            check(&store, &model, true)?;
        }
        let mut left = BTreeSet::new();
        store.drain(|key, payload| _ = left.insert((key, payload)));
        prop_assert!(store.is_empty() && store.heads().next().is_none());
        // It can be filled again.
        let slot = store.add("again".to_owned(), 1, |_| false);
        prop_assert_eq!((store.len(), store.head("again")), (1, Some(slot)));
        prop_assert_eq!(left, model.slots.into_values().collect::<BTreeSet<_>>());
    }

    /// Overflow trees at several keys at once grow and shrink, in sorted and random order, and in clones.
    #[test]
    fn many_payloads_of_a_key_stay_in_order(surges in bursts(), is_ordered: bool) {
        let mut all = FilledStore::default();
        for (comes, key, turn, many) in surges {
            all.store = all.store.clone();
            for n in 0..many {
                if comes {
                    all.add(key, turn.payload(n), is_ordered);
                } else {
                    all.take(key, |many| turn.index(n, many));
                }
                if n % 64 == 0 {
                    check(&all.store, &all.model, is_ordered)?;
                }
            }
            check(&all.store, &all.model, is_ordered)?;
        }
    }

    /// Crosses the size at which a list becomes an overflow tree, in both directions, several times.
    #[test]
    fn the_entries_of_a_place_are_an_ordered_list(surges in bursts()) {
        let (mut siblings, mut model, mut last) = (Siblings::default(), Vec::new(), 0);
        for (comes, _, turn, many) in surges {
            siblings = siblings.clone();
            for n in 0..many / 3 {
                if comes {
                    last += 1;
                    let new = (LocalDot::new(0, last), turn.payload(n));
                    siblings.insert(new, |new, old| (new.1, new.0) > (old.1, old.0));
                    model.push(new);
                } else if !model.is_empty() {
                    let (dot, _) = model.remove(turn.index(n, model.len()));
                    siblings.remove(dot);
                    prop_assert_eq!(siblings.get(dot), None);
                }
                if n % 8 == 0 {
                    check_siblings(&siblings, &model)?;
                }
            }
            check_siblings(&siblings, &model)?;
        }
    }

    /// Uses several pages, which are emptied and filled again.
    #[test]
    fn a_slot_keeps_its_value_and_its_number(rounds in prop::collection::vec((0usize..700, 0usize..700), 1..6)) {
        let (mut slab, mut model) = (Slab::default(), BTreeMap::new());
        for (round, (puts, takes)) in rounds.into_iter().enumerate() {
            for value in 0..puts {
                prop_assert_eq!(model.insert(slab.insert((round, value)), (round, value)), None, "the slot was free");
            }
            for _ in 0..takes.min(model.len()) {
                let slot = *model.keys().nth(takes % model.len()).unwrap();
                prop_assert_eq!(Some(slab.take(slot)), model.remove(&slot));
            }
            prop_assert_eq!(slab.len(), model.len());
            prop_assert_eq!(slab.iter().collect::<Vec<_>>(), model.iter().map(|(slot, value)| (*slot, value)).collect::<Vec<_>>());
            prop_assert!(model.iter().all(|(slot, value)| slab.get(*slot) == value));
        }
        let mut left = Vec::new();
        slab.drain(|value| left.push(value));
        prop_assert!(slab.is_empty());
        prop_assert!(left.into_iter().eq(model.into_values()));
    }

    #[test]
    fn references_into_a_frozen_map_stay_valid(keys in prop::collection::vec(0u16..300, 0..300)) {
        let map = Frozen::<u16, Cell<u32>>::default();
        let first: Vec<_> = keys.iter().map(|key| map.get_or_default(key)).collect();
        keys.iter().for_each(|key| { let cell = map.get(key).unwrap(); cell.set(cell.get() + 1); });
        let mut counts = BTreeMap::new();
        keys.iter().for_each(|key| *counts.entry(*key).or_insert(0u32) += 1);
        for (key, cell) in keys.iter().zip(first) {
            prop_assert_eq!(cell.get(), counts[key]);
        }
        prop_assert!(map.get(&999).is_none());
        let mut seen = Vec::new();
        map.for_each(|key, cell| seen.push((*key, cell.get())));
        let in_order = keys.iter().enumerate().filter(|(at, key)| !keys[..*at].contains(key));
        prop_assert_eq!(seen, in_order.map(|(_, key)| (*key, counts[key])).collect::<Vec<_>>());
        let mut out = BTreeMap::new();
        let mut map = map;
        map.drain(|key, cell| { out.insert(key, cell.get()); });
        prop_assert_eq!(&out, &counts);
    }

    #[test]
    fn a_local_dot_keeps_its_number(replica: u32, seq: u64) {
        let dot = LocalDot::new(replica, seq);
        prop_assert_eq!((dot.replica(), dot.seq()), (replica, seq));
    }
}
