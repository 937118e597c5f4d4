//! HTTP/2, with and without TLS.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::{Request, Response};
use futures_util::StreamExt;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::{Dir, Host};

struct Client(SendRequest<Body>);

impl Client {
    async fn new(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Self {
        let (sender, connection) = handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        Self(sender)
    }

    async fn send(&mut self, method: &str, url: &str, origin: &str, body: &str) -> Response<Body> {
        let request = Request::builder().method(method).uri(url).header("origin", origin);
        let request = request.header("content-type", "application/json").body(body.to_owned().into());
        self.0.send_request(request.unwrap()).await.unwrap().map(Body::new)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_connection_carries_many_streams_and_further_requests() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--max-connections", "1"]);
    let mut client = Client::new(TcpStream::connect(host.http).await.unwrap()).await;
    let url = host.url();
    let mut streams = Vec::new();
    for _ in 0..10 {
        let response = client.send("GET", &format!("{url}/events/a?at=/n"), &url, "").await;
        let mut events = response.into_body().into_data_stream();
        assert!(events.next().await.unwrap().unwrap().ends_with(b"data: null\n\n"));
        streams.push(events);
    }
    let value = format!("{{\"n\":7,\"text\":\"{}\"}}\n", "x".repeat(600_000));
    assert_eq!(client.send("PUT", &format!("{url}/documents/a"), &url, &value).await.status(), 200);
    let read = client.send("GET", &format!("{url}/documents/a"), &url, "").await;
    assert!(to_bytes(read.into_body(), usize::MAX).await.unwrap() == value);
    for events in &mut streams {
        assert!(events.next().await.unwrap().unwrap().ends_with(b"data: 7\n\n"));
    }
    let foreign = "http://example.org";
    assert_eq!(client.send("GET", &format!("{url}/documents"), foreign, "").await.status(), 403);
    // The request goes to the same connection, and only names another site.
    assert_eq!(client.send("GET", &format!("{foreign}/documents"), foreign, "").await.status(), 403);
    assert!(host.stop());
    for events in streams {
        assert!(events.all(async |rest| rest.is_ok()).await, "a stream ends in order");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_tls_gets_http2_if_it_offers_that() {
    let dir = Dir::new();
    let self_signed = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    std::fs::write(dir.join("cert.pem"), self_signed.cert.pem()).unwrap();
    std::fs::write(dir.join("key.pem"), self_signed.signing_key.serialize_pem()).unwrap();
    let host = Host::start(&dir.0, &["--tls-cert", &dir.join("cert.pem"), "--tls-key", &dir.join("key.pem")]);
    let mut roots = rustls::RootCertStore::empty();
    roots.add(self_signed.cert.der().clone()).unwrap();
    #[allow(
        deprecated,
        reason = "newer versions of rustls recommend another provider, which hosts do not use"
    )]
    let config =
        rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let config = config.with_safe_default_protocol_versions().unwrap();
    let mut config = config.with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let stream = TcpStream::connect(host.http).await.unwrap();
    let stream =
        tokio_rustls::TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), stream);
    let stream = stream.await.unwrap();
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
    let url = format!("https://localhost:{}", host.http.port());
    let mut client = Client::new(stream).await;
    let rejected = client.send("PUT", &format!("{url}/documents/a"), &url, &" ".repeat(3 << 20)).await;
    assert_eq!(rejected.status(), 413);
    assert!(to_bytes(rejected.into_body(), 200).await.unwrap().starts_with(br#"{"error":"#));
    let response = client.send("GET", &format!("{url}/documents"), &url, "").await;
    assert_eq!(to_bytes(response.into_body(), 100).await.unwrap(), "[]\n");
}
