//! Mutual TLS 1.3. Both sides need a certificate of the same cluster from a trusted authority.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use quinn::Side;
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    ServerConfig, SignatureScheme,
};

use super::certs::{Identity, node_of};
use super::provider;
use crate::net::env;

/// The protocol name that all nodes accept.
const ALPN: &[u8] = b"crdt-sync/1";
/// The same protocol with compressed frames. A node without `NetConfig::compression` does not offer it.
pub(in crate::net) const ALPN_DEFLATE: &[u8] = b"crdt-sync/1+deflate";

/// Names that the node rejects even with a valid certificate.
pub(in crate::net) type Revoked = Arc<RwLock<BTreeSet<String>>>;

/// The TLS configuration of a node, as server and as client.
pub(in crate::net) struct Tls {
    pub(in crate::net) server: Arc<QuicServerConfig>,
    pub(in crate::net) client: Arc<QuicClientConfig>,
    pub(in crate::net) verifier: Arc<PeerVerifier>,
}

impl Tls {
    /// TLS for this identity, without resumption and early data. Both could bypass the check of a client's
    /// certificate.
    pub(in crate::net) fn new(
        identity: &Identity,
        revoked: Revoked,
        compression: bool,
    ) -> Result<Self, Error> {
        let provider = Arc::new(provider());
        let mut roots = RootCertStore::empty();
        for authority in identity.authorities() {
            roots.add(authority.clone())?;
        }
        let verifier = Arc::new(PeerVerifier::new(identity.cluster(), Arc::new(roots), revoked, &provider)?);
        let unusable = |error: &dyn fmt::Display| Error::General(error.to_string());
        let server =
            QuicServerConfig::try_from(server_config(identity, &provider, verifier.clone(), compression)?);
        let client =
            QuicClientConfig::try_from(client_config(identity, provider, verifier.clone(), compression)?);
        Ok(Self {
            server: Arc::new(server.map_err(|error| unusable(&error))?),
            client: Arc::new(client.map_err(|error| unusable(&error))?),
            verifier,
        })
    }
}

fn server_config(
    identity: &Identity,
    provider: &Arc<CryptoProvider>,
    verifier: Arc<PeerVerifier>,
    compression: bool,
) -> Result<ServerConfig, Error> {
    let mut config = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_client_cert_verifier(verifier)
        .with_single_cert(identity.chain(), identity.key())?;
    config.alpn_protocols = protocols(compression);
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    Ok(config)
}

fn client_config(
    identity: &Identity,
    provider: Arc<CryptoProvider>,
    verifier: Arc<PeerVerifier>,
    compression: bool,
) -> Result<ClientConfig, Error> {
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_client_auth_cert(identity.chain(), identity.key())?;
    config.alpn_protocols = protocols(compression);
    config.resumption = Resumption::disabled();
    config.enable_early_data = false;
    Ok(config)
}

/// Returns the ALPN protocols to offer, in order of preference.
fn protocols(compression: bool) -> Vec<Vec<u8>> {
    if compression { vec![ALPN_DEFLATE.to_vec(), ALPN.to_vec()] } else { vec![ALPN.to_vec()] }
}

