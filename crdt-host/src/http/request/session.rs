//! Session tokens, which provide read-your-writes across hosts.
//!
//! A token identifies the updates that a host had applied. It lists only the writers above the *floor*, which is a
//! version vector stored in the document. A host satisfies a token once it has the listed updates, and then those of
//! its floor.

use std::future::pending;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use crdt_core::clock::CausalContext;
use crdt_core::{Json, ReplicaId};
use crdt_sync::host::{DeletionMark, Need};
use crdt_sync::status::Silent;
use crdt_sync::{Host, Node, Token, WaitError};
use tokio::time::{Instant, sleep};

use super::wait::{Deadline, unless_unreachable};
use crate::http::app::App;
use crate::http::message::conditions::digest;
use crate::http::message::failure::{Failure, Reason};
use crate::http::message::problem::Problem;

/// The response header with the session token.
pub(crate) const SESSION: &str = "crdt-session";
/// The request header with the tokens to wait for. `crdt-session` works too, so that a client can echo the header.
pub(crate) const AFTER: &str = "crdt-after";
/// Marks a retried change. If the cluster deduplicates retries, its value (a token or `none`) replaces the wait for
/// `all`.
pub(crate) const REPEAT: &str = "crdt-repeat";
/// The token that stands for the updates of all members.
pub(super) const ALL: &str = "all";

const MAX_TOKENS: usize = 32;
/// How long a request waits for the state of its token.
pub(crate) const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// After this wait, a request asks all members whether its token names lost updates. Ordinary replication is faster.
const LOSS_CHECK_DELAY: Duration = Duration::from_millis(250);
/// How often a request checks whether its document has arrived from a peer.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The state that a request waits for.
#[derive(Clone, Debug)]
pub(crate) enum SessionToken {
    All,
    State {
        /// `None` if the host knew no deletion of the name.
        deletions: Option<DeletionMark>,
        /// The last update of each writer above the floor.
        writers: Vec<(ReplicaId, u64)>,
    },
}

impl SessionToken {
    /// The empty state, which every host has.
    pub(crate) const EMPTY: Self = Self::State { deletions: None, writers: Vec::new() };

    pub(crate) fn from_headers(headers: &HeaderMap, name: &str) -> Result<Vec<Self>, Problem> {
        if headers.is_empty() {
            return Ok(Vec::new());
        }
        let tokens = tokens(headers).take(MAX_TOKENS + 1);
        let states = tokens.map(|token| Self::parse(token, name)).collect::<Result<Vec<_>, _>>()?;
        if states.len() > MAX_TOKENS {
            return Err(Problem::new(
                StatusCode::BAD_REQUEST,
                format!("the header {AFTER} can have at most {MAX_TOKENS} session tokens"),
            ));
        }
        Ok(states)
    }

    /// Parses the header `crdt-repeat`, if the request has one.
    pub(crate) fn from_retry_header(headers: &HeaderMap, name: &str) -> Result<Option<Self>, Problem> {
        let Some(header) = headers.get(REPEAT) else { return Ok(None) };
        let state = match header.as_bytes() {
            b"" | b"none" => Self::EMPTY,
            token => Self::parse(token, name).map_err(|_| {
                let text = format!("{REPEAT} must be `none`, or the session token of the first attempt");
                Problem::new(StatusCode::BAD_REQUEST, text)
            })?,
        };
        Ok(Some(state))
    }

    /// Parses a token: four bytes of the name's hash, the length-prefixed deletion mark, and the writers.
    pub(crate) fn parse(token: &[u8], name: &str) -> Result<Self, Problem> {
        if token == ALL.as_bytes() {
            return Ok(Self::All);
        }
        BASE64.decode(token).ok().and_then(|bytes| Self::from_bytes(&bytes, name)).ok_or_else(|| {
            let text = format!(
                "{AFTER} must be `all`, or the header {SESSION} of an earlier response for this document"
            );
            Problem::new(StatusCode::BAD_REQUEST, text)
        })
    }

