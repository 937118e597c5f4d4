//! The peers that a node trusts, and its own certificate.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard, RwLock};
use quinn::{ClientConfig, Connection, Endpoint, EndpointConfig, ServerConfig};
use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error};

use super::quic::quic_configs;
use super::stateless_reset;
use crate::net::config::NetConfig;
use crate::net::tls::certs::Identity;
use crate::net::tls::verifier::{PeerVerifier, Revoked, Tls};

/// The certificate and the authorities of a node. Both can change while it runs.
pub(in crate::net) struct Trust {
    net: NetConfig,
    revoked: Revoked,
    current: Mutex<ActiveConfig>,
}

struct ActiveConfig {
    client: ClientConfig,
    verifier: Arc<PeerVerifier>,
}

impl Trust {
    pub(in crate::net) fn new(
        identity: &Identity,
        revoked: BTreeSet<String>,
        net: NetConfig,
    ) -> Result<(Self, EndpointConfig, ServerConfig), Error> {
        let revoked = Arc::new(RwLock::new(revoked));
        // A node also starts if its certificate has expired or is not valid yet. Its user can still read and
        // write the local data.
        let tls = if identity.is_outside_validity() {
            Tls::new(identity, revoked.clone(), net.compression)?
        } else {
            verified_tls(identity, &revoked, &net)?
        };
        let (server, client) = quic_configs(&tls, &net);
        let endpoint = stateless_reset::endpoint_config(identity.key().secret_der());
        let current = Mutex::new(ActiveConfig { client, verifier: tls.verifier });
        Ok((Self { net, revoked, current }, endpoint, server))
    }

    /// Replaces the identity.
    pub(in crate::net) fn replace(&self, identity: &Identity, endpoint: &Endpoint) -> Result<(), Error> {
        let tls = verified_tls(identity, &self.revoked, &self.net)?;
        let (server, client) = quic_configs(&tls, &self.net);
        // Set both under one lock, so that two concurrent calls cannot mix their identities.
        let mut current = self.current();
        endpoint.set_server_config(Some(server));
        *current = ActiveConfig { client, verifier: tls.verifier };
        Ok(())
    }

    /// Returns the configuration for handshakes that this node begins.
    pub(in crate::net) fn client(&self) -> ClientConfig {
        self.current().client.clone()
    }

    /// Revalidates the peer's certificate against the current authorities and revocations.
    pub(in crate::net) fn verify_peer(&self, connection: &Connection) -> Result<(), Error> {
        let verifier = self.current().verifier.clone();
        let chain = chain_of(connection).ok_or(Error::NoCertificatesPresented)?;
        verifier.check(&chain, connection.side())
    }

    pub(in crate::net) fn revoke(&self, name: &str) -> bool {
        self.revoked.write().insert(name.to_owned())
    }

    pub(in crate::net) fn reinstate(&self, name: &str) -> bool {
        self.revoked.write().remove(name)
    }

    pub(in crate::net) fn revoked(&self) -> BTreeSet<String> {
        self.revoked.read().clone()
    }

    pub(in crate::net) fn is_revoked(&self, name: &str) -> bool {
        self.revoked.read().contains(name)
    }

    fn current(&self) -> MutexGuard<'_, ActiveConfig> {
        self.current.lock()
    }
}

/// Returns the TLS configuration for this identity. Fails if peers with the same authorities would reject the
/// identity.
fn verified_tls(identity: &Identity, revoked: &Revoked, net: &NetConfig) -> Result<Tls, Error> {
    let tls = Tls::new(identity, revoked.clone(), net.compression)?;
    tls.verifier.check_both(&identity.chain())?;
    Ok(tls)
}

/// Explains to an operator why an identity cannot be used. Some rustls messages mention a peer, which would be
/// misleading here.
pub(in crate::net) fn explain(error: &Error) -> String {
    match error {
        Error::InconsistentKeys(_) => "the private key does not match the certificate".to_owned(),
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "no trusted authority has signed the certificate".to_owned()
        }
        Error::InvalidCertificate(error) => error.to_string(),
        error => error.to_string(),
    }
}

/// Returns the peer's certificate chain, leaf first.
pub(in crate::net) fn chain_of(connection: &Connection) -> Option<Vec<CertificateDer<'static>>> {
    let chain = connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    (!chain.is_empty()).then_some(*chain)
}
