//! The server side: a WebSocket route for an `axum` application that runs a node.
//!
//! The handshake begins with one text message from the browser client, the *greeting* `{"token": "…"}`. The server
//! responds with the *welcome* `{"cluster": "…", "node": "…"}`, which also has `"access": "read"` for a read-only
//! client. After that, each binary message is one message of the [protocol](crdt_sync::proto). To reject a client, the
//! server closes the socket with a code from 4400 to 4499 and a human-readable reason. After any other code, the client
//! reconnects.
//!
//! The code 4410 means that the client's copy belongs to a deleted document. If the greeting has the field `deletions`,
//! so does the welcome: a deletion mark in hexadecimal. The client sends the last mark that it received, or `""`.
//!
//! For a [named](Admitted::named) client, the welcome has the field `user`.
//!
//! If the greeting has `"channels": true`, so does the welcome, and the socket is then multiplexed. Channels carry
//! presence, fragmented messages and, with [`serve_many`], additional documents.

mod channels;
mod document;
mod race;
mod window;

use std::convert::Infallible;
use std::fmt;
use std::future::pending;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::ws::{CloseFrame, Message, Utf8Bytes, WebSocket, WebSocketUpgrade, close_code};
use axum::response::Response;
use crdt_sync::host::DeletionMark;
use crdt_sync::pipe::{PipeError, Presence};
use crdt_sync::proto::Fault;
use crdt_sync::{Checks, Node, Pipe, Replicated};
use futures_util::{SinkExt, StreamExt};
use serde::Deserialize;
use tokio::time::{interval, timeout};

/// The timeout for a client's first message.
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for a client to acknowledge a close frame.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The largest first message in bytes.
const MAX_GREETING: usize = 16 << 10;
/// The interval between pings. Browsers respond to them even in background tabs.
const PING_INTERVAL: Duration = Duration::from_secs(20);
/// A client that sends nothing for this long is disconnected.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum size of a client's message in bytes. The client's engine splits larger ones.
const MAX_MESSAGE: usize = 4 << 20;
/// The size of each socket's read buffer. It is small, because unauthenticated sockets have one too.
const READ_BUFFER: usize = 1 << 10;
/// The maximum length of a close frame's reason, in bytes.
const MAX_REASON: usize = 123;

/// A browser client that is authorised to open a document.
#[doc(alias = "client")]
pub struct Guest<T: Replicated> {
    /// The node of the document.
    pub node: Node<T>,
    /// The user's name, for status and logs. Other clients of the document see it with this client's presence.
    pub name: String,
    /// Whether the user may change the document.
    pub may_write: bool,
    /// A future that closes the link when it completes, for example because the user's permissions have changed. It is
    /// dropped with the link, so it can own a permit of the application's connection limit.
    pub until: Option<Until>,
}

/// An authorised client, and the validation checks for its changes, if any.
#[derive(Debug)]
pub struct Admitted<T: Replicated> {
    guest: Guest<T>,
    checks: Option<Checks<T>>,
    is_named: bool,
}

impl<T: Replicated> Admitted<T> {
    /// Sends the user's [name](Guest::name) to the client, so that the browser keeps a separate local copy per user. A
    /// user must then have the same name on every link. Without this call, a client identifies its user only by the
    /// `sub` claim of a JWT.
    #[must_use]
    pub fn named(self) -> Self {
        Self { is_named: true, ..self }
    }
}

impl<T: Replicated> Guest<T> {
    /// Makes the node [validate each change](Node::attach_checked) of this client, for [`serve_checked`] and
    /// [`serve_many`]. Without validation, a modified client with write permission can corrupt the document on all
    /// nodes.
    #[must_use]
    #[doc(alias = "validated")]
    pub fn checked(self, checks: Checks<T>) -> Admitted<T> {
        Admitted { guest: self, checks: Some(checks), is_named: false }
    }
}

impl<T: Replicated> From<Guest<T>> for Admitted<T> {
    fn from(guest: Guest<T>) -> Self {
        Self { guest, checks: None, is_named: false }
    }
}

/// A future whose result closes a link. With the code 1012, the client reconnects, and its presence is kept for three
/// seconds.
pub type Until = Pin<Box<dyn Future<Output = Refusal> + Send>>;

impl<T: Replicated> fmt::Debug for Guest<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut guest = f.debug_struct("Guest");
        guest.field("name", &self.name).field("may_write", &self.may_write).finish_non_exhaustive()
    }
}

