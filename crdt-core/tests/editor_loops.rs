//! Long loops of reads and writes in one update: their work, and their results compared with a plain set.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::time::Duration;

use crdt_core::view::Reset;
use crdt_core::{
    Crdt, Doc, ExpiringLwwMap, ExpiringMap, GCounter, GSet, List, LwwMap, OrMap, OrSet, RwSet, Text,
};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::size::cases;
use crate::support::replica;
use crate::timing::{assert_linear_from, time};

thread_local! {
    static KEY_CALLS: Cell<u64> = const { Cell::new(0) };
}

/// Counts its hashes and clones.
#[derive(Debug, PartialEq, Eq)]
struct Key(u32);

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        KEY_CALLS.set(KEY_CALLS.get() + 1);
        self.0.hash(state);
    }
}

impl Clone for Key {
    fn clone(&self) -> Self {
        KEY_CALLS.set(KEY_CALLS.get() + 1);
        Self(self.0)
    }
}

/// The calls that sets and maps have in common.
trait Collection: Reset {
    fn insert(editor: &Self::Editor<'_>, key: u32);
    fn remove(editor: &Self::Editor<'_>, key: u32);
    fn clear(editor: &Self::Editor<'_>);
    fn retain(editor: &Self::Editor<'_>, keep: impl FnMut(u32) -> bool);
    fn len(editor: &Self::Editor<'_>) -> usize;
    fn iter<'a>(editor: &'a Self::Editor<'_>) -> Box<dyn Iterator<Item = u32> + 'a>;
}

macro_rules! collection {
    ($type:ty, |$editor:ident, $key:ident| $insert:expr, $item:pat $(, $value:pat)?) => {
        impl Collection for $type {
            fn insert($editor: &Self::Editor<'_>, $key: u32) {
                $insert;
            }

            fn remove(editor: &Self::Editor<'_>, key: u32) {
                editor.remove(&Key(key));
            }

            fn clear(editor: &Self::Editor<'_>) {
                editor.clear();
            }

            fn retain(editor: &Self::Editor<'_>, mut keep: impl FnMut(u32) -> bool) {
                editor.retain(|key $(, $value)?| keep(key.0));
            }

            fn len(editor: &Self::Editor<'_>) -> usize {
                editor.len()
            }

            fn iter<'a>(editor: &'a Self::Editor<'_>) -> Box<dyn Iterator<Item = u32> + 'a> {
                Box::new(editor.iter().map(|$item| $key))
            }
        }
    };
}

collection!(OrSet<Key>, |set, key| set.insert(Key(key)), Key(key));
collection!(RwSet<Key>, |set, key| set.insert(Key(key)), Key(key));
collection!(LwwMap<Key, ()>, |map, key| map.insert(Key(key), ()), (Key(key), ()), _);
collection!(OrMap<Key, GCounter>, |map, key| map.entry(&Key(key)).add(1), (Key(key), _), _);

/// At linear cost, ten times the size takes ten times the calls.
fn assert_linear_key_calls(name: &str, work: impl Fn(u32)) {
    let [small, large] = [100, 1_000].map(|size| {
        KEY_CALLS.set(0);
        work(size);
        KEY_CALLS.get()
    });
    assert!(large < 20 * small, "{name}: {small} calls for 100 keys, and {large} for 1,000");
}

/// Takes the first key and adds a new one, until the stored keys and twice as many new ones are gone.
fn work_off_queue<T: Collection>(size: u32, is_observed: bool) {
    let mut doc = Doc::<T>::new();
    let _ = doc.update(&mut replica(1), |all| (0..size).for_each(|key| T::insert(&all, key)));
    let observed = is_observed.then(|| doc.observe());
    let staged = doc.stage_with(&mut replica(2), observed.as_ref(), |all| {
        let mut new_keys = size..3 * size;
        let mut len = size as usize;
        // The iterator lives until the end of each round.
        while let Some(first) = T::iter(&all).next() {
            T::remove(&all, first);
            len -= 1;
            if let Some(key) = new_keys.next() {
                T::insert(&all, key);
                len += 1;
            }
            assert_eq!((T::len(&all), T::reads_empty(&all)), (len, len == 0));
        }
        Ok::<_, ()>(len)
    });
    assert_eq!(staged.map(|(len, _)| len), Ok(0));
}

#[test]
fn a_queue_in_one_update_takes_linear_work() {
    for is_observed in [false, true] {
        assert_linear_key_calls("OrSet", |size| work_off_queue::<OrSet<Key>>(size, is_observed));
        assert_linear_key_calls("RwSet", |size| work_off_queue::<RwSet<Key>>(size, is_observed));
        assert_linear_key_calls("LwwMap", |size| work_off_queue::<LwwMap<Key, ()>>(size, is_observed));
        assert_linear_key_calls("OrMap", |size| work_off_queue::<OrMap<Key, GCounter>>(size, is_observed));
    }
}

/// Fills a collection, and then empties it after each insertion of one update. A scan of dots calls no method of a key,
/// so only the processor time shows it.
fn assert_linear_emptying<T: Crdt>(name: &str, insert: fn(&T::Editor<'_>, u32), empty: fn(&T::Editor<'_>)) {
    for is_observed in [false, true] {
        assert_linear_from(100, name, |size| {
            let size = size as u32;
            let mut doc = Doc::<OrMap<u8, T>>::new();
            let _ = doc.update(&mut replica(1), |all| (0..size).for_each(|key| insert(&all.entry(&0), key)));
            let observed = is_observed.then(|| doc.observe());
            time(|| {
                let _ = doc.stage_with(&mut replica(2), observed.as_ref(), |all| {
                    for round in 0..size {
                        insert(&all.entry(&0), size / 2 + round);
                        empty(&all.entry(&0));
                    }
                    assert!(all.is_empty());
                    Ok::<_, ()>(())
                });
            })
        });
    }
}

const TTL: Duration = Duration::from_secs(600);

macro_rules! emptying_takes_linear_time {
    ($($name:ident: $type:ty, $insert:expr, $retain:expr;)+) => {$(
        mod $name {
            use super::*;

            #[test]
            fn a_repeated_clear_takes_linear_time() {
                assert_linear_emptying::<$type>("clear", $insert, |all| all.clear());
            }

            #[test]
            fn a_repeated_reset_takes_linear_time() {
                assert_linear_emptying::<$type>("reset", $insert, <$type>::reset);
            }

            #[test]
            fn a_repeated_retain_takes_linear_time() {
                assert_linear_emptying::<$type>("retain", $insert, $retain);
            }
        }
    )+};
}

emptying_takes_linear_time! {
    or_set: OrSet<Key>, |set, key| set.insert(Key(key)), |set| set.retain(|_| false);
    rw_set: RwSet<Key>, |set, key| set.insert(Key(key)), |set| set.retain(|_| false);
    lww_map: LwwMap<Key, ()>, |map, key| map.insert(Key(key), ()), |map| map.retain(|_, _| false);
    or_map: OrMap<Key, GCounter>, |map, key| map.entry(&Key(key)).add(1), |map| map.retain(|_, _| false);
    expiring: ExpiringMap<Key, GCounter>, |map, key| map.insert(Key(key), TTL).add(1), |map| map.retain(|_, _| false);
    expiring_lww: ExpiringLwwMap<Key, ()>, |map, key| map.insert(Key(key), (), TTL), |map| map.retain(|_, _| false);
    list: List<GCounter>, |list, _| list.push().add(1), |list| list.retain(|_| false);
}

/// The search for leftovers is so cheap for each key that only a base much larger than the loop shows it.
fn assert_clear_forgets_the_base<T: Reset>(insert: fn(&T::Editor<'_>, u32)) {
    let [small, large] = [100, 10_000].map(|size| {
        let mut doc = Doc::<T>::new();
        let _ = doc.update(&mut replica(1), |all| (0..size).for_each(|key| insert(&all, key)));
        let mut elapsed = Duration::ZERO;
        let _ = doc.update(&mut replica(2), |all| {
            let round = |_| {
                insert(&all, 0);
                T::reset(&all);
            };
            (0..3).for_each(round);
            elapsed = time(|| (0..500).for_each(round));
        });
        elapsed
    });
    assert!(large < 4 * small, "{small:?} after 100 keys, and {large:?} after 10,000");
}

#[test]
fn a_map_is_searched_for_leftovers_once_in_an_update() {
    assert_clear_forgets_the_base::<OrMap<Key, OrSet<()>>>(|map, key| map.entry(&Key(key)).insert(()));
}

#[test]
fn a_list_is_searched_for_leftovers_once_in_an_update() {
    assert_clear_forgets_the_base::<List<GCounter>>(|list, _| _ = list.push());
}

#[derive(Crdt)]
struct Gateway {
    seen: GSet<Key>,
    logins: ExpiringMap<Key, GCounter>,
    tenants: OrMap<u8, OrMap<Key, GCounter>>,
}

#[test]
fn reads_do_not_visit_the_earlier_writes_of_their_update_again() {
    assert_linear_key_calls("gateway", |size| {
        let _ = Doc::<Gateway>::new().update(&mut replica(1), |gateway| {
            for key in 0..size {
                gateway.seen.insert(Key(key));
                assert!(gateway.seen.iter().next().is_some());

                gateway.logins.insert(Key(key), Duration::from_secs(60)).add(1);
                assert_eq!(gateway.logins.keys(), [Key(key)]);
                gateway.logins.remove(&Key(key));

                gateway.tenants.entry(&0).entry(&Key(key)).add(1);
                assert_eq!(gateway.tenants.entry(&0).keys(), [Key(key)]);
                gateway.tenants.entry(&0).remove(&Key(key));
                assert!(!gateway.tenants.contains_key(&0));
            }
        });
    });
}

#[derive(Clone, Debug)]
enum Step {
    Insert(u32, u32),
    Remove(u32, u32),
    Reset,
    Clear,
    /// Removes the multiples of this number.
    Retain(u32),
    /// Begins an iterator, and takes this many keys at once. The others follow at the end of the update.
    Iterate(usize),
}

const KEYS: u32 = 90;

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        8 => (0..KEYS, 1..20u32).prop_map(|(first, count)| Step::Insert(first, count)),
        8 => (0..KEYS, 1..40u32).prop_map(|(first, count)| Step::Remove(first, count)),
        1 => Just(Step::Reset),
        1 => Just(Step::Clear),
        3 => (1..5u32).prop_map(Step::Retain),
        8 => (0..30usize).prop_map(Step::Iterate),
    ];
    vec(step, 0..30)
}

/// An iterator of an `LwwMap` omits the keys that have no value by the time it reaches them.
fn check_steps<T: Collection>(steps: &[Step], is_observed: bool, omits_removed: bool) {
    let mut doc = Doc::<T>::new();
    let _ = doc.update(&mut replica(1), |all| (0..60).for_each(|key| T::insert(&all, key)));
    let _ = doc.update(&mut replica(1), |all| (10..25).for_each(|key| T::remove(&all, key)));
    let mut model: BTreeSet<u32> = (0..10).chain(25..60).collect();
    let observed = is_observed.then(|| doc.observe());
    if is_observed {
        let _ = doc.update(&mut replica(3), |all| (60..70).for_each(|key| T::insert(&all, key)));
    }
    let _ = doc.stage_with(&mut replica(2), observed.as_ref(), |all| {
        let mut running = Vec::new();
        for step in steps {
            match *step {
                Step::Insert(first, count) => {
                    (first..first + count).for_each(|key| T::insert(&all, key));
                    model.extend(first..first + count);
                }
                Step::Remove(first, count) => {
                    (first..first + count).for_each(|key| T::remove(&all, key));
                    model.retain(|key| !(first..first + count).contains(key));
                }
                Step::Reset => {
                    T::reset(&all);
                    model.clear();
                }
                Step::Clear => {
                    T::clear(&all);
                    model.clear();
                }
                Step::Retain(divisor) => {
                    let mut asked = Vec::new();
                    T::retain(&all, |key| {
                        asked.push(key);
                        key % divisor != 0
                    });
                    asked.sort_unstable();
                    assert_eq!(asked, Vec::from_iter(model.iter().copied()));
                    model.retain(|key| key % divisor != 0);
                }
                Step::Iterate(count) => {
                    let mut keys = T::iter(&all);
                    running.push((Vec::from_iter(keys.by_ref().take(count)), keys, model.clone()));
                }
            }
            assert_eq!((T::len(&all), T::reads_empty(&all)), (model.len(), model.is_empty()));
        }
        for (mut keys, rest, mut expected) in running {
            expected.retain(|key| !omits_removed || keys.contains(key) || model.contains(key));
            keys.extend(rest);
            keys.sort_unstable();
            assert_eq!(keys, Vec::from_iter(expected));
        }
        Ok::<_, ()>(())
    });
}

/// Toggles items through editors that were created earlier, partly inside `retain`, so that no map sees a call.
fn check_kept_editors(toggles: &[(u8, u8)]) {
    let mut doc = Doc::<OrMap<u8, OrMap<u8, OrSet<()>>>>::new();
    let _ =
        doc.update(&mut replica(1), |all| (0..20).for_each(|outer| all.entry(&outer).entry(&0).insert(())));
    let mut model: BTreeSet<(u8, u8)> = (0..20).map(|outer| (outer, 0)).collect();
    let _ = doc.update(&mut replica(2), |all| {
        all.retain(|outer, map| {
            for inner in 1..=12 {
                map.entry(&inner).insert(());
                map.remove(&inner);
            }
            outer % 2 == 0
        });
        model.retain(|(outer, _)| outer % 2 == 0);
        let paths = (0..40).flat_map(|outer| (0..40).map(move |inner| (outer, inner)));
        let editors = BTreeMap::from_iter(paths.map(|path| (path, all.entry(&path.0).entry(&path.1))));
        for path in toggles {
            if model.remove(path) {
                editors[path].clear();
            } else {
                model.insert(*path);
                editors[path].insert(());
            }
            let outer_keys = BTreeSet::from_iter(model.iter().map(|(outer, _)| *outer));
            assert_eq!(all.len(), outer_keys.len());
            assert_eq!(BTreeSet::from_iter(all.keys()), outer_keys);
            assert_eq!(all.entry(&path.0).len(), model.range((path.0, 0)..(path.0 + 1, 0)).count());
        }
    });
}

proptest! {
    #![proptest_config(cases(100))]

    #[test]
    fn an_iterator_shows_the_keys_of_its_start_whatever_follows(steps in steps(), is_observed: bool) {
        check_steps::<OrSet<Key>>(&steps, is_observed, false);
        check_steps::<RwSet<Key>>(&steps, is_observed, false);
        check_steps::<LwwMap<Key, ()>>(&steps, is_observed, true);
        check_steps::<OrMap<Key, GCounter>>(&steps, is_observed, false);
    }

    #[test]
    fn each_clear_of_an_expiring_map_removes_the_keys_since_the_last_one(
        rounds in vec(vec(0..KEYS, 0..20), 1..8),
    ) {
        let mut doc = Doc::<ExpiringMap<u32, GCounter>>::new();
        let _ = doc.update(&mut replica(1), |all| (0..60).for_each(|key| all.insert(key, TTL).add(1)));
        let _ = doc.update(&mut replica(2), |all| {
            for keys in &rounds {
                // A key without a value is not listed, but an edit would make it live.
                keys.iter().for_each(|key| _ = all.insert(*key, TTL));
                all.clear();
                keys.iter().for_each(|key| all.edit(key).add(1));
                assert_eq!(all.keys(), [0; 0]);
            }
        });
    }

    #[test]
    fn a_map_notices_writes_through_the_editors_that_a_program_has_kept(
        toggles in vec((0..40u8, prop::sample::select(vec![0u8, 10, 39])), 0..60),
    ) {
        check_kept_editors(&toggles);
    }
}

#[test]
fn a_removed_map_is_empty_even_if_the_edit_saw_a_value_behind_a_tombstone() {
    let mut here = Doc::<OrMap<u8, LwwMap<u8, u8>>>::new();
    let mut there = here.clone();
    let _ = here.update(&mut replica(1), |maps| maps.entry(&0).insert(1, 1));
    let observed = here.observe();
    here.merge(there.update(&mut replica(2), |maps| maps.entry(&0).remove(&1)));
    assert!(here.is_empty(), "the removal wins");
    let _ = here.update_observed(&mut replica(3), &observed, |maps| {
        let map = maps.entry(&0);
        assert_eq!(map.len(), 1);
        maps.remove(&0);
        assert_eq!((map.len(), map.keys()), (0, vec![]));
    });
}

#[test]
fn a_list_as_a_queue_in_one_update_takes_linear_time() {
    assert_linear_from(200, "list", |size| {
        let mut doc = Doc::<List<GCounter>>::new();
        let _ = doc.update(&mut replica(1), |list| (0..size).for_each(|_| list.push().add(2)));
        time(|| {
            let _ = doc.update(&mut replica(2), |list| {
                // The iterator lives until the end of each round.
                while let Some(first) = list.iter().next() {
                    let is_stored = first.value() == 2;
                    list.move_to(0, list.len() - 1);
                    list.remove(list.len() - 1);
                    if is_stored {
                        list.push().add(1);
                    }
                }
            });
        })
    });
}

#[test]
fn taking_the_first_item_of_a_json_list_takes_linear_time() {
    assert_linear_from(200, "JSON", |size| {
        let mut doc = Doc::<crdt_core::Json>::new();
        let _ = doc.update(&mut replica(1), |json| json.set_from(&vec![7; size]).unwrap());
        time(|| {
            let _ = doc.update(&mut replica(2), |json| {
                let mut taken = 0;
                while let Some(_first) = json.iter().next() {
                    json.remove_item(0).unwrap();
                    taken += 1;
                }
                assert_eq!(taken, size);
            });
        })
    });
}

#[test]
fn changes_of_a_text_at_utf16_offsets_take_linear_time() {
    assert_linear_from(200, "text", |size| {
        let mut doc = Doc::<Text>::new();
        let _ = doc.update(&mut replica(1), |text| text.push_str(&"a🙂".repeat(size)));
        time(|| {
            let _ = doc.update(&mut replica(2), |text| {
                for round in 0..size {
                    let at = text.utf16_to_char(4 * round).unwrap();
                    text.replace(at..=at, "🌍");
                    assert_eq!(text.len_utf16(), 3 * size + round + 1);
                }
            });
        })
    });
}

/// Each item has its own number as its value. A step is a kind and two indices.
fn check_list_iterators(steps: &[(u8, usize, usize)]) {
    let mut doc = Doc::<List<GCounter>>::new();
    let mut model = Vec::from_iter(1..=8u64);
    let _ = doc.update(&mut replica(1), |list| model.iter().for_each(|number| list.push().add(*number)));
    let _ = doc.update(&mut replica(2), |list| {
        let mut running = Vec::new();
        for (number, &(kind, one, other)) in (100..).zip(steps) {
            let len = model.len();
            match kind {
                0 => running.push((list.iter(), model.clone().into_iter())),
                1 => {
                    list.insert(one % (len + 1)).add(number);
                    model.insert(one % (len + 1), number);
                }
                2 if len > 0 => {
                    list.remove(one % len);
                    model.remove(one % len);
                }
                3 if len > 0 => {
                    list.move_to(one % len, other % len);
                    let moved = model.remove(one % len);
                    model.insert(other % len, moved);
                }
                _ => {
                    if let Some((items, expected)) = running.get_mut(one % 3) {
                        let expected = expected.find(|number| model.contains(number));
                        assert_eq!(items.next().map(|item| item.value()), expected.map(Into::into));
                    }
                }
            }
        }
        for (items, expected) in running {
            let expected = expected.filter(|number| model.contains(number));
            assert!(items.map(|item| item.value()).eq(expected.map(Into::into)));
        }
    });
}

/// A step replaces a range by some repetitions of a word.
fn check_utf16_offsets(stored: usize, steps: &[(usize, usize, &str, usize)]) {
    let mut doc = Doc::<Text>::new();
    let mut model = Vec::from_iter("é🙂ab".repeat(stored).chars());
    let _ = doc.update(&mut replica(1), |text| text.push_str(&String::from_iter(&model)));
    let _ = doc.update(&mut replica(2), |text| {
        for &(at, removed, word, repetitions) in steps {
            let from = at % (model.len() + 1);
            let range = from..model.len().min(from + removed);
            text.replace(range.clone(), &word.repeat(repetitions));
            model.splice(range, word.repeat(repetitions).chars());

            let units =
                |end: usize| model[..end].iter().map(|character| character.len_utf16()).sum::<usize>();
            let index = at / 7 % (model.len() + 1);
            assert_eq!((text.len_utf16(), text.char_to_utf16(index)), (units(model.len()), units(index)));
            assert_eq!(text.utf16_to_char(units(index)), Some(index));
            let is_narrow = model.get(index).is_some_and(|next| next.len_utf16() == 1);
            assert_eq!(text.utf16_to_char(units(index) + 1), is_narrow.then_some(index + 1));
        }
    });
}

proptest! {
    #![proptest_config(cases(200))]

    #[test]
    fn an_iterator_of_a_list_shows_the_remaining_items_of_its_start_in_their_old_order(
        steps in vec((0..7u8, 0..100usize, 0..100usize), 0..50),
    ) {
        check_list_iterators(&steps);
    }

    #[test]
    fn utf16_offsets_inside_an_update_equal_those_of_a_string(
        stored in 0..600usize,
        steps in vec((0..100_000usize, 0..300usize, prop::sample::select(vec!["x", "🌍", "ü🙂"]), 0..150usize), 0..20),
    ) {
        check_utf16_offsets(stored, &steps);
    }
}