    /// Reads the bytes of a token. Returns `None` if they are damaged, or belong to another document.
    fn from_bytes(bytes: &[u8], name: &str) -> Option<Self> {
        let (deletions, rest) = match bytes.strip_prefix(&digest(name.as_bytes())[..4])?.split_first()? {
            (0, rest) => (None, rest),
            (12, rest) => {
                rest.split_first_chunk().map(|(mark, rest)| (Some(DeletionMark::from_bytes(*mark)), rest))?
            }
            _ => return None,
        };
        let (writers, []) = rest.as_chunks::<22>() else { return None };
        let writer = |bytes: &[u8; 22]| {
            Some((ReplicaId::from_bytes(*bytes.first_chunk()?), parse_nonzero(&bytes[16..])?))
        };
        Some(Self::State { deletions, writers: writers.iter().map(writer).collect::<Option<_>>()? })
    }

    pub(crate) fn encode(&self, name: &str) -> String {
        let Self::State { deletions, writers } = self else { return ALL.to_owned() };
        let mark = deletions.map(|mark| mark.to_bytes().to_vec()).unwrap_or_default();
        let mut bytes = [&digest(name.as_bytes())[..4], &[mark.len() as u8], &mark].concat();
        for (id, last) in writers {
            bytes.extend(id.as_bytes().iter().chain(&last.to_be_bytes()[2..]));
        }
        BASE64.encode(bytes)
    }

    /// Returns the deletions of a name that this host knows.
    pub(crate) fn deletions(app: &App, name: &str) -> Option<DeletionMark> {
        Some(app.documents.host().deletion_mark(name)).filter(|mark| mark.has_deletion())
    }

    /// Returns a token for the document's current state on this host. `known` is a node that the request has already
    /// opened.
    pub(crate) async fn current(app: &App, name: &str, known: Option<Node<Json>>) -> Self {
        let deletions = Self::deletions(app, name);
        // After a deletion, the name can have another document.
        let node = match known.filter(|node| deletions.is_none() && !node.is_deleted()) {
            Some(node) => Ok(Some(node)),
            None => app.documents.find(name).await,
        };
        let writers = match node {
            Ok(Some(node)) if !node.is_deleted() => {
                app.floors.writers(app.documents.host(), &node, deletions).ok().map(Vec::from_iter)
            }
            Ok(_) => Some(Vec::new()),
            Err(_) => None,
        };
        writers.map_or(Self::All, |writers| Self::State { deletions, writers })
    }

    /// Waits until this host has the state, or all of it that any member still has.
    pub(crate) async fn wait(&self, app: &App, name: &str, deadline: Deadline) -> Result<(), Failure> {
        app.documents
            .host()
            .expedited(name, Box::pin(self.wait_for_state(app, name, deadline.limit(SESSION_TIMEOUT))))
            .await
    }

    /// Waits for a state that is on its way, at most for `limit`. Unlike [`wait`](Self::wait), it asks no member.
    pub(crate) async fn wait_briefly(&self, app: &App, name: &str, limit: Duration) {
        if let Self::State { deletions, writers } = self {
            let reached = reaches_state(app, name, (*deletions, writers), Instant::now() + limit);
            _ = app.documents.host().expedited(name, Box::pin(reached)).await;
        }
    }

