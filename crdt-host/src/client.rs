//! One request to another server, with HTTP/1.1.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// The file with the authorities that most Linux systems trust.
pub const SYSTEM_AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";
/// The time for a connection.
const CONNECT: Duration = Duration::from_secs(10);

/// Sends a request to the server of `uri`, and returns the head of its answer. For HTTPS, it trusts the certificates in
/// the file `authorities`.
///
/// # Errors
/// If there is no answer. An error about the file names `option`.
pub async fn exchange(
    uri: &Uri,
    request: Request<Body>,
    authorities: &Path,
    option: &str,
) -> Result<Response<Body>, String> {
    let is_https = uri.scheme_str() == Some("https");
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let port = uri.port_u16().unwrap_or(if is_https { 443 } else { 80 });
    let stream =
        timeout(CONNECT, TcpStream::connect((host, port))).await.map_err(|_| "timed out")?.map_err(text)?;
    if !is_https {
        return send(stream, request).await;
    }
    let name = ServerName::try_from(host.to_owned()).map_err(text)?;
    send(connector(authorities, option)?.connect(name, stream).await.map_err(text)?, request).await
}

/// Checks that a file of authorities can be read.
pub(crate) fn check_authorities(authorities: &Path, option: &str) -> Result<(), String> {
    connector(authorities, option).map(drop)
}

async fn send(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Body>,
) -> Result<Response<Body>, String> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(text)?;
    // The answer and its body report the errors of the connection.
    tokio::spawn(connection);
    Ok(sender.send_request(request).await.map_err(text)?.map(Body::new))
}

fn connector(authorities: &Path, option: &str) -> Result<TlsConnector, String> {
    let certs = CertificateDer::pem_file_iter(authorities).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(
        certs.map_err(|error| format!("{option} {}: {error}", authorities.display()))?,
    );
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let config = config.with_safe_default_protocol_versions().map_err(text)?;
    Ok(Arc::new(config.with_root_certificates(roots).with_no_client_auth()).into())
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
