//! A WebSocket of either protocol.

use std::collections::{HashMap, HashSet};
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::response::Response;
use crdt_web::server::Refusal;
use futures_util::{FutureExt, SinkExt};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, sleep_until, timeout};

use super::admission::RoomAccess;
use super::admission_queue::{AdmissionQueue, AdmissionResult};
use super::inbox::Inbox;
use super::messages::{self, Incoming};
use super::outbox::{Event, Events, Outbox};
use super::rooms::{Rooms, close_reason};
use super::session::{Download, Session};
use super::update::bytes::{Error, Reader};
use crate::http::limits::connection::Allowance;
use crate::http::limits::followers::SocketSlots;
use crate::http::limits::heavy;
use crate::http::limits::memory::Reservation;
use crate::http::routes::replica::{PRE_AUTH_BYTES, sign_in};
use crate::pace;

const TICK: Duration = Duration::from_secs(5);
/// Clients ignore pings, and close a socket after 30 seconds without a message.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// A client that is idle for this long gets a ping.
const PING_AFTER: Duration = Duration::from_secs(20);
/// A client that is idle for this long is disconnected.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a socket may stay open without an admitted document.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for the state vector of an out-of-sync document. A new provider sends it right after its token.
const RESYNC_TIMEOUT: Duration = Duration::from_secs(1);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of documents per socket, including rejected ones.
const MAX_DOCUMENTS: usize = 16_384;
/// The maximum length of a document name with its session id.
const MAX_ADDRESS_BYTES: usize = 512;
/// The maximum length of the reason in a close frame.
const MAX_REASON_BYTES: usize = 123;
const READ_BUFFER_BYTES: usize = 1 << 10;
const TOO_LONG: &str = "nothing was written: the message exceeds --max-yjs-bytes";

/// The close frame to send, or `None` if the client has disconnected.
type Disconnect = Option<Refusal>;

/// The settings from a socket's upgrade request.
pub(super) struct SocketOptions {
    /// The document of y-websocket. Hocuspocus names one in each message.
    pub(super) name: Option<String>,
    pub(super) token: String,
    pub(super) download: Download,
    pub(super) allowance: Option<Allowance>,
}

struct Socket {
    stream: WebSocket,
    rooms: Arc<Rooms>,
    options: SocketOptions,
    slots: Arc<SocketSlots>,
    admissions: AdmissionQueue,
    inbox: Inbox,
    /// Whether any document has been admitted. Until then, the client may send only a few kilobytes.
    is_admitted: bool,
    outbox: Outbox,
    events: Events,
    /// The sessions by address. A rejected document has `None` until its next token.
    sessions: HashMap<Bytes, Option<Session>>,
    /// The documents whose clients may not know that the host has dropped messages. Unless they sync by `resync_at`,
    /// the socket closes, because only a reconnect makes Hocuspocus sync and recount its unacknowledged changes.
    out_of_sync: HashSet<Bytes>,
    resync_at: Instant,
    sent_at: Instant,
    /// The time since the client's last message, counted in ticks, minus a credit for bytes received since. A long
    /// download counts as one tick.
    idle_time: Duration,
    /// When the socket last had an admitted document.
    used_at: Instant,
}

