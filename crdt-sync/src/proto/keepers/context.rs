//! A whole host, as the decisions about all its links see it. The driver and the simulator implement it (I17).

use std::time::Duration;

use super::completeness::Completeness;
use crate::proto::digest::Key;
use crate::proto::machine::Machine;
use crate::proto::multidoc::backlog::Backlog;
use crate::proto::multidoc::mux::Mux;
use crate::proto::time::Now;
use crate::proto::tombstones::{HostRecord, Tombstones};

/// One host. No closure that is passed to these methods calls another one of them.
pub(crate) trait HostContext {
    /// The connection of an engine to a peer.
    type Peer: Clone;

    fn now(&self) -> Now;
    fn completeness<R>(&mut self, change: impl FnOnce(&mut Completeness) -> R) -> R;
    /// Afterwards, the host lets its store write the head if [`Tombstones::take_head_change`] says so.
    fn tombstones<R>(&mut self, change: impl FnOnce(&mut Tombstones) -> R) -> R;
    /// The record is in the head of the tombstones, so this call takes their lock and can also cause that write.
    fn record<R>(&mut self, change: impl FnOnce(&mut HostRecord) -> R) -> R {
        self.tombstones(|tombstones| change(tombstones.host_record_mut()))
    }
    /// Reads the engine that keeps the roster of the host.
    fn root<R>(&self, read: impl FnOnce(&Machine) -> R) -> R;
    fn root_input(&mut self, input: impl FnOnce(&mut Machine, Now));
    /// Passes an input to the engine of a document. Returns `None` if the document is not in memory.
    fn input<R>(&mut self, name: &str, input: impl FnOnce(&mut Machine, Now) -> R) -> Option<R>;
    /// Afterwards, the host sends the frames that wait in each mux.
    fn each_link(&mut self, each: impl FnMut(LinkParts<'_, Self::Peer>));
    /// Visits the backlog of each host whose link has ended, with the name of that host.
    fn each_lost_link(&mut self, each: impl FnMut(&str, &mut Backlog));
    /// Opens substreams for a document with all peers that may see it.
    fn offer(&mut self, name: &str);
    fn dialling(&self) -> Dialling;
    /// Returns the time since the last packet of a member whose link has ended, if the transport knows it.
    fn silence(&self, _member: &str) -> Option<Duration> {
        None
    }
    /// Returns whether the access rule lets a member write a document. The placement has no part in it.
    fn may_write(&self, member: &str, name: &str) -> bool;
    fn key_of(&self, name: &str) -> Key;
    /// Returns the name of a document that the host has. A draft does not count.
    fn name_of(&self, key: &Key) -> Option<String>;
    fn state_of(&self, name: &str) -> Option<u64>;
    fn document_count(&self) -> usize;
    /// Returns whether the host has a document, in memory or at rest. A draft does not count.
    fn has(&self, name: &str) -> bool;
}

/// One link of a host.
pub(crate) struct LinkParts<'a, P> {
    /// Differs for each link since the start of the host.
    pub(crate) id: u64,
    pub(crate) name: &'a str,
    pub(crate) mux: &'a mut Mux<P>,
    pub(crate) backlog: &'a mut Backlog,
}

/// The progress of a host with its configured peers.
#[derive(Debug, Default)]
pub(crate) struct Dialling {
    /// The addresses that have had no link since the start.
    pub(crate) unreached: Vec<String>,
    /// The names of the others that have no link now.
    pub(crate) unlinked: Vec<String>,
    /// Whether known peers are neither linked nor found to be down.
    pub(crate) awaits_peers: bool,
    /// Whether a configured peer runs, and one side does not accept the other.
    pub(crate) is_rejected: bool,
}
