//! The protocols of y-websocket and Hocuspocus. `docs/browser/yjs.md` is the guide.
//!
//! A Yjs document is an ordinary object of *parts*: updates in base64, under random keys. So stores, backups, placement and older
//! hosts know nothing of Yjs. A client is no guest, because the host writes each part as its own update.

// The layers. Each one uses only those above it.
// - `update`: checks, cuts and joins updates
// - `messages`: the bytes of both protocols
// - `figures`: metrics
// - `outbox`: the messages that wait for one socket
// - `inbox`: the messages that a socket has read ahead
// - `handshake`: the confirmations for Hocuspocus while it connects
// - `audience`: the clients of a document, and their awareness
// - `parts`: the stored parts of a document, their union and their merges
// - `room`: one document in memory, with its confirmations and timers
// - `rooms`: all rooms of a host
// - `admission`: the checks before a socket gets a document
// - `lobby`: the documents of a socket that wait for these checks
// - `session`: one admitted document on one socket
// - `socket`: a WebSocket of either protocol
// - `routes`: the handlers

mod admission;
mod audience;
mod figures;
mod handshake;
mod inbox;
mod lobby;
mod messages;
mod outbox;
mod parts;
mod room;
mod rooms;
pub(crate) mod routes;
mod session;
mod socket;
mod update;
