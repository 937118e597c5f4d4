//! The interface between the background tasks and their runtime, which is the driver or the simulator.

use std::sync::Arc;
use std::time::Duration;

use crate::host::proto::multidoc::backlog::Backlog;
use crate::host::proto::multidoc::mux::CloseReason;
use crate::host::proto::multidoc::policy::LinkContext;
use crate::host::proto::placement::Placement;
use crate::host::proto::replica_hosts::context::HostContext;
use crate::proto::machine::Machine;
use crate::proto::membership::name_set::NameSet;
use crate::proto::names::Key;
use crate::proto::time::Now;
use crate::proto::token::Token;

/// A result of a background task, for the host's log, status or events.
pub(crate) enum Outcome<'a, E> {
    /// The deletion of an expired name, and whether the host had its document.
    Expired(#[cfg_attr(not(feature = "sim"), allow(dead_code, reason = "for events"))] (&'a str, bool)),
    NotLoaded(&'a str, E),
    Purged,
    /// The number of documents that must move away, and their replica hosts that are unreachable or use another
    /// placement.
    Leaving(usize, Vec<String>),
}

/// The documents, the links and the store of a host. In the simulator, each future is ready at once.
///
/// The defaults suit a host with one thread, one store and one type of documents, whose links end with their peers.
pub(crate) trait HostEffects: HostContext {
    /// A handle that keeps a document loaded. `as_ref` returns the document's name.
    type Document: AsRef<str>;
    type Link;
    type Lock;
    type Error;

    fn is_stopping(&self) -> bool;
    fn report(&mut self, outcome: Outcome<'_, Self::Error>);
    /// Takes the lock for loading. No other task loads or creates a document, or changes a tombstone, meanwhile.
    async fn lock(&self) -> Self::Lock;
    fn retired(&self) -> Arc<NameSet>;
    /// Returns whether the placement and the access rule let a peer read a document.
    fn may_see(&self, peer: &str, name: &str) -> bool;
    fn may_delete(&self, peer: &str, name: Option<&str>) -> bool;

    fn links(&self) -> Vec<Self::Link>;
    fn peer<'a>(&'a self, link: &'a Self::Link) -> &'a String;
    fn link_context<'a>(&'a mut self, link: &'a Self::Link) -> impl LinkContext;
    /// Calls `visit` with the name and the backlog of each disconnected peer.
    fn each_disconnected(&mut self, visit: impl FnMut(&Self, &String, &mut Backlog));
    /// Returns the linked peers that do not respond. A link outlives a crashed host by some seconds.
    async fn unresponsive_peers(&self, _limit: Duration) -> Vec<String> {
        Vec::new()
    }

    /// Returns the names of all documents, without drafts.
    fn names(&self) -> Vec<String>;
    /// Returns the documents in memory, including drafts and the document of the empty name.
    fn loaded(&self) -> Vec<Self::Document>;
    /// Returns a document if it is loaded.
    fn find(&self, name: &str) -> Option<Self::Document>;
    /// Returns a document that the host has, and loads it unless the memory is full.
    async fn find_or_load(&mut self, name: &str) -> Result<Self::Document, CloseReason<'static>>;
    /// Like `find_or_load`, for a caller that holds the lock. Ignores the memory limit.
    async fn load_locked(&mut self, lock: &Self::Lock, name: &str) -> Result<Self::Document, Self::Error>;
    /// Returns `false` if the predicate is known to fail for the type of an evicted document.
    fn may_match(&self, _name: &str, _predicate: fn(&Machine) -> bool) -> bool {
        true
    }
    /// Check this before any other use of a document from an earlier poll.
    fn is_deleted(&self, document: &Self::Document) -> bool;
    fn read<R>(&self, document: &Self::Document, read: impl FnOnce(&Machine) -> R) -> R;
    fn drive<R>(&mut self, document: &Self::Document, input: impl FnOnce(&mut Machine, Now) -> R) -> R;
    /// Adds the new updates of a named document to all backlogs.
    fn track(&mut self, document: &Self::Document);
    /// Returns how often the application has opened a document, or `None` while it is open.
    fn open_count(&self, document: &Self::Document) -> Option<u64>;

    /// Blocks new substreams of a document until [`bury`](Self::bury) is called.
    fn suspend(&self, _document: &Self::Document) {}
    /// Marks a document as deleted if `test` passes, with no write in between. The second argument of `test` is whether
    /// the application has the document open.
    fn bury(&self, document: &Self::Document, test: impl FnOnce(&Machine, bool) -> bool) -> bool;
    /// Removes a buried or evicted document from memory. Returns `false` for a draft or an unknown name.
    fn remove(&mut self, name: &str) -> bool;
    /// Frees the content of a removed document that is not in the store with the tombstones.
    async fn forget_volatile(&self, _name: &str) {}
    /// Removes a document from memory and from the store. Returns it as the error if it is in use, if it was
    /// [reopened](Self::open_count), if the placement has changed, or if `test` fails.
    async fn forget(
        &mut self,
        document: Self::Document,
        since: (u64, &Arc<Placement>),
        test: &(dyn Fn(&Machine) -> bool + Sync),
    ) -> Result<(), Self::Document>;

    /// Adds a tombstone to the next commit, together with the removal of its document if that was dropped.
    fn save_tombstone(&mut self, key: Key, name: Option<&str>, is_dropped: bool);
    /// Adds the history of the placement to the next commit.
    fn save_history(&mut self, row: Option<Vec<u8>>);
    /// Returns whether this host may have rights in a document that is loaded without its type.
    async fn has_untyped_rights(&self, _name: &str) -> bool {
        false
    }
    /// Returns whether the store has these updates. The host may wait for that.
    async fn stored(&self, document: &Self::Document, token: &Token) -> bool;
    /// Returns whether a document [is flushed](crate::proto::drain::is_flushed). The host may wait for that.
    async fn flushed(&self, document: &Self::Document) -> bool;
    /// Returns the stored documents that have or had rights.
    async fn stored_with_rights(&mut self) -> Result<Vec<String>, Self::Error>;
    /// Commits the saved tombstones. Returns whether that has succeeded.
    async fn commit_tombstones(&mut self) -> bool;
    /// Records in the store that it is complete. Returns whether the write succeeded.
    async fn confirm_store(&mut self) -> bool;
}
