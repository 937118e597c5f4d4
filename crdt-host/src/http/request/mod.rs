//! A request about one document, be it a read or a change.

// The layers. Each one uses only those above it.
// - `session`: session tokens, with which a client reads its own writes
// - `overview`: the session of a request about many documents
// - `seen`: the header `crdt-seen`
// - `placement`: redirects to a host that holds the document
// - `call`: the name, the user and the parameters

pub(super) mod call;
pub(super) mod overview;
pub(super) mod placement;
pub(super) mod seen;
pub(super) mod session;
