//! Accepts connections, and passes their requests to the router.

// The layers. Each one uses only those above it.
// - `unread`: drops the data that a client sends after its answer
// - `http2`: one connection with HTTP/2
// - `connections`: the listener, TLS, HTTP/1.1 and the stop

pub(super) mod connections;
mod http2;
mod unread;
