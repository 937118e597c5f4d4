//! Certificates and their verification. Nothing here opens a socket.
//!
//! - `validity`: from when to when a certificate is valid
//! - `certs`: the authority of a cluster, and the identities of its nodes
//! - `files`: certificates and keys in a folder
//! - `verifier`: mutual TLS 1.3 between members

pub mod certs;
pub(super) mod files;
pub(super) mod validity;
pub(super) mod verifier;
