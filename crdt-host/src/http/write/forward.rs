//! Forwards a creation to the owner of its name, so that only one of several concurrent ones succeeds (I58).
//!
//! The receiving host checks the permission and charges the quotas. The owner does the rest, as for a request of its own.

use std::time::Duration;

use axum::http::{HeaderMap, Method, StatusCode};
use crdt_sync::Host;
use crdt_sync::host::{AbsenceCheck, CallError, Need, Owner};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::change::{self, KINDS};
use super::growth;
use super::idempotency::{KEY, Key};
use crate::http::message::conditions::{Conditions, PREFER, json_of};
use crate::http::message::failure::{Failure, Reason};
use crate::http::message::problem::Problem;
use crate::http::request::call::{Call, Parameters};
use crate::http::request::reply::Reply;
use crate::http::request::reuse::Reuse;
use crate::http::request::seen::SEEN;
use crate::http::request::session::{AFTER, SessionToken};
use crate::http::request::wait::Deadline;

/// How long a creation waits for an owner that can decide.
const OWNER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long it waits for the response, which can follow the owner's waits for its disk and for copies.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The owner ends its waits at most this long before the forwarding host, so that its response arrives in time.
const RESPONSE_MARGIN: Duration = Duration::from_secs(1);
/// How long the response waits until this host has the document too.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// For this long after its graceful shutdown, a host is expected back. It is the default timeout of the clients.
const RESTART_TIME: Duration = Duration::from_secs(30);
/// The headers that the owner needs.
const HEADERS: [&str; 7] = ["content-type", "if-match", "if-none-match", KEY, KINDS, PREFER, SEEN];

/// A request for a whole document with `If-None-Match: *`, as the hosts exchange it.
#[derive(Deserialize, Serialize)]
pub(super) struct Creation {
    pub(super) name: String,
    pub(super) user: String,
    pub(super) roles: Vec<String>,
    pub(super) method: String,
    pub(super) parameters: Parameters,
    pub(super) headers: Vec<(String, Vec<u8>)>,
    /// The idempotency key of the batch.
    pub(super) batch_key: Option<Key>,
    pub(super) body: String,
    /// An item of a batch can inherit this preference without a header.
    pub(super) reuse: Reuse,
    /// The limit for all waits of the receiver.
    pub(super) wait: Duration,
    /// The hosts that have passed the request on. None of them gets it again.
    senders: Vec<String>,
}

/// The parts of a request besides its [`Call`].
pub(crate) struct Parts<'a> {
    pub(crate) method: &'a Method,
    pub(crate) headers: &'a HeaderMap,
    pub(crate) batch_key: Option<&'a Key>,
    pub(crate) body: &'a [u8],
}

/// The end of the search for an owner.
pub(super) enum Delivery {
    /// This host is the owner.
    Local,
    Decided(Reply),
    /// This host is a relay, and has no route to the owner.
    NoRoute,
}

/// Returns whether a request writes a whole document on the condition that it has no value.
pub(crate) fn is_creation(call: &Call, method: &Method, headers: &HeaderMap) -> bool {
    matches!(*method, Method::PUT | Method::PATCH | Method::POST)
        && call.parameters.at.is_empty()
        && Conditions::from_headers(headers).is_ok_and(|conditions| conditions.only_creates())
}

/// Returns whether this host cannot answer a creation at once. With a value, any host can: the request then fails, or repeats
/// an earlier one. Call this after the wait for the session, which can bring a deletion.
pub(crate) fn needs_owner(Call { app, name, .. }: &Call) -> bool {
    let host = app.documents.host();
    !host.is_listed(name) && host.owner(name) != Owner::Local
}

/// Returns the response of the owner, or `None` if this host has become the owner and must perform the request.
pub(crate) async fn forward(call: &Call, parts: Parts<'_>) -> Result<Option<Reply>, Failure> {
    let Call { app, name, caller, until, .. } = call;
    change::authorize(call)?;
    let has_key = parts.batch_key.is_some() || parts.headers.contains_key(KEY);
    let _usage = growth::admit_creation(call, parts.body.len(), has_key).await?;
    let headers = parts.headers.iter().filter(|(header, _)| HEADERS.contains(&header.as_str()));
    let mut headers: Vec<_> =
        headers.map(|(header, value)| (header.to_string(), value.as_bytes().into())).collect();
    // The owner may not know yet that the name has become free.
    headers.push((AFTER.to_owned(), SessionToken::current(app, name, None).await.encode(name).into()));
    let commit = call.parameters.commit.or(Some(app.options.commit));
    let mut creation = Creation {
        name: name.clone(),
        user: caller.0.name.to_string(),
        roles: caller.0.roles().to_vec(),
        method: parts.method.to_string(),
        parameters: Parameters { commit, ..call.parameters.clone() },
        headers,
        batch_key: parts.batch_key.cloned(),
        body: String::from_utf8_lossy(parts.body).into_owned(),
        reuse: if call.single_use.is_some() { Reuse::Unlikely } else { Reuse::Likely },
        wait: Duration::ZERO,
        senders: Vec::new(),
    };
    let Delivery::Decided(reply) = creation.deliver(app.documents.host(), *until).await? else {
        return Ok(None);
    };
    // The caller's next request to this host may have no session token.
    if let Some(state) = reply.session_token(name) {
        state.wait_briefly(app, name, until.limit(ARRIVAL_TIMEOUT)).await;
    }
    Ok(Some(reply))
}

