//! One change of a document, from its request to its answer.

use std::time::Duration;

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use crdt_core::json::{Kind, Kinds, Value};
use crdt_core::{Delta, Doc, Json, JsonEditor, Observed, Offered, Replica, ReplicaId};
use crdt_sync::proto::{Engine, Now, TryUpdateError};
use crdt_sync::{Node, NodeError, TryError, Written};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, timeout};

use super::acknowledgement::{Applied, Pending};
use super::edit_error::{Cause, EditError, refusal};
use super::expiry;
use super::growth::Form;
use crate::access::Right;
use crate::documents::check_name;
use crate::http::limits::heavy;
use crate::http::message::body::{check_paths, decoded};
use crate::http::message::conditions::{self, Conditions, Digest, digest};
use crate::http::message::media::{self, JSON_PATCH, invalid};
use crate::http::message::numbers;
use crate::http::message::problem::Problem;
use crate::http::request::call::Call;
use crate::http::request::seen::{self, Dependence, Read, Seen};
use crate::rules::misfit;

pub(crate) const KINDS: &str = "crdt-kinds";
pub(crate) const KEY: &str = "idempotency-key";
const MAX_KEY_BYTES: usize = 255;
/// `serde_json` gives up at this depth, which is twice that of a document.
const PARSER_DEPTH: usize = 128;
/// The time that a request waits for the rights to units of a stock, and the longest pause between two attempts.
const RIGHTS: (Duration, Duration) = (Duration::from_secs(10), Duration::from_millis(100));
/// The time in which a member that has just linked tells its features.
const ANNOUNCEMENT: Duration = Duration::from_secs(2);

