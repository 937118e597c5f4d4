//! Cross-document queries. They run on the *query copy*, an SQLite database that is filled from the change feed.
//!
//! SQLite only stores rows and scans ranges of them. Conditions, permissions and sums are evaluated in Rust, because
//! SQLite's JSON functions confuse `true` with `1`, and `[1]` with `"[1]"`.

// The layers. Each one uses only those above it.
// - `error`: query errors
// - `key`: finds a field in JSON text, and encodes its value as an order-preserving key
// - `selector`: the conditions of a query
// - `bookmark`: the pagination cursor
// - `syntax`: a whole query, and its limits
// - `plan`: the index for a query, and the ranges to read
// - `copy`: the file, with its rows and its indexes
// - `response`: the page, the count and the sums
// - `search`: reads the rows of one query
// - `readers`: the connection pool, shared fairly among users
// - `stale`: the large documents that the copy leaves out until a query needs them
// - `writer`: the task that follows the feed
// - `service`: the steps of a query

mod bookmark;
mod copy;
mod error;
mod key;
mod plan;
mod readers;
mod response;
mod search;
mod selector;
mod service;
mod stale;
mod syntax;
mod writer;

pub use copy::remove_query_copy;
pub(crate) use error::QueryError;
pub(crate) use response::QueryResult;
pub(crate) use service::{QueryService, Requester};
pub(crate) use syntax::Query;
pub(crate) use writer::Change;
