//! Certificates and their verification. Nothing here opens a socket.
//!
//! - `validity`: the validity period of a certificate chain
//! - `certs`: the authority of a cluster, and the identities of its nodes
//! - `files`: certificates and keys in a folder
//! - `secret`: identities from a shared secret
//! - `verifier`: mutual TLS 1.3 between members

pub mod certs;
pub(super) mod files;
pub(super) mod secret;
pub(super) mod validity;
pub(super) mod verifier;

use rustls::crypto::CryptoProvider;

/// Returns the cryptography of every connection. It does not depend on the process-wide default of `rustls`:
/// a program that enables two providers has no default until it installs one.
#[cfg(feature = "aws-lc-rs")]
fn provider() -> CryptoProvider {
    rustls::crypto::aws_lc_rs::default_provider()
}

/// Returns `ring`, which is also quinn's default. The default of `rustls` is `aws-lc-rs`, so a program that uses
/// `rustls` with its default features has two providers, and must install one before its own calls.
#[cfg(not(feature = "aws-lc-rs"))]
#[allow(
    deprecated,
    reason = "rustls deprecates it from 0.23.48 on, since ring has no post-quantum algorithms"
)]
fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
