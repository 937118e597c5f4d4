//! Multiplexes documents over one socket, with a channel for each. The client side is `npm/socket.js`.
//!
//! After the welcome, each message is binary and begins with a LEB128 number. Its two low bits are the [`Kind`], and
//! the others are the channel. The document in the URL has channel 0. The client opens another channel by sending a
//! greeting with the field `document`, under a higher channel number than all before. It does so only if the welcome
//! has this field.
//!
//! | control message | sender | meaning |
//! |---|---|---|
//! | `{"cluster", "node", "deletions"}` | server | the welcome of an additional document |
//! | `{"close": code, "reason"}` | both | closes the channel, with the same codes as a socket |
//! | `{"presence": text or null}` | client | the client's presence |
//! | `{"other": id, "user", "presence": text or null}` | server | another client's presence |
//! | `{"problem": text}` | server | the last presence value was rejected |
//! | `{"deflated": length}` | server | the next protocol message is in the zlib format, and inflates to this length |
//!
//! The server compresses only if the socket's first greeting has `"deflate": true`, and only messages of up to 4 MiB.
//!
//! Both sides ignore unknown control messages, and messages for a closed channel. The server closes a socket that has
//! had no channel for two seconds. A client probes an idle server's liveness with an invalid greeting, so that
//! rejection must close only its channel.

use std::collections::HashMap;
use std::future::{pending, ready};
use std::io::Write;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::ws::{Message, WebSocket, close_code};
use flate2::Compression;
use flate2::write::ZlibEncoder;
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt, StreamExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep, timeout};

use super::race::race;
use super::window::Window;
use super::{
    CLOSE_TIMEOUT, IDLE_TIMEOUT, Link, MAX_MESSAGE, Opener, PING_INTERVAL, PendingLink, Refusal, document,
    parse_greeting,
};

/// The maximum size of one fragment of a protocol message.
pub(super) const FRAGMENT_BYTES: usize = 8 << 10;
/// Smaller messages are not worth the cost of setting up a compressor.
const MIN_DEFLATE_BYTES: usize = 2 << 10;
/// A side sends an ack after receiving this many bytes.
const ACK_THRESHOLD: usize = 8 << 10;
/// The limit on incomplete and queued incoming messages, across all documents of a socket.
const INBOX_BYTES: usize = 16 << 20;
/// The capacity of each document's queue of incoming messages.
const INBOX_MESSAGES: usize = 16;
const MAX_CHANNELS: usize = 16_384;
/// The minimum interval between progress notifications.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The kind of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A whole protocol message, or its last fragment.
    Last = 0,
    /// A fragment that is not the last one.
    Fragment = 1,
    /// A JSON object.
    Control = 2,
    /// A flow-control ack. The channel field holds the number of acknowledged bytes.
    Ack = 3,
}

/// A message from the client for one document.
pub(super) struct Received {
    pub(super) kind: Kind,
    pub(super) body: Bytes,
    /// Its share of [`INBOX_BYTES`].
    pub(super) permit: OwnedSemaphorePermit,
}

/// Sends the messages of one document. Fragments of different documents are interleaved, which avoids head-of-line
/// blocking.
pub(super) struct Outbox {
    channel: u64,
    deflates: bool,
    messages: mpsc::Sender<Vec<u8>>,
    progress: watch::Receiver<Duration>,
}

impl Outbox {
    /// Subscribes to notifications that the socket has transferred fragments in either direction.
    pub(super) fn progress(&self) -> watch::Receiver<Duration> {
        self.progress.clone()
    }

    /// Sends a protocol message in fragments, compressed if that is enabled and worthwhile.
    pub(super) async fn send_data(&self, message: &[u8]) {
        let deflated = if self.deflates { deflate(message) } else { None };
        if deflated.is_some() {
            self.control(&serde_json::json!({ "deflated": message.len() })).await;
        }
        let mut fragments = deflated.as_deref().unwrap_or(message).chunks(FRAGMENT_BYTES).peekable();
        while let Some(fragment) = fragments.next() {
            self.send(if fragments.peek().is_some() { Kind::Fragment } else { Kind::Last }, fragment).await;
        }
    }

    pub(super) async fn control(&self, message: &serde_json::Value) {
        self.send(Kind::Control, message.to_string().as_bytes()).await;
    }

    async fn send(&self, kind: Kind, body: &[u8]) {
        // Ignore a closed socket, so that the document still processes the messages that have already arrived.
        let _ = self.messages.send(encode(self.channel, kind, body)).await;
    }
}

