//! A small, read-only HTTP server for operators.
//!
//! It accepts one request for each connection, and only `GET` and `HEAD`. Size, time and connections are
//! limited. There is no access control: every client that reaches the address can read the pages.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

/// The longest head of a request, including the empty line at its end.
const MAX_REQUEST: usize = 8 << 10;
/// The time limit for a whole connection.
const MAX_TIME: Duration = Duration::from_secs(5);
/// The number of concurrent connections. Others wait to be accepted.
const MAX_CONNECTIONS: usize = 32;

/// An answer.
pub(crate) struct Page {
    pub(crate) status: Status,
    pub(crate) kind: &'static str,
    pub(crate) text: String,
}

/// The possible status codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Ok = 200,
    BadRequest = 400,
    NotFound = 404,
    NotAllowed = 405,
    TooLong = 431,
    Unavailable = 503,
}

impl Status {
    fn words(self) -> &'static str {
        match self {
            Self::Ok => "OK",
            Self::BadRequest => "Bad Request",
            Self::NotFound => "Not Found",
            Self::NotAllowed => "Method Not Allowed",
            Self::TooLong => "Request Header Fields Too Large",
            Self::Unavailable => "Service Unavailable",
        }
    }
}

impl Page {
    pub(crate) fn text(status: Status, text: impl Into<String>) -> Self {
        Self { status, kind: "text/plain; charset=utf-8", text: text.into() }
    }
}

/// Serves pages by their path, until the future is dropped.
pub(crate) async fn serve(listener: TcpListener, page: impl Fn(&str) -> Page + Send + Sync + 'static) {
    let (page, places) = (Arc::new(page), Arc::new(Semaphore::new(MAX_CONNECTIONS)));
    loop {
        // The semaphore is never closed.
        let Ok(place) = places.clone().acquire_owned().await else { return };
        match listener.accept().await {
            Ok((connection, _)) => {
                let page = page.clone();
                tokio::spawn(async move {
                    let _ = timeout(MAX_TIME, answer(connection, &*page)).await;
                    drop(place);
                });
            }
            // Some errors pass without help, for example too many open files.
            Err(_) => sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Reads one request and sends the answer. The caller ignores errors of the connection.
async fn answer(
    mut connection: TcpStream,
    page: &(dyn Fn(&str) -> Page + Send + Sync),
) -> std::io::Result<()> {
    let mut request = Vec::new();
    let (answer, has_body) = loop {
        if let Some(end) = end_of_head(&request) {
            // A page may have to wait for the document.
            break tokio::task::block_in_place(|| respond(&request[..end], page));
        }
        if request.len() >= MAX_REQUEST {
            break (Page::text(Status::TooLong, "the request is too long\n"), true);
        }
        let rest = (MAX_REQUEST - request.len()) as u64;
        if (&mut connection).take(rest).read_buf(&mut request).await? == 0 {
            return Ok(());
        }
    };
    let Page { status, kind, text } = answer;
    let mut response = format!(
        "HTTP/1.1 {} {}\r\nContent-Type: {kind}\r\nContent-Length: {}\r\nCache-Control: no-store\r\n",
        status as u16,
        status.words(),
        text.len()
    );
    if status == Status::NotAllowed {
        response.push_str("Allow: GET, HEAD\r\n");
    }
    response.push_str("Connection: close\r\n\r\n");
    if has_body {
        response.push_str(&text);
    }
    connection.write_all(response.as_bytes()).await?;
    connection.shutdown().await?;
    // If bytes are unread when a connection is closed, the client may lose the answer.
    let mut rest = [0; 1024];
    while connection.read(&mut rest).await? > 0 {}
    Ok(())
}

/// Returns the end of the head, or `None` if it has not arrived yet.
fn end_of_head(request: &[u8]) -> Option<usize> {
    request.windows(4).position(|bytes| bytes == b"\r\n\r\n")
}

/// Returns the answer, and whether to send its body too.
fn respond(head: &[u8], page: &dyn Fn(&str) -> Page) -> (Page, bool) {
    let line = head.split(|byte| *byte == b'\r').next().unwrap_or_default();
    let words: Vec<&str> =
        std::str::from_utf8(line).map(|line| line.split(' ').collect()).unwrap_or_default();
    let [method, target, version] = words[..] else {
        return (Page::text(Status::BadRequest, "this is no HTTP request\n"), true);
    };
    if !version.starts_with("HTTP/1.") || !target.starts_with('/') {
        return (Page::text(Status::BadRequest, "this server speaks HTTP/1\n"), true);
    }
    let path = target.split('?').next().unwrap_or_default();
    match method {
        "GET" => (page(path), true),
        "HEAD" => (page(path), false),
        _ => (Page::text(Status::NotAllowed, "this server only answers questions\n"), true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_gets_the_answer_of_its_path_or_an_error() {
        let page = |path: &str| match path {
            "/ready" => Page::text(Status::Ok, "ready\n"),
            _ => Page::text(Status::NotFound, "no such page\n"),
        };
        let said = |request: &str| {
            let (page, has_body) = respond(request.as_bytes(), &page);
            (page.status as u16, has_body)
        };
        assert_eq!(said("GET /ready HTTP/1.1\r\nHost: a"), (200, true));
        assert_eq!(said("GET /ready?verbose=1 HTTP/1.0"), (200, true));
        assert_eq!(said("HEAD /ready HTTP/1.1"), (200, false));
        assert_eq!(said("GET /ready/ HTTP/1.1"), (404, true));
        assert_eq!(said("POST /ready HTTP/1.1"), (405, true));
        for wrong in ["", "GET /ready", "GET  /ready HTTP/1.1", "GET ready HTTP/1.1", "GET /ready HTTP/2.0"] {
            assert_eq!(said(wrong), (400, true), "{wrong:?}");
        }
        assert_eq!(respond(b"GET /\xff HTTP/1.1", &page).0.status, Status::BadRequest);
    }
}
