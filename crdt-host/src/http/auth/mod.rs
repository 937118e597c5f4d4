//! Authentication and origin checks. Permissions are in [`crate::access`].

// The layers. Each one uses only those above it.
// - `caller`: finds the user of a token
// - `origin`: CORS, and the rejection of proxied requests on a host without tokens
// - `page_checks`: rules and quotas for the changes of browser clients

pub(super) mod caller;
pub(super) mod origin;
pub(super) mod page_checks;
