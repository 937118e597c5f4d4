//! The read barrier: waits until this node has all updates that its peers had at the first call.
//!
//! It queues a request for the version vector of each selected member, and marks its link as urgent. The caller must
//! send the machine's output and poll again.

use std::collections::BTreeMap;

use crate::proto::machine::Machine;
use crate::proto::peer::Peer;
use crate::proto::peer::queue::Message;
use crate::proto::peer_id::PeerId;

impl Machine {
    /// A read barrier. Requests the version vector of the member `only`, or of each connected member, once. `requests`
    /// keeps the request ids between calls. Returns whether all have responded, and this node has their updates.
    pub(crate) fn catch_up(&mut self, only: Option<&str>, requests: &mut BTreeMap<PeerId, u64>) -> bool {
        let is_selected = |peer: &Peer| only.is_none_or(|name| peer.name == name);
        let is_linked =
            only.is_none() || self.peers.values().any(|peer| peer.is_member() && is_selected(peer));
        self.catch_up_with(is_selected, requests) && is_linked
    }

    /// Like `catch_up`, for the connected members that `is_selected` accepts.
    pub(in crate::proto::machine) fn catch_up_with(
        &mut self,
        is_selected: impl Fn(&Peer) -> bool,
        requests: &mut BTreeMap<PeerId, u64>,
    ) -> bool {
        let mut has_all = !self.state.has_old_fragment();
        for (id, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.is_member() && is_selected(peer)) {
            peer.mark_urgent(self.now);
            if !peer.is_live() {
                has_all = false;
                continue;
            }
            let request = *requests.entry(*id).or_insert_with(|| {
                peer.queue.add(Message::RequestVector);
                peer.updates.next_request_id()
            });
            has_all &= peer.updates.has_responded(request) && peer.updates.ahead_by(self.state.held()) == 0;
        }
        has_all
    }
}
