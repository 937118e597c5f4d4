//! Reduces a failing run to the steps that its failure needs.

use std::time::Duration;

use super::plan::{Act, TimedAct};

/// The maximum number of replays while shrinking one run. A replay takes milliseconds.
const MAX_REPLAYS: usize = 400;

/// Returns the steps of a failing run without those that the failure does not need.
///
/// Alternately removes nodes and steps until neither succeeds. A removed node is absent from the start. `fails` replays
/// steps and returns whether that run fails in the same way.
///
/// The repair at the end stays. Without it, a run could fail to converge only because of an unrepaired fault.
pub(super) fn shrink(
    nodes: usize,
    mut acts: Vec<TimedAct>,
    mut fails: impl FnMut(&[TimedAct]) -> bool,
) -> Vec<TimedAct> {
    let end: Vec<TimedAct> = acts.pop_if(|(_, act)| *act == Act::Repair).into_iter().collect();
    let mut removals = Vec::new();
    let mut replays = 0;
    let mut fails = |removals: &[TimedAct], acts: &[TimedAct]| {
        replays += 1;
        replays <= MAX_REPLAYS && fails(&[removals, acts, &end].concat())
    };
    loop {
        let before = (removals.len(), acts.len());
        for node in 0..nodes {
            let without = acts.iter().filter_map(|(at, act)| Some((*at, act.without(node)?)));
            let without: Vec<TimedAct> = without.collect();
            let candidate = [removals.as_slice(), &[(Duration::ZERO, Act::Gone { node })]].concat();
            if !removals.contains(&(Duration::ZERO, Act::Gone { node })) && fails(&candidate, &without) {
                removals = candidate;
                acts = without;
            }
        }
        acts = minimize(acts, |fewer| fails(&removals, fewer));
        if (removals.len(), acts.len()) == before {
            return [removals, acts, end].concat();
        }
    }
}

/// Removes pieces of half the list, then of a quarter, down to single items, as long as the rest still fails.
/// The method is known as delta debugging.
fn minimize<A: Clone>(mut items: Vec<A>, mut fails: impl FnMut(&[A]) -> bool) -> Vec<A> {
    let mut chunk_len = items.len().div_ceil(2);
    while chunk_len > 0 {
        let mut start = 0;
        while start < items.len() {
            let rest = &items[items.len().min(start + chunk_len)..];
            let fewer = [&items[..start], rest].concat();
            if fails(&fewer) {
                items = fewer;
            } else {
                start += chunk_len;
            }
        }
        chunk_len /= 2;
    }
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writes(nodes: &[usize]) -> Vec<TimedAct> {
        let write = |(at, node): (usize, &usize)| {
            (Duration::from_secs(at as u64), Act::Write { node: *node, seed: at as u64 })
        };
        nodes.iter().enumerate().map(write).collect()
    }

    /// The failure needs three distant steps of two of the five nodes.
    #[test]
    fn shrinking_leaves_only_the_steps_that_the_failure_needs() {
        let mut acts = writes(&(0..60).map(|act| act % 5).collect::<Vec<_>>());
        acts.push((Duration::from_secs(60), Act::Repair));
        let needed = [acts[11].clone(), acts[33].clone(), acts[58].clone()];
        let mut replays = 0;
        let short = shrink(5, acts, |acts| {
            replays += 1;
            needed.iter().all(|act| acts.contains(act))
        });
        let gone = [0, 2, 4].map(|node| (Duration::ZERO, Act::Gone { node }));
        let repair = [(Duration::from_secs(60), Act::Repair)];
        assert_eq!(short, [gone.as_slice(), &needed, &repair].concat());
        assert!(replays < 100, "{replays}");
    }

    /// One of the two steps is enough for the failure. One of them is removed, but not both.
    #[test]
    fn a_failure_stays_a_failure() {
        let either =
            |acts: &[TimedAct]| acts.iter().any(|(_, act)| matches!(act, Act::Write { node: 1, .. }));
        let short = shrink(2, writes(&[0, 1, 0, 1]), either);
        assert!(either(&short));
        assert_eq!(short.len(), 2, "{short:?}");
    }

    #[test]
    fn the_number_of_replays_is_bounded() {
        let acts = writes(&[0; 5_000]);
        let mut replays = 0;
        let short = shrink(1, acts.clone(), |fewer| {
            replays += 1;
            fewer == acts
        });
        assert_eq!((short, replays), (acts, MAX_REPLAYS));
    }

    /// A partition remains without the removed node, unless its group would be empty.
    #[test]
    fn acts_of_a_node_that_is_gone_are_left_out() {
        let apart = |group: &[usize]| Act::Partition { group: group.to_vec() };
        assert_eq!(apart(&[0, 1]).without(1), Some(apart(&[0])));
        assert_eq!(apart(&[1]).without(1), None);
        assert_eq!(Act::Cut { a: 0, b: 1 }.without(1), None);
        assert_eq!(Act::Heal.without(1), Some(Act::Heal));
    }
}
