//! Parts of the `crdt-host` server for programs that embed a node: [`certificates`], [`figures`] (Prometheus metrics),
//! [`health`] and [`signals`].
//!
//! The other modules serve only that server, and promise nothing. To build a custom server, use `crdt-sync` and `crdt-web`.

// The layers. Each one uses only those above it.
// - `equality`: the equality of JSON values in schemas and patches
// - `json_text`: splits and joins JSON text
// - `file`: reads text files, and replaces a small file safely
// - `prefix`: finds prefixes that are probably a mistake
// - `signals`: operating system signals
// - `prometheus`: records and renders metrics; its public path is `figures`
// - `health`: node status as text and JSON
// - `certificates`: the certificates for connections between hosts
// - `tls`: the certificate for HTTPS
// - `pace`: distinguishes a slow transfer from a stalled one
// - `client`: requests to another server
// - `placement`: the file that assigns document names to hosts
// - `access`: access tokens and their permissions
// - `jwt`: authentication with JWTs
// - `rules`: validation rules, with JSON Schema
// - `documents`: the documents of a host, by name
// - `query`: queries across documents, on a copy in SQLite
// - `http`: the HTTP interface
// - `cli`: the options and the commands; it is a part of the program, not of the library
// - `main`: chooses the command

#[doc(hidden)]
pub mod access;
pub mod certificates;
#[doc(hidden)]
pub mod client;
#[doc(hidden)]
pub mod documents;
mod equality;
#[doc(hidden)]
pub mod file;
pub mod health;
#[doc(hidden)]
pub mod http;
#[doc(hidden)]
pub mod json_text;
#[doc(hidden)]
pub mod jwt;
#[doc(hidden)]
pub mod pace;
#[doc(hidden)]
pub mod placement;
mod prefix;
mod prometheus;
mod query;
#[doc(hidden)]
pub mod rules;
pub mod signals;
#[doc(hidden)]
pub mod tls;

/// Records metrics, and renders them in the Prometheus text format.
pub mod figures {
    pub use crate::prometheus::Figures;
}

#[doc(hidden)]
pub use query::remove_query_copy;
