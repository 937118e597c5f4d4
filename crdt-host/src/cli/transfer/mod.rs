//! The commands `export`, `import` and `recover`. They use the ordinary routes of a host.

// The layers. Each one uses only those above it.
// - `record`: a document in an export, and the parts of JSON text
// - `client`: requests and batches, with retries and redirects
// - `kinds`: turns the kinds of a read into declarations for a write
// - `write`: writes records idempotently
// - `input`: a file as UTF-8, with line numbers
// - `id`: the fields or columns that name a record
// - `json`: splits JSON into records
// - `rows`: splits a table into rows and cells
// - `header`: finds the dialect and the header of a table
// - `lookalike`: detects a MySQL or PostgreSQL dump that is being read as CSV
// - `numbers`: the conversions of `--numbers`
// - `csv`: turns the rows of a table into records
// - `mongo`: MongoDB's Extended JSON
// - `source`: recognises the format of a file, and names its records
// - `declared`: fits the records of an import to `--kinds`
// - `existing`: distinguishes a repeated import from a conflicting record
// - `export`: the command `export`
// - `import`: the command `import`
// - `stocks`: keeps sold units out of a recovery
// - `recover`: the command `recover`

mod client;
mod csv;
mod declared;
mod existing;
pub(crate) mod export;
mod header;
mod id;
pub(crate) mod import;
mod input;
mod json;
mod kinds;
mod lookalike;
mod mongo;
mod numbers;
mod record;
pub(crate) mod recover;
mod rows;
mod source;
mod stocks;
mod write;
