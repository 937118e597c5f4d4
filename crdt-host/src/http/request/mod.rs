//! A request about one document, be it a read or a change.

// The layers. Each one uses only those above it.
// - `wait`: the deadline of a request, and waits that end if members are away
// - `session`: session tokens, with which a client reads its own writes
// - `seen`: the header `crdt-seen`
// - `placement`: redirects to a host that holds the document
// - `overview`: the waits and the marks of a request about many documents
// - `isolation`: the requests that an isolated host leaves to a linked one
// - `reuse`: the requests that keep no document in memory
// - `call`: the name, the user and the parameters
// - `reply`: the answer, also as a result in a batch
// - `kinds`: the kinds of the places in a document
// - `read`: the read of a value

pub(super) mod call;
pub(super) mod isolation;
mod kinds;
pub(super) mod overview;
pub(super) mod placement;
pub(super) mod read;
pub(super) mod reply;
pub(super) mod reuse;
pub(super) mod seen;
pub(super) mod session;
pub(super) mod wait;
