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
use crate::cli::text;

pub(super) struct Tls {
    /// `Prefer` allows a second attempt without TLS.
    pub(super) mode: SslMode,
    is_checked: bool,
    /// The custom CA file, and the setting that names it.
    own: Option<(PathBuf, String)>,
    trusts_system: bool,
}

impl Tls {
    /// `ca_file` is `--database-ca`, and `is_local` is true if all servers are on this machine.
    pub(super) fn new(given: &Parameters, option: Option<&Path>, is_local: bool) -> Result<Self, String> {
        if option.is_some() && given.is_explicit("sslrootcert") {
            return Err(format!("--database-ca and {} both name authorities", given.name("sslrootcert")));
        }
        let (own, trusts_system) = match (option, given.get("sslrootcert")) {
            (Some(file), _) => (Some((file.into(), "--database-ca".to_owned())), false),
            (None, Some("system")) => (None, true),
            (None, Some(file)) => (Some((file.into(), given.name("sslrootcert").to_owned())), false),
            (None, None) => {
                (in_home(".postgresql/root.crt").map(|file| (file, "sslrootcert".to_owned())), true)
            }
        };
        let can_be_plain = is_local && option.is_none() && !given.is_explicit("sslrootcert");
        let has_authorities = own.is_some() || given.get("sslrootcert").is_some();
        // 0.1.2 ignores environment variables, so they must not weaken or needlessly break a command line written for
        // it.
        let (mode, is_checked) =
            match (given.get("sslmode").unwrap_or("prefer"), given.is_explicit("sslmode")) {
                ("disable", true) if option.is_some() => {
                    return Err("--database-ca has no effect with sslmode=disable".to_owned());
                }
                ("disable", is_explicit) if is_explicit || can_be_plain => (SslMode::Disable, false),
                ("disable", _) => {
                    let name = given.name("sslmode");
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
            && is_checked
        {
            let warning =
                format!("the mirror does not support lists of revocations, such as {}", file.display());
            tracing::warn!(warning, "setting ignored");
        }
        Ok(Self { mode, is_checked, own, trusts_system })
    }

    /// Builds the client configuration. Reloads the certificate files on each call.
    pub(super) fn config(&self, given: &Parameters) -> Result<ClientConfig, String> {
        #[allow(deprecated, reason = "newer versions of rustls prefer a provider that needs a larger build")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let own = match &self.own {
            Some((file, name)) if self.is_checked => certificates(file, name)?,
            _ => Vec::new(),
        };
        let mut system = None;
        if self.is_checked && self.trusts_system {
            match system_roots() {
                Err(error) if own.is_empty() => return Err(format!("{error}; use --database-ca")),
                roots => system = roots.ok(),
            }
        }
        let verifier = Verifier {
            own,
            checks_name: given.get("sslmode") != Some("verify-ca"),
            system,
            is_off: !self.is_checked,
            algorithms: provider.signature_verification_algorithms,
        };
        let versions = match (given.get("ssl_min_protocol_version"), given.get("ssl_max_protocol_version")) {
            (Some("TLSv1.3"), Some("TLSv1.2")) => {
                return Err(format!("{} is above the maximum", given.name("ssl_min_protocol_version")));
            }
            (Some("TLSv1.3"), _) => vec![&TLS13],
            (_, Some("TLSv1.2")) => vec![&TLS12],
            _ => vec![&TLS13, &TLS12],
        };
        let identity = identity(given, &provider)?;
        let config = ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions);
        let config = config.map_err(text)?.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match identity {
            Some(identity) => config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))),
            None => config.with_no_client_auth(),
        };
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        config.enable_sni = given.get("sslsni") != Some("0");
        Ok(config)
    }
}

/// Loads the client certificate. It can be X.509 version 1, which `CertifiedKey::from_der` rejects.
fn identity(given: &Parameters, provider: &CryptoProvider) -> Result<Option<CertifiedKey>, String> {
    if given.get("sslcertmode") == Some("disable") {
        return Ok(None);
    }
    let Some(file) = given.file("sslcert", ".postgresql/postgresql.crt") else { return Ok(None) };
    let chain = certificates(&file, given.name("sslcert"))?;
    let file =
        given.file("sslkey", ".postgresql/postgresql.key").ok_or("a client certificate needs sslkey")?;
    let invalid = |cause: &str| format!("{} {}: {cause}", given.name("sslkey"), file.display());
    let bytes = read(&file, given.name("sslkey"))?;
    let key = PrivateKeyDer::from_pem_slice(&bytes).ok().or_else(|| PrivateKeyDer::try_from(bytes).ok());
    let key = key.and_then(|key| provider.key_provider.load_private_key(key).ok());
    let key = key.ok_or_else(|| invalid("no supported key without a passphrase"))?;
    let leaf = verifier::parse(&chain[0]).map_err(|error| format!("{}: {error}", given.name("sslcert")))?;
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
