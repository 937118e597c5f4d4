//! The engine's API for client replicas, and for transports without datagrams.

use crdt_core::codec::Wire;

use super::Engine;
use crate::proto::error::PeerError;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;
use crate::proto::validation::Checks;

impl<T: Wire> Engine<T> {
    /// Reports that a link to a client replica is up. A client is a replica outside the cluster, such as a browser.
    ///
    /// A client receives all data, and its updates reach all nodes. It differs from a member in these points:
    ///
    /// - It does not count in [`replicas_covering`](Self::replicas_covering), and no other node dials it.
    /// - It gets no escrow rights, because it can disappear with them.
    /// - It counts towards [`Config::max_guests`](crate::proto::Config::max_guests). Any number of clients can have the
    ///   same name.
    /// - If `may_write` is false, this engine rejects its updates with [`PeerError::ReadOnly`]. The client learns that
    ///   from the hello, and keeps its updates instead of sending them here.
    ///
    /// The client's engine calls [`connected`](Self::connected) for its side of the link.
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::proto::{Config, Engine, Now, PeerId};
    ///
    /// let (link, now) = (PeerId(0), Now::default());
    /// let mut server = Engine::<OrSet<String>>::new(Config::new("shop"), [1; 32], now)?;
    /// let mut browser = Engine::<OrSet<String>>::new(Config::new("shop"), [2; 32], now)?;
    /// server.connected_guest(link, "alice", false, now);
    /// browser.connected(link, "server", now);
    ///
    /// server.update(now, |set| set.insert("book".to_owned()))?;
    /// browser.update(now, |set| set.insert("scribble".to_owned()))?;
    /// loop {
    ///     let (down, up) = (server.poll_message(link, 1_200, now), browser.poll_message(link, 1_200, now));
    ///     if down.is_none() && up.is_none() {
    ///         break;
    ///     }
    ///     down.map_or(Ok(()), |bytes| browser.handle_message(link, &bytes, now))?;
    ///     up.map_or(Ok(()), |bytes| server.handle_message(link, &bytes, now))?;
    /// }
    /// assert!(browser.doc().contains("book"));
    /// assert!(!server.doc().contains("scribble"));
    /// # assert_eq!(browser.may_write_at(link), Some(false));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "client replica")]
    pub fn connected_guest(&mut self, peer: PeerId, name: &str, may_write: bool, now: Now) {
        self.machine.erased_mut().connected_guest(peer, name, may_write, now);
    }

    /// Reports that a link to an untrusted client replica is up. The client works like a read-only
    /// [client](Self::connected_guest), but can submit changes. The engine validates each one, and writes it as a local
    /// update.
    ///
    /// No input from such clients prevents the members from converging, or affects later writes of others.
    /// [`Doc::authors`](crdt_core::Doc::authors) returns `user` for the entries. `SECURITY.md` in the repository has
    /// the guarantees and their conditions. Give the engine a [name](crate::proto::Config::name), because clients wait
    /// for causal stability, which needs a membership list.
    #[doc(alias = "validated client")]
    pub fn connected_checked(&mut self, peer: PeerId, user: &str, checks: Checks<T>, now: Now) {
        self.machine.erased_mut().connected_checked(peer, user, checks.policy, now);
    }

    /// Processes a message from [`poll_message`](Self::poll_message). Use this for a transport with one ordered
    /// stream of messages and no datagrams, such as a WebSocket.
    ///
    /// # Errors
    ///
    /// As [`handle_frame`](Self::handle_frame).
    pub fn handle_message(&mut self, peer: PeerId, bytes: &[u8], now: Now) -> Result<(), PeerError> {
        self.machine.erased_mut().handle_message(peer, bytes, now)
    }

    /// Returns the next frame or datagram for `peer`, or `None`. The rules of
    /// [`poll_transmit`](Self::poll_transmit) apply.
    pub fn poll_message(&mut self, peer: PeerId, budget: usize, now: Now) -> Option<Vec<u8>> {
        self.machine.erased_mut().poll_message(peer, budget, now)
    }
}
