//! Mutual TLS with the certificates of our nodes, so that the floor has the same handshake.

use std::net::UdpSocket;
use std::sync::Arc;

use anyhow::Result;
use crdt_sync::certs::Ca;
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use quinn::rustls::crypto::ring;
use quinn::rustls::pki_types::pem::PemObject;
use quinn::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use quinn::rustls::server::WebPkiClientVerifier;
use quinn::rustls::server::danger::ClientCertVerifier;
use quinn::rustls::version::TLS13;
use quinn::rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, ServerConfig, SignatureScheme,
};
use quinn::udp::UdpSocketState;
use quinn::{Endpoint, EndpointConfig, TokioRuntime};

/// The socket buffer that our nodes request. With the system's default, a bulk transfer on loopback loses packets.
const RECEIVE_BUFFER: usize = 4 << 20;

/// Returns an endpoint on loopback with the default settings of quinn.
pub(super) fn endpoint(ca: &Ca, name: &str) -> Result<Endpoint> {
    let identity = ca.issue(name)?;
    let chain = vec![CertificateDer::from_pem_slice(identity.cert_pem().as_bytes())?];
    let key = PrivateKeyDer::from_pem_slice(identity.key_pem().as_bytes())?;
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(ca.cert_pem().as_bytes())?)?;
    #[expect(deprecated, reason = "a default build of crdt-sync uses this provider")]
    let provider = Arc::new(ring::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build()?;

    let server = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier.clone())
        .with_single_cert(chain.clone(), key.clone_key())?;
    let client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyName(verifier)))
        .with_client_auth_cert(chain, key)?;
    let server = quinn::ServerConfig::with_crypto(Arc::new(QuicServerConfig::try_from(server)?));
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    UdpSocketState::new((&socket).into())?.set_recv_buffer_size((&socket).into(), RECEIVE_BUFFER)?;
    let mut endpoint =
        Endpoint::new(EndpointConfig::default(), Some(server), socket, Arc::new(TokioRuntime))?;
    endpoint
        .set_default_client_config(quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(client)?)));
    Ok(endpoint)
}

/// Verifies a server like a client, because the certificates have no DNS name.
#[derive(Debug)]
struct AnyName(Arc<dyn ClientCertVerifier>);

impl ServerCertVerifier for AnyName {
    fn verify_server_cert(
        &self,
        cert: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.0.verify_client_cert(cert, intermediates, now).map(|_| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, cert, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, cert, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
