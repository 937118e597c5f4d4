//! The certificate for HTTPS.

use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
#[cfg(feature = "aws-lc-rs")]
use rustls::crypto::aws_lc_rs as backend;
#[cfg(not(feature = "aws-lc-rs"))]
use rustls::crypto::ring as backend;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::version::TLS13;
use tokio_rustls::TlsAcceptor;

use crate::file::read_text;

/// A certificate and its key, from two files.
#[derive(Debug)]
pub struct Tls {
    cert: PathBuf,
    key: PathBuf,
    current: RwLock<Arc<ServerConfig>>,
}

impl Tls {
    /// Loads the files. `cert` holds the leaf certificate, followed by any intermediates.
    ///
    /// # Errors
    /// If a file cannot be read, or the key does not match the certificate. The message names the file.
    pub fn load(cert: &Path, key: &Path) -> Result<Self, String> {
        let current = RwLock::new(load_config(cert, key)?);
        Ok(Self { cert: cert.to_owned(), key: key.to_owned(), current })
    }

    /// Reloads the files for new connections. Keeps the old certificate on failure.
    ///
    /// # Errors
    /// As [`load`](Tls::load).
    pub fn reload(&self) -> Result<(), String> {
        let new = load_config(&self.cert, &self.key)?;
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = new;
        Ok(())
    }

    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone().into()
    }
}

fn load_config(cert: &Path, key: &Path) -> Result<Arc<ServerConfig>, String> {
    let with_path = |path: &Path, error: &dyn ToString| format!("{}: {}", path.display(), error.to_string());
    let pem = |path: &Path| read_text(path).map_err(|error| with_path(path, &error));
    let chain = CertificateDer::pem_slice_iter(pem(cert)?.as_bytes()).collect::<Result<Vec<_>, _>>();
    let chain = chain.map_err(|error| with_path(cert, &error))?;
    let secret =
        PrivateKeyDer::from_pem_slice(pem(key)?.as_bytes()).map_err(|error| with_path(key, &error))?;
    let config = ServerConfig::builder_with_provider(provider());
    let config = config.with_protocol_versions(&[&TLS13]).map_err(|error| error.to_string())?;
    let config = config.with_no_client_auth().with_single_cert(chain, secret);
    let mut config = config.map_err(|error| with_path(cert, &error))?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

/// Returns the crypto provider for the HTTPS server, the client and the mirror.
#[doc(hidden)]
#[allow(
    deprecated,
    reason = "rustls deprecates ring from 0.23.48 on, since it has no post-quantum algorithms"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(backend::default_provider())
}
