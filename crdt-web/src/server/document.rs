//! One document on a socket with channels.

use std::convert::Infallible;
use std::time::Duration;

use axum::extract::ws::close_code;
use crdt_sync::{Pipe, Presence};
use serde_json::{Value, json};
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc, watch};
use tokio::time::sleep;

use super::channels::{Kind, Outbox, PIECE, Received};
use super::race::race;
use super::{Link, MAX_MESSAGE, Opening, Refusal, ended};

/// The pause after the presence of others. Of several values in this time, the page gets the last one.
const PRESENCE_PAUSE: Duration = Duration::from_millis(30);
/// The time for which a presence stays if its page must connect again, for example with a new token.
const RETURN: Duration = Duration::from_secs(3);
/// The largest control message in bytes. It holds a presence in which each character needs an escape.
const MAX_CONTROL: usize = 3 * Presence::MAX_BYTES;

/// The end of a link: its reason, unless the page has ended it.
type End = Result<Infallible, Option<Refusal>>;

/// Serves a document until one side ends its channel.
pub(super) async fn serve(opening: Opening, inbox: mpsc::Receiver<Received>, outbox: Outbox) {
    if let Err(Some(Refusal { code, reason })) = exchange(opening, inbox, &outbox).await {
        outbox.control(&json!({ "close": code, "reason": reason })).await;
    }
}

async fn exchange(opening: Opening, mut inbox: mpsc::Receiver<Received>, outbox: &Outbox) -> End {
    let Link { pipe, presence, welcome, until } = tokio::select! {
        biased;
        link = opening => link?,
        // Before the welcome, a page can only close the channel.
        _ = inbox.recv() => return Err(None),
    };
    // The welcome of the first document is that of the socket.
    if !welcome.is_null() {
        outbox.control(&welcome).await;
    }
    let problem = watch::Sender::new(String::new());
    let large = Notify::new();
    let mut returns = false;
    let end = race([
        Box::pin(send(&pipe, outbox, &large)),
        Box::pin(note_progress(&pipe, outbox, &large)),
        Box::pin(send_presence(&presence, problem.subscribe(), outbox)),
        Box::pin(receive(&pipe, &presence, inbox, &problem, &large)),
        Box::pin(async {
            let refusal = until.await;
            returns = refusal.code == close_code::RESTART;
            Err(Some(refusal))
        }),
    ])
    .await;
    if returns {
        tokio::spawn(async move {
            sleep(RETURN).await;
            drop(presence);
        });
    }
    end
}

async fn send(pipe: &Pipe, outbox: &Outbox, large: &Notify) -> End {
    loop {
        let message = pipe.next().await.map_err(ended)?;
        if message.len() > PIECE {
            large.notify_one();
        }
        outbox.data(&message).await;
    }
}

/// Keeps state transfers alive while they share a slow socket. A document without a `large` message needs none of that.
async fn note_progress(pipe: &Pipe, outbox: &Outbox, large: &Notify) -> End {
    large.notified().await;
    let mut progress = outbox.progress();
    loop {
        progress.changed().await.map_err(|_| None)?;
        pipe.note_progress();
    }
}

async fn send_presence(presence: &Presence, mut problem: watch::Receiver<String>, outbox: &Outbox) -> End {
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
        sleep(PRESENCE_PAUSE).await;
    }
}

/// Takes the messages of the page. It never waits for the outbox, because the confirmations of the page would wait too.
async fn receive(
    pipe: &Pipe,
    presence: &Presence,
    mut inbox: mpsc::Receiver<Received>,
    problem: &watch::Sender<String>,
    large: &Notify,
) -> End {
    let mut message = Vec::new();
    let mut held: Option<OwnedSemaphorePermit> = None;
    loop {
        let Received { kind, body, room } = inbox.recv().await.ok_or(None)?;
        if kind == Kind::Control {
            control(&body, presence, problem)?;
            continue;
        }
        if message.len() + body.len() > MAX_MESSAGE {
            return Err(Some(Refusal::new(4400, format!("a message may have {MAX_MESSAGE} bytes"))));
        }
        message.extend_from_slice(&body);
        match &mut held {
            Some(held) => held.merge(room),
            None => held = Some(room),
        }
        if kind == Kind::Last {
            pipe.take(&std::mem::take(&mut message)).await.map_err(ended)?;
            held = None;
        } else {
            large.notify_one();
        }
    }
}

fn control(json: &[u8], presence: &Presence, problem: &watch::Sender<String>) -> Result<(), Option<Refusal>> {
    let message = if json.len() <= MAX_CONTROL { serde_json::from_slice(json).ok() } else { None };
    let Some(Value::Object(message)) = message else {
        let text = format!("a control message is a JSON object of at most {MAX_CONTROL} bytes");
        return Err(Some(Refusal::new(4400, text)));
    };
    if message.contains_key("close") {
        return Err(None);
    }
    let set = match message.get("presence") {
        Some(Value::String(value)) => presence.set(Some(value)),
        Some(Value::Null) => presence.set(None),
        Some(_) => return Err(Some(Refusal::new(4400, "a presence is a string or null"))),
        None => Ok(()),
    };
    if let Err(error) = set {
        problem.send_replace(error.to_string());
    }
    Ok(())
}
