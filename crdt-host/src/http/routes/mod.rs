//! The handlers. `router.rs` gives them their paths.

// The layers. Each one uses only those above it.
// - `document`: `/documents/NAME`
// - `batch`: `/batch`
// - `listing`: `/documents`
// - `feed`: `/changes`
// - `events`: `/events/NAME`
// - `query`: `/query` and `/query/events`
// - `replica`: `/replicas/NAME`, the WebSocket of a browser client
// - `admin`: `/admin`
// - `backup`: `/backup`
// - `monitoring`: `/ready`, `/live`, `/status` and `/metrics`
// - `description`: the list of routes, the OpenAPI file, and the responses to unknown routes
// - `files`: static files
// - `console`: `/console/`

pub(super) mod admin;
pub(super) mod backup;
pub(super) mod batch;
pub(super) mod console;
pub(super) mod description;
pub(super) mod document;
pub(super) mod events;
pub(super) mod feed;
pub(super) mod files;
pub(super) mod listing;
pub(super) mod monitoring;
pub(super) mod query;
pub(super) mod replica;