impl Creation {
    /// Waits until this host may decide, or until the owner has.
    pub(super) async fn deliver(&mut self, host: &Host, until: Deadline) -> Result<Delivery, Failure> {
        let is_relay = !self.senders.is_empty();
        self.senders.push(host.name().to_owned());
        let has_key = self.batch_key.is_some() || self.headers.iter().any(|(header, _)| header == KEY);
        let last_attempt = until.within(OWNER_TIMEOUT);
        let mut absence = AbsenceCheck::new(&self.name, Need::Owner);
        let mut is_unsure = false;
        loop {
            let owner = host.owner(&self.name);
            match &owner {
                Owner::Local => return Ok(Delivery::Local),
                Owner::Remote { via, .. } => match self.send(host, via, until).await {
                    // That reply says "nothing was written", which is true only of this attempt.
                    Ok(reply) if is_unsure && reply.status == StatusCode::SERVICE_UNAVAILABLE => {}
                    Ok(reply) => return Ok(Delivery::Decided(reply)),
                    Err(CallError::NotDelivered) if is_relay => return Ok(Delivery::NoRoute),
                    Err(CallError::NotDelivered) => {}
                    Err(CallError::Unanswered) => is_unsure = true,
                    Err(CallError::TooLong) => {
                        let text = "nothing was written: the request is larger than --max-frame";
                        return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text).into());
                    }
                },
                Owner::CatchingUp(_) => {}
            }
            let is_away = host.check_absence(&mut absence).is_err();
            // Only a key tells a second attempt from the creation of another caller.
            if is_unsure && (is_away || last_attempt.has_passed() || !has_key || is_relay) {
                return Err(unknown_result(&owner).into());
            } else if is_away || last_attempt.has_passed() {
                return Err(unavailable(host, &owner, is_away));
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Offers the creation to these hosts, until one accepts it.
    async fn send(&mut self, host: &Host, via: &[String], until: Deadline) -> Result<Reply, CallError> {
        for member in via.iter().filter(|member| !self.senders.contains(member)) {
            let limit = until.limit(RESPONSE_TIMEOUT);
            self.wait = limit - RESPONSE_MARGIN.min(limit / 4);
            match host.call(member, &json_of(&*self), limit).await {
                Err(CallError::NotDelivered) => {}
                response => return serde_json::from_slice(&response?).map_err(|_| CallError::Unanswered),
            }
        }
        Err(CallError::NotDelivered)
    }
}

fn unavailable(host: &Host, owner: &Owner, is_away: bool) -> Failure {
    let cause = match owner {
        Owner::CatchingUp(silent) => {
            format!("{} decides the creation of this name, but may lack documents, and {silent}", host.name())
        }
        _ => format!(
            "{} decides the creation of this name, and has not answered",
            owner.needed_members().concat()
        ),
    };
    let text = format!("nothing was written: {cause}; try again, or use PUT or PATCH without If-None-Match");
    let reason =
        if is_away { Reason::Away { members: owner.needed_members().to_vec() } } else { Reason::Busy };
    expect_restart(host, Failure::new(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text), reason))
}

/// Turns `away` into `busy` while the absent members may be restarting. A client gives up after `away`, but its creation
/// should outlast a rolling restart.
pub(super) fn expect_restart(host: &Host, mut failure: Failure) -> Failure {
    if let Reason::Away { members } = &failure.hints.reason
        && members.iter().all(|member| host.has_stopped_within(member, RESTART_TIME))
    {
        failure.hints.reason = Reason::Busy;
    }
    failure
}

fn unknown_result(owner: &Owner) -> Problem {
    let text = format!(
        "the document may have been created: {} has not answered the request; repeat it with the same Idempotency-Key, or \
         read the document",
        owner.needed_members().join(", ")
    );
    Problem::new(StatusCode::GATEWAY_TIMEOUT, text)
}
