//! The share of a request in the limits of its user.

use axum::http::{Method, StatusCode};
use crdt_core::Json;
use crdt_core::json::Kind;
use serde_json::Value;

use crate::http::accounting::Hold;
use crate::http::limits::heavy;
use crate::http::limits::quotas::{Exceeded, Growth};
use crate::http::message::problem::Problem;
use crate::http::request::call::Call;

/// The meaning of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Value,
    MergePatch,
    /// A JSON Patch, or the operations of a POST.
    Operations,
}

impl Form {
    pub(crate) fn of(method: &Method, is_json_patch: bool) -> Self {
        match *method {
            Method::PUT => Self::Value,
            Method::PATCH if !is_json_patch => Self::MergePatch,
            _ => Self::Operations,
        }
    }
}

impl Call {
    /// Counts a change with this body, or refuses it. A change that only removes is never refused.
    pub(crate) async fn admit_change(&mut self, form: Form, body: &[u8]) -> Result<(), Problem> {
        let Some(mut hold) = Hold::new(&self.app, &self.name) else { return Ok(()) };
        let user = &self.caller.0;
        let json = match form {
            Form::Value => Value::Null,
            _ => heavy::run(body.len() > heavy::BYTES, || serde_json::from_slice(body).unwrap_or_default()),
        };
        if !self.only_removes(form, &json).await? {
            let copies =
                form == Form::Operations && operations(&json).any(|operation| operation["op"] == "copy");
            let copied = if copies { self.app.limits.request_bytes } else { 0 };
            // The keys of the pointer are stored too.
            let growth = Growth { bytes: body.len() + self.parameters.at.len(), copied };
            hold.admit_document(user)?;
            hold.admit_request(user, growth, (form == Form::Value).then_some(&*self.parameters.at)).await?;
        }
        self.hold = Some(hold);
        Ok(())
    }

    async fn only_removes(&self, form: Form, body: &Value) -> Result<bool, Problem> {
        if form == Form::Value || !self.app.documents.host().is_listed(&self.name) {
            return Ok(false);
        }
        if form == Form::Operations {
            return Ok(operations(body).all(is_removal));
        }
        let Some(node) = self.app.documents.find(&self.name).await? else { return Ok(false) };
        let at = &self.parameters.at;
        Ok(node.read(|doc| doc.pointer(at).is_some_and(|json| removes_keys(body, json))).unwrap_or(false))
    }
}

fn operations(body: &Value) -> impl Iterator<Item = &Value> {
    body.as_array().into_iter().flatten()
}

fn is_removal(operation: &Value) -> bool {
    match operation["op"].as_str() {
        Some("remove" | "test") => true,
        Some("text") => {
            operation["insert"].as_str().is_none_or(str::is_empty) && operation["remove"].as_u64() > Some(0)
        }
        _ => false,
    }
}

/// Returns whether a merge patch has only `null` in objects that exist. It would create the others.
fn removes_keys(patch: &Value, json: &Json) -> bool {
    let removes = |(key, patch): (&String, &Value)| {
        patch.is_null() || json.get(key).is_some_and(|json| removes_keys(patch, json))
    };
    json.kind() == Some(Kind::Map) && patch.as_object().is_some_and(|fields| fields.iter().all(removes))
}

impl From<Exceeded> for Problem {
    fn from(exceeded: Exceeded) -> Self {
        // A status from 500 would make load balancers and alerts blame the host.
        let status = match exceeded {
            Exceeded::Changes(_) => StatusCode::TOO_MANY_REQUESTS,
            Exceeded::Documents(_) | Exceeded::Bytes(_) => StatusCode::FORBIDDEN,
        };
        Self::new(status, format!("nothing was written: {exceeded}"))
    }
}
