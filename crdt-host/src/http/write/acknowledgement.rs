//! Waits until a change is durable and replicated, and builds its response.

use std::future::pending;
use std::time::Duration;

use axum::http::StatusCode;
use crdt_core::Json;
use crdt_core::view::Crdt;
use crdt_sync::status::{Health, Silent};
use crdt_sync::{Host, Node, NodeError, Token, WaitError};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::http::compatibility;
use crate::http::message::conditions::{self, Digest};
use crate::http::message::failure::{Failure, Reason, RetryHints};
use crate::http::options::Commit;
use crate::http::request::call::Call;
use crate::http::request::reply::Reply;
use crate::http::request::session::SessionToken;
use crate::http::request::wait::poll;
use crate::http::write_gate::Unwritable;
use crate::json_text::push_field;

/// The timeout for durability, and for replication.
const ACK_TIMEOUT: Duration = Duration::from_secs(10);
/// The minimum wait for the commit, even after the request's deadline.
const MIN_COMMIT_WAIT: Duration = Duration::from_millis(200);
/// How long a lone host waits for replication, because its first peer may be about to connect.
const FIRST_PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// A change that has been applied or rejected, but not yet acknowledged.
pub(crate) struct PendingAck {
    pub(crate) call: Call,
    pub(crate) has_key: bool,
    /// `None` if the document is absent and stays so.
    pub(crate) applied: Result<Option<Applied>, Failure>,
}

/// A change with its session token. The waits of its response cover all that the token names.
pub(crate) struct PreparedAck {
    pending: PendingAck,
    session: SessionToken,
}

/// A change that has been applied in memory.
#[derive(Default)]
pub(crate) struct Applied {
    pub(crate) update: Option<(Node<Json>, Token)>,
    /// Whether the change has deleted the document or set its expiry time.
    pub(crate) has_tombstone: bool,
    /// For initial content, whether it is the first value.
    pub(crate) created: Option<bool>,
    pub(crate) is_retry: bool,
    /// The hash of the new value, for a request with a condition.
    pub(crate) digest: Option<Digest>,
    /// The JSON of the value that the parameter `return` names.
    pub(crate) value: Option<Vec<u8>>,
}

/// The response body, without its `value`.
#[derive(Default, Serialize)]
struct Receipt {
    #[serde(skip_serializing_if = "Option::is_none")]
    commit: Option<&'static str>,
    copies: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    created: Option<bool>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    repeated: bool,
    stored: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting: Option<String>,
    #[serde(flatten)]
    advice: Option<RetryHints>,
}

impl PendingAck {
    /// Returns the size of the value in the response.
    pub(crate) fn value_bytes(&self) -> usize {
        match &self.applied {
            Ok(Some(Applied { value: Some(value), .. })) => value.len(),
            _ => 0,
        }
    }

    /// Waits for durability and replication. The durability timeout counts from `start`.
    pub(crate) async fn reply(self, start: Instant) -> Reply {
        self.prepare().await.reply(start).await
    }

    /// Builds the session token. That must precede the waits, because a later token could name updates that a crash loses.
    pub(crate) async fn prepare(mut self) -> PreparedAck {
        let session = match &mut self.applied {
            Ok(Some(applied)) => applied.extend_to_session(&self.call).await,
            _ => SessionToken::current(&self.call.app, &self.call.name, None).await,
        };
        PreparedAck { pending: self, session }
    }
}

impl PreparedAck {
    /// See [`PendingAck::reply`].
    pub(crate) async fn reply(self, start: Instant) -> Reply {
        let PendingAck { call, has_key, applied } = self.pending;
        let reply = match applied {
            Ok(Some(applied)) => acknowledge(&call, &applied, has_key, start).await,
            Ok(None) => Reply::new(StatusCode::OK, &Receipt { stored: true, ..Receipt::default() }),
            Err(failure) => call.mark_if_missing(failure).into(),
        };
        Reply { session: Some(self.session.encode(&call.name)), ..reply }
    }
}

impl Applied {
    /// Returns the session token, and extends the waits to all that it names: concurrent writes, and a raise of the floor.
    async fn extend_to_session(&mut self, Call { app, name, .. }: &Call) -> SessionToken {
        if let Some((node, awaited)) = &mut self.update {
            let session = SessionToken::current(app, name, Some(node.clone())).await;
            if !node.is_deleted() {
                // A node that has stopped also fails the wait.
                if let Ok(token) = node.token() {
                    *awaited = token;
                }
                return session;
            }
        }
        // The name can have a later document already, but nobody waits for its updates.
        self.has_tombstone = true;
        SessionToken::State { deletions: SessionToken::deletions(app, name), writers: Vec::new() }
    }

    async fn durable(&self, host: &Host, limit: Duration) -> Result<(), WaitError> {
        let Some((node, token)) = &self.update else { return host.deletions_durable(limit).await };
        if needs_tombstone(node.durable(token, limit).await, self.has_tombstone)? {
            host.deletions_durable(limit).await?;
        }
        Ok(())
    }

    async fn replicated(&self, host: &Host, copies: usize, limit: Duration) -> Result<(), WaitError> {
        let Some((node, token)) = &self.update else { return host.deletions_replicated(copies, limit).await };
        // Wait concurrently, so that the update and its expiry time share one round trip.
        let expiry = async {
            if self.has_tombstone { host.deletions_replicated(copies, limit).await } else { Ok(()) }
        };
        let (update, expiry) = tokio::join!(node.replicated(token, copies, limit), expiry);
        if needs_tombstone(update, false)? { host.deletions_replicated(copies, limit).await } else { expiry }
    }

