//! Queries across documents. They run on a copy in SQLite, which the feed fills.
//!
//! SQLite only stores rows and finds ranges of them. Conditions, rights and sums are evaluated in Rust, because the
//! JSON functions of SQLite take `true` for `1`, and `[1]` for `"[1]"`.

// The layers. Each one uses only those above it.
// - `error`: the reasons for no answer
// - `key`: finds a field in JSON text, and turns its value into bytes that sort right
// - `selector`: the conditions of a query
// - `bookmark`: the place at which a page ends
// - `syntax`: a whole query, and its limits
// - `plan`: the index for a query, and the ranges to read
// - `copy`: the file, with its rows and its indexes
// - `answer`: the page, the count and the sums
// - `search`: reads the rows of one query
// - `readers`: the connections for queries, and the turns of users
// - `stale`: the large documents that the copy leaves out until a query needs them
// - `writer`: the task that follows the feed
// - `service`: the steps of a query

mod answer;
mod bookmark;
mod copy;
mod error;
mod key;
mod plan;
mod readers;
mod search;
mod selector;
mod service;
mod stale;
mod syntax;
mod writer;

pub(crate) use answer::Answer;
pub use copy::remove_query_copy;
pub(crate) use error::QueryError;
pub(crate) use service::{Asker, Queries};
pub(crate) use syntax::Query;
pub(crate) use writer::Change;