pub(super) fn serve(upgrade: WebSocketUpgrade, rooms: Arc<Rooms>, options: SocketOptions) -> Response {
    if let Some(allowance) = &options.allowance {
        allowance.limit(PRE_AUTH_BYTES);
    }
    let max_bytes = rooms.app.options.max_yjs_bytes().saturating_add(1 << 20);
    let upgrade =
        upgrade.read_buffer_size(READ_BUFFER_BYTES).max_message_size(max_bytes).max_frame_size(max_bytes);
    upgrade.on_upgrade(async move |stream| {
        // Concurrent writes on several hosts can leave a document above its limit.
        let (outbox, events) =
            Outbox::new(rooms.app.options.config.max_update_bytes.saturating_mul(4).max(max_bytes));
        let (slots, admissions, inbox, is_admitted, sessions, out_of_sync, idle_time) = Default::default();
        let [resync_at, sent_at, used_at] = [Instant::now(); 3];
        let mut socket = Socket {
            stream,
            rooms,
            options,
            slots,
            admissions,
            inbox,
            is_admitted,
            outbox,
            events,
            sessions,
            out_of_sync,
            resync_at,
            sent_at,
            idle_time,
            used_at,
        };
        let Err(end) = socket.run().await;
        socket.sessions.clear();
        if let Some(refusal) = end {
            socket.rooms.metrics.rejections.increment(u64::from(refusal.code != close_code::RESTART));
            // The client may be gone.
            let _ = timeout(CLOSE_TIMEOUT, close(socket.stream, refusal)).await;
        }
    })
}

