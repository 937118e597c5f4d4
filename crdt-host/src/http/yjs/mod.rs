//! The protocols of y-websocket and Hocuspocus. `docs/browser/yjs.md` is the guide.
//!
//! A Yjs document is stored as an ordinary JSON object of *parts*: base64 updates under random keys. Stores, backups,
//! placement and older hosts therefore need no Yjs support. A Yjs client is not a client replica: the host writes each
//! part as a local update.

// The layers. Each one uses only those above it.
// - `update`: validates, splits and merges updates
// - `messages`: the wire format of both protocols
// - `stats`: metrics
// - `outbox`: the send queue of one socket
// - `inbox`: the messages that a socket has read ahead
// - `handshake`: the acks for a Hocuspocus client while it connects
// - `audience`: the clients of a document, and their awareness
// - `parts`: the stored parts of a document, their union and their compaction
// - `room`: one loaded document, with its acks and timers
// - `rooms`: all rooms of a host
// - `orphans`: purges the documents whose room has crashed
// - `admission`: authorizes a socket for a document
// - `admission_queue`: the documents of a socket that await admission
// - `session`: one admitted document on one socket
// - `socket`: a WebSocket of either protocol
// - `routes`: the handlers

mod admission;
mod admission_queue;
mod audience;
mod handshake;
mod inbox;
mod messages;
mod orphans;
mod outbox;
mod parts;
mod room;
mod rooms;
pub(crate) mod routes;
mod session;
mod socket;
mod stats;
mod update;