/// The flow-control state for both directions. A change wakes the writer only if the writer may have work to do.
#[derive(Default)]
struct Flow {
    window: Window,
    /// The received bytes that are not yet acknowledged.
    received: usize,
}

/// The documents of a socket.
struct Channels {
    opener: Option<Opener>,
    deflates: bool,
    inboxes: HashMap<u64, mpsc::Sender<Received>>,
    /// Each task returns its channel.
    tasks: JoinSet<u64>,
    /// The highest channel number opened so far.
    last_channel: u64,
    /// The unused part of `INBOX_BYTES`.
    inbox_budget: Arc<Semaphore>,
    /// The age of the socket at its last progress notification.
    progress: watch::Sender<Duration>,
    messages: mpsc::Sender<Vec<u8>>,
}

/// Sends the welcome, and serves documents until the last one closes. Returns the close reason, or `None` if the client
/// has disconnected.
pub(super) async fn multiplex(
    mut first: Link,
    opener: Option<Opener>,
    deflates: bool,
    socket: &mut WebSocket,
) -> Option<Refusal> {
    let mut welcome = first.welcome.take();
    welcome["channels"] = true.into();
    if let Some(opener) = &opener {
        welcome["document"] = opener.first.as_str().into();
    }
    socket.send(Message::Text(welcome.to_string().into())).await.ok()?;

    let (messages, outgoing) = mpsc::channel(1);
    let inbox_budget = Arc::new(Semaphore::new(INBOX_BYTES));
    let mut channels = Channels {
        opener,
        deflates,
        inboxes: HashMap::new(),
        tasks: JoinSet::new(),
        last_channel: 0,
        inbox_budget,
        progress: watch::Sender::default(),
        messages,
    };
    channels.open(0, Box::pin(ready(Ok(first))));
    let flow = watch::Sender::new(Flow::default());
    let (sender, receiver) = socket.split();
    let write = async {
        write(sender, outgoing, &flow).await;
        // Keep reading after a write error, because the client's last messages can still arrive.
        pending().await
    };
    let close_reason = race([Box::pin(channels.read(receiver, &flow)), Box::pin(write)]).await;
    channels.inboxes.clear();
    while channels.tasks.join_next().await.is_some() {}
    close_reason
}

/// Sends messages until the socket fails.
async fn write(
    mut sender: SplitSink<&mut WebSocket, Message>,
    mut outgoing: mpsc::Receiver<Vec<u8>>,
    flow: &watch::Sender<Flow>,
) -> Option<()> {
    let mut pings = interval(PING_INTERVAL);
    pings.reset();
    let mut changed = flow.subscribe();
    let take_ack = || {
        let mut bytes = 0;
        flow.send_modify(|flow| bytes = std::mem::take(&mut flow.received));
        Message::Binary(encode(bytes as u64, Kind::Ack, &[]).into())
    };
    loop {
        let (is_open, received) = {
            let flow = changed.borrow_and_update();
            (flow.window.is_open(), flow.received)
        };
        if received >= ACK_THRESHOLD {
            sender.send(take_ack()).await.ok()?;
        }
        tokio::select! {
            message = outgoing.recv(), if is_open => {
                let message = message?;
                flow.send_if_modified(|flow| {
                    flow.window.on_sent(message.len());
                    false
                });
                sender.send(Message::Binary(message.into())).await.ok()?;
            }
            _ = changed.changed() => {}
            _ = pings.tick() => {
                // JavaScript cannot observe pings, so also send an ack as a heartbeat.
                sender.feed(take_ack()).await.ok()?;
                sender.send(Message::Ping(Bytes::new())).await.ok()?;
            }
        }
    }
}

