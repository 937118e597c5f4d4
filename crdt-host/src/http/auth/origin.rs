//! Origin checks: CORS, and the detection of proxied requests.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Instant;

use axum::extract::{FromRequestParts, Request, WebSocketUpgrade};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Version, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use crdt_web::server::{Refusal, refuse};

use crate::http::app::App;
use crate::http::message::problem::Problem;
use crate::http::users::Users;

/// Normalizes an origin to the format of the `Origin` header, for [`App::origins`]. `*` matches all origins, and has an
/// effect only with tokens.
///
/// # Errors
/// If no browser can send such an origin.
pub fn parse_origin(text: &str) -> Result<String, String> {
    if text == "*" || text == "null" {
        return Ok(text.to_owned());
    }
    let invalid = || {
        "an origin must be a scheme and a host without a path, such as https://app.example.org, or *"
            .to_owned()
    };
    let text = text.to_ascii_lowercase();
    let (scheme, site) = text.split_once("://").ok_or_else(invalid)?;
    let site = site.strip_suffix('/').unwrap_or(site);
    if scheme.is_empty() || site.contains(['*', '@']) || site.parse::<Authority>().is_err() {
        return Err(invalid());
    }
    let without_default_port = match scheme {
        "http" => site.strip_suffix(":80"),
        "https" => site.strip_suffix(":443"),
        _ => None,
    };
    Ok(format!("{scheme}://{}", without_default_port.unwrap_or(site)))
}

/// Rejects cross-origin requests unless the origin is allowed. Otherwise any web site that a user visits could access a
/// host on the same machine. A host without tokens also rejects requests from other machines.
pub(crate) async fn check(app: &App, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    let allowed = match allowed_origin(app, &parts) {
        Ok(allowed) => allowed,
        Err(text) => return forbidden(app, &mut parts, text).await,
    };
    // Reject a WebSocket to a wrong path with a close frame. A browser client would mistake an HTTP error for an
    // outage.
    if !is_websocket_path(app, parts.uri.path())
        && let Ok(upgrade) = WebSocketUpgrade::from_request_parts(&mut parts, &()).await
    {
        return refuse(
            upgrade,
            Refusal::new(
                4400,
                "a WebSocket URL must end with /replicas/NAME, or on a host with --yjs, with /yjs/NAME or /hocuspocus",
            ),
        );
    }
    let request = Request::from_parts(parts, body);
    let Some(origin) = allowed else { return next.run(request).await };
    let is_preflight = request.method() == Method::OPTIONS;
    let mut response = if is_preflight { preflight(request.headers()) } else { next.run(request).await };
    add_cors_headers(response.headers_mut(), origin);
    response
}

fn is_websocket_path(app: &App, path: &str) -> bool {
    let has_name = |prefix: &str| path.strip_prefix(prefix).is_some_and(|name| !name.is_empty());
    if has_name("/replicas/") {
        return true;
    }
    let is_for_yjs = has_name("/yjs/") || path == "/hocuspocus";
    is_for_yjs && !app.options.yjs.names.is_empty()
}

/// Builds the response to a rejected request. Browsers hide the response to a failed WebSocket upgrade, so a WebSocket
/// gets the reason in a close frame.
async fn forbidden(app: &App, parts: &mut Parts, reason: &'static str) -> Response {
    if parts.headers.contains_key(header::ORIGIN) {
        if app.refused_sites.admits(&Arc::from(""), Instant::now()) {
            tracing::warn!(
                origin = ?header_text(parts, "origin"),
                reason,
                hint = "a request from a browser was rejected; see the reason",
                "page refused"
            );
        }
        if is_websocket_path(app, parts.uri.path())
            && let Ok(upgrade) = WebSocketUpgrade::from_request_parts(parts, &()).await
        {
            return refuse(upgrade, Refusal::new(4403, reason));
        }
    }
    let mut response = Problem::new(StatusCode::FORBIDDEN, reason).into_response();
    let is_listed = |origin: &&HeaderValue| app.origins.iter().any(|allowed| *origin == allowed);
    if let Some(origin) = parts.headers.get(header::ORIGIN).filter(is_listed) {
        add_cors_headers(response.headers_mut(), origin.clone());
    }
    response
}

/// Returns the origin that may read the response, if the request has one, or the reason for rejecting the request.
fn allowed_origin(app: &App, parts: &Parts) -> Result<Option<HeaderValue>, &'static str> {
    let host = host(parts);
    let has_tokens = matches!(app.users, Users::File { .. });
    // Load balancers send their probes with any name, and often with HTTP/1.0.
    let is_probe = matches!(parts.uri.path(), "/ready" | "/live");
    if !is_probe && is_untrusted_proxy(app, parts) {
        return Err(
            "without tokens, this host serves only localhost, and rejects proxies and HTTP/1.0; start it with \
             --tokens FILE",
        );
    }
    let Some(origin) = parts.headers.get(header::ORIGIN) else { return Ok(None) };
    let site = header_text(parts, "origin");
    let is_listed = app.origins.iter().any(|allowed| allowed == site || allowed == "*" && has_tokens);
    let site = site.split_once("://").map_or(site, |(_, site)| site);
    // Scripts cannot forge `Sec-Fetch-Site`, and proxies forward it.
    let fetch_site = header_text(parts, "sec-fetch-site");
    if is_listed || site == host || fetch_site == "same-origin" {
        return Ok(Some(origin.clone()));
    }
    // Browsers omit `Sec-Fetch-Site` over plain HTTP, and some omit it for WebSockets. If a proxy has rewritten the
    // host name or dropped the port, the request may still be same-origin. Accepting it is safe: it still needs a
    // token, and without CORS headers, another origin cannot read the response.
    let may_be_proxied = is_proxied(parts) || parts.headers.contains_key(header::UPGRADE);
    let is_host_rewritten =
        is_internal(host) || without_port(site) == host || site == header_text(parts, "x-forwarded-host");
    if has_tokens && fetch_site.is_empty() && may_be_proxied && is_host_rewritten {
        return Ok(None);
    }
    Err("this host does not allow requests from your origin; start it with --origin to allow them")
}

