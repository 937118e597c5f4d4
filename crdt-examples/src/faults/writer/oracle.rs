//! A record of all writes, and the state that must follow from it.

use std::collections::{BTreeMap, BTreeSet};

use crdt_core::clock::CausalContext;
use crdt_core::{Dot, ReplicaId};

use super::messages::{Said, Update};

/// The messages from all incarnations of all nodes.
#[derive(Debug, Default)]
pub struct Record {
    incarnations: Vec<Incarnation>,
    /// The element of each update.
    element_by_update: BTreeMap<Dot, u64>,
    /// Elements that were perhaps removed. A node announces a removal, and the kill can come before or after
    /// it.
    maybe_removed: BTreeSet<u64>,
}

/// One life of a node's process.
#[derive(Debug, Default)]
struct Incarnation {
    node: usize,
    updates: Vec<Update>,
    /// The number of its updates in its own store, and in the stores of both other nodes.
    durable: usize,
    replicated: usize,
    /// Whether the node's store was replaced later.
    store_replaced: bool,
    /// Whether the process was killed.
    killed: bool,
}

/// The totals of a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sums {
    /// Updates written.
    pub written: usize,
    /// Updates that their writers have stored.
    pub durable: usize,
    /// Updates that two other nodes have stored.
    pub replicated: usize,
}

impl Record {
    /// Registers an incarnation of a node and returns its number. Pass this number with each of its messages.
    pub fn start(&mut self, node: usize) -> usize {
        self.incarnations.push(Incarnation { node, ..Incarnation::default() });
        self.incarnations.len() - 1
    }

    /// Records a message from an incarnation.
    ///
    /// # Errors
    /// If an update id is invalid or was used before.
    pub fn hear(&mut self, start: usize, said: Said) -> Result<(), String> {
        let start = &mut self.incarnations[start];
        match said {
            Said::Removes(removed) => {
                self.maybe_removed.insert(removed);
            }
            Said::Wrote(update) => {
                let number = update_id(&update)?;
                if let Some(other) = self.element_by_update.insert(number, update.added) {
                    return Err(format!("{number:?} was given to {other} and to {}", update.added));
                }
                start.updates.push(update);
            }
            Said::Durable(count) => start.durable = start.durable.max(count as usize),
            Said::Replicated(count) => start.replicated = start.replicated.max(count as usize),
            Said::Started(_) | Said::Reached | Said::Stopped | Said::View(_) => {}
        }
        Ok(())
    }

    /// Marks the process as killed. Updates that it had not acknowledged can be lost.
    pub fn end(&mut self, start: usize) {
        self.incarnations[start].killed = true;
    }

    /// Marks the node's store as replaced. Updates that only this node had acknowledged can be lost.
    pub fn forget_own(&mut self, node: usize) {
        for start in self.incarnations.iter_mut().filter(|start| start.node == node) {
            start.store_replaced = true;
        }
    }

    /// Returns the ids of all updates that were acknowledged and not lost with a store.
    #[must_use]
    pub fn acknowledged(&self) -> CausalContext {
        self.acknowledged_updates().filter_map(|update| update_id(update).ok()).collect()
    }

    /// Returns the ids of all updates that must reach every node: all updates of living processes, and the
    /// acknowledged updates of killed ones.
    #[must_use]
    pub fn owed(&self) -> CausalContext {
        let updates = self.incarnations.iter().flat_map(|start| {
            let required = if start.killed { start.acknowledged() } else { start.updates.len() };
            start.updates.iter().take(required)
        });
        updates.filter_map(|update| update_id(update).ok()).collect()
    }

    /// Returns the totals.
    #[must_use]
    pub fn sums(&self) -> Sums {
        self.incarnations.iter().fold(Sums::default(), |sums, start| Sums {
            written: sums.written + start.updates.len(),
            durable: sums.durable + start.durable,
            replicated: sums.replicated + start.replicated,
        })
    }

