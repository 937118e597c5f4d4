//! The effects that the duties need from the driver or the simulator.

use std::time::Duration;

use crate::proto::keepers::context::HostContext;
use crate::proto::machine::Machine;
use crate::proto::multidoc::backlog::Backlog;
use crate::proto::multidoc::mux::CloseReason;
use crate::proto::multidoc::policy::LinkContext;
use crate::proto::time::Now;
use crate::proto::token::Token;

/// The documents, the links and the store of a host. In the simulator, each future is ready at once.
pub(crate) trait HostEffects: HostContext {
    /// Keeps a document in memory, and gives its name.
    type Document: AsRef<str>;
    type Link;
    type Error;

    fn retired(&self) -> Vec<String>;
    /// Returns whether the placement and the access rule let a peer read a document.
    fn may_see(&self, peer: &str, name: &str) -> bool;

    fn links(&self) -> Vec<Self::Link>;
    fn peer<'a>(&'a self, link: &'a Self::Link) -> &'a String;
    fn port<'a>(&'a mut self, link: &'a Self::Link) -> impl LinkContext;
    /// Calls `each` with the name and the backlog of each former peer.
    fn each_absent(&mut self, each: impl FnMut(&Self, &String, &mut Backlog));
    /// Returns the linked peers that do not answer. The link to a host that has crashed lasts for some seconds.
    async fn silent_peers(&self, limit: Duration) -> Vec<String>;

    /// Returns the names of all documents, without drafts.
    fn names(&self) -> Vec<String>;
    /// Returns the documents in memory, including drafts and the document of the empty name.
    fn loaded(&self) -> Vec<Self::Document>;
    /// Returns one of these.
    fn find(&self, name: &str) -> Option<Self::Document>;
    /// Returns a document that the host has, and loads it unless the memory is full.
    async fn find_or_load(&mut self, name: &str) -> Result<Self::Document, CloseReason<'static>>;
    /// Returns `false` if a test is known to fail for the type of a resting document.
    fn may_fit(&self, name: &str, fits: fn(&Machine) -> bool) -> bool;
    /// Check this before any other use of a document from an earlier poll.
    fn is_deleted(&self, document: &Self::Document) -> bool;
    fn read<R>(&self, document: &Self::Document, read: impl FnOnce(&Machine) -> R) -> R;
    fn drive<R>(&mut self, document: &Self::Document, input: impl FnOnce(&mut Machine, Now) -> R) -> R;
    /// Adds the new updates of a named document to all backlogs.
    fn track(&mut self, document: &Self::Document);

    /// Returns whether the store has these updates. The host may wait for that.
    async fn stored(&self, document: &Self::Document, token: &Token) -> bool;
    /// Returns whether a document [is flushed](super::drain::is_flushed). The host may wait for that.
    async fn flushed(&self, document: &Self::Document) -> bool;
    /// Returns the stored documents that have or had rights.
    async fn stored_with_rights(&mut self) -> Result<Vec<String>, Self::Error>;
    /// Commits the saved tombstones. Returns whether that has succeeded.
    async fn commit_tombstones(&mut self) -> bool;
    /// Notes in the store that it has lost nothing. Returns whether that has succeeded.
    async fn confirm_store(&mut self) -> bool;
}