impl Channels {
    /// Dispatches incoming messages to their documents. Returns the close reason, or `None` if the client has
    /// disconnected.
    async fn read(
        &mut self,
        mut receiver: SplitStream<&mut WebSocket>,
        flow: &watch::Sender<Flow>,
    ) -> Option<Refusal> {
        #[expect(clippy::disallowed_methods, reason = "the window follows the speed of a real socket")]
        let opened_at = Instant::now();
        let mut idle = pin!(sleep(CLOSE_TIMEOUT));
        loop {
            let message = tokio::select! {
                message = timeout(IDLE_TIMEOUT, receiver.next()) => message.ok()??.ok()?,
                Some(ended) = self.tasks.join_next() => {
                    self.inboxes.remove(&ended.ok()?);
                    idle.set(sleep(CLOSE_TIMEOUT));
                    continue;
                }
                () = &mut idle, if self.tasks.is_empty() => {
                    return Some(Refusal::new(close_code::NORMAL, "idle timeout: the socket has no document open"));
                }
            };
            let message = match message {
                Message::Binary(message) => message,
                Message::Close(_) => return None,
                _ => continue,
            };
            let Some((number, kind, body)) = decode(&message) else {
                return Some(Refusal::new(4400, "a message must begin with its channel number"));
            };
            let age = opened_at.elapsed();
            if matches!(kind, Kind::Ack | Kind::Fragment)
                && age >= *self.progress.borrow() + PROGRESS_INTERVAL
            {
                self.progress.send_replace(age);
            }
            if kind == Kind::Ack {
                let bytes = usize::try_from(number).unwrap_or(usize::MAX);
                flow.send_modify(|flow| flow.window.on_ack(bytes, age));
                continue;
            }
            flow.send_if_modified(|flow| {
                flow.received += message.len();
                flow.received >= ACK_THRESHOLD
            });
            if let Err(refusal) = self.dispatch(number, kind, body).await {
                return Some(refusal);
            }
        }
    }

    /// Opens a channel, or delivers a message to it. Applies backpressure while the document is busy.
    async fn dispatch(&mut self, channel: u64, kind: Kind, body: Bytes) -> Result<(), Refusal> {
        if channel > self.last_channel && kind == Kind::Control {
            self.last_channel = channel;
            let opener = self.opener.as_ref().ok_or_else(|| {
                Refusal::new(4400, "this socket serves only one document; open another socket")
            })?;
            if self.tasks.len() >= 2 * MAX_CHANNELS {
                return Err(Refusal::new(
                    4429,
                    "the client keeps opening documents without reading the rejections",
                ));
            }
            let greeting = match self.tasks.len() < MAX_CHANNELS {
                true => parse_greeting(&body),
                false => Err(Refusal::new(
                    4429,
                    format!("a browser client can open at most {MAX_CHANNELS} documents per host"),
                )),
            };
            let opening =
                greeting.map_or_else(|refusal| Box::pin(ready(Err(refusal))) as PendingLink, &opener.admit);
            self.open(channel, opening);
            return Ok(());
        }
        let Some(inbox) = self.inboxes.get(&channel) else { return Ok(()) };
        let delivery = async {
            let bytes = u32::try_from(body.len()).ok()?;
            let permit = self.inbox_budget.clone().acquire_many_owned(bytes).await.ok()?;
            inbox.send(Received { kind, body, permit }).await.ok()
        };
        let overloaded = |_| Refusal::new(4400, "the client has too many incomplete messages");
        timeout(IDLE_TIMEOUT, delivery).await.map(drop).map_err(overloaded)
    }

    fn open(&mut self, channel: u64, opening: PendingLink) {
        let (inbox, received) = mpsc::channel(INBOX_MESSAGES);
        let outbox = Outbox {
            channel,
            deflates: self.deflates,
            messages: self.messages.clone(),
            progress: self.progress.subscribe(),
        };
        self.inboxes.insert(channel, inbox);
        self.tasks.spawn(async move {
            document::serve(opening, received, outbox).await;
            channel
        });
    }
}

/// Compresses a large message. Returns `None` unless that saves at least an eighth.
fn deflate(message: &[u8]) -> Option<Vec<u8>> {
    if !(MIN_DEFLATE_BYTES..=MAX_MESSAGE).contains(&message.len()) {
        return None;
    }
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(message).ok()?;
    encoder.finish().ok().filter(|deflated| deflated.len() <= message.len() / 8 * 7)
}

fn encode(channel: u64, kind: Kind, body: &[u8]) -> Vec<u8> {
    let mut message = Vec::with_capacity(body.len() + 4);
    let mut number = channel << 2 | kind as u64;
    while number >= 0x80 {
        message.push(number as u8 | 0x80);
        number >>= 7;
    }
    message.push(number as u8);
    message.extend_from_slice(body);
    message
}

fn decode(message: &Bytes) -> Option<(u64, Kind, Bytes)> {
    let last = message.iter().take(7).position(|byte| *byte < 0x80)?;
    let number = message[..=last].iter().rev().fold(0, |number, byte| number << 7 | u64::from(byte & 0x7f));
    let kind = [Kind::Last, Kind::Fragment, Kind::Control, Kind::Ack][number as usize % 4];
    Some((number >> 2, kind, message.slice(last + 1..)))
}
