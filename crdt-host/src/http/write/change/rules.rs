//! The rules of the application for a change by HTTP.

use axum::http::StatusCode;
use crdt_core::json::{Error, Kind};
use crdt_core::{Doc, Json, JsonEditor, Observed, Offered, Replica, ReplicaId};
use crdt_sync::{Node, TryError, Written};

use super::{Change, Edit};
use crate::http::message::problem::Problem;
use crate::rules::{Violation, misfit};

impl Change {
    /// Runs an edit, and writes its change if the rules accept it.
    pub(super) fn try_update<R>(
        &self,
        node: &Node<Json>,
        observed: Option<&Observed>,
        edit: impl FnOnce(JsonEditor<'_>) -> Result<R, Problem>,
    ) -> Result<Written<R>, TryError<Problem>> {
        let rule = |change: &Offered<'_, Json>, doc: &Doc<Json>| self.check_rules(change, doc);
        // A rule needs copies of the removed entries. Documents without rules save that.
        match (observed, self.call.app.rules.kinds(&self.call.name).is_some()) {
            (None, false) => node.try_update(edit),
            (None, true) => node.try_update_if(edit, rule),
            (Some(observed), false) => node.try_update_observed(observed, edit),
            (Some(observed), true) => node.try_update_observed_if(observed, edit, rule),
        }
    }

    pub(super) fn check_rules(&self, change: &Offered<'_, Json>, doc: &Doc<Json>) -> Result<(), Problem> {
        Ok(self.call.app.rules.check_change(&self.call.name, &self.call.caller.0, change, doc)?)
    }

    /// Adds the place to the problem of a value that does not fit its declared kind. The editor does not know it.
    pub(super) fn locate(&self, problem: Problem, doc: &Doc<Json>, edit: Edit<'_>) -> Problem {
        let is_about = |kind| problem.text.ends_with(&Error::Declared { kind }.to_string());
        if ![Kind::Text, Kind::Counter, Kind::Stock, Kind::List].into_iter().any(is_about) {
            return problem;
        }
        let Some(kinds) = self.call.app.rules.kinds(&self.call.name) else { return problem };
        let mut nobody = Replica::new(ReplicaId::from_u128(1));
        let trial = doc.stage(&mut nobody, |json| json.edit_at(&self.call.parameters.at, edit));
        let violation = trial.ok().and_then(|((), change)| misfit(&kinds, &doc.offered(&change), doc));
        violation.map_or(problem, Problem::from)
    }
}

impl From<Violation> for Problem {
    fn from(violation: Violation) -> Self {
        let status =
            if violation.is_forbidden { StatusCode::FORBIDDEN } else { StatusCode::UNPROCESSABLE_ENTITY };
        Self::new(status, format!("nothing was written: {}", violation.reason))
    }
}
