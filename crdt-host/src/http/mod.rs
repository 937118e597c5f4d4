//! The HTTP interface. [`serve`] accepts connections, `router` lists the routes, and [`App`] is their state.

// The layers. Each one uses only those above it.
// - `options`: the settings
// - `compatibility`: the rules that depend on the versions of other members
// - `limits`: rate limits, quotas, and the slots for connections and followers
// - `message`: bodies, media types, preconditions and error responses
// - `users`: the users of the token file
// - `request_metrics`: response metrics and the request log
// - `event_source`: the events of a document, computed once for all followers
// - `floor`: the writers that a session token lists
// - `sketch`: a version vector in a fixed size
// - `app`: the state that all routes share
// - `write_gate`: whether the host may accept and acknowledge a write
// - `accounting`: charges changes to the quotas, and frees usage
// - `auth`: authentication, origin checks, and the validation of browser clients
// - `request`: a request about one document, with its session and its placement
// - `write`: the write path, from request body to response
// - `routes`: the handlers, by path
// - `yjs`: the protocols of y-websocket and Hocuspocus
// - `router`: the table of all routes
// - `server`: connections with HTTP/1.1 and HTTP/2

mod accounting;
mod app;
mod auth;
mod compatibility;
mod event_source;
mod floor;
mod limits;
mod message;
mod options;
mod request;
mod request_metrics;
mod router;
mod routes;
mod server;
mod sketch;
mod users;
mod write;
mod write_gate;
#[cfg(feature = "yjs")]
mod yjs;

pub use app::App;
pub use auth::caller::Caller;
pub use auth::origin::parse_origin;
pub use limits::backups::Backups;
pub use limits::quotas::{Quotas, UserLimits};
#[doc(hidden)]
pub use message::numbers::first_rounded;
pub use message::problem::Problem;
pub use options::{Commit, Guests, Limits, Options, YjsOptions};
pub use router::router;
pub use routes::admin::revoked_in;
pub use server::connections::serve;
pub use users::Users;
