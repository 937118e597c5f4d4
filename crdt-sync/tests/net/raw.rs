//! Raw QUIC clients and servers, with which tests can violate the protocol.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};

use crdt_sync::Identity;
use crdt_sync::proto::{Config, Engine, Now, PeerId};
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{Connection, Endpoint, RecvStream, SendStream, TransportConfig};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    ClientConfig, ConfigBuilder, DigitallySignedStruct, DistinguishedName, Error, ServerConfig,
    SignatureScheme,
};

use crate::net::support::{Set, loopback};

/// The protocol name of the nodes.
pub(crate) const ALPN: &[u8] = b"crdt-sync/1";

#[allow(deprecated, reason = "newer versions of rustls recommend another provider, which nodes do not use")]
pub(crate) fn provider() -> CryptoProvider {
    ring::default_provider()
}

/// Accepts every server certificate.
#[derive(Debug)]
pub(crate) struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}

fn without_server_verification() -> ConfigBuilder<ClientConfig, rustls::client::WantsClientCert> {
    ClientConfig::builder_with_provider(Arc::new(provider()))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyServer))
}

/// Returns a client TLS configuration without a certificate.
pub(crate) fn anonymous() -> ClientConfig {
    let mut tls = without_server_verification().with_no_client_auth();
    tls.alpn_protocols = vec![ALPN.to_vec()];
    tls
}

/// Returns a client TLS configuration that presents the certificate of `identity`.
pub(crate) fn client_tls(identity: &Identity) -> ClientConfig {
    let (chain, key) = chain_and_key(identity);
    let mut tls = without_server_verification().with_client_auth_cert(chain, key).unwrap();
    tls.alpn_protocols = vec![ALPN.to_vec()];
    tls
}

fn chain_and_key(identity: &Identity) -> (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>) {
    let cert = CertificateDer::from_pem_slice(identity.cert_pem().as_bytes()).unwrap();
    (vec![cert], PrivateKeyDer::from_pem_slice(identity.key_pem().as_bytes()).unwrap())
}

/// Returns a client endpoint with the default transport settings.
pub(crate) fn endpoint(tls: ClientConfig) -> Endpoint {
    client_endpoint(tls, TransportConfig::default())
}

/// An endpoint that accepts 64 MiB of unread data, and has no idle timeout.
pub(crate) fn large_window_endpoint(tls: ClientConfig) -> Endpoint {
    let mut transport = TransportConfig::default();
    transport.stream_receive_window((64u32 << 20).into()).max_idle_timeout(None);
    client_endpoint(tls, transport)
}

fn client_endpoint(tls: ClientConfig, transport: TransportConfig) -> Endpoint {
    let mut endpoint = Endpoint::client(loopback()).unwrap();
    let quic = QuicClientConfig::try_from(tls).unwrap();
    let mut config = quinn::ClientConfig::new(Arc::new(quic));
    config.transport_config(Arc::new(transport));
    endpoint.set_default_client_config(config);
    endpoint
}

/// Accepts every client certificate, and counts them.
#[derive(Debug, Default)]
pub(crate) struct CountingVerifier(pub(crate) AtomicUsize);

impl ClientCertVerifier for CountingVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}

/// A server that is not a node. It sends session tickets, and would resume sessions.
pub(crate) fn server(identity: &Identity, verifier: Arc<CountingVerifier>, alpn: &[u8]) -> Endpoint {
    let (chain, key) = chain_and_key(identity);
    let mut tls = ServerConfig::builder_with_provider(Arc::new(provider()))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key)
        .unwrap();
    tls.alpn_protocols = vec![alpn.to_vec()];
    let quic = QuicServerConfig::try_from(tls).unwrap();
    Endpoint::server(quinn::ServerConfig::with_crypto(Arc::new(quic)), loopback()).unwrap()
}

/// A member that has exchanged prefaces with a node, and can send any data.
pub(crate) struct Member {
    /// Kept because the connection ends with its endpoint.
    _endpoint: Endpoint,
    pub(crate) connection: Connection,
    pub(crate) send: SendStream,
    pub(crate) receive: RecvStream,
}

impl Member {
    pub(crate) async fn dial(identity: &Identity, address: SocketAddr) -> Self {
        Self::dial_with(client_tls(identity), address).await
    }

    pub(crate) async fn dial_with(tls: ClientConfig, address: SocketAddr) -> Self {
        Self::dial_from(endpoint(tls), address).await
    }

    pub(crate) async fn dial_from(endpoint: Endpoint, address: SocketAddr) -> Self {
        let connection = endpoint.connect(address, "node.crdt").unwrap().await.unwrap();
        let (mut send, mut receive) = connection.open_bi().await.unwrap();
        send.write_all(&[1; 17]).await.unwrap();
        receive.read_exact(&mut [0; 17]).await.unwrap();
        Self { _endpoint: endpoint, connection, send, receive }
    }

    pub(crate) async fn send(&mut self, bytes: &[u8]) {
        self.send.write_all(bytes).await.unwrap();
    }

    /// Returns the next frame from the node.
    pub(crate) async fn frame(&mut self) -> Vec<u8> {
        let mut prefix = vec![0x80];
        while prefix.last().is_some_and(|byte| byte & 0x80 != 0) {
            let mut byte = [0];
            self.receive.read_exact(&mut byte).await.unwrap();
            prefix.push(byte[0]);
        }
        let len = prefix[1..].iter().rev().fold(0, |len, byte| len << 7 | usize::from(byte & 0x7f));
        let mut frame = vec![0; len];
        self.receive.read_exact(&mut frame).await.unwrap();
        frame
    }
}

/// Returns the TLS alert with which the node ended a handshake.
pub(crate) fn alert(error: &quinn::ConnectionError) -> Option<u64> {
    let quinn::ConnectionError::ConnectionClosed(close) = error else { return None };
    // QUIC reserves these codes for TLS alerts.
    u64::from(close.error_code).checked_sub(0x100)
}

/// Encodes a frame length as a varint prefix.
pub(crate) fn length(mut len: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while len > 0x7f {
        bytes.push((len % 0x80) as u8 | 0x80);
        len /= 0x80;
    }
    bytes.push(len as u8);
    bytes
}

pub(crate) fn framed(frame: &[u8]) -> Vec<u8> {
    [&length(frame.len())[..], frame].concat()
}

/// Uses a real engine to produce valid frames for a node named `a`.
pub(crate) struct FrameSource {
    engine: Engine<Set>,
}

impl FrameSource {
    const PEER: PeerId = PeerId(0);

    /// Returns a new sender and its hello. Each sender has another replica id.
    pub(crate) fn begin() -> (Self, Vec<u8>) {
        static NEXT_SEED: AtomicU8 = AtomicU8::new(0);
        let seed = [NEXT_SEED.fetch_add(1, Ordering::Relaxed); 32];
        let mut engine = Engine::<Set>::new(Config::new("test"), seed, Now::default()).unwrap();
        engine.connected(Self::PEER, "a", Now::default());
        let mut source = Self { engine };
        let hello = source.next();
        (source, hello)
    }

    /// Returns the first update, for a node that has sent this hello.
    pub(crate) fn update(&mut self, hello: &[u8], element: &str) -> Vec<u8> {
        self.engine.handle_frame(Self::PEER, hello, Now::default()).unwrap();
        self.engine.update(Now::default(), |set| set.insert(element.to_owned())).unwrap();
        self.next()
    }

    fn next(&mut self) -> Vec<u8> {
        self.engine.poll_transmit(Self::PEER, 1_200, Now::default()).unwrap()
    }
}
