//! The escrow policy: moves the rights of bounded counters to the nodes that use them.
//!
//! Rights move on demand. After each subtraction, the node checks its rights. If it lacked some, or now has less than a
//! quarter of a fair share, it requests more from the connected peers that have the most. A peer responds with an
//! ordinary update that transfers some of its own rights. No bug or race in this module can therefore spend a right
//! twice. The node remembers a rejected subtraction until it has enough rights, and also sends the request to each new
//! peer.
//!
//! A request contains the number of rights that its sender wants to *have*. The responding node subtracts those that
//! the sender already has, including its own earlier grants. Requests are therefore idempotent: a retry during a grant
//! moves nothing twice.
//!
//! The rights of a bounded counter in a JSON document are also rebalanced without a request: see [`shares`].

use super::peer_id::PeerId;

/// The largest number of counters in one request frame.
pub(super) const MAX_RIGHTS_REQUESTS: usize = 256;

/// A node is low on rights if it has less than a fair share divided by this.
const LOW_WATER_DIVISOR: u128 = 4;

/// The shares of a counter count as even until one falls short by more than a share divided by this.
const SLACK_DIVISOR: u128 = 16;

/// The number of rights that a node wants to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Levels {
    /// The number that a rejected subtraction needs.
    pub(super) needed: u64,
    /// The number that is enough for a while.
    pub(super) desired: u64,
}

/// The request for one counter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RightsRequest {
    pub(super) levels: Levels,
    pub(super) path: CounterPath,
}

/// The path of a counter in the document: the bytes of an entry that leads to it.
pub(super) type CounterPath = Vec<u8>;

/// Returns the largest size of a transfer in an update, in bytes. It consists of the path, a receiver, an
/// amount and two dots.
pub(super) fn transfer_bytes(path_len: usize) -> usize {
    path_len + 96
}

/// Returns the peers to ask for rights, with the levels for each.
///
/// `mine` is the number of rights on this node, `lacking` is the number that it lacked, and `others` has the
/// numbers of its peers. If the peers together do not have enough, the node does not request the missing
/// rights. They would lose theirs, and the subtraction would still fail.
pub(super) fn plan(mine: u128, lacking: u64, mut others: Vec<(PeerId, u128)>) -> Vec<(PeerId, Levels)> {
    let theirs = others.iter().fold(0u128, |sum, (_, held)| sum.saturating_add(*held));
    let fair = mine.saturating_add(theirs) / (others.len() as u128 + 1);
    let is_low = lacking > 0 || mine.saturating_mul(LOW_WATER_DIVISOR) < fair;
    let mut desired = if is_low { fair } else { 0 };
    let mut lacking = if u128::from(lacking) <= theirs { u128::from(lacking) } else { 0 };
    others.sort_unstable_by_key(|(peer, held)| (std::cmp::Reverse(*held), *peer));
    let mut requests = Vec::new();
    for (peer, held) in others {
        let part = lacking.min(held);
        let needed = mine.saturating_add(part);
        desired = desired.max(needed);
        if held == 0 || desired <= mine {
            break;
        }
        requests.push((peer, Levels { needed: clamped(needed), desired: clamped(desired) }));
        lacking -= part;
        desired = 0;
    }
    requests
}

/// Returns how many rights to grant to a peer. It has `theirs`, and this node has `mine`.
///
/// The peer gets all rights that it needs, if this node has them. For its desired level, it gets at most half of this
/// node's rights. Otherwise two nodes with the same desired level would send the rights back and forth.
pub(super) fn grant_amount(mine: u128, theirs: u128, levels: Levels) -> u64 {
    let needed = u128::from(levels.needed).saturating_sub(theirs).min(mine);
    let desired = u128::from(levels.desired).saturating_sub(theirs).min(mine / 2);
    clamped(needed.max(desired))
}

/// Returns how many units to give to each peer, so that all have even shares. This node has `mine`, and keeps at least
/// `reserved`.
///
/// Units move only from above an even share to below it, so they never oscillate. Each peer gets a part in proportion
/// to its deficit, because other nodes can grant at the same time.
pub(super) fn shares(mine: u128, reserved: u128, theirs: &[u128]) -> Vec<u128> {
    let all = theirs.iter().fold(mine, |sum, held| sum.saturating_add(*held));
    let even = all.div_ceil(theirs.len() as u128 + 1);
    let is_uneven = theirs.iter().any(|held| *held < even - even / SLACK_DIVISOR);
    let mut spare = u128::from(if is_uneven { clamped(mine.saturating_sub(even.max(reserved))) } else { 0 });
    let deficits = theirs.iter().map(|held| u128::from(clamped(even.saturating_sub(*held))));
    let mut total_deficit: u128 = deficits.clone().sum();
    let mut parts = Vec::with_capacity(theirs.len());
    for deficit in deficits {
        let part = (spare * deficit).div_ceil(total_deficit.max(1)).min(deficit);
        spare -= part;
        total_deficit -= deficit;
        parts.push(part);
    }
    parts
}