/// Checks a peer's certificate: its chain, its validity period, and that it names a node of the cluster that
/// is not revoked.
///
/// A node is dialled by address and identified by the name in its certificate. There is no DNS name to
/// compare. All other checks are those of any server or client.
#[derive(Debug)]
pub(in crate::net) struct PeerVerifier {
    cluster: String,
    revoked: Revoked,
    roots: Arc<RootCertStore>,
    clients: Arc<dyn ClientCertVerifier>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl PeerVerifier {
    fn new(
        cluster: &str,
        roots: Arc<RootCertStore>,
        revoked: Revoked,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, Error> {
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build();
        let clients = clients.map_err(|error| Error::General(error.to_string()))?;
        let algorithms = provider.signature_verification_algorithms;
        Ok(Self { cluster: cluster.to_owned(), revoked, roots, clients, algorithms })
    }

    /// Checks that the certificate names a node of this cluster that is not revoked.
    fn check_name(&self, cert: &CertificateDer<'_>) -> Result<(), Error> {
        let reject = |error| Err(Error::InvalidCertificate(error));
        let Some((cluster, name)) = node_of(cert) else {
            return reject(CertificateError::ApplicationVerificationFailure);
        };
        if cluster != self.cluster {
            return reject(CertificateError::ApplicationVerificationFailure);
        }
        if self.revoked.read().contains(&name) {
            return reject(CertificateError::Revoked);
        }
        Ok(())
    }

    fn check_server(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let cert = ParsedCertificate::try_from(end_entity)?;
        let algorithms = self.algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&cert, &self.roots, intermediates, now, algorithms)?;
        self.check_name(end_entity)
    }

    fn check_client(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        self.clients.verify_client_cert(end_entity, intermediates, now)?;
        self.check_name(end_entity)
    }

    /// Checks a chain that a handshake accepted earlier. `side` is this node's side of the connection.
    pub(in crate::net) fn check(&self, chain: &[CertificateDer<'_>], side: Side) -> Result<(), Error> {
        let [end_entity, intermediates @ ..] = chain else { return Err(Error::NoCertificatesPresented) };
        let now = UnixTime::since_unix_epoch(Duration::from_millis(env::wall_ms()));
        match side {
            Side::Client => self.check_server(end_entity, intermediates, now),
            Side::Server => self.check_client(end_entity, intermediates, now),
        }
    }

    /// Checks a chain for use as server and as client.
    pub(in crate::net) fn check_both(&self, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
        self.check(chain, Side::Client)?;
        self.check(chain, Side::Server)
    }
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_server(end_entity, intermediates, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::PeerIncompatible(rustls::PeerIncompatible::Tls12NotOfferedOrEnabled))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        rustls::crypto::verify_tls13_signature(message, cert, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for PeerVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.clients.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check_client(end_entity, intermediates, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::PeerIncompatible(rustls::PeerIncompatible::Tls12NotOfferedOrEnabled))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.clients.verify_tls13_signature(message, cert, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.clients.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rustls::{ClientConnection, Connection, NamedGroup, ServerConnection};

    use super::*;
    use crate::net::tls::certs::Ca;

    /// Runs a handshake between the configurations of two nodes. quinn does not report the group.
    fn negotiate(client: CryptoProvider, server: CryptoProvider) -> NamedGroup {
        let identity = Ca::generate("test").unwrap().issue("a").unwrap();
        let verifier = Tls::new(&identity, Revoked::default(), true).unwrap().verifier;
        let client = client_config(&identity, client.into(), verifier.clone(), true).unwrap();
        let server = server_config(&identity, &server.into(), verifier, true).unwrap();
        let mut sender =
            Connection::from(ClientConnection::new(client.into(), "node".try_into().unwrap()).unwrap());
        let mut receiver = Connection::from(ServerConnection::new(server.into()).unwrap());
        while sender.is_handshaking() || receiver.is_handshaking() {
            let mut flight = std::collections::VecDeque::new();
            while sender.wants_write() {
                sender.write_tls(&mut flight).unwrap();
            }
            assert!(!flight.is_empty(), "the handshake has stalled");
            while !flight.is_empty() {
                receiver.read_tls(&mut flight).unwrap();
                receiver.process_new_packets().unwrap();
            }
            std::mem::swap(&mut sender, &mut receiver);
        }
        sender.negotiated_key_exchange_group().unwrap().name()
    }

    #[test]
    fn the_key_exchange_is_post_quantum_exactly_with_the_feature() {
        let expected =
            if cfg!(feature = "aws-lc-rs") { NamedGroup::X25519MLKEM768 } else { NamedGroup::secp384r1 };
        assert_eq!(negotiate(provider(), provider()), expected);
    }

    #[test]
    #[allow(deprecated, reason = "released nodes use this provider")]
    fn a_peer_with_any_single_group_of_ring_connects_in_both_directions() {
        let ring = rustls::crypto::ring::default_provider;
        for group in ring().kx_groups {
            let peer = || CryptoProvider { kx_groups: vec![group], ..ring() };
            assert_eq!([negotiate(provider(), peer()), negotiate(peer(), provider())], [group.name(); 2]);
        }
    }
}
