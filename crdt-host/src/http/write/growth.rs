//! The share of a request in the limits of its user.

use axum::http::StatusCode;

use super::action::Action;
use super::operation::Operation;
use crate::http::accounting::Hold;
use crate::http::limits::quotas::{Exceeded, Growth};
use crate::http::message::problem::Problem;
use crate::http::request::call::Call;

/// Counts a change with a body of this size, or refuses it. A change that only removes is never refused.
pub(crate) async fn admit(call: &Call, action: &Action, body_bytes: usize) -> Result<Option<Hold>, Problem> {
    let Some(mut hold) = Hold::new(&call.app, &call.name) else { return Ok(None) };
    let (user, at) = (&call.caller.0, &call.parameters.at);
    if !only_removes(call, action).await? {
        let duplicates = matches!(action, Action::JsonPatch(patch) if patch.duplicates());
        let copied = if duplicates { call.app.limits.request_bytes } else { 0 };
        // The keys of the pointer are stored too.
        let growth = Growth { bytes: body_bytes + at.len(), copied };
        hold.admit_document(user)?;
        hold.admit_request(user, growth, matches!(action, Action::Replace(_)).then_some(at)).await?;
    }
    Ok(Some(hold))
}

async fn only_removes(call: &Call, action: &Action) -> Result<bool, Problem> {
    let Call { app, name, parameters, .. } = call;
    Ok(match action {
        Action::Remove => true,
        Action::Replace(_) => false,
        _ if !app.documents.host().is_listed(name) => false,
        Action::Operations(operations) => operations.iter().all(Operation::only_removes),
        Action::JsonPatch(patch) => patch.only_removes(),
        Action::MergePatch(patch) => app.documents.find(name).await?.is_some_and(|node| {
            let removes =
                node.read(|doc| doc.pointer(&parameters.at).is_some_and(|json| patch.only_removes(json)));
            removes.unwrap_or(false)
        }),
    })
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
