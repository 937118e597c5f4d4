//! The parts of the program `crdt-host`, which holds replicated JSON documents and serves them over HTTP.
//!
//! Other programs with a node can use [`certificates`], [`figures`], [`health`] and [`signals`] too.

pub mod access;
pub mod certificates;
pub mod client;
pub mod documents;
pub mod figures;
pub mod health;
pub mod http;
pub mod jwt;
pub mod placement;
pub mod rules;
pub mod signals;
pub mod tls;
