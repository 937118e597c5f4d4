//! The interface through which host-wide decisions access a host and its links. The driver and the simulator implement
//! it (I17).

use std::time::Duration;

use super::completeness::Completeness;
use crate::host::proto::deletion::{HostRecord, Tombstones};
use crate::host::proto::multidoc::backlog::Backlog;
use crate::host::proto::multidoc::mux::Mux;
use crate::proto::machine::Machine;
use crate::proto::names::Key;
use crate::proto::readiness::dials::DialStatus;
use crate::proto::time::Now;

/// Access to one host's state. Not reentrant: a closure passed to one of these methods must not call another.
pub(crate) trait HostContext {
    /// The connection of an engine to a peer.
    type Peer: Clone;

    fn now(&self) -> Now;
    fn completeness<R>(&mut self, change: impl FnOnce(&mut Completeness) -> R) -> R;
    /// Accesses the tombstones. Afterwards, the host persists their header record if [`Tombstones::take_header_change`]
    /// reports a change.
    fn tombstones<R>(&mut self, change: impl FnOnce(&mut Tombstones) -> R) -> R;
    /// Accesses the host record. It is part of the tombstones' header, so this call takes their lock and can also cause
    /// a write.
    fn record<R>(&mut self, change: impl FnOnce(&mut HostRecord) -> R) -> R {
        self.tombstones(|tombstones| change(tombstones.host_record_mut()))
    }
    /// Reads the engine that keeps the roster of the host.
    fn root<R>(&self, read: impl FnOnce(&Machine) -> R) -> R;
    fn root_input(&mut self, input: impl FnOnce(&mut Machine, Now));
    /// Passes an input to the engine of a document. Returns `None` if the document is not in memory.
    fn input<R>(&mut self, name: &str, input: impl FnOnce(&mut Machine, Now) -> R) -> Option<R>;
    /// Visits each link. Afterwards, the host sends the frames queued in each mux.
    fn each_link(&mut self, each: impl FnMut(LinkParts<'_, Self::Peer>));
    /// Visits the backlog of each host whose link has ended, with the name of that host.
    fn each_lost_link(&mut self, each: impl FnMut(&str, &mut Backlog));
    /// Opens substreams for a document with all peers that may see it.
    fn open_substreams(&mut self, name: &str);
    fn dialling(&self) -> DialStatus;
    /// Returns the time since the last packet of a member whose link has ended, if the transport knows it.
    fn silence(&self, _member: &str) -> Option<Duration> {
        None
    }
    /// Returns whether the access rule lets a member write a document. Ignores the placement.
    fn may_write(&self, member: &str, name: &str) -> bool;
    fn key_of(&self, name: &str) -> Key;
    /// Returns the name of a document that the host has. A draft does not count.
    fn name_of(&self, key: &Key) -> Option<String>;
    /// Returns the state hash of a document.
    fn state_hash_of(&self, name: &str) -> Option<u64>;
    fn document_count(&self) -> usize;
    /// Returns whether the host has a document, loaded or evicted. A draft does not count.
    fn has(&self, name: &str) -> bool;
}

/// One link of a host.
pub(crate) struct LinkParts<'a, P> {
    /// Unique within this incarnation of the host.
    pub(crate) id: u64,
    pub(crate) name: &'a str,
    pub(crate) mux: &'a mut Mux<P>,
    pub(crate) backlog: &'a mut Backlog,
}
