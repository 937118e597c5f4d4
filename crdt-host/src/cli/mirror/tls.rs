//! Builds the TLS configuration from `sslmode` and the certificate files.
//!
//! The mirror is stricter than libpq: it always verifies a remote server, unless `--database` disables TLS.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crdt_host::client::system_roots;
use crdt_host::file::read_text;
use rustls::ClientConfig;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use tokio_postgres::config::SslMode;

use super::parameters::{Parameters, in_home};
use super::verifier::{self, Verifier};
use crate::cli::error_text;

pub(super) struct Tls {
    /// `Prefer` allows a second attempt without TLS.
    pub(super) mode: SslMode,
    verifies_server: bool,
    /// The custom CA file, and the setting that names it.
    custom_ca: Option<(PathBuf, String)>,
    trusts_system: bool,
}

impl Tls {
    /// `ca_file` is `--database-ca`, and `is_local` is true if all servers are on this machine.
    pub(super) fn new(params: &Parameters, ca_file: Option<&Path>, is_local: bool) -> Result<Self, String> {
        if ca_file.is_some() && params.is_explicit("sslrootcert") {
            return Err(format!(
                "--database-ca and {} both specify CA certificates; use only one",
                params.name("sslrootcert")
            ));
        }
        let (custom_ca, trusts_system) = match (ca_file, params.get("sslrootcert")) {
            (Some(file), _) => (Some((file.into(), "--database-ca".to_owned())), false),
            (None, Some("system")) => (None, true),
            (None, Some(file)) => (Some((file.into(), params.name("sslrootcert").to_owned())), false),
            (None, None) => {
                (in_home(".postgresql/root.crt").map(|file| (file, "sslrootcert".to_owned())), true)
            }
        };
        let can_be_plain = is_local && ca_file.is_none() && !params.is_explicit("sslrootcert");
        let has_authorities = custom_ca.is_some() || params.get("sslrootcert").is_some();
        // Environment variables can be meant for other programs, so they must not weaken or needlessly break a command line.
        let (mode, verifies_server) =
            match (params.get("sslmode").unwrap_or("prefer"), params.is_explicit("sslmode")) {
                ("disable", true) if ca_file.is_some() => {
                    return Err("--database-ca has no effect with sslmode=disable".to_owned());
                }
                ("disable", is_explicit) if is_explicit || can_be_plain => (SslMode::Disable, false),
                ("disable", _) => {
                    let name = params.name("sslmode");
                    let warning =
                        format!("{name} cannot switch TLS off here; put sslmode=disable into --database");
                    tracing::warn!(warning, "setting ignored");
                    (SslMode::Require, true)
                }
                ("allow" | "prefer", _) if can_be_plain => (SslMode::Prefer, false),
                ("require", false) if can_be_plain && !has_authorities => (SslMode::Require, false),
                _ => (SslMode::Require, true),
            };
        if let Some(file) = in_home(".postgresql/root.crl")
            && verifies_server
        {
            let warning = format!(
                "the mirror does not support certificate revocation lists, such as {}",
                file.display()
            );
            tracing::warn!(warning, "setting ignored");
        }
        Ok(Self { mode, verifies_server, custom_ca, trusts_system })
    }

    /// Builds the client configuration. Reloads the certificate files on each call.
    pub(super) fn config(&self, params: &Parameters) -> Result<ClientConfig, String> {
        let provider = crdt_host::tls::provider();
        let custom_roots = match &self.custom_ca {
            Some((file, name)) if self.verifies_server => certificates(file, name)?,
            _ => Vec::new(),
        };
        let mut system = None;
        if self.verifies_server && self.trusts_system {
            match system_roots() {
                Err(error) if custom_roots.is_empty() => return Err(format!("{error}; use --database-ca")),
                roots => system = roots.ok(),
            }
        }
        let verifier = Verifier {
            custom_roots,
            checks_name: params.get("sslmode") != Some("verify-ca"),
            system,
            accepts_any: !self.verifies_server,
            algorithms: provider.signature_verification_algorithms,
        };
        let versions = match (params.get("ssl_min_protocol_version"), params.get("ssl_max_protocol_version"))
        {
            (Some("TLSv1.3"), Some("TLSv1.2")) => {
                return Err(format!(
                    "{} is above ssl_max_protocol_version",
                    params.name("ssl_min_protocol_version")
                ));
            }
            (Some("TLSv1.3"), _) => vec![&TLS13],
            (_, Some("TLSv1.2")) => vec![&TLS12],
            _ => vec![&TLS13, &TLS12],
        };
        let identity = load_identity(params, &provider)?;
        let config = ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions);
        let config =
            config.map_err(error_text)?.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match identity {
            Some(identity) => config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))),
            None => config.with_no_client_auth(),
        };
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        config.enable_sni = params.get("sslsni") != Some("0");
        Ok(config)
    }
}

/// Loads the client certificate. It can be X.509 version 1, which `CertifiedKey::from_der` rejects.
fn load_identity(params: &Parameters, provider: &CryptoProvider) -> Result<Option<CertifiedKey>, String> {
    if params.get("sslcertmode") == Some("disable") {
        return Ok(None);
    }
    let Some(file) = params.file("sslcert", ".postgresql/postgresql.crt") else { return Ok(None) };
    let chain = certificates(&file, params.name("sslcert"))?;
    let file =
        params.file("sslkey", ".postgresql/postgresql.key").ok_or("a client certificate needs sslkey")?;
    let invalid = |cause: &str| format!("{} {}: {cause}", params.name("sslkey"), file.display());
    let bytes = read(&file, params.name("sslkey"))?;
    let key = PrivateKeyDer::from_pem_slice(&bytes).ok().or_else(|| PrivateKeyDer::try_from(bytes).ok());
    let key = key.and_then(|key| provider.key_provider.load_private_key(key).ok());
    let key =
        key.ok_or_else(|| invalid("found no supported private key; use a PEM key without a passphrase"))?;
    let leaf = verifier::parse(&chain[0]).map_err(|error| format!("{}: {error}", params.name("sslcert")))?;
    if key.public_key().is_some_and(|public| *public != *leaf.public_key().raw) {
        return Err(invalid("the key does not belong to the certificate"));
    }
    Ok(Some(CertifiedKey::new(chain, key)))
}

/// Loads the certificates of a PEM file. Fails if there are none.
fn certificates(file: &Path, name: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    match CertificateDer::pem_slice_iter(&read(file, name)?).collect::<Result<Vec<_>, _>>() {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(format!("{name} {}: the file has no certificates in PEM format", file.display())),
    }
}

/// Reads a file as text, or else as raw bytes. A key can be binary, and comments between certificates can have any
/// encoding.
fn read(file: &Path, name: &str) -> Result<Vec<u8>, String> {
    let bytes = read_text(file).map(String::into_bytes).or_else(|_| std::fs::read(file));
    bytes.map_err(|error| format!("{name} {}: {error}", file.display()))
}