/// A rejection: the reason why a client may not open a document. The client displays the text.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(alias = "rejection")]
pub struct Refusal {
    /// The close code, from 4400 to 4499. The codes mirror HTTP: 4401 for an invalid token, 4403 for a missing
    /// permission, 4404 for an unknown document.
    pub code: u16,
    /// The text for the user.
    pub reason: String,
}

impl Refusal {
    /// Creates a rejection with this close code and reason.
    pub fn new(code: u16, reason: impl Into<String>) -> Self {
        Self { code, reason: reason.into() }
    }

    /// Redirects a client to the server at `url`, such as `https://paris.example.org`. The npm package opens
    /// `/replicas/NAME` there, with the same token. The URL may have at most 90 bytes.
    #[must_use]
    #[doc(alias = "redirect")]
    pub fn moved(url: &str) -> Self {
        Self::new(4421, format!("open this document at {url}"))
    }
}

/// Accepts a WebSocket upgrade, and serves the document to the browser client.
///
/// `admit` receives the client's token, or an empty string, and decides whether the client may open the document. The
/// token is a secret, so use HTTPS.
///
/// An unauthenticated socket has ten seconds for its first message, and can buffer 4 MiB of it, so limit the number of
/// connections.
///
/// ```no_run
/// use axum::{Router, extract::WebSocketUpgrade, routing::get};
/// use crdt_core::Text;
/// use crdt_sync::Node;
/// use crdt_web::server::{Guest, Refusal, serve};
///
/// # fn route(node: Node<Text>) -> Router {
/// let route = get(move |upgrade: WebSocketUpgrade| async move {
///     serve(upgrade, async move |token| match token.as_str() {
///         "correct horse" => Ok(Guest { node, name: "alice".to_owned(), may_write: true, until: None }),
///         _ => Err(Refusal::new(4401, "the token is wrong")),
///     })
/// });
/// Router::new().route("/note", route)
/// # }
/// ```
pub fn serve<T, A, F>(upgrade: WebSocketUpgrade, admit: A) -> Response
where
    T: Replicated + 'static,
    A: FnOnce(String) -> F + Send + 'static,
    F: Future<Output = Result<Guest<T>, Refusal>> + Send,
{
    serve_checked(upgrade, async move |token| admit(token).await.map(Admitted::from))
}

/// Like [`serve`], for untrusted users. `admit` returns a [validated](Guest::checked) client.
///
/// ```no_run
/// use axum::{Router, extract::WebSocketUpgrade, routing::get};
/// use crdt_core::Json;
/// use crdt_sync::{Checks, Node};
/// use crdt_web::server::{Guest, Refusal, serve_checked};
///
/// # fn user_of(_: &str) -> Option<String> { None }
/// # fn route(node: Node<Json>) -> Router {
/// let route = get(move |upgrade: WebSocketUpgrade| async move {
///     serve_checked(upgrade, async move |token| {
///         let name = user_of(&token).ok_or_else(|| Refusal::new(4401, "the token is wrong"))?;
///         let checks = Checks::new().rule(|change, _| match change.bytes() {
///             ..=10_000 => Ok(()),
///             _ => Err("a change may have 10,000 bytes".into()),
///         });
///         Ok(Guest { node, name, may_write: true, until: None }.checked(checks))
///     })
/// });
/// Router::new().route("/board", route)
/// # }
/// ```
pub fn serve_checked<T, A, F>(upgrade: WebSocketUpgrade, admit: A) -> Response
where
    T: Replicated + 'static,
    A: FnOnce(String) -> F + Send + 'static,
    F: Future<Output = Result<Admitted<T>, Refusal>> + Send,
{
    with_limits(upgrade).on_upgrade(async move |socket| {
        serve_socket(socket, |greeting| admit(greeting.token), None).await;
    })
}

/// A client's request to open a document, for [`serve_many`].
#[non_exhaustive]
pub struct Admission {
    /// The name of the document.
    pub document: String,
    /// The client's token for this document, or an empty string.
    pub token: String,
    /// The client's `after` option. For the first document, the option is in the URL's query string instead.
    pub after: Option<String>,
    /// Whether this is the document in the socket's URL.
    pub is_first: bool,
}

impl fmt::Debug for Admission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admission").field("document", &self.document).finish_non_exhaustive()
    }
}