    async fn wait_for_state(&self, app: &App, name: &str, limit: Duration) -> Result<(), Failure> {
        let host = app.documents.host();
        let Self::State { deletions, writers } = self else {
            let caught_up =
                unless_unreachable(host, (name, Need::All), limit, |limit| host.try_catch_up(name, limit))
                    .await;
            return caught_up
                .map_err(|error| error.into_failure(|silent| session_timed_out(&silent.to_string())));
        };
        let wait = |limit| async move {
            let reached = tokio::select! {
                biased;
                reached = reaches_state(app, name, (*deletions, writers), Instant::now() + limit) => reached,
                () = has_all_that_remains(host, name, limit) => Ok(true),
            };
            match reached {
                Ok(false) => Err(Silent::default()),
                result => Ok(result),
            }
        };
        let error = match unless_unreachable(host, (name, Need::Session), limit, wait).await {
            Ok(arrived) => return Ok(arrived.map(drop)?),
            Err(error) => error,
        };
        // For an expired document, the wait ends only with its deletion, which needs all replica hosts.
        if matches!(error.reason, Reason::Away { .. })
            && host.has_expired_with(name, &token_of(writers)).await
        {
            return Ok(());
        }
        let mut failure =
            error.into_failure(|_| session_timed_out("this host lacks changes that your session has seen"));
        failure.hints.session = true;
        Err(failure)
    }
}

/// Returns whether this host reaches the state of a token before `deadline`. Checks at least once.
async fn reaches_state(
    app: &App,
    name: &str,
    (deletions, writers): (Option<DeletionMark>, &[(ReplicaId, u64)]),
    deadline: Instant,
) -> Result<bool, Problem> {
    let host = app.documents.host();
    loop {
        let is_deleted = match deletions {
            Some(mark) => match host.wait_for_deletions(name, mark, deadline - Instant::now()).await {
                order if order.is_lt() => return Ok(false),
                order => order.is_gt(),
            },
            None => host.deletion_mark(name).has_deletion(),
        };
        if is_deleted || writers.is_empty() {
            return Ok(true);
        }
        match app.documents.find(name).await? {
            Some(node) if wait_with_floor(&node, writers.to_vec(), deadline).await.is_ok() => {
                return Ok(true);
            }
            _ if Instant::now() >= deadline => return Ok(false),
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

/// Completes when this host has caught up with all members, and never otherwise. A read or an unconfirmed write can give a
/// token with updates that a crash then loses. They will never arrive, so a longer wait would block the client for good.
async fn has_all_that_remains(host: &Host, name: &str, limit: Duration) {
    let delay = LOSS_CHECK_DELAY.min(limit / 2);
    sleep(delay).await;
    if !host.catch_up(name, limit - delay).await {
        pending::<()>().await;
    }
}

pub(crate) fn tokens(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    let values = [AFTER, SESSION].into_iter().flat_map(|header| headers.get_all(header));
    let tokens =
        values.flat_map(|value| value.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii);
    // A client without a token can send an empty header.
    tokens.filter(|token| !token.is_empty())
}

/// Returns a big-endian number, unless it is 0.
pub(crate) fn parse_nonzero(bytes: &[u8]) -> Option<u64> {
    Some(bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))).filter(|number| *number > 0)
}

pub(super) fn session_timed_out(cause: &str) -> Problem {
    let text =
        format!("nothing was read or written: {cause}; try again, use another host, or leave out {AFTER}");
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, text)
}

async fn wait_with_floor(
    node: &Node<Json>,
    mut writers: Vec<(ReplicaId, u64)>,
    deadline: Instant,
) -> Result<(), WaitError> {
    let mut is_floor = false;
    loop {
        let token = token_of(&writers);
        if is_floor && node.token()?.updates().is_superset(token.updates()) {
            return Ok(());
        }
        // The awaited updates can raise the floor.
        node.wait_for(&token, deadline.saturating_duration_since(Instant::now())).await?;
        writers = node.read(|doc| doc.floor())?;
        is_floor = true;
    }
}

fn token_of(writers: &[(ReplicaId, u64)]) -> Token {
    let mut updates = CausalContext::default();
    for (id, last) in writers.iter().filter(|(_, last)| *last > 0) {
        updates.insert_range(*id, 1, *last);
    }
    Token::new(updates)
}

pub(crate) fn with_token(mut response: Response, token: &str) -> Response {
    response
        .headers_mut()
        .insert(SESSION, HeaderValue::try_from(token).expect("Base64 is valid in a header"));
    response
}