/// Returns whether a host without tokens must treat the request as remote. This includes non-local host names, because
/// an attacker's domain can resolve to this machine (DNS rebinding).
pub(crate) fn is_untrusted_proxy(app: &App, parts: &Parts) -> bool {
    if !matches!(app.users, Users::Local(_)) {
        return false;
    }
    if !is_local(host(parts)) {
        return true;
    }
    is_proxied(parts) && !app.options.trusts_proxy
}

/// Returns whether a request shows signs of a proxy. By default, nginx adds no header but uses HTTP/1.0.
fn is_proxied(parts: &Parts) -> bool {
    parts.version == Version::HTTP_10 || parts.headers.keys().any(is_proxy_header)
}

fn is_proxy_header(name: &HeaderName) -> bool {
    let name = name.as_str();
    name.starts_with("x-forwarded-") || ["forwarded", "via", "x-real-ip", "cf-connecting-ip"].contains(&name)
}

/// Returns the name under which the client addresses this host. HTTP/2 has it in the target, and needs no header `Host`.
fn host(parts: &Parts) -> &str {
    match parts.uri.authority() {
        Some(authority) if parts.version == Version::HTTP_2 => authority.as_str(),
        _ => header_text(parts, "host"),
    }
}

fn header_text<'a>(parts: &'a Parts, name: &str) -> &'a str {
    parts.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Adds the headers that let scripts from `origin` read the response.
fn add_cors_headers(headers: &mut HeaderMap, origin: HeaderValue) {
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.append(header::VARY, HeaderValue::from_static("origin"));
    // Older browsers do not support the `*` wildcard.
    let exposed =
        "crdt-expires, crdt-seen, crdt-session, etag, link, location, retry-after, www-authenticate, *";
    headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(exposed));
}

/// Responds to a CORS preflight from an allowed origin. Allows all requested headers, because libraries add custom
/// ones.
fn preflight(request: &HeaderMap) -> Response {
    const DEFAULT_HEADERS: &str = "authorization, content-encoding, content-type, crdt-after, crdt-kinds, crdt-seen, \
                         crdt-session, idempotency-key, if-match, if-none-match, last-event-id";
    let requested = request.get(header::ACCESS_CONTROL_REQUEST_HEADERS).cloned();
    let headers = [
        (header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET, PUT, PATCH, POST, DELETE")),
        (
            header::ACCESS_CONTROL_ALLOW_HEADERS,
            requested.unwrap_or(HeaderValue::from_static(DEFAULT_HEADERS)),
        ),
        (header::ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("600")),
        (header::VARY, HeaderValue::from_static("access-control-request-headers")),
    ];
    (StatusCode::NO_CONTENT, headers).into_response()
}

/// Returns whether a `Host` header names this machine itself.
fn is_local(host: &str) -> bool {
    let name = without_port(host);
    name.eq_ignore_ascii_case("localhost")
        || name == "[::1]"
        || name.parse().is_ok_and(|ip: Ipv4Addr| ip.is_loopback())
}

/// Returns whether a `Host` header has an address or a name without a domain, as a proxy uses for its servers.
fn is_internal(host: &str) -> bool {
    let name = without_port(host);
    !name.contains('.') || name.parse::<IpAddr>().is_ok()
}

fn without_port(host: &str) -> &str {
    host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_is_local() {
        for host in ["localhost", "localhost:8080", "127.0.0.1:1", "127.9.9.9", "[::1]:80", "LOCALHOST"] {
            assert!(is_local(host), "{host}");
        }
        for host in
            ["", "example.org", "localhost.example.org:80", "127.0.0.1.example.org", "10.0.0.1", "[::2]"]
        {
            assert!(!is_local(host), "{host}");
        }
    }

    #[test]
    fn an_origin_gets_the_form_that_browsers_send() {
        for text in ["https://app.example.org/", "HTTPS://App.Example.org", "https://app.example.org:443/"] {
            assert_eq!(parse_origin(text).as_deref(), Ok("https://app.example.org"));
        }
        assert_eq!(parse_origin("http://localhost:8080").as_deref(), Ok("http://localhost:8080"));
        for text in ["app.example.org", "https://a.org/app", "https://*.a.org", "https://", "https://a.org?x"]
        {
            assert!(parse_origin(text).is_err(), "{text}");
        }
    }
}