/// Like [`serve_checked`], but the client can open more documents on the same socket. To skip validation, convert a
/// `Guest` with `into`.
///
/// Documents share a socket if each URL ends with `/replicas/` and the document's name. `document` is the name in the
/// URL of this request. `admit` runs for each document, with the token for that document. Checks in a proxy or
/// middleware apply to the first document only. A socket has at most 16,384 documents.
pub fn serve_many<T, A, F>(upgrade: WebSocketUpgrade, document: String, admit: A) -> Response
where
    T: Replicated + 'static,
    A: Fn(Admission) -> F + Send + Sync + 'static,
    F: Future<Output = Result<Admitted<T>, Refusal>> + Send + 'static,
{
    with_limits(upgrade).on_upgrade(async move |socket| {
        let admit = Arc::new(admit);
        let admit_first = admit.clone();
        let admit_next = move |mut greeting: Greeting| -> PendingLink {
            let admit = admit.clone();
            let document = std::mem::take(&mut greeting.document);
            let after = greeting.after.take();
            let admit =
                move |Greeting { token, .. }| admit(Admission { document, token, after, is_first: false });
            Box::pin(open_link(greeting, admit))
        };
        let opener = Opener { first: document.clone(), admit: Box::new(admit_next) };
        let admit_first = move |Greeting { token, .. }| {
            admit_first(Admission { document, token, after: None, is_first: true })
        };
        serve_socket(socket, admit_first, Some(opener)).await;
    })
}

/// Accepts a WebSocket only to close it with a rejection, because a browser cannot read the status or body of a failed
/// upgrade.
#[doc(alias = "reject")]
pub fn refuse(upgrade: WebSocketUpgrade, refusal: Refusal) -> Response {
    let upgrade =
        upgrade.read_buffer_size(READ_BUFFER).max_message_size(MAX_GREETING).max_frame_size(MAX_GREETING);
    upgrade.on_upgrade(async move |socket| close(socket, refusal).await)
}

fn with_limits(upgrade: WebSocketUpgrade) -> WebSocketUpgrade {
    upgrade.read_buffer_size(READ_BUFFER).max_message_size(MAX_MESSAGE).max_frame_size(MAX_MESSAGE)
}

/// The client's handshake message for a document.
#[derive(Deserialize)]
struct Greeting {
    #[serde(default)]
    token: String,
    deletions: Option<String>,
    /// Whether the client supports channels.
    #[serde(default)]
    channels: bool,
    /// Whether the client can decompress messages, on all channels of the socket.
    #[serde(default)]
    deflate: bool,
    #[serde(default)]
    document: String,
    after: Option<String>,
}

/// A client's connection to one document.
struct Link {
    pipe: Pipe,
    presence: Presence,
    /// The response to the greeting.
    welcome: serde_json::Value,
    until: Until,
}

/// A link that is being authorised.
type PendingLink = Pin<Box<dyn Future<Output = Result<Link, Refusal>> + Send>>;

/// Authorises and opens additional documents on a socket.
struct Opener {
    /// The name of the first document.
    first: String,
    admit: Box<dyn Fn(Greeting) -> PendingLink + Send + Sync>,
}

/// Serves a socket from the handshake until it closes.
async fn serve_socket<T, F>(mut socket: WebSocket, admit: impl FnOnce(Greeting) -> F, opener: Option<Opener>)
where
    T: Replicated,
    F: Future<Output = Result<Admitted<T>, Refusal>>,
{
    let session = async {
        let greeting = receive_greeting(&mut socket).await?;
        let has_channels = greeting.channels;
        let deflates = greeting.deflate;
        // Box the future. Otherwise the task would keep its memory for the lifetime of the socket.
        let link = Box::pin(open_link(greeting, admit)).await?;
        let close_reason = match has_channels {
            true => channels::multiplex(link, opener, deflates, &mut socket).await,
            false => relay(link, &mut socket).await,
        };
        close_reason.map_or(Ok(()), Err)
    };
    if let Err(refusal) = session.await {
        close(socket, refusal).await;
    }
}

async fn close(mut socket: WebSocket, Refusal { code, reason }: Refusal) {
    let frame = CloseFrame { code, reason: truncate_reason(&reason) };
    let closed = async {
        socket.send(Message::Close(Some(frame))).await.ok()?;
        // Drain the socket. Unread data would reset the connection, and the client could lose the close reason.
        while socket.recv().await?.is_ok() {}
        Some(())
    };
    // Ignore failures, because the client may have disconnected already.
    let _ = timeout(CLOSE_TIMEOUT, closed).await;
}

async fn receive_greeting(socket: &mut WebSocket) -> Result<Greeting, Refusal> {
    let first = timeout(GREETING_TIMEOUT, socket.recv()).await;
    // Use a retryable code, because the network may just be slow. `npm/socket.js` matches this text.
    let first =
        first.map_err(|_| Refusal::new(close_code::AGAIN, "the first message did not arrive in time"))?;
    match &first {
        Some(Ok(Message::Text(text))) => parse_greeting(text.as_bytes()),
        _ => parse_greeting(&[]),
    }
}

