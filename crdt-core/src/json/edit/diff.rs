//! Sequence diff: Myers' algorithm, with a patience diff as the fallback.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::{Range, RangeInclusive};

use crate::sort;

/// One search handles at most this many differences. The number also limits its memory to about 2 MiB.
const MAX_DIFFERENCES: usize = 512;
/// The limit on differences if element comparisons are expensive.
const FEW_DIFFERENCES: usize = 32;
/// The approximate maximum number of comparisons in one search.
const MAX_STEPS: usize = 1 << 24;

/// A range of the old sequence, and the range of the new one that replaces it.
#[derive(Debug, PartialEq)]
pub(in crate::json) struct Change {
    pub(in crate::json) old: Range<usize>,
    pub(in crate::json) new: Range<usize>,
}

/// The old and new index of a matched element.
type Pair = (usize, usize);

/// Returns the changes from `old` to `new`, in order. Elements outside them are equal.
///
/// The result is shortest if the sequences are similar (Myers 1986, "An O(ND) Difference Algorithm and Its Variations").
/// Otherwise elements that occur once in each divide them, as in a patience diff. The parts are searched piece by piece.
pub(in crate::json) fn changes<T: Ord>(old: &[T], new: &[T]) -> Vec<Change> {
    let start = old.iter().zip(new).take_while(|(old, new)| old == new).count();
    let old = &old[start..];
    let new = &new[start..];
    let end = old.iter().rev().zip(new.iter().rev()).take_while(|(old, new)| old == new).count();
    let old = &old[..old.len() - end];
    let new = &new[..new.len() - end];
    let max_edits = MAX_DIFFERENCES.min(MAX_STEPS / (old.len() + new.len()).max(1));
    let (mut pairs, reached) = myers_search(old, new, max_edits, &T::eq);
    if reached != (old.len(), new.len()) {
        pairs = patience_diff(old, new);
    }
    pairs.push((old.len(), new.len()));
    let mut changes = Vec::new();
    let mut from = (0, 0);
    for (x, y) in pairs {
        if from != (x, y) {
            changes.push(Change { old: start + from.0..start + x, new: start + from.1..start + y });
        }
        from = (x + 1, y + 1);
    }
    changes
}

/// Returns the pairs of matching elements, or `None` if there are more than `FEW_DIFFERENCES` differences.
pub(in crate::json) fn bounded_matches<T>(
    old: &[T],
    new: &[T],
    matches: &dyn Fn(&T, &T) -> bool,
) -> Option<Vec<Pair>> {
    let (pairs, reached) = myers_search(old, new, FEW_DIFFERENCES, matches);
    (reached == (old.len(), new.len())).then_some(pairs)
}

/// Returns the matched elements of sequences with many differences. Elements that are unique in both serve as anchors.
fn patience_diff<T: Ord>(old: &[T], new: &[T]) -> Vec<Pair> {
    // For each side: the element's number of occurrences, and its last index.
    let mut occurrences: BTreeMap<&T, [(usize, usize); 2]> = BTreeMap::new();
    for (side, elements) in [old, new].into_iter().enumerate() {
        for (at, element) in elements.iter().enumerate() {
            let (count, last) = &mut occurrences.entry(element).or_default()[side];
            *count += 1;
            *last = at;
        }
    }
    let mut unique: Vec<Pair> = occurrences
        .values()
        .filter(|[old, new]| (old.0, new.0) == (1, 1))
        .map(|[old, new]| (old.1, new.1))
        .collect();
    sort::by_key(&mut unique, |(_, y)| *y);
    let mut pairs = Vec::new();
    let mut from = (0, 0);
    for (x, y) in sort::longest_ascending(&unique).into_iter().chain([(old.len(), new.len())]) {
        while from.0 < x && from.1 < y {
            let (found, reached) =
                myers_search(&old[from.0..x], &new[from.1..y], MAX_DIFFERENCES / 4, &T::eq);
            // Give up if less than 60% match. Even unrelated texts have half of their elements in common: the spaces.
            if (from.0 + reached.0, from.1 + reached.1) != (x, y)
                && 10 * found.len() < 3 * (reached.0 + reached.1)
            {
                break;
            }
            pairs.extend(found.into_iter().map(|(x, y)| (from.0 + x, from.1 + y)));
            from = (from.0 + reached.0, from.1 + reached.1);
        }
        pairs.push((x, y));
        from = (x + 1, y + 1);
    }
    pairs.pop();
    pairs
}

