//! Sorting helpers that keep the code size small.
//!
//! Each call of a standard sort is monomorphised into about 4 kB of code, and again for each entry type. That would
//! make up a tenth of the browser module. WebAssembly and debug builds therefore share one type-erased sort of indices.
//! `by_dot` shares its sort between all entry types in every build.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cmp::Ordering;

/// Up to this many entries are sorted by an insertion sort, without an allocation.
const INSERTION_SORT_MAX: usize = 8;
const USE_ERASED_SORT: bool = cfg!(any(target_family = "wasm", debug_assertions));

/// Sorts items by a comparison. Equal items keep their order.
pub(crate) fn stable_by<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    if USE_ERASED_SORT { erased_sort(items, &compare) } else { items.sort_by(compare) }
}

/// Sorts items by a key. Equal items can end up in any order.
pub(crate) fn by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    if USE_ERASED_SORT {
        erased_sort(items, &|one, two| key(one).cmp(&key(two)))
    } else {
        items.sort_unstable_by_key(key)
    }
}

/// Sorts items by their `Ord` implementation. The sort may be unstable.
pub(crate) fn ascending<T: Ord>(items: &mut [T]) {
    if USE_ERASED_SORT { erased_sort(items, &T::cmp) } else { items.sort_unstable() }
}

/// Collects pairs into a map. Size-sensitive builds avoid `collect`, which would instantiate another sort.
pub(crate) fn collect_map<K: Ord, V>(pairs: impl Iterator<Item = (K, V)>) -> BTreeMap<K, V> {
    if USE_ERASED_SORT {
        let mut map = BTreeMap::new();
        map.extend(pairs);
        map
    } else {
        pairs.collect()
    }
}

/// Sorts entries by dot. Those with equal dots keep their order.
#[inline(never)]
pub(crate) fn by_dot<D: Ord + Copy, E>(entries: &mut [(D, E)]) {
    if entries.len() > INSERTION_SORT_MAX && !entries.is_sorted_by_key(|(dot, _)| *dot) {
        return permute(argsort_by_dot(entries.iter().map(|(dot, _)| *dot).zip(0..).collect()), entries);
    }
    for mut index in 1..entries.len() {
        while index > 0 && entries[index].0 < entries[index - 1].0 {
            entries.swap(index - 1, index);
            index -= 1;
        }
    }
}

/// Sorts indices through a dynamic comparison, and then permutes the items. The sort is stable.
fn erased_sort<T>(items: &mut [T], compare: &dyn Fn(&T, &T) -> Ordering) {
    permute(argsort(items.len(), &|one, two| compare(&items[one], &items[two])), items);
}

#[inline(never)]
fn argsort_by_dot<D: Ord>(mut dots: Vec<(D, usize)>) -> Vec<usize> {
    stable_by(&mut dots, |one, two| one.0.cmp(&two.0));
    dots.iter().map(|(_, at)| *at).collect()
}

/// Moves the item at `sources[i]` to position `i`, in place.
fn permute<T>(mut sources: Vec<usize>, items: &mut [T]) {
    for first in 0..sources.len() {
        // Follows one cycle of the permutation. A finished position is its own source.
        let mut target = first;
        loop {
            let source = core::mem::replace(&mut sources[target], target);
            if source == first {
                break;
            }
            items.swap(target, source);
            target = source;
        }
    }
}

/// Returns the old position of the item for each new position, or an empty list if the items are sorted.
fn argsort(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    if (1..len).all(|at| compare(at - 1, at).is_le()) {
        return Vec::new();
    }
    let mut sources: Vec<usize> = (0..len).collect();
    sources.sort_by(|one, two| compare(*one, *two));
    sources
}

/// Returns a longest increasing subsequence of these pairs, compared by their first numbers.
pub(crate) fn longest_ascending(pairs: &[(usize, usize)]) -> Vec<(usize, usize)> {
    // For each length, the end of an ascending sequence with the smallest old index. (Fredman 1975.)
    let mut ends: Vec<usize> = Vec::new();
    let mut previous: Vec<Option<usize>> = Vec::with_capacity(pairs.len());
    for (index, (old_index, _)) in pairs.iter().enumerate() {
        let len = ends.partition_point(|end| pairs[*end].0 < *old_index);
        previous.push(len.checked_sub(1).map(|shorter| ends[shorter]));
        if len == ends.len() { ends.push(index) } else { ends[len] = index }
    }
    let mut sequence: Vec<_> = core::iter::successors(ends.last().copied(), |number| previous[*number])
        .map(|number| pairs[number])
        .collect();
    sequence.reverse();
    sequence
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
            #![proptest_config(crate::laws::seeded())]

            #[test]
            fn the_shared_sort_equals_the_stable_sort_of_the_standard_library(mut items: Vec<(u8, u8)>) {
                let mut expected = items.clone();
                expected.sort_by_key(|item| item.0 / 16);
                erased_sort(&mut items, &|one, two| (one.0 / 16).cmp(&(two.0 / 16)));
                prop_assert_eq!(items, expected);
            }

            #[test]
            fn entries_with_equal_dots_keep_their_order(seqs in prop::collection::vec(1..9u64, 0..3 * INSERTION_SORT_MAX)) {
    let mut entries: Vec<_> = seqs.into_iter().zip(0..).collect();
                let mut expected = entries.clone();
                expected.sort_unstable();
                by_dot(&mut entries);
                prop_assert_eq!(entries, expected);
            }
        }
}