pub(super) fn clamped(rights: u128) -> u64 {
    u64::try_from(rights).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peers(held: &[u128]) -> Vec<(PeerId, u128)> {
        (0..).map(PeerId).zip(held.iter().copied()).collect()
    }

    fn levels(needed: u64, desired: u64) -> Levels {
        Levels { needed, desired }
    }

    #[test]
    fn a_node_with_enough_rights_asks_nobody() {
        assert_eq!(plan(25, 0, peers(&[100, 175])), []);
        assert_eq!(plan(24, 0, peers(&[100, 176])), [(PeerId(1), levels(24, 100))]);
        assert_eq!(plan(0, 0, peers(&[])), []);
        assert_eq!(plan(0, 5, peers(&[0, 0])), []);
    }

    #[test]
    fn missing_rights_are_requested_from_the_largest_holders() {
        assert_eq!(plan(0, 60, peers(&[100])), [(PeerId(0), levels(60, 60))]);
        assert_eq!(plan(33, 27, peers(&[33, 34])), [(PeerId(1), levels(60, 60))]);
        let both = [(PeerId(1), levels(50, 50)), (PeerId(0), levels(40, 40))];
        assert_eq!(plan(10, 70, peers(&[30, 40])), both);
        assert_eq!(plan(0, 1, peers(&[99, 3])), [(PeerId(0), levels(1, 34))]);
    }

    #[test]
    fn rights_that_no_peer_has_are_not_requested() {
        assert_eq!(plan(30, 71, peers(&[40, 30])), [(PeerId(0), levels(30, 33))]);
        assert_eq!(plan(0, u64::MAX, peers(&[1])), []);
    }

    #[test]
    fn needed_rights_are_given_in_full_and_wished_ones_up_to_half() {
        assert_eq!(grant_amount(100, 0, levels(60, 60)), 60);
        assert_eq!(grant_amount(50, 0, levels(60, 60)), 50);
        assert_eq!(grant_amount(100, 0, levels(1, 80)), 50);
        assert_eq!(grant_amount(100, 60, levels(60, 60)), 0, "it was given already");
        assert_eq!(grant_amount(1, 0, levels(0, 1)), 0);
        assert_eq!(grant_amount(u128::MAX, 0, levels(0, u64::MAX)), u64::MAX);
    }

    #[test]
    fn units_above_an_even_share_go_to_the_peers_below_it() {
        assert_eq!(shares(100, 0, &[0, 0]), [33, 33]);
        assert_eq!(shares(5, 0, &[0, 0]), [2, 1]);
        assert_eq!(shares(1, 0, &[0, 0]), [0, 0]);
        assert_eq!(shares(50, 0, &[50, 0, 0]), [0, 13, 12], "the other peer gives the rest");
        assert_eq!(shares(36, 0, &[32, 32]), [0, 0], "nearly even");
        assert_eq!(shares(100, 80, &[0, 0]), [10, 10]);
        assert_eq!(shares(u128::MAX, 0, &[0]), [u64::MAX.into()]);
    }

    #[test]
    fn shares_settle_when_all_nodes_give_at_the_same_time() {
        for number in 0..7u128.pow(4) {
            let mut held =
                [0, 1, 2, 3].map(|at| [0, 1, 2, 5, 17, 100, 999][(number / 7u128.pow(at) % 7) as usize]);
            let (all, mut is_moved) = (held.iter().sum::<u128>(), true);
            for _ in 0..4 {
                let before = held;
                for giver in 0..4 {
                    let takers = [1, 2, 3].map(|step| (giver + step) % 4);
                    for (taker, gift) in
                        takers.into_iter().zip(shares(before[giver], 0, &takers.map(|at| before[at])))
                    {
                        (held[giver], held[taker]) = (held[giver] - gift, held[taker] + gift);
                    }
                }
                is_moved = held != before;
            }
            assert!(!is_moved && held.iter().all(|units| units * 10 <= all * 3 + 10), "{held:?}");
        }
    }
}