fn parse_greeting(json: &[u8]) -> Result<Greeting, Refusal> {
    let greeting = if json.len() <= MAX_GREETING { serde_json::from_slice(json).ok() } else { None };
    greeting.ok_or_else(|| Refusal::new(4400, "the first message must be a JSON object with a token"))
}

/// Authorises the client through `admit`, and attaches it to the node.
async fn open_link<T, F>(greeting: Greeting, admit: impl FnOnce(Greeting) -> F) -> Result<Link, Refusal>
where
    T: Replicated,
    F: Future<Output = Result<Admitted<T>, Refusal>>,
{
    let last_mark = greeting.deletions.as_deref().map(parse_mark).transpose()?;
    let Admitted { guest: Guest { node, name, may_write, until }, checks, is_named } =
        admit(greeting).await?;
    let pipe = match checks {
        _ if !may_write => node.attach_reader(&name),
        Some(checks) => node.attach_checked(&name, &checks),
        None => node.attach(&name),
    };
    let pipe = pipe.map_err(|error| Refusal::new(close_code::RESTART, error.to_string()))?;
    let mut welcome = serde_json::json!({ "cluster": node.cluster(), "node": node.name() });
    if !may_write {
        welcome["access"] = "read".into();
    }
    if is_named {
        welcome["user"] = name.as_str().into();
    }
    if let Some(last_mark) = last_mark {
        let behind = || {
            Refusal::new(
                close_code::AGAIN,
                "this server has not yet received a deletion of the document; try again",
            )
        };
        welcome["deletions"] = format_mark(pipe.resume(last_mark).ok_or_else(behind)?).into();
    }
    let until = until.unwrap_or_else(|| Box::pin(pending()));
    Ok(Link { pipe, presence: node.presence(&name), welcome, until })
}

fn parse_mark(digits: &str) -> Result<DeletionMark, Refusal> {
    if digits.is_empty() {
        return Ok(DeletionMark::default());
    }
    match u128::from_str_radix(digits, 16).map(u128::to_be_bytes) {
        Ok([0, 0, 0, 0, bytes @ ..]) => Ok(DeletionMark::from_bytes(bytes)),
        _ => Err(Refusal::new(4400, "the field `deletions` must be copied from an earlier response")),
    }
}

fn format_mark(mark: DeletionMark) -> String {
    let number = mark.to_bytes().into_iter().fold(0, |number, byte| number << 8 | u128::from(byte));
    format!("{number:024x}")
}

/// Relays messages for a client without channels until either side closes the link. Returns the close reason, or `None`
/// if the client has disconnected.
async fn relay(Link { pipe, welcome, until, .. }: Link, socket: &mut WebSocket) -> Option<Refusal> {
    let (mut sender, mut receiver) = socket.split();
    let send = async {
        let mut pings = interval(PING_INTERVAL);
        let mut message = Message::Text(welcome.to_string().into());
        loop {
            sender.send(message).await.map_err(|_| None)?;
            message = tokio::select! {
                message = pipe.next() => Message::Binary(message.map_err(to_close_reason)?.into()),
                _ = pings.tick() => Message::Ping(Bytes::new()),
            };
        }
    };
    let receive = async {
        while let Ok(Some(Ok(message))) = timeout(IDLE_TIMEOUT, receiver.next()).await {
            match message {
                Message::Binary(message) => pipe.take(&message).await.map_err(to_close_reason)?,
                Message::Close(_) => break,
                _ => {}
            }
        }
        Err(None)
    };
    let result: Result<Infallible, Option<Refusal>> = tokio::select! {
        result = send => result,
        result = receive => result,
        refusal = until => Err(Some(refusal)),
    };
    result.err().flatten()
}

/// Maps a pipe error to a close code and reason.
fn to_close_reason(error: PipeError) -> Option<Refusal> {
    let code = match &error {
        PipeError::Refused(error) if error.fault() != Fault::Circumstance => 4409,
        PipeError::Refused(_) => close_code::AGAIN,
        PipeError::Deleted => 4410,
        _ => close_code::RESTART,
    };
    Some(Refusal::new(code, error.to_string()))
}

/// Truncates `reason` at a character boundary, so that it fits into a close frame.
fn truncate_reason(reason: &str) -> Utf8Bytes {
    let fits = |end: &usize| reason.is_char_boundary(*end);
    let end = (0..=reason.len().min(MAX_REASON)).rev().find(fits).unwrap_or(0);
    reason[..end].into()
}
