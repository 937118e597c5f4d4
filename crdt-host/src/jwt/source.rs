//! Fetches a JWKS from a file or URL.

use std::fmt;
use std::io::Read;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode, Uri, header};
use flate2::read::MultiGzDecoder;
use tokio::time::timeout;

use crate::client;

/// The maximum size of a file or response.
const MAX_BYTES: usize = 1 << 20;
/// The timeout for a whole fetch.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// The location of the JWKS.
#[derive(Clone, Debug)]
pub(super) enum Source {
    File(PathBuf),
    Url { uri: Uri, authorities: PathBuf },
}

impl Source {
    /// Parses the value of `--jwt-keys`. Errors do not quote it, because a query string can contain a secret.
    pub(super) fn parse(text: &str, authorities: &Path) -> Result<Self, String> {
        if !text.contains("://") {
            return Ok(Self::File(text.into()));
        }
        let uri = text.parse::<Uri>().ok();
        let uri = uri.filter(|uri| uri.authority().is_some_and(|host| !host.as_str().contains('@')));
        let uri = uri.ok_or("--jwt-keys takes a file, or a URL without a user and a password")?;
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let is_loopback = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        match uri.scheme_str() {
            Some("https") => client::check_authorities(authorities, "--jwt-ca")?,
            Some("http") if is_loopback => {}
            _ => return Err("--jwt-keys needs https, except for an address of this machine".to_owned()),
        }
        Ok(Self::Url { uri, authorities: authorities.to_owned() })
    }

    /// Returns the current content.
    pub(super) async fn fetch(&self) -> Result<Vec<u8>, String> {
        let fetch = async {
            match self {
                Self::File(path) => {
                    let path = path.clone();
                    tokio::task::spawn_blocking(move || read_file(&path))
                        .await
                        .map_err(|error| error.to_string())?
                }
                Self::Url { uri, authorities } => download(uri, authorities).await,
            }
        };
        timeout(FETCH_TIMEOUT, fetch)
            .await
            .unwrap_or_else(|_| Err(format!("timed out after {FETCH_TIMEOUT:?}")))
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Url { uri, .. } => f.write_str(uri.to_string().split('?').next().unwrap_or_default()),
        }
    }
}

pub(super) fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    read_all(std::fs::File::open(path).map_err(|error| error.to_string())?)
}

fn read_all(content: impl Read) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    match content.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes).map_err(|error| error.to_string())? {
        ..=MAX_BYTES => Ok(bytes),
        _ => Err(format!("the content has more than {MAX_BYTES} bytes")),
    }
}

async fn download(uri: &Uri, authorities: &Path) -> Result<Vec<u8>, String> {
    let request = Request::get(uri.path_and_query().map_or("/", |path| path.as_str()))
        .header(header::HOST, uri.authority().map_or("", |host| host.as_str()))
        .header(header::ACCEPT, "application/json, application/jwk-set+json")
        .header(header::ACCEPT_ENCODING, "gzip")
        .header(header::USER_AGENT, concat!("crdt-host/", env!("CARGO_PKG_VERSION")));
    let request = request.body(Body::empty()).map_err(|error| error.to_string())?;
    let response =
        client::exchange(uri, request, authorities, "--jwt-ca").await.map_err(|error| error.to_string())?;
    match response.status() {
        StatusCode::OK => {}
        status if status.is_redirection() => {
            return Err(format!(
                "the server responded with {status}; give --jwt-keys the final address of the redirect"
            ));
        }
        status => return Err(format!("the server responded with {status}")),
    }
    let body = to_bytes(response.into_body(), MAX_BYTES).await;
    let body = body.map_err(|_| format!("the response is incomplete, or has more than {MAX_BYTES} bytes"))?;
    // The gzip magic number, which cannot begin a text.
    if body.starts_with(&[0x1f, 0x8b]) {
        return read_all(MultiGzDecoder::new(&body[..]))
            .map_err(|error| format!("cannot decompress the response: {error}"));
    }
    Ok(body.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_for_this_machine_only() {
        let is_accepted = |host: &str| Source::parse(&format!("http://{host}/keys"), Path::new("")).is_ok();
        assert_eq!(["localhost:1", "127.0.0.1", "[::1]:1"].map(is_accepted), [true; 3]);
        let others =
            ["example.org", "localhost.example.org", "192.0.2.1", "127.0.0.1@example.org", "a:b@localhost"];
        assert_eq!(others.map(is_accepted), [false; 5]);
    }
}