impl Socket {
    async fn run(&mut self) -> Result<Infallible, Disconnect> {
        if let Some(name) = self.options.name.clone() {
            self.begin_admission(&[], &name, "", None);
        }
        let app = self.rooms.app.clone();
        let mut stopped = pin!(app.stopped());
        let mut ticks = interval_at(Instant::now() + TICK, TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Defer a read error or the end of the stream until all earlier messages are handled.
        let mut read_result = Ok(());
        loop {
            let mut memory = None;
            if let Some(message) = self.next_inbox().pop() {
                memory = self.dispatch(&message).await?;
            } else {
                std::mem::replace(&mut read_result, Ok(()))?;
                let is_admitting = !self.admissions.is_empty();
                let may_read = !is_admitting || self.is_admitted && self.admissions.has_capacity();
                tokio::select! {
                    message = self.stream.recv(), if may_read => read_result = self.receive(message),
                    verdict = self.admissions.next_result(), if is_admitting => self.end_admission(verdict.ok_or(None)?)?,
                    Some((address, event)) = self.events.recv() => self.deliver(address, event).await?,
                    _ = ticks.tick() => self.tick().await?,
                    () = sleep_until(self.resync_at), if !is_admitting && !self.out_of_sync.is_empty() => {
                        return Err(Some(Refusal::new(close_code::RESTART, "a document is out of sync; reconnect")));
                    }
                    () = &mut stopped => return Err(Some(Refusal::new(close_code::RESTART, "the host is shutting down"))),
                }
            }
            if read_result.is_err() {
                continue;
            }
            // Flush the responses before handling the next message, so that they cannot pile up.
            for _ in 0..self.events.len() {
                let Ok((address, event)) = self.events.try_recv() else { break };
                self.deliver(address, event).await?;
            }
            self.stream.flush().await.map_err(|_| None)?;
            drop(memory);
        }
    }

    /// Puts a message into the inbox, with those that have arrived behind it.
    fn receive(&mut self, mut message: Option<Result<Message, axum::Error>>) -> Result<(), Disconnect> {
        self.idle_time = Duration::ZERO;
        loop {
            match message.ok_or(None)?.map_err(|error| self.on_read_error(error))? {
                Message::Binary(bytes) => self.inbox.push_back(bytes),
                Message::Text(_) => {
                    return Err(Some(invalid(Error::Invalid("expected a binary message, but got text"))));
                }
                // The next read completes the close handshake, and ends the stream.
                Message::Close(_) => {}
                _ => return Ok(()),
            }
            if !self.is_admitted || !self.inbox.has_capacity() {
                return Ok(());
            }
            let Some(next) = self.stream.recv().now_or_never() else { return Ok(()) };
            message = next;
        }
    }

    /// Returns the messages to handle next.
    fn next_inbox(&mut self) -> &mut Inbox {
        if self.admissions.released.bytes() > 0 { &mut self.admissions.released } else { &mut self.inbox }
    }

    fn on_read_error(&self, error: axum::Error) -> Disconnect {
        let is_large = matches!(error.into_inner().downcast_ref(), Some(tungstenite::Error::Capacity(_)));
        // After a code below 4400, y-websocket would send the message again and again.
        let code = if self.options.name.is_some() { 4413 } else { close_code::SIZE };
        is_large.then(|| Refusal::new(code, TOO_LONG))
    }

    async fn dispatch(&mut self, bytes: &[u8]) -> Result<Option<Reservation>, Disconnect> {
        let mut reader = Reader(bytes);
        let name = if self.options.name.is_some() { "" } else { reader.string().map_err(invalid)? };
        let address = &bytes[..bytes.len() - reader.0.len()];
        if address.len() > MAX_ADDRESS_BYTES
            || self.sessions.len().max(self.out_of_sync.len()) > MAX_DOCUMENTS
        {
            return Err(Some(Refusal::new(
                4400,
                "a document name is too long, or the socket has too many documents",
            )));
        }
        if self.admissions.try_buffer(address, bytes) {
            return Ok(None);
        }
        // A zero byte begins the id of a session.
        match self.handle(address, name.split('\0').next().unwrap_or(name), bytes).await {
            Ok(memory) => Ok(memory),
            Err(refusal) => self.reject(address, refusal).map(|()| None),
        }
    }

    async fn handle(
        &mut self,
        address: &[u8],
        name: &str,
        bytes: &[u8],
    ) -> Result<Option<Reservation>, Refusal> {
        let body = Reader(&bytes[address.len()..]);
        let message = heavy::run(body.0.len() > heavy::BYTES, || Incoming::read(body)).map_err(invalid)?;
        match message {
            _ if address.is_empty() => {}
            Incoming::Token(token) if token.len() > PRE_AUTH_BYTES => {
                return Err(Refusal::new(4401, "the token is too long"));
            }
            Incoming::Token(token) => self.begin_admission(address, name, token, None),
            // Version 2 sends no token if it has none.
            Incoming::Vector(_) if !self.sessions.contains_key(address) => {
                self.begin_admission(address, name, "", Some(bytes));
            }
            Incoming::Vector(_) => _ = self.out_of_sync.remove(address),
            // An old provider's leave message can arrive after its successor has joined. The successor then responds to
            // the host's vector without having a session.
            Incoming::Update(_, true) if self.is_admitted && !self.sessions.contains_key(address) => {
                self.expect_vector(address);
            }
            Incoming::Leave => {
                self.sessions.remove(address);
                self.out_of_sync.remove(address);
            }
            _ => {}
        }
        let can_coalesce = matches!(message, Incoming::Update(_, false))
            && matches!(self.sessions.get(address), Some(Some(session)) if session.may_write);
        let queued = if can_coalesce { self.next_inbox().take_updates(address) } else { Vec::new() };
        let Some(Some(session)) = self.sessions.get_mut(address) else { return Ok(None) };
        session.handle(message, &queued).await.map(Some)
    }

    /// Starts the admission of a document. An empty `token` falls back to that of the upgrade request.
    fn begin_admission(&mut self, address: &[u8], name: &str, token: &str, first: Option<&[u8]>) {
        let rooms = self.rooms.clone();
        let slots = self.slots.clone();
        let is_additional = self.is_admitted;
        let token = if token.is_empty() { &self.options.token } else { token };
        let name = name.to_owned();
        let token = token.to_owned();
        // After 4401, y-websocket would stay offline with a renewed token.
        let expired_code = if address.is_empty() { close_code::RESTART } else { 4401 };
        let check = async move {
            let user = sign_in(&rooms.app, &token, expired_code).await?;
            RoomAccess::check(&rooms, &slots, &name, user, is_additional).await
        };
        self.admissions.start_check(address, first, check);
    }

    fn end_admission(
        &mut self,
        AdmissionResult { address, expects_response, access }: AdmissionResult,
    ) -> Result<(), Disconnect> {
        let access = match access {
            Ok(access) => access,
            Err(refusal) => return self.reject(&address, refusal),
        };
        let outbox = self.outbox.with_address(&address);
        let may_write = access.may_write;
        if expects_response {
            outbox.send(messages::admitted(may_write));
        }
        let has_more_rights = if let Some(Some(session)) = self.sessions.get_mut(&address) {
            let could_write = session.may_write;
            session.renew(access);
            may_write && !could_write
        } else {
            let session = Session::new(access, outbox, self.options.download)?;
            self.sessions.insert(address.clone(), Some(session)).is_some()
        };
        if has_more_rights {
            self.expect_vector(&address);
        }
        self.is_admitted = true;
        if let Some(allowance) = &self.options.allowance {
            allowance.remove_limit();
        }
        Ok(())
    }

    fn expect_vector(&mut self, address: &[u8]) {
        self.out_of_sync.insert(Bytes::copy_from_slice(address));
        self.resync_at = Instant::now() + RESYNC_TIMEOUT;
    }

    /// Rejects one Hocuspocus document. With y-websocket or a retryable code, closes the whole socket instead.
    fn reject(&mut self, address: &[u8], refusal: Refusal) -> Result<(), Disconnect> {
        if address.is_empty() || refusal.code < 4400 {
            return Err(Some(refusal));
        }
        self.rooms.metrics.rejections.increment(1);
        let outbox = self.outbox.with_address(address);
        outbox.send(messages::rejected(&refusal));
        self.sessions.insert(outbox.address, None);
        self.out_of_sync.remove(address);
        Ok(())
    }

    async fn deliver(&mut self, address: Bytes, event: Event) -> Result<(), Disconnect> {
        match event {
            Event::End(refusal) => self.reject(&address, refusal),
            Event::Send(body, _permit) => {
                let is_long = pace::time_for(body.len()) > IDLE_TIMEOUT;
                let message = if address.is_empty() { body } else { [address, body].concat().into() };
                self.stream.feed(Message::Binary(message)).await.map_err(|_| None)?;
                // Ping now: a proxy can buffer minutes of a download, and a later ping would queue behind all of it.
                if is_long {
                    self.stream.feed(Message::Ping(Bytes::new())).await.map_err(|_| None)?;
                }
                self.sent_at = Instant::now();
                Ok(())
            }
        }
    }

    async fn tick(&mut self) -> Result<(), Disconnect> {
        let any_session = self.sessions.values().flatten().next();
        if let Some(session) = any_session {
            self.used_at = Instant::now();
            if self.sent_at.elapsed() + TICK > KEEP_ALIVE {
                session.outbox.send(messages::awareness(&[]));
            }
        }
        if self.used_at.elapsed() >= ADMISSION_TIMEOUT {
            return Err(Some(Refusal::new(
                4408,
                "idle timeout: the socket has had no document open for 30 seconds",
            )));
        }
        let received = self.options.allowance.as_ref().map_or(0, Allowance::take_received);
        self.idle_time = self.idle_time.saturating_sub(pace::time_for(received)) + TICK;
        if self.idle_time >= IDLE_TIMEOUT {
            return Err(None);
        }
        if self.idle_time >= PING_AFTER {
            self.stream.feed(Message::Ping(Bytes::new())).await.map_err(|_| None)?;
        }
        Ok(())
    }
}

fn invalid(error: Error) -> Refusal {
    close_reason(error.into())
}

async fn close(mut stream: WebSocket, Refusal { code, mut reason }: Refusal) {
    let has_unread = reason == TOO_LONG;
    while reason.len() > MAX_REASON_BYTES {
        reason.pop();
    }
    // Unread data would reset the connection, and the client could lose the code.
    if stream.send(Message::Close(Some(CloseFrame { code, reason: reason.into() }))).await.is_ok() {
        while let Some(Ok(_)) = stream.recv().await {}
        if has_unread {
            sleep(CLOSE_TIMEOUT).await;
        }
    }
}