/// Edits a document at a JSON Pointer.
type Edit<'a> = &'a (dyn Fn(JsonEditor<'_>, &str) -> Result<(), EditError> + Sync);

/// A change that the user may make.
pub(crate) struct Change {
    pub(crate) call: Call,
    pub(crate) conditions: Conditions,
    /// The state that the client has read. The change replaces and removes nothing newer.
    pub(crate) seen: Option<Seen>,
    pub(crate) dependence: Dependence,
    /// Those of the header, and those of the rules. The rules refuse a value of another kind.
    kinds: Kinds,
    /// The user and the `Idempotency-Key`.
    pub(crate) key: Option<Vec<u8>>,
    /// For a request with a key, hashes of its method and its body. They are empty for DELETE.
    pub(crate) request: Vec<u8>,
    /// Whether the body is large.
    pub(crate) is_heavy: bool,
}

/// The result of an edit.
struct Outcome {
    is_repeated: bool,
    /// The hash of the new value, for a request with a condition.
    digest: Option<Digest>,
}

/// Refuses a second value of a header that can have only one, and an impossible key.
pub(crate) fn check_headers(headers: &HeaderMap) -> Result<(), Problem> {
    let invalid = |text: String| Err(Problem::new(StatusCode::BAD_REQUEST, text));
    if let Some(name) =
        [KINDS, KEY, seen::SEEN].into_iter().find(|name| headers.get_all(*name).iter().count() > 1)
    {
        return invalid(format!("a request can have the header {name} only once"));
    }
    if headers.get(KEY).is_some_and(|key| key.is_empty() || key.len() > MAX_KEY_BYTES) {
        return invalid(format!("the header {KEY} needs 1 to {MAX_KEY_BYTES} bytes"));
    }
    Ok(())
}

impl Change {
    pub(crate) fn new(call: Call, headers: &HeaderMap) -> Result<Self, Problem> {
        call.caller.check(&call.name, Right::Write)?;
        check_name(&call.name)?;
        if call.parameters.expires.is_some() {
            call.app.rules.check_deletion(&call.name, &call.caller.0)?;
        }
        let invalid = |text: String| Problem::new(StatusCode::BAD_REQUEST, text);
        check_headers(headers)?;
        let kinds =
            headers.get(KINDS).map(|kinds| serde_json::from_slice::<Kinds>(kinds.as_bytes())).transpose();
        let kinds = kinds
            .map_err(|error| invalid(format!("the header {KINDS} is not valid: {error}")))?
            .unwrap_or_default();
        let kinds = call.app.rules.kinds(&call.name).unwrap_or_default().overridden_by(&kinds);
        let key = headers.get(KEY).map(HeaderValue::as_bytes);
        Ok(Self {
            conditions: Conditions::from_headers(headers)?,
            seen: Seen::from_headers(headers, &call.name)?,
            dependence: Dependence::Everything,
            kinds,
            key: key.map(|key| [call.caller.0.name.as_bytes(), b"\n", key].concat()),
            request: Vec::new(),
            is_heavy: false,
            call,
        })
    }

    /// Reads the JSON body of the request, and counts it for the limits of the user.
    pub(crate) async fn body<T: DeserializeOwned>(&mut self, request: Request) -> Result<T, Problem> {
        let most = self.call.app.limits.request_bytes;
        let method = request.method().clone();
        let form = Form::of(&method, media::json_type(request.headers())? == JSON_PATCH);
        let bytes = decoded(request, most).await?;
        if self.key.is_some() {
            let body = self.call.batch.unwrap_or_else(|| digest(&bytes));
            self.request = [digest(method.as_str().as_bytes()), body].concat();
        }
        self.is_heavy = bytes.len() > heavy::BYTES;
        let parse =
            || (serde_json::from_slice(&bytes), numbers::first_inexact(&bytes), heavy::nesting(&bytes));
        let (body, inexact, nesting) = heavy::run(self.is_heavy, parse);
        let body = body.map_err(|error| match nesting.depth {
            PARSER_DEPTH.. => crdt_core::json::Error::TooDeep.into(),
            _ => invalid(error.to_string()),
        })?;
        let values = bytes.len() / 2;
        check_paths(
            nesting.copied_bytes.saturating_add(values.saturating_mul(self.call.parameters.at.len())),
            most,
        )?;
        if let Some(number) = inexact {
            return Err(invalid(format!(
                "the number {number:.40} would come back changed; send it as a string"
            )));
        }
        self.call.admit_change(form, &bytes).await?;
        Ok(body)
    }

    /// Waits until the host has the state that the client knows. Refuses features that a member lacks.
    pub(crate) async fn wait(&self) -> Result<(), Problem> {
        let host = self.call.app.documents.host();
        let has_new_kinds = self.kinds.contains(Kind::Value) || self.kinds.contains(Kind::Stock);
        let end = Instant::now() + ANNOUNCEMENT;
        while (has_new_kinds || self.call.parameters.expires.is_some())
            && !host.all_members_have_0_1_2()
            && Instant::now() < end
        {
            sleep(ANNOUNCEMENT / 100).await;
        }
        expiry::check_expiry(&self.call)?;
        if has_new_kinds && !host.all_members_have_0_1_2() {
            let text = "nothing was written: the kinds `whole` and `stock` need version 0.1.2 on all members";
            return Err(Problem::new(StatusCode::CONFLICT, text));
        }
        self.call.wait_for_session().await?;
        match &self.seen {
            Some(Seen::Read(read)) => read.session.wait(&self.call.app, &self.call.name).await,
            _ => Ok(()),
        }
    }

    /// Runs `edit` with the document and the JSON Pointer of the request.
    pub(crate) async fn write(self, edit: Edit<'_>) -> Result<Pending, Problem> {
        self.wait().await?;
        Ok(Pending { applied: self.apply(edit).await, call: self.call })
    }

    /// Writes a value if the document never had one.
    pub(crate) async fn initialize(self, value: &Value) -> Result<Pending, Problem> {
        let Call { app, name, .. } = &self.call;
        if !self.conditions.is_empty() || self.seen.is_some() {
            let text =
                "initial content has its own condition; leave out If-Match, If-None-Match and crdt-seen";
            return Err(Problem::new(StatusCode::BAD_REQUEST, text));
        }
        let write =
            |json: JsonEditor<'_>| Ok::<_, EditError>(json.with_kinds(&self.kinds).set(value.clone())?);
        let locate = |error| self.locate(error, &Doc::new(), &|json, _| Ok(json.set(value.clone())?));
        let content = heavy::run(self.is_heavy, || Delta::<Json>::initial(write).map_err(locate))?;
        self.wait().await?;
        let (node, written) = loop {
            let node = app.documents.open_draft(name).await?;
            let initialize =
                || node.initialize_if(content.clone(), |change, doc| self.check_rules(change, doc));
            match heavy::run(self.is_heavy, initialize) {
                Err(TryError::Node(NodeError::Deleted)) => {}
                written => break (node, written.map_err(refusal)?),
            }
        };
        let is_created = written.update.is_some();
        let has_tombstone = is_created && expiry::set_expiry(&self.call).await?;
        let update = Some((node, written.token));
        let applied = Applied { update, has_tombstone, created: Some(is_created), ..Applied::default() };
        Ok(Pending { call: self.call, applied: Ok(Some(applied)) })
    }

    /// Makes the change, when the host has the state that the client knows.
    pub(crate) async fn apply(&self, edit: Edit<'_>) -> Result<Option<Applied>, Problem> {
        let (Call { app, name, .. }, end) = (&self.call, Instant::now() + RIGHTS.0);
        // Without its key in the document, a repeat would run after the later changes of its batch.
        let needs_key = self.key.is_some() && self.call.is_followed;
        let (node, Written { value: outcome, token, .. }) = loop {
            let node = if let Some(node) = app.documents.open_listed(name).await? {
                node
            } else if self.is_heavy {
                // A trial would take as long as the change.
                app.documents.open_draft(name).await?
            } else if app.documents.host().contains(name) || self.changes_empty_document(edit)? || needs_key {
                app.documents.open(name).await?
            } else if self.call.parameters.expires.is_some() {
                return Err(Problem::absent());
            } else {
                return Ok(None);
            };
            // A small request can remove or compare much.
            let is_heavy = self.is_heavy || node.read(|doc| doc.live_len() > heavy::ENTRIES)?;
            match heavy::run(is_heavy, || self.update(&node, edit)) {
                // The change goes to the next document of the name.
                Err(TryError::Node(NodeError::Deleted)) => {}
                // The node asks its peers for rights.
                Err(TryError::Closure(error))
                    if error.cause == Cause::StockRights && Instant::now() < end =>
                {
                    let _ = timeout(RIGHTS.1, node.subscribe().changed()).await;
                }
                Err(TryError::Closure(error)) => {
                    return Err(heavy::run(is_heavy, || node.read(|doc| self.locate(error, doc, edit)))?);
                }
                written => break (node, written.map_err(refusal)?),
            }
        };
        // A repeat must not move a deadline that a later request has set.
        let has_tombstone = !outcome.is_repeated && expiry::set_expiry(&self.call).await?;
        let Outcome { is_repeated, digest } = outcome;
        Ok(Some(Applied { update: Some((node, token)), has_tombstone, created: None, is_repeated, digest }))
    }

    fn update(&self, node: &Node<Json>, edit: Edit<'_>) -> Result<Written<Outcome>, TryError<EditError>> {
        let (at, plain) = (&self.call.parameters.at, |json: JsonEditor<'_>| self.edit(json, edit));
        let read = match &self.seen {
            None => return self.try_update(node, None, |json| self.guard(json, &plain)),
            Some(Seen::Dots(observed)) => {
                return self.try_update(node, Some(observed), |json| self.guard(json, &plain));
            }
            Some(Seen::Read(read)) => read,
        };
        let observed = node.read(|doc| read.observed(doc)).map_err(TryError::Node)?;
        let first = self.try_update(node, None, |json| {
            self.guard(json, &|json| self.edit_present(json, read, observed.as_ref(), edit))
        });
        let is_stale = matches!(&first, Err(TryError::Closure(error)) if error.cause == Cause::Stale);
        let Some(observed) = observed.filter(|_| is_stale) else { return first };
        let as_read = |json: JsonEditor<'_>| {
            let before = json.value();
            if !read.is_intact((json, &before), at) {
                return Err(EditError::stale());
            }
            self.edit(json, edit)?;
            let is_safe =
                seen::keeps_additions(Some(&before), Some(&seen::present(json)), Some(&json.value()));
            if is_safe { Ok(()) } else { Err(EditError::stale()) }
        };
        // The editor does not see the whole new value, so the answer has no `ETag`.
        self.try_update(node, Some(&observed), |json| {
            Ok(Outcome { digest: None, ..self.guard(json, &as_read)? })
        })
    }

    /// Edits the present document for a client that has read an earlier state. Refuses if the difference matters.
    fn edit_present(
        &self,
        json: JsonEditor<'_>,
        read: &Read,
        observed: Option<&Observed>,
        edit: Edit<'_>,
    ) -> Result<(), EditError> {
        if read.is_current(json.before(), &self.call.parameters.at) {
            return self.edit(json, edit);
        }
        self.edit(json, edit).map_err(|error| match error.cause {
            Cause::Mismatch if self.dependence == Dependence::Everything => EditError::stale(),
            _ => error,
        })?;
        let (present, new) = (seen::present(json), json.value());
        let observed = observed
            .filter(|_| self.dependence == Dependence::Fields)
            .map(|observed| json.observed_value(observed));
        let is_safe = present == new
            || self.dependence == Dependence::Nothing && !seen::creates_object(Some(&present), &new)
            || observed.is_some() && seen::changes_only_read(observed.as_ref(), Some(&present), Some(&new));
        if is_safe { Ok(()) } else { Err(EditError::stale()) }
    }

    /// Runs an edit, unless the request has run before or one of its conditions fails.
    fn guard(
        &self,
        json: JsonEditor<'_>,
        edit: &dyn Fn(JsonEditor<'_>) -> Result<(), EditError>,
    ) -> Result<Outcome, EditError> {
        let at = &self.call.parameters.at;
        if let Some(key) = &self.key
            && !json.once(key, &[&self.request, at.as_bytes()].concat())?
        {
            return Ok(Outcome { is_repeated: true, digest: None });
        }
        self.conditions.check(json.before(), at)?;
        edit(json)?;
        let value = (!self.conditions.is_empty() && json.kind().is_some()).then(|| json.value());
        let digest = value.and_then(|value| Some(digest(&conditions::json_of(value.pointer(at)?))));
        Ok(Outcome { is_repeated: false, digest })
    }

    fn edit(&self, json: JsonEditor<'_>, edit: Edit<'_>) -> Result<(), EditError> {
        json.with_kinds(&self.kinds).edit_at(&self.call.parameters.at, edit)
    }

    /// Tries an edit on an empty document outside the host. All hosts keep a name once it was opened, so a change that fails
    /// or has no effect must not open it.
    fn changes_empty_document(&self, edit: Edit<'_>) -> Result<bool, Problem> {
        self.conditions.check(None, "")?;
        if matches!(self.seen, Some(Seen::Read(_))) {
            return Err(seen::refusal());
        }
        let failed = |error: String| {
            Problem::new(StatusCode::INTERNAL_SERVER_ERROR, format!("nothing was written: {error}"))
        };
        // The time only gives timestamps their usual size.
        let now = Now { mono: Duration::ZERO, wall_ms: 1 << 41 };
        let engine = Engine::<Json>::new(self.call.app.options.config.clone(), [0; 32], now);
        let mut engine = engine.map_err(|error| failed(error.to_string()))?;
        match engine.try_update_if(
            now,
            |json| self.edit(json, edit),
            |change, doc| self.check_rules(change, doc),
        ) {
            Ok(written) => Ok(written.update.is_some()),
            Err(TryUpdateError::Closure(error)) => Err(self.locate(error, &Doc::new(), edit)),
            Err(TryUpdateError::Update(error)) => Err(NodeError::Update(error).into()),
            Err(error) => Err(failed(format!("{error:?}"))),
        }
    }

    /// Runs an edit, and writes its change if the rules accept it.
    fn try_update<R>(
        &self,
        node: &Node<Json>,
        observed: Option<&Observed>,
        edit: impl FnOnce(JsonEditor<'_>) -> Result<R, EditError>,
    ) -> Result<Written<R>, TryError<EditError>> {
        let rule = |change: &Offered<'_, Json>, doc: &Doc<Json>| self.check_rules(change, doc);
        // A rule needs copies of the removed entries. Documents without rules save that.
        match (observed, self.call.app.rules.kinds(&self.call.name).is_some()) {
            (None, false) => node.try_update(edit),
            (None, true) => node.try_update_if(edit, rule),
            (Some(observed), false) => node.try_update_observed(observed, edit),
            (Some(observed), true) => node.try_update_observed_if(observed, edit, rule),
        }
    }

    fn check_rules(&self, change: &Offered<'_, Json>, doc: &Doc<Json>) -> Result<(), EditError> {
        Ok(self
            .call
            .app
            .rules
            .check_change(&self.call.name, &self.call.caller.0, change, doc)
            .map_err(Problem::from)?)
    }

    /// Adds the place to the problem of a value that does not fit its declared kind. The editor does not know it.
    fn locate(&self, error: EditError, doc: &Doc<Json>, edit: Edit<'_>) -> Problem {
        let EditError { cause, problem } = error;
        if cause != Cause::Misfit {
            return problem;
        }
        let Some(kinds) = self.call.app.rules.kinds(&self.call.name) else { return problem };
        let mut nobody = Replica::new(ReplicaId::from_u128(1));
        let trial = doc.stage(&mut nobody, |json| json.edit_at(&self.call.parameters.at, edit));
        let violation = trial.ok().and_then(|((), change)| misfit(&kinds, &doc.offered(&change), doc));
        violation.map_or(problem, Problem::from)
    }
}
