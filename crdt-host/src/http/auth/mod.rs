//! Who sends a request, and from where. The rights of a user are in [`crate::access`].

// The layers. Each one uses only those above it.
// - `caller`: finds the user of a token
// - `origin`: CORS, and the refusal of proxies on a host without tokens
// - `page_checks`: rules and quotas for the changes of pages

pub(super) mod caller;
pub(super) mod origin;
pub(super) mod page_checks;
