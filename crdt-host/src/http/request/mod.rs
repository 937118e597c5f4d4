//! The handling that reads and writes of a single document share.

// The layers. Each one uses only those above it.
// - `wait`: request deadlines, and waits that fail fast if members are unreachable
// - `session`: session tokens, which provide read-your-writes
// - `seen`: the header `crdt-seen`
// - `placement`: redirects to a replica host of the document
// - `overview`: waits and completeness headers for multi-document requests
// - `isolation`: lets an isolated host decline requests in favor of a connected one
// - `reuse`: requests that do not keep their document loaded
// - `call`: the name, the user and the parameters
// - `reply`: the response, standalone or as part of a batch
// - `kinds`: the kinds of the values in a document
// - `read`: reads a value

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
