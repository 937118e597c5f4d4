//! Determines which chunks of an earlier state transfer are stale, and so cannot be reused.

use super::Doc;
use crate::clock::CausalContext;
use crate::dot::Dot;
use crate::view::Crdt;

impl<T: Crdt> Doc<T> {
    /// Returns the dots among `sent` that are dead, or whose path has a live entry outside of `sent`.
    #[doc(hidden)]
    #[must_use]
    pub fn outdated(&self, sent: &CausalContext) -> CausalContext {
        let (live, _) = self.digest().dots();
        let mut outdated = sent.difference(&live);
        for (replica, seqs) in live.difference(sent).iter() {
            for seq in seqs.iter().flat_map(|(first, last)| first..=last) {
                for sibling in self.siblings(Dot::new(replica, seq)).iter().filter(|dot| sent.contains(**dot))
                {
                    outdated.insert(*sibling);
                }
            }
        }
        outdated
    }
}
