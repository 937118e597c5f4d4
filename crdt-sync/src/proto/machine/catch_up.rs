//! The wait for all updates that the connected members have.

use std::collections::BTreeMap;

use super::Machine;
use crate::proto::peer_id::PeerId;

impl Machine {
    /// Asks each member once for its version vector. `asked` has the numbers of the questions. Returns whether all have answered,
    /// and this node has their updates.
    pub(crate) fn catch_up(&mut self, asked: &mut BTreeMap<PeerId, u64>) -> bool {
        let mut has_all = !self.state.is_partial();
        for (id, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.is_member()) {
            if !peer.is_live() {
                has_all = false;
                continue;
            }
            let question = *asked.entry(*id).or_insert_with(|| {
                peer.waiting.ask = true;
                peer.holdings.next_question()
            });
            has_all &= peer.holdings.has_answered(question) && peer.holdings.beyond(self.state.held()) == 0;
        }
        has_all
    }
}
