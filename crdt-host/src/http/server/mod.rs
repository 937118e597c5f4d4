//! Accepts connections, and passes their requests to the router.

// The layers. Each one uses only those above it.
// - `unread`: drains the data that a client sends after the response
// - `http2`: one connection with HTTP/2
// - `connections`: the listener, TLS, HTTP/1.1 and graceful shutdown

pub(super) mod connections;
mod http2;
mod unread;
