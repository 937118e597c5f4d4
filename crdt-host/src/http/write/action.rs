//! Parses the body of a change into an action, according to its method and media type.

use std::sync::Mutex;

use axum::http::{HeaderMap, Method};
use crdt_core::editor::JsonEditor;
use crdt_core::json::Value;

use super::edit_error::EditError;
use super::json_patch::JsonPatch;
use super::merge_patch::MergePatch;
use super::operation::{self, Operation};
use super::pointer::ResolvedPointer;
use super::room::EditBudget;
use crate::http::limits::heavy::MeasuredJson;
use crate::http::limits::quotas::lock;
use crate::http::message::body;
use crate::http::message::media::{self, JSON_PATCH, MERGE_PATCH};
use crate::http::message::problem::Problem;
use crate::http::request::seen::Dependence;

/// The format of a body, as given by the method and the headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BodyFormat {
    Value,
    MergePatch {
        /// Whether the media type is `application/merge-patch+json`, rather than plain JSON.
        is_explicit: bool,
    },
    JsonPatch,
    Operations,
    /// DELETE has no body.
    Removal,
}

/// A parsed request body.
pub(crate) enum Action {
    /// Makes a document or a part of it equal to a value.
    Replace(Replacement),
    MergePatch(MergePatch),
    JsonPatch(JsonPatch),
    /// Performs all operations or none.
    Operations(Vec<Operation>),
    Remove,
}

/// The value of a PUT. A parsed value is many times larger than its JSON, so the first edit consumes it instead of
/// cloning it. Later attempts parse the JSON again.
pub(crate) struct Replacement {
    parsed: Mutex<Option<Value>>,
    json: Box<[u8]>,
}

impl Replacement {
    pub(crate) fn take(&self) -> Value {
        let parsed = lock(&self.parsed).take();
        parsed
            .unwrap_or_else(|| serde_json::from_slice(&self.json).expect("the same bytes were parsed before"))
    }
}

impl BodyFormat {
    pub(crate) fn from_request(method: &Method, headers: &HeaderMap) -> Result<Self, Problem> {
        if method == Method::DELETE {
            return Ok(Self::Removal);
        }
        Ok(match (Self::for_plain_json(method), media::json_type(method, headers)?.as_str()) {
            (Self::MergePatch { .. }, JSON_PATCH) => Self::JsonPatch,
            (Self::MergePatch { .. }, MERGE_PATCH) => Self::MergePatch { is_explicit: true },
            (format, _) => format,
        })
    }

    /// Returns the format for the media type `application/json`.
    pub(crate) fn for_plain_json(method: &Method) -> Self {
        match *method {
            Method::DELETE => Self::Removal,
            Method::PUT => Self::Value,
            Method::PATCH => Self::MergePatch { is_explicit: false },
            _ => Self::Operations,
        }
    }

    /// Parses the body of a change at the pointer `at`. `limit` is the request size limit.
    pub(crate) fn parse(self, text: &MeasuredJson<'_>, at: &str, limit: usize) -> Result<Action, Problem> {
        let value = || body::parse(text, at, limit);
        Ok(match self {
            Self::Value => {
                Action::Replace(Replacement { parsed: Mutex::new(Some(value()?)), json: text.bytes.into() })
            }
            Self::MergePatch { is_explicit } => Action::MergePatch(MergePatch::parse(value()?, is_explicit)?),
            Self::JsonPatch => Action::JsonPatch(JsonPatch::parse(value()?)?),
            Self::Operations => Action::Operations(body::parse(text, at, limit)?),
            Self::Removal => Action::Remove,
        })
    }
}

impl Action {
    /// Applies the action to the value at `target`.
    pub(crate) fn perform(
        &self,
        json: JsonEditor<'_>,
        target: &ResolvedPointer<'_>,
        budget: &EditBudget<'_>,
    ) -> Result<(), EditError> {
        let at = target.text();
        budget.edit_at(json, at, |json, inside| match self {
            Self::Replace(value) if inside == at => Ok(target.set(json, value.take())?),
            Self::Replace(value) => Ok(json.set_at(inside, value.take())?),
            Self::MergePatch(patch) => patch.apply(json, inside),
            Self::JsonPatch(patch) => patch.apply(json, inside, budget),
            Self::Operations(operations) => operation::perform(json.at(inside)?, inside, operations, budget),
            Self::Remove => Ok(json.remove_at(inside)?),
        })
    }

    /// Returns the path of each value that the action can change, relative to its target.
    pub(crate) fn paths(&self) -> Vec<Vec<String>> {
        match self {
            Self::Replace(_) | Self::Remove => vec![Vec::new()],
            Self::MergePatch(patch) => patch.paths(),
            Self::JsonPatch(patch) => patch.paths(),
            Self::Operations(operations) => operations.iter().map(Operation::path).collect(),
        }
    }

    /// Returns the pointers of the values whose change depends on an earlier read.
    pub(crate) fn dependent_pointers(&self, at: &str) -> Vec<String> {
        match self {
            Self::Operations(operations) => operation::dependent_pointers(operations, at),
            _ => vec![String::new()],
        }
    }

    /// Returns how much the action at a pointer depends on an earlier read.
    pub(crate) fn dependence(&self, at: &str) -> Dependence {
        match self {
            Self::Replace(_) | Self::JsonPatch(_) => Dependence::Everything,
            Self::MergePatch(_) | Self::Remove => Dependence::Fields,
            Self::Operations(operations) => operation::dependence(operations, at),
        }
    }
}