    /// Waits for as many of the requested copies as are possible. Returns their number and, if it falls short, the
    /// unreachable members. On a lone host, that list is empty.
    async fn wait_for_copies(&self, call: &Call) -> Result<(usize, Option<Silent>), WaitError> {
        let host = call.app.documents.host();
        let deadline = call.until.within(ACK_TIMEOUT);
        let mut count = call.parameters.copies;
        let mut unreachable = None;
        while count > 0 {
            tokio::select! {
                biased;
                copied = self.replicated(host, count, deadline.limit(ACK_TIMEOUT)) => return copied.map(|()| (count, unreachable)),
                (fewer, absent) = poll(|| host.check_copies(&call.name, count).err()) => {
                    count = fewer;
                    unreachable = Some(absent);
                }
                () = stays_single(host) => return Ok((0, Some(Silent::default()))),
            }
        }
        Ok((0, unreachable))
    }

    /// Returns whether a retry with the same key is deduplicated, even on a host that lacks this attempt.
    fn is_safe_to_retry(&self, host: &Host) -> bool {
        let Some((node, _)) = &self.update else { return false };
        compatibility::dedups_escrow_retries(host) || node.read(|doc| !doc.has_rights()) == Ok(true)
    }
}

/// Completes if the host still has no member or configured peer after `FIRST_PEER_TIMEOUT`, and otherwise never.
async fn stays_single(host: &Host) {
    sleep(FIRST_PEER_TIMEOUT).await;
    if !host.is_single() {
        pending::<()>().await;
    }
}

/// Returns whether the caller must also wait for the tombstone. If the document was deleted during the wait, the
/// tombstone supersedes the update.
fn needs_tombstone(result: Result<(), WaitError>, has_tombstone: bool) -> Result<bool, WaitError> {
    match result {
        Err(WaitError::Node(NodeError::Deleted)) => Ok(true),
        result => result.map(|()| has_tombstone),
    }
}

/// Waits until a change is durable, unless it uses group commit, and until it has the requested copies. A timeout or a
/// store failure gives the status 202. The change is never rolled back.
async fn acknowledge(call: &Call, change: &Applied, has_key: bool, start: Instant) -> Reply {
    let host = call.app.documents.host();
    let copies = call.parameters.copies;
    let mut receipt =
        Receipt { copies, created: change.created, repeated: change.is_retry, ..Receipt::default() };
    let default_commit = if call.parameters.unique { Commit::Now } else { call.app.options.commit };
    let limit =
        ACK_TIMEOUT.saturating_sub(start.elapsed()).min(call.until.limit(ACK_TIMEOUT).max(MIN_COMMIT_WAIT));
    match call.parameters.commit.unwrap_or(default_commit) {
        Commit::Now => match change.durable(host, limit).await {
            Ok(()) => receipt.stored = true,
            Err(WaitError::Volatile) => {}
            // A crash would release the name, so the client must not assume that it owns the name.
            Err(error) if call.parameters.unique => {
                let text = format!(
                    "the document is created but not yet durable: {error}; repeat the request with its Idempotency-Key"
                );
                return Failure::written(text, has_key).into();
            }
            Err(error) => receipt.waiting = Some(error.to_string()),
        },
        Commit::Gathered => {
            receipt.commit = Some("gathered");
            let health = host.health();
            receipt.waiting = (health != Health::Healthy).then(|| health.to_string());
        }
    }
    let mut hints = RetryHints::default();
    match change.wait_for_copies(call).await {
        Ok((_, None)) => {}
        Ok((_, Some(missing))) if missing.names.is_empty() => {
            receipt.copies = 0;
            let text = "this is the only host, so no other one can store a copy; add a host, or use copies=0";
            receipt.waiting.get_or_insert(text.to_owned());
        }
        Ok((count, Some(missing))) => {
            receipt.copies = count;
            receipt.waiting.get_or_insert(format!("{count} of {copies} copies are stored, and {missing}"));
            hints.reason = Reason::Away { members: missing.names };
            // The command line retries only with this hint.
            hints.retry = count == 0 && change.is_safe_to_retry(host);
        }
        Err(error) => {
            receipt.copies =
                if let WaitError::NotReplicated { replicas, .. } = &error { *replicas } else { 0 };
            receipt.waiting.get_or_insert(error.to_string());
        }
    }
    if let Err(Unwritable(reason)) = call.app.admit_write() {
        return Failure::written(format!("the change is only on this host: {reason}"), has_key).into();
    }
    if receipt.waiting.is_some() {
        let hit_deadline =
            matches!(hints.reason, Reason::Busy) && call.until.has_passed() && change.update.is_some();
        receipt.advice = Some(RetryHints { retry: has_key && (hints.retry || hit_deadline), ..hints });
    }
    let status = if receipt.waiting.is_some() { StatusCode::ACCEPTED } else { StatusCode::OK };
    let expires = change.update.as_ref().and_then(|_| call.expires_at());
    let mut body = conditions::json_of(&receipt);
    if let Some(value) = &change.value {
        push_field(&mut body, "value", value);
    }
    Reply { etag: change.digest.as_ref().map(conditions::etag), expires, ..Reply::from_json(status, body) }
}
