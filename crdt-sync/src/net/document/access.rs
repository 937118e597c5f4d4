//! The rights of peers for documents.

/// The rights of a peer for a document, from the rule of [`HostBuilder::access`](crate::HostBuilder::access).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Access {
    /// The peer gets neither the document nor its name.
    None,
    /// The peer gets the document. This host refuses its writes.
    Read,
    /// The peer exchanges the document with this host.
    Write,
}

/// Returns the rights of a peer for a document. Both are given by name.
pub(in crate::net) type Rule = Box<dyn Fn(&str, &str) -> Access + Send + Sync>;
