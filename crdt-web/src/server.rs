//! The server's side: a WebSocket route for an `axum` application that runs a node.
//!
//! The page sends one text message `{"token": "…"}`. The server answers with `{"cluster": "…", "node": "…"}`. After
//! that, each binary message is one message of the [protocol](crdt_sync::proto). A refusal closes the socket with a
//! code from 4400 to 4499 and a text for people. With any other code, the page connects again.
//!
//! The code 4410 says that the page's copy belongs to a deleted document. If the first message has the field `deletions`,
//! the answer has it too: a [`DeletionMark`] in hexadecimal digits. The page sends the last one that it got, or `""`.

use std::convert::Infallible;
use std::fmt;
use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::ws::{CloseFrame, Message, Utf8Bytes, WebSocket, WebSocketUpgrade, close_code};
use axum::response::Response;
use crdt_sync::proto::Fault;
use crdt_sync::{DeletionMark, Node, Pipe, PipeError, Replicated};
use futures_util::{SinkExt, StreamExt};
use serde::Deserialize;
use tokio::time::{interval, timeout};

/// The time for the first message of a page.
const GREETING: Duration = Duration::from_secs(10);
/// The largest first message in bytes.
const MAX_GREETING: usize = 16 << 10;
/// The interval between two pings. Browsers answer them also for pages in the background.
const PING: Duration = Duration::from_secs(20);
/// A page that sends nothing for this time is gone.
const SILENCE: Duration = Duration::from_secs(60);
/// The largest message of a page in bytes. The engine of a page splits larger ones.
const MAX_MESSAGE: usize = 4 << 20;
/// The bytes that a socket reads at once. Each socket has a buffer of this size, also before its token.
const READ_BUFFER: usize = 4 << 10;
/// The space for the text of a close frame, in bytes.
const MAX_REASON: usize = 123;

/// A page that may open a document.
pub struct Guest<T: Replicated> {
    /// The node of the document.
    pub node: Node<T>,
    /// The name of the user, for status and logs.
    pub name: String,
    /// Whether the user may change the document.
    pub may_write: bool,
    /// Ends the link when the application wants that, for example because the user has other rights. It is dropped
    /// with the link, so it can own a permit of the application's limit for connections.
    pub until: Option<Until>,
}

/// Ends a link with this refusal. With the code 1012, the page connects again.
pub type Until = Pin<Box<dyn Future<Output = Refusal> + Send>>;

impl<T: Replicated> fmt::Debug for Guest<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut guest = f.debug_struct("Guest");
        guest.field("name", &self.name).field("may_write", &self.may_write).finish_non_exhaustive()
    }
}

/// The reason why a page may not open a document. The page shows the text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The close code, from 4400 to 4499. The codes follow those of HTTP: 4401 for a wrong token, 4403 for a missing
    /// right, 4404 for an unknown document.
    pub code: u16,
    /// The text for the user.
    pub reason: String,
}

impl Refusal {
    /// Returns the refusal with this code and text.
    pub fn new(code: u16, reason: impl Into<String>) -> Self {
        Self { code, reason: reason.into() }
    }
}

/// Answers a request for a WebSocket, and serves the document to the page.
///
/// `admit` receives the token of the page, or an empty string. It decides whether the page may open the document. The
/// token is a secret, so use HTTPS.
///
/// A socket has ten seconds for its first message, and can buffer 4 MiB of it. Limit the number of connections.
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
    let upgrade = upgrade.read_buffer_size(READ_BUFFER);
    upgrade.max_message_size(MAX_MESSAGE).max_frame_size(MAX_MESSAGE).on_upgrade(async move |mut socket| {
        let ended = match admitted(&mut socket, admit).await {
            Ok((pipe, welcome, until)) => exchange(&pipe, welcome, until, &mut socket).await,
            Err(refusal) => Some(refusal),
        };
        if let Some(Refusal { code, reason }) = ended {
            let frame = CloseFrame { code, reason: shortened(&reason) };
            // The page may be gone.
            let _ = timeout(GREETING, socket.send(Message::Close(Some(frame)))).await;
        }
    })
}

