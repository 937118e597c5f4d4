//! Per-document access control for peers.

/// A peer's permission for a document, as returned by the rule of [`HostBuilder::access`](crate::HostBuilder::access).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Access {
    /// The peer gets neither the document nor its name.
    None,
    /// The peer receives the document, but this host rejects its writes.
    Read,
    /// The peer exchanges the document with this host.
    Write,
}

/// Maps a peer name and a document name to the peer's permission.
pub(crate) type AccessRule = Box<dyn Fn(&str, &str) -> Access + Send + Sync>;
