//! Request and response handling that needs no host state.

// The layers. Each one uses only those above it.
// - `problem`: error responses, and the status code of each error
// - `failure`: error responses with a machine-readable reason
// - `media`: media types and encodings of a body
// - `numbers`: numbers that a document cannot represent
// - `body`: reads a body within its limits
// - `conditions`: hashes of values, `ETag`, `If-Match` and `If-None-Match`
// - `compression`: response compression
// - `packed_files`: a cache of compressed static files
// - `download`: charges large responses to the memory budget

pub(super) mod body;
pub(super) mod compression;
pub(super) mod conditions;
pub(super) mod download;
pub(super) mod failure;
pub(super) mod media;
pub(super) mod numbers;
pub(super) mod packed_files;
pub(super) mod problem;