    /// Checks the elements that a node shows at the end.
    ///
    /// # Errors
    /// Names an element that is lost or came back.
    pub fn check(&self, shown: &BTreeSet<u64>) -> Result<(), String> {
        let removed: BTreeSet<u64> =
            self.acknowledged_updates().filter_map(|update| update.removed).collect();
        if let Some(back) = removed.intersection(shown).next() {
            return Err(format!("{back} was removed, and that acknowledged, and it is shown"));
        }
        let mut added = self.acknowledged_updates().map(|update| update.added);
        let lost = added.find(|it| !shown.contains(it) && !self.maybe_removed.contains(it));
        lost.map_or(Ok(()), |lost| Err(format!("{lost} was acknowledged, and is lost")))
    }

    /// Returns the updates that were acknowledged and not lost with a store.
    fn acknowledged_updates(&self) -> impl Iterator<Item = &Update> {
        self.incarnations.iter().flat_map(|start| start.updates.iter().take(start.acknowledged()))
    }
}

impl Incarnation {
    /// Returns the number of its updates that were acknowledged and not lost with its store.
    fn acknowledged(&self) -> usize {
        let local = if self.store_replaced { 0 } else { self.durable };
        local.max(self.replicated)
    }
}

fn update_id(update: &Update) -> Result<Dot, String> {
    let id = u128::from_str_radix(&update.replica, 16).map_err(|error| error.to_string())?;
    Ok(Dot::new(ReplicaId::from_u128(id), update.seq))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wrote(seq: u64, added: u64, removed: Option<u64>) -> Said {
        Said::Wrote(Update { replica: "0a".to_owned(), seq, added, removed })
    }

    fn record() -> (Record, usize) {
        let mut record = Record::default();
        let start = record.start(0);
        record.hear(start, Said::Removes(10)).unwrap();
        for (seq, added, removed) in [(1, 10, None), (2, 11, Some(10)), (3, 12, None)] {
            record.hear(start, wrote(seq, added, removed)).unwrap();
        }
        (record, start)
    }

    #[test]
    fn a_duplicate_update_id_is_detected() {
        let (mut record, _) = record();
        let again = record.start(0);
        assert!(record.hear(again, wrote(3, 50, None)).unwrap_err().contains("12 and to 50"));
    }

    #[test]
    fn acknowledged_writes_must_be_present_and_removed_ones_absent() {
        let (mut record, start) = record();
        assert_eq!(record.check(&BTreeSet::new()), Ok(()), "nothing was acknowledged");
        record.hear(start, Said::Durable(2)).unwrap();
        assert_eq!(record.check(&BTreeSet::from([11])), Ok(()));
        assert!(record.check(&BTreeSet::from([12])).unwrap_err().contains("11 was acknowledged"));
        assert!(record.check(&BTreeSet::from([10, 11])).unwrap_err().contains("10 was removed"));
        assert_eq!(record.acknowledged().len(), 2);
    }

    #[test]
    fn a_kill_reduces_the_required_writes_to_the_acknowledged_ones() {
        let (mut record, start) = record();
        record.hear(start, Said::Durable(2)).unwrap();
        assert_eq!((record.owed().len(), record.acknowledged().len()), (3, 2));
        record.end(start);
        assert_eq!(record.owed(), record.acknowledged());
    }

    #[test]
    fn an_announced_but_unconfirmed_removal_may_have_happened() {
        let (mut record, start) = record();
        record.hear(start, Said::Durable(3)).unwrap();
        assert!(record.check(&BTreeSet::from([11])).unwrap_err().contains("12 was acknowledged"));
        record.hear(start, Said::Removes(12)).unwrap();
        assert_eq!(record.check(&BTreeSet::from([11])), Ok(()));
        assert_eq!(record.check(&BTreeSet::from([11, 12])), Ok(()));
    }

    #[test]
    fn writes_that_only_a_lost_store_had_may_be_lost() {
        let (mut record, start) = record();
        record.hear(start, Said::Durable(3)).unwrap();
        record.hear(start, Said::Replicated(2)).unwrap();
        record.forget_own(1);
        assert!(record.check(&BTreeSet::from([11])).is_err(), "another node's store");
        record.forget_own(0);
        assert_eq!(record.check(&BTreeSet::from([11])), Ok(()));
        assert!(record.check(&BTreeSet::new()).is_err());
    }
}
