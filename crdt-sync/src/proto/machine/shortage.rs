//! Whether some members can supply the rights that an edit has lacked.

use std::collections::BTreeSet;

use crdt_core::ReplicaId;

use super::Machine;
use crate::proto::document::Drawn;
use crate::proto::rights::Shortage;
use crate::proto::time::Now;

/// The rights of some members, compared with a shortage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Supply {
    Enough,
    /// Enough only with units that no member has taken yet.
    Held,
    Short,
}

impl Machine {
    /// Remembers the counters at which an edit has lacked rights.
    pub(super) fn note_shortage(&mut self, drawn: &[Drawn]) {
        let (places, lacking): (Vec<_>, _) =
            drawn.iter().filter(|(_, lacking)| *lacking > 0).cloned().unzip();
        if !places.is_empty() {
            let (number, mark) = (self.refusals() + 1, self.progress_mark());
            self.rights.shortage = Some(Box::new(Shortage { number, mark, places, lacking }));
        }
    }

    /// Returns the number of edits that have lacked rights.
    pub(crate) fn refusals(&self) -> u64 {
        self.rights.shortage.as_ref().map_or(0, |shortage| shortage.number)
    }

    /// Compares the last shortage with the rights of these members and of earlier starts. Returns `None` if the document has
    /// changed since, or if the shortage is not the first one after this many [`refusals`](Self::refusals).
    pub(crate) fn supply(&mut self, members: &[String], refusals: Option<u64>, now: Now) -> Option<Supply> {
        let Shortage { number, mark, places, lacking } = *self.rights.shortage.clone()?;
        if mark != self.progress_mark() || refusals.is_some_and(|before| number != before + 1) {
            return None;
        }
        let ids_of = |name: &String| {
            let peers = self.peers.values().filter(|peer| peer.name == *name);
            let ids: BTreeSet<_> =
                peers.filter_map(|peer| peer.share.writer).chain(self.roster.ids_of(name)).collect();
            Vec::from_iter(ids)
        };
        let earlier = self.rights.inherited.iter().map(|inherited| inherited.of.clone());
        let owners: Vec<Vec<ReplicaId>> = members.iter().map(ids_of).chain(earlier).collect();
        let mut worst = None;
        self.read_rights(&places, now, &mut |at, rights| {
            let theirs = owners.iter().map(|ids| rights.together(ids)).fold(0, u128::saturating_add);
            let supply = match u128::from(lacking[at]).saturating_sub(theirs) {
                0 => Supply::Enough,
                rest if rest <= rights.held_back() => Supply::Held,
                _ => Supply::Short,
            };
            worst = worst.max(Some(supply));
        });
        worst
    }
}
