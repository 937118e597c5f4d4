//! Requests to a running host.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::http::{Method, Request, Response, Uri, header};
use crdt_host::client::{NoResponse, connect, exchange};
use crdt_host::file::read_text;
use crdt_host::health::one_line;
use crdt_host::pace;
use hyper::client::conn::http1::SendRequest;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::time::timeout;

use super::settings::Settings;
use super::{block_on, error_text, print};

/// The idle timeout for responses. It is long because the host reads all documents before it sends a backup.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// The timeout for a response that the host gives from memory. It exceeds the timeout for the connection, which has a
/// more exact error.
pub(crate) const QUICK_TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum size of a JSON response.
const MAX_RESPONSE_BYTES: usize = 32 << 20;
pub(crate) const NEEDS_TOKEN: &str = "set CRDT_HOST_TOKEN or --token-file to a valid token";
pub(crate) const INVALID_RESPONSE: &str = "the response is not from crdt-host; check --url";
pub(crate) const JSON: &[(&str, &str)] = &[("content-type", "application/json")];
/// Makes a listing or the feed wait for the changes of the linked hosts. On these routes, any value except `all` does
/// so.
pub(crate) const AFTER_LINKED: &[(&str, &str)] = &[("crdt-after", "linked")];

/// A persistent connection, so that a load balancer routes all requests to the same host.
#[derive(Default)]
pub(crate) struct Connection(Option<SendRequest<Body>>);

impl Connection {
    /// The timeout for the response headers, including a long poll. A host that has lost power sends no error.
    const HEADER_TIMEOUT: Duration = Duration::from_secs(60);
    /// The maximum size of a response: a full page plus the largest value.
    const MAX_PAGE_BYTES: usize = 72 << 20;

    pub(crate) async fn send(
        &mut self,
        settings: &Settings,
        uri: &Uri,
        request: Request<Body>,
    ) -> Result<Response<Bytes>, String> {
        let time_limit = Self::HEADER_TIMEOUT + pace::time_for(request.body().size_hint().lower() as usize);
        let mut connection = self.0.take();
        let response = async {
            let sender = match &mut connection {
                Some(sender) if !sender.is_closed() => sender,
                closed => closed.insert(connect(uri, &settings.url_ca, "--url-ca").await?),
            };
            sender.ready().await.map_err(error_text)?;
            Ok(sender.send_request(request).await.map_err(error_text)?)
        };
        let (head, body) = within(time_limit, response).await.map_err(error_text)?.into_parts();
        let body = pace::read_answer(Body::new(body), Self::MAX_PAGE_BYTES, IDLE_TIMEOUT).await?;
        // Reconnect after a server error, so that a load balancer can choose another host. After 413, the host closes
        // the connection.
        if !head.status.is_server_error() && head.status != 413 {
            self.0 = connection;
        }
        Ok(Response::from_parts(head, body))
    }
}

/// Runs a command below `/admin`, and prints its result.
pub(crate) fn command(settings: &Settings, command: &str, argument: Option<&str>) -> Result<(), String> {
    let argument = argument.map(|argument| format!("/{}", percent_encode(argument))).unwrap_or_default();
    let response =
        request_json(settings, Method::POST, &format!("/admin/{command}{argument}"), IDLE_TIMEOUT)?;
    print(&format!("{}\n", one_line(response["result"].as_str().ok_or(INVALID_RESPONSE)?)))
}

/// Sends a blocking request, and returns the JSON body of a successful response.
pub(crate) fn request_json(
    settings: &Settings,
    method: Method,
    path: &str,
    time_limit: Duration,
) -> Result<Value, String> {
    block_on(async { read_json(request(settings, method, path, time_limit).await?.into_body()).await })
}

/// Sends a request. Any status other than 2xx is an error. `time_limit` applies until the response begins.
pub(crate) async fn request(
    settings: &Settings,
    method: Method,
    path: &str,
    time_limit: Duration,
) -> Result<Response<Body>, String> {
    if time_limit > QUICK_TIMEOUT {
        probe(settings).await?;
    }
    let response = send(settings, method, path, time_limit).await?;
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    let body = read_json(response.into_body()).await.unwrap_or_default();
    let reason = match status.as_u16() {
        401 => NEEDS_TOKEN,
        _ => body["error"].as_str().unwrap_or("the server is not a crdt-host of this version; check --url"),
    };
    Err(format!("{} answers {status}: {reason}", url(settings)))
}