/// Runs Myers' search for up to `max_edits` differences. Returns the matched elements and the furthest indices reached.
fn myers_search<T>(
    old: &[T],
    new: &[T],
    max_edits: usize,
    matches: &dyn Fn(&T, &T) -> bool,
) -> (Vec<Pair>, Pair) {
    let max_edits = max_edits.min(old.len() + new.len());
    // The furthest index in `old` on each diagonal. Diagonal k, which is x − y, is at k + `middle`.
    let mut furthest = vec![0_usize; 2 * max_edits + 3];
    let middle = max_edits + 1;
    let mut steps = Vec::new();
    let mut best = ((0, 0), 1);
    for count in 0..=max_edits {
        steps.push(furthest[middle - count..=middle + count].to_vec());
        for diagonal in (middle - count..=middle + count).step_by(2) {
            let (mut x, _) = next_step(&furthest, diagonal, middle - count..=middle + count);
            let mut y = x + middle - diagonal;
            while x < old.len() && y < new.len() && matches(&old[x], &new[y]) {
                x += 1;
                y += 1;
            }
            furthest[diagonal] = x;
            if x <= old.len() && y <= new.len() && x + y > best.0.0 + best.0.1 {
                best = ((x, y), steps.len());
            }
        }
        if best.0 == (old.len(), new.len()) {
            break;
        }
    }
    (backtrack(&steps[..best.1], best.0), best.0)
}

/// Returns the first index in `old` that the next step reaches on a diagonal, and whether the step is an
/// insertion.
fn next_step(furthest: &[usize], diagonal: usize, range: RangeInclusive<usize>) -> (usize, bool) {
    let is_insertion = diagonal == *range.start()
        || (diagonal != *range.end() && furthest[diagonal - 1] < furthest[diagonal + 1]);
    if is_insertion { (furthest[diagonal + 1], true) } else { (furthest[diagonal - 1] + 1, false) }
}

/// Follows the steps back from the end, and returns the pairs of matching elements.
fn backtrack(steps: &[Vec<usize>], (mut x, mut y): (usize, usize)) -> Vec<(usize, usize)> {
    let mut pairs = Vec::new();
    for (count, before) in steps.iter().enumerate().skip(1).rev() {
        // The element for diagonal k is at k + count.
        let (start, is_insertion) = next_step(before, x + count - y, 0..=2 * count);
        while x > start {
            x -= 1;
            y -= 1;
            pairs.push((x, y));
        }
        if is_insertion { y -= 1 } else { x -= 1 }
    }
    // The first step is on the main diagonal.
    pairs.extend((0..x).rev().map(|x| (x, x)));
    pairs.reverse();
    pairs
}

#[cfg(test)]
mod tests {
    use super::changes;

    /// Returns the length of the longest common subsequence, by the textbook table.
    fn lcs_len(old: &[u8], new: &[u8]) -> usize {
        let mut table = vec![vec![0; new.len() + 1]; old.len() + 1];
        for x in 0..old.len() {
            for y in 0..new.len() {
                let longest = table[x][y + 1].max(table[x + 1][y]);
                table[x + 1][y + 1] = if old[x] == new[y] { table[x][y] + 1 } else { longest };
            }
        }
        table[old.len()][new.len()]
    }

    #[test]
    fn the_changes_lead_from_the_old_sequence_to_the_new_one_and_are_shortest() {
        let mut rng_state = 7_u64;
        let mut random = |end: u64| {
            rng_state = rng_state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (rng_state >> 33) % end
        };
        for _ in 0..3000 {
            let mut random_bytes =
                |max_len| (0..random(max_len)).map(|_| random(3) as u8).collect::<Vec<_>>();
            let (old, new) = (random_bytes(12), random_bytes(12));
            let (mut built, mut from, mut kept) = (Vec::new(), 0, 0);
            for change in changes(&old, &new) {
                built.extend(&old[from..change.old.start]);
                kept += change.old.start - from;
                built.extend(&new[change.new]);
                from = change.old.end;
            }
            built.extend(&old[from..]);
            kept += old.len() - from;
            assert_eq!((&built, kept), (&new, lcs_len(&old, &new)), "from {old:?}");
        }
    }

    #[test]
    fn thousands_of_scattered_changes_are_found_with_and_without_unique_elements() {
        for period in [usize::MAX, 10] {
            let old: Vec<usize> = (0..20_000).map(|at| at % period).collect();
            let new: Vec<usize> =
                (0..20_000).map(|at| if at % 5 == 0 { 99_999 } else { at % period }).collect();
            let changed: usize =
                changes(&old, &new).iter().map(|change| change.old.len() + change.new.len()).sum();
            assert_eq!(changed, 2 * 4000, "period {period}");
        }
    }

    #[test]
    fn unrelated_texts_are_one_change() {
        let words =
            |first: usize| (0..5001).map(|at| if at % 2 == 0 { first + at } else { 0 }).collect::<Vec<_>>();
        assert_eq!(changes(&words(1), &words(10_000)), [super::Change { old: 0..5001, new: 0..5001 }]);
    }
}
