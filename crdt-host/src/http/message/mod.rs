//! The parts of requests and answers that need no state of the host.

// The layers. Each one uses only those above it.
// - `problem`: refusals, and the status of each error
// - `failure`: the answer to a refusal, with the reason of a 503
// - `media`: media types and encodings of a body
// - `numbers`: numbers that a document cannot hold
// - `body`: reads a body within its limits
// - `conditions`: hashes of values, `ETag`, `If-Match` and `If-None-Match`
// - `compression`: compressed answers
// - `packed_files`: compressed copies of the files of a web site
// - `download`: large answers count for the memory budget

pub(super) mod body;
pub(super) mod compression;
pub(super) mod conditions;
pub(super) mod download;
pub(super) mod failure;
pub(super) mod media;
pub(super) mod numbers;
pub(super) mod packed_files;
pub(super) mod problem;