/// Checks that a server responds at all. During a request that can take long, a frozen host looks like a busy one.
pub(crate) async fn probe(settings: &Settings) -> Result<(), String> {
    send(settings, Method::GET, "/live", QUICK_TIMEOUT).await.map(drop)
}

/// Sends a request on a new connection. Returns a response with any status.
async fn send(
    settings: &Settings,
    method: Method,
    path: &str,
    time_limit: Duration,
) -> Result<Response<Body>, String> {
    let base = url(settings);
    let (uri, request) = prepare(settings, &base, method, path, &[], Body::empty())?;
    within(time_limit, exchange(&uri, request, &settings.url_ca, "--url-ca")).await.map_err(|error| {
        let hint = match error {
            NoResponse::Silent(_) => "",
            NoResponse::Failed(_) if base.starts_with("https") => {
                "; set the host's address with --url, and its CA certificate with --url-ca"
            }
            NoResponse::Failed(_) => "; set the host's address with --url",
        };
        format!("no answer from {base}: {error}{hint}")
    })
}

/// Limits the wait for a response. A wrong address fails earlier, with the timeout for the connection.
async fn within<T>(
    time_limit: Duration,
    response: impl Future<Output = Result<T, NoResponse>>,
) -> Result<T, NoResponse> {
    timeout(time_limit, response).await.map_err(|_| NoResponse::Silent(time_limit))?
}

/// Builds the URI and the authenticated request for `path` on the host at `base`.
pub(crate) fn prepare(
    settings: &Settings,
    base: &str,
    method: Method,
    path: &str,
    headers: &[(&str, &str)],
    body: Body,
) -> Result<(Uri, Request<Body>), String> {
    let uri = format!("{}{path}", base.trim_end_matches('/')).parse::<Uri>().ok();
    let uri = uri
        .filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")) && !base.contains(['?', '#', '@']));
    let uri = uri.ok_or("--url takes an address such as http://127.0.0.1:8080")?;
    let host = uri.authority().map_or("", |authority| authority.as_str());
    let target = uri.path_and_query().map_or("/", |target| target.as_str());
    let request = Request::builder().method(method).uri(target).header(header::HOST, host);
    let mut request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    if let Some(token) = token(settings)? {
        request = request
            .header(header::AUTHORIZATION, format!("Bearer {}", token.trim_start_matches('\u{feff}').trim()));
    }
    Ok((uri, request.body(body).map_err(|_| "the token has invalid characters")?))
}

async fn read_json(body: Body) -> Result<Value, String> {
    let bytes = pace::read_answer(body, MAX_RESPONSE_BYTES, IDLE_TIMEOUT).await?;
    serde_json::from_slice(&bytes).map_err(|_| INVALID_RESPONSE.to_owned())
}

/// Returns `--url`, or else the local URL of a host with these settings.
pub(crate) fn url(settings: &Settings) -> String {
    let mut address = settings.http;
    match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    let scheme = if settings.tls_cert.is_some() { "https" } else { "http" };
    settings.url.clone().unwrap_or_else(|| format!("{scheme}://{address}"))
}

/// `CRDT_HOST_TOKEN` wins over `CRDT_HOST_TOKEN_FILE`, because the settings of an installed host always name a file.
fn token(settings: &Settings) -> Result<Option<String>, String> {
    let is_variable = |token: &str| std::env::var_os("CRDT_HOST_TOKEN").is_some_and(|value| value == token);
    match (&settings.token, &settings.token_file) {
        (Some(token), Some(_)) if !is_variable(token) => {
            Err("--token and --token-file are both set; use one of them".to_owned())
        }
        (None, Some(file)) => {
            read_text(file).map(Some).map_err(|error| format!("cannot read {}: {error}", file.display()))
        }
        (token, _) => Ok(token.clone()),
    }
}

/// Percent-encodes a path segment or query value.
pub(crate) fn percent_encode(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}
