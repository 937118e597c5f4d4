//! The inside of the program `crdt-host`, which holds replicated JSON documents and serves them over HTTP.
//!
//! This library gets no new public items. To build an own server, use `crdt-sync` and `crdt-web`. Other programs with
//! a node can use [`certificates`], [`figures`], [`health`] and [`signals`] too.

// The layers. Each one uses only those above it.
// - `equality`: the equality of JSON values in schemas and patches
// - `file`: reads text files, and replaces a small file safely
// - `prefix`: finds prefixes that are probably a mistake
// - `signals`: signals of the operating system
// - `figures`: metrics in the format of Prometheus
// - `health`: the state of a node as text and JSON
// - `certificates`: the certificates for the links between hosts
// - `tls`: the certificate for HTTPS
// - `pace`: tells a slow transfer from a dead one
// - `client`: requests to another server
// - `placement`: the file that says which hosts hold which names
// - `access`: access tokens, and the rights that they give
// - `jwt`: signed tokens
// - `rules`: the rules of the application, with JSON Schema
// - `documents`: the documents of a host, by name
// - `query`: queries across documents, on a copy in SQLite
// - `http`: the HTTP interface
// - `cli`: the options and the commands; it is a part of the program, not of the library
// - `main`: chooses the command

pub mod access;
pub mod certificates;
pub mod client;
pub mod documents;
mod equality;
pub mod figures;
#[doc(hidden)]
pub mod file;
pub mod health;
pub mod http;
pub mod jwt;
#[doc(hidden)]
pub mod pace;
pub mod placement;
mod prefix;
mod query;
pub mod rules;
pub mod signals;
pub mod tls;

#[doc(hidden)]
pub use query::remove_query_copy;