/// Returns the link to the node, the answer to the page, and the end that the application sets.
async fn admitted<T, A, F>(socket: &mut WebSocket, admit: A) -> Result<(Pipe, String, Until), Refusal>
where
    T: Replicated,
    A: FnOnce(String) -> F,
    F: Future<Output = Result<Guest<T>, Refusal>>,
{
    #[derive(Deserialize)]
    struct Greeting {
        #[serde(default)]
        token: String,
        deletions: Option<String>,
    }

    let first = timeout(GREETING, socket.recv()).await;
    // A slow network is no reason to give up, so the page connects again.
    let first =
        first.map_err(|_| Refusal::new(close_code::AGAIN, "the first message did not arrive in time"))?;
    let greeting = match &first {
        Some(Ok(Message::Text(text))) if text.len() <= MAX_GREETING => serde_json::from_str(text).ok(),
        _ => None,
    };
    let Greeting { token, deletions } =
        greeting.ok_or_else(|| Refusal::new(4400, "the first message must be a JSON object with a token"))?;
    let last = deletions.as_deref().map(read_mark).transpose()?;
    let Guest { node, name, may_write, until } = admit(token).await?;
    let pipe = if may_write { node.attach(&name) } else { node.attach_reader(&name) };
    let pipe = pipe.map_err(|error| Refusal::new(close_code::RESTART, error.to_string()))?;
    let mut welcome = serde_json::json!({ "cluster": node.cluster(), "node": node.name() });
    if let Some(last) = last {
        let behind =
            || Refusal::new(close_code::AGAIN, "this server lacks a deletion of the document so far");
        welcome["deletions"] = write_mark(pipe.resume(last).ok_or_else(behind)?).into();
    }
    Ok((pipe, welcome.to_string(), until.unwrap_or_else(|| Box::pin(pending()))))
}

fn read_mark(digits: &str) -> Result<DeletionMark, Refusal> {
    if digits.is_empty() {
        return Ok(DeletionMark::default());
    }
    match u128::from_str_radix(digits, 16).map(u128::to_be_bytes) {
        Ok([0, 0, 0, 0, bytes @ ..]) => Ok(DeletionMark::from_bytes(bytes)),
        _ => Err(Refusal::new(4400, "the field `deletions` must be that of an earlier answer")),
    }
}

fn write_mark(mark: DeletionMark) -> String {
    let number = mark.to_bytes().into_iter().fold(0, |number, byte| number << 8 | u128::from(byte));
    format!("{number:024x}")
}

/// Moves messages until one side ends the link. Returns the reason, unless the page is gone.
async fn exchange(pipe: &Pipe, welcome: String, until: Until, socket: &mut WebSocket) -> Option<Refusal> {
    let (mut sender, mut receiver) = socket.split();
    let send = async {
        let mut pings = interval(PING);
        let mut message = Message::Text(welcome.into());
        loop {
            sender.send(message).await.map_err(|_| None)?;
            message = tokio::select! {
                message = pipe.next() => Message::Binary(message.map_err(ended)?.into()),
                _ = pings.tick() => Message::Ping(Bytes::new()),
            };
        }
    };
    let receive = async {
        while let Ok(Some(Ok(message))) = timeout(SILENCE, receiver.next()).await {
            match message {
                Message::Binary(message) => pipe.take(&message).await.map_err(ended)?,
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

/// Returns the close code and text for the end of a pipe.
fn ended(error: PipeError) -> Option<Refusal> {
    let code = match &error {
        PipeError::Refused(error) if error.fault() != Fault::Circumstance => 4409,
        PipeError::Refused(_) => close_code::AGAIN,
        PipeError::Deleted => 4410,
        _ => close_code::RESTART,
    };
    Some(Refusal::new(code, error.to_string()))
}

/// Returns the text, or as much of it as fits into a close frame.
fn shortened(reason: &str) -> Utf8Bytes {
    let fits = |end: &usize| reason.is_char_boundary(*end);
    let end = (0..=reason.len().min(MAX_REASON)).rev().find(fits).unwrap_or(0);
    reason[..end].into()
}
