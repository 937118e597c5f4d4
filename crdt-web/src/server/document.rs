//! Serves one document on a multiplexed socket.

use std::convert::Infallible;
use std::time::Duration;

use axum::extract::ws::close_code;
use crdt_sync::Pipe;
use crdt_sync::pipe::Presence;
use serde_json::{Value, json};
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc, watch};
use tokio::time::sleep;

use super::channels::{FRAGMENT_BYTES, Kind, Outbox, Received};
use super::race::race;
use super::{Link, MAX_MESSAGE, PendingLink, Refusal, to_close_reason};

/// The minimum interval between presence updates to a client. Values within one interval are coalesced to the latest.
const PRESENCE_INTERVAL: Duration = Duration::from_millis(30);
/// How long a client's presence is kept when it must reconnect, for example with a new token.
const RECONNECT_GRACE: Duration = Duration::from_secs(3);
/// The maximum size of a control message in bytes. It allows for a presence value in which every character is escaped.
const MAX_CONTROL: usize = 3 * Presence::MAX_BYTES;

/// The result of a loop that ends only when its link closes. The error is the close reason, or `None` if the client
/// closed it.
type Closed = Result<Infallible, Option<Refusal>>;

/// Serves a document until one side ends its channel.
pub(super) async fn serve(opening: PendingLink, inbox: mpsc::Receiver<Received>, outbox: Outbox) {
    if let Err(Some(Refusal { code, reason })) = run_channel(opening, inbox, &outbox).await {
        outbox.control(&json!({ "close": code, "reason": reason })).await;
    }
}

async fn run_channel(opening: PendingLink, mut inbox: mpsc::Receiver<Received>, outbox: &Outbox) -> Closed {
    let Link { pipe, presence, welcome, until } = tokio::select! {
        biased;
        link = opening => link?,
        // Before the welcome, the only valid message from a client closes the channel.
        _ = inbox.recv() => return Err(None),
    };
    // The first document's welcome was already sent in the socket's handshake.
    if !welcome.is_null() {
        outbox.control(&welcome).await;
    }
    let problem = watch::Sender::new(String::new());
    let fragmented = Notify::new();
    let mut will_reconnect = false;
    let closed = race([
        Box::pin(send(&pipe, outbox, &fragmented)),
        Box::pin(report_progress(&pipe, outbox, &fragmented)),
        Box::pin(send_presence(&presence, problem.subscribe(), outbox)),
        Box::pin(receive(&pipe, &presence, inbox, &problem, &fragmented)),
        Box::pin(async {
            let refusal = until.await;
            will_reconnect = refusal.code == close_code::RESTART;
            Err(Some(refusal))
        }),
    ])
    .await;
    if will_reconnect {
        tokio::spawn(async move {
            sleep(RECONNECT_GRACE).await;
            drop(presence);
        });
    }
    closed
}

async fn send(pipe: &Pipe, outbox: &Outbox, fragmented: &Notify) -> Closed {
    loop {
        let message = pipe.next().await.map_err(to_close_reason)?;
        if message.len() > FRAGMENT_BYTES {
            fragmented.notify_one();
        }
        outbox.send_data(&message).await;
    }
}

/// Keeps state transfers from timing out while they share a slow socket. Stays idle until the document has a
/// `fragmented` message, because small documents do not need this.
async fn report_progress(pipe: &Pipe, outbox: &Outbox, fragmented: &Notify) -> Closed {
    fragmented.notified().await;
    let mut progress = outbox.progress();
    loop {
        progress.changed().await.map_err(|_| None)?;
        pipe.note_progress();
    }
}

async fn send_presence(presence: &Presence, mut problem: watch::Receiver<String>, outbox: &Outbox) -> Closed {
    loop {
        tokio::select! {
            changes = presence.changes() => {
                for change in changes {
                    let other = format!("{:x}", change.id());
                    outbox.control(&json!({ "other": other, "user": change.user(), "presence": change.value() })).await;
                }
            }
            _ = problem.changed() => {
                let message = json!({ "problem": *problem.borrow() });
                outbox.control(&message).await;
            }
        }
        sleep(PRESENCE_INTERVAL).await;
    }
}

/// Reassembles and applies the client's messages. This must never wait for the outbox, because that would also block
/// the client's acks.
async fn receive(
    pipe: &Pipe,
    presence: &Presence,
    mut inbox: mpsc::Receiver<Received>,
    problem: &watch::Sender<String>,
    fragmented: &Notify,
) -> Closed {
    let mut message = Vec::new();
    // The permits stay held until the message is applied, so that partial messages count against the inbox limit.
    let mut permits: Option<OwnedSemaphorePermit> = None;
    loop {
        let Received { kind, body, permit } = inbox.recv().await.ok_or(None)?;
        if kind == Kind::Control {
            handle_control(&body, presence, problem)?;
            continue;
        }
        if message.len() + body.len() > MAX_MESSAGE {
            return Err(Some(Refusal::new(4400, format!("a message must not exceed {MAX_MESSAGE} bytes"))));
        }
        message.extend_from_slice(&body);
        match &mut permits {
            Some(permits) => permits.merge(permit),
            None => permits = Some(permit),
        }
        if kind == Kind::Last {
            pipe.take(&std::mem::take(&mut message)).await.map_err(to_close_reason)?;
            permits = None;
        } else {
            fragmented.notify_one();
        }
    }
}

fn handle_control(
    json: &[u8],
    presence: &Presence,
    problem: &watch::Sender<String>,
) -> Result<(), Option<Refusal>> {
    let message = if json.len() <= MAX_CONTROL { serde_json::from_slice(json).ok() } else { None };
    let Some(Value::Object(message)) = message else {
        let text = format!("a control message must be a JSON object of at most {MAX_CONTROL} bytes");
        return Err(Some(Refusal::new(4400, text)));
    };
    if message.contains_key("close") {
        return Err(None);
    }
    let result = match message.get("presence") {
        Some(Value::String(value)) => presence.set(Some(value)),
        Some(Value::Null) => presence.set(None),
        Some(_) => return Err(Some(Refusal::new(4400, "presence data must be a string or null"))),
        None => Ok(()),
    };
    if let Err(error) = result {
        problem.send_replace(error.to_string());
    }
    Ok(())
}
