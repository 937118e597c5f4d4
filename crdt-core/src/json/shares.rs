//! Divides the escrow rights to a *delivery*, an addition to a bounded counter, among the replica hosts of its
//! document. The usual case needs no stability round.
//!
//! All executions of a delivery have the same id, so each host takes one share of it, wherever the request runs. A
//! share is an ordinary escrow transfer, so a subtraction reads none of these notes.
//!
//! - With n units and k hosts, the host of rank r takes (n − r) / k, rounded up. For example, three hosts take 4, 3 and
//!   3 of 10 units. A longer host list never increases a share.
//! - A host takes nothing if another one has used a different host list. The caller ensures that it has seen such a
//!   share.
//! - If units remain after a stability round (I35), a member *bids* for them, and no further shares are taken. After
//!   the next round, it knows all shares and all earlier bids. The lowest bid gets the remainder.

use alloc::string::String;
use alloc::vec::Vec;
use core::convert::Infallible;
use core::hash::Hasher;

use super::node::notes::{self, BID, BidKey, OPEN, SHARE, ShareKey, Topic, UNITS, Units, UnitsKey};
use super::{Json, JsonEditor};
use crate::clock::{CausalContext, Stamp};
use crate::doc::{Delta, Doc};
use crate::dot::ReplicaId;
use crate::replica::Replica;
use crate::view::Crdt;

/// The list hash of a member that may not take a share.
const NO_LIST: u32 = 0;

/// A member that takes shares of deliveries, with its list of the participating members.
#[derive(Clone, Debug)]
pub struct Taker {
    id: ReplicaId,
    name: u64,
    members: Vec<u64>,
}

impl Taker {
    /// Describes the member that writes under this id. `members` includes it, unless it may take nothing.
    #[must_use]
    pub fn new(id: ReplicaId, name: &str, members: &[String]) -> Self {
        Self { id, name: hash(name), members: members.iter().map(|name| hash(name)).collect() }
    }

    /// Returns an order-independent hash of the member list, or `NO_LIST` if this member is not on it.
    fn list_hash(&self) -> u32 {
        let sum = self.members.iter().copied().fold(0, u64::wrapping_add);
        if self.members.contains(&self.name) { sum as u32 | 1 } else { NO_LIST }
    }

    fn share_topic(&self, delivery: &Delivery<'_>) -> Topic {
        ShareKey { delivery: delivery.id, member: self.name as u32, list_hash: self.list_hash() }.topic()
    }

    fn should_take_share(&self, delivery: &Delivery<'_>) -> bool {
        delivery.node.note_cell(self.share_topic(delivery)).is_none() && delivery.has_shares_left()
    }

    /// Returns the lowest bid of a member on the list.
    fn lowest_bid(&self, delivery: &Delivery<'_>) -> Option<BidKey> {
        delivery.topics(BID).map(BidKey::from_topic).find(|bid| self.members.contains(&bid.member))
    }

    fn share(&self, delivery: &Delivery<'_>, document: u64) -> u64 {
        if self.list_hash() == NO_LIST
            || delivery.shares().any(|(key, units)| units > 0 && key.list_hash != self.list_hash())
        {
            return 0;
        }
        // Shuffle the ranks for each delivery. Otherwise the same host would get every delivery of a single unit.
        let order = |name: u64| notes::hash_of(&[document, delivery.id, name]);
        let rank = self.members.iter().filter(|name| order(**name) < order(self.name)).count();
        delivery
            .key
            .units
            .saturating_sub(rank as u64)
            .div_ceil(self.members.len() as u64)
            .min(delivery.remaining())
    }
}

fn hash(name: &str) -> u64 {
    notes::hash(|hasher| hasher.write(name.as_bytes()))
}

/// A delivery whose units are still being divided.
struct Delivery<'a> {
    node: &'a Json,
    /// The key of its notes [`OPEN`] and [`UNITS`].
    key: UnitsKey,
    id: u64,
    counter: u64,
}

type DeliveryFilter<'a> = &'a dyn Fn(&Delivery<'_>) -> bool;
type DeliveryEdit<'a> = &'a dyn Fn(&JsonEditor<'_>, &Delivery<'_>);

impl Delivery<'_> {
    fn topics(&self, subject: u8) -> impl Iterator<Item = Topic> {
        self.node.note_index().into_iter().flat_map(move |index| index.topics_of(subject, self.id))
    }

    /// Returns the key and the units of each share.
    fn shares(&self) -> impl Iterator<Item = (ShareKey, u64)> {
        self.topics(SHARE).flat_map(|topic| {
            self.node.notes_on(topic).map(move |note| (ShareKey::from_topic(topic), notes::magnitude(note)))
        })
    }

    /// Returns the units that no member has taken yet.
    fn remaining(&self) -> u64 {
        // A restored backup can add another execution of a delivery that is already closed.
        let runs = self.node.notes_on(self.key.topic(UNITS)).count();
        if runs > self.node.notes_on(self.key.topic(OPEN)).count() {
            return 0;
        }
        self.shares().fold(self.key.units, |rest, (_, taken)| rest.saturating_sub(taken))
    }

    fn has_shares_left(&self) -> bool {
        self.remaining() > 0 && self.topics(BID).next().is_none()
    }
}

impl Json {
    /// Returns whether a bounded counter in this subtree has a delivery that waits for causal stability.
    #[doc(hidden)]
    #[must_use]
    pub fn has_open_deliveries(&self) -> bool {
        self.has_delivery(&|_| true)
    }

    /// Returns whether a member has yet to respond to a delivery. An empty share counts as a response.
    #[doc(hidden)]
    #[must_use]
    pub fn awaits_share_of(&self, member: &str) -> bool {
        let name = hash(member) as u32;
        self.has_delivery(&|delivery| {
            let has_responded =
                delivery.topics(SHARE).any(|topic| ShareKey::from_topic(topic).member == name);
            !has_responded && delivery.has_shares_left()
        })
    }

    /// Returns whether [`Doc::take_shares`] would write something.
    #[doc(hidden)]
    #[must_use]
    pub fn has_share_for(&self, taker: &Taker) -> bool {
        self.has_delivery(&|delivery| taker.should_take_share(delivery))
    }

    fn deliveries(&self) -> impl Iterator<Item = Delivery<'_>> {
        self.indexed_notes(OPEN).filter_map(|(topic, runs)| {
            let key = UnitsKey::from_topic(topic);
            let id = notes::hash_of(&[key.step, key.units]);
            let counter = Units::from_note(runs.iter().next_back()?).counter;
            Some(Delivery { node: self, key, id, counter })
        })
    }

    fn has_delivery(&self, filter: DeliveryFilter<'_>) -> bool {
        let Some(parts) = self.parts() else { return false };
        if !self.has_rights() {
            return false;
        }
        let values = parts.map.get().into_iter().flat_map(|map| map.values());
        self.deliveries().any(|delivery| filter(&delivery))
            || values
                .chain(parts.list.get().into_iter().flatten())
                .any(|child| child.json.has_delivery(filter))
    }
}

impl JsonEditor<'_> {
    /// Edits the deliveries in this subtree that match `filter`, and decrements `budget` for each.
    fn edit_deliveries(&self, filter: DeliveryFilter<'_>, edit: DeliveryEdit<'_>, budget: &mut usize) {
        let Some((base, parts)) = self.base.and_then(|base| Some((base, base.parts()?))) else { return };
        for delivery in base.deliveries().filter(filter).take(*budget) {
            edit(self, &delivery);
            *budget -= 1;
        }
        let fields = parts.map.get().into_iter().flat_map(|map| map.iter());
        // The dots must not depend on the order of a hash map.
        for key in
            crate::sort::collect_map(fields.filter(|(_, child)| child.json.has_delivery(filter))).into_keys()
        {
            if *budget > 0 {
                self.key(key).edit_deliveries(filter, edit, budget);
            }
        }
        for (index, child) in parts.list.get().into_iter().flatten().enumerate() {
            if *budget > 0 && child.json.has_delivery(filter) {
                self.list.open().entry(index).edit_deliveries(filter, edit, budget);
            }
        }
    }
}

/// Each of these deltas covers at most `limit` deliveries. Merge it before the next call, and store it before it is
/// sent.
impl Doc<Json> {
    /// Returns a delta in which a member takes its shares. The taker's list must be the replica hosts of the document
    /// `name`.
    #[doc(hidden)]
    pub fn take_shares(&self, taker: &Taker, name: &str, limit: usize) -> Delta<Json> {
        self.stage_deliveries(
            taker,
            limit,
            &|delivery| taker.should_take_share(delivery),
            &|json, delivery| {
                let units = taker.share(delivery, hash(name));
                json.write_note(taker.share_topic(delivery), Stamp::default(), units.into());
                json.stocks.open().entry(&delivery.counter).draw(taker.id, units);
            },
        )
    }

    /// Returns a delta that closes deliveries, or bids for their remainder. `stable` must be causally stable among the
    /// members on the taker's list.
    #[doc(hidden)]
    pub fn close_deliveries(&self, taker: &Taker, stable: &CausalContext, limit: usize) -> Delta<Json> {
        let is_due = |delivery: &Delivery<'_>| self.is_due_to_close(delivery, taker, stable);
        self.stage_deliveries(taker, limit, &is_due, &|json, delivery| {
            if delivery.remaining() > 0 && taker.lowest_bid(delivery).is_none() {
                let bid = BidKey { delivery: delivery.id, member: taker.name };
                return json.write_note(bid.topic(), Stamp::default(), 0);
            }
            json.stocks.open().entry(&delivery.counter).draw(taker.id, delivery.remaining());
            let topics = delivery.topics(SHARE).chain(delivery.topics(BID)).chain([delivery.key.topic(OPEN)]);
            for topic in topics {
                json.note(topic).clear();
            }
        })
    }

    /// Returns whether a member must close a delivery now, or bid for its remainder.
    fn is_due_to_close(&self, delivery: &Delivery<'_>, taker: &Taker, stable: &CausalContext) -> bool {
        let is_stable = |topic| {
            let mut dots = delivery.node.note_cell(topic).into_iter().flat_map(|cell| cell.dots());
            dots.all(|dot| stable.contains(self.ids().dot(dot)))
        };
        if !is_stable(delivery.key.topic(OPEN)) {
            return false;
        }
        if delivery.remaining() == 0 {
            return true;
        }
        match taker.lowest_bid(delivery) {
            // Before its bid is stable, a member could miss a lower one, and both would take the remainder.
            Some(bid) => bid.member == taker.name && is_stable(bid.topic()),
            None => taker.list_hash() != NO_LIST,
        }
    }

    fn stage_deliveries(
        &self,
        taker: &Taker,
        mut limit: usize,
        filter: DeliveryFilter<'_>,
        edit: DeliveryEdit<'_>,
    ) -> Delta<Json> {
        // Write under the bitwise complement of the taker's id. No other replica uses that id, so the taker has all its
        // dots (I7).
        let mut payer = Replica::new(ReplicaId::from_u128(!taker.id.as_u128()));
        let Ok(((), delta)) = self.stage(&mut payer, |json| {
            json.edit_deliveries(filter, edit, &mut limit);
            Ok::<_, Infallible>(())
        });
        delta
    }
}
