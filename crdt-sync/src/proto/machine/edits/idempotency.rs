//! Deduplicates JSON requests whose retries ran on several nodes: see `JsonEditor::run_once`.
//!
//! A member removes the writes of duplicate executions, and releases delivered units once they are causally stable.
//! Both steps only remove entries, or add some whose ids are hashes, so any member may perform them.

use std::num::NonZeroU64;

use crdt_core::Json;
use crdt_core::clock::CausalContext;

use super::MAX_RUN_BYTES;
use crate::proto::machine::Machine;
use crate::proto::time::Now;

impl Machine {
    /// Returns the value of the document, if it is a [`Json`].
    pub(crate) fn json(&self) -> Option<&Json> {
        self.state.doc().json().map(|doc| &**doc)
    }

    /// Removes the writes of duplicate executions, if there is a new duplicate or conflict since the last call.
    pub(in crate::proto::machine) fn deduplicate_requests(&mut self, now: Now) {
        let Some(repeats) = self.state.doc().json().and_then(|json| NonZeroU64::new(json.repeats())) else {
            return;
        };
        // A fragment can have a value without the change that replaced it.
        if self.state.has_old_fragment() || !self.may_write_internally() {
            self.edits.last_dedup_counts = None;
            return;
        }
        let counts = Some((repeats, self.counters.conflicts));
        if std::mem::replace(&mut self.edits.last_dedup_counts, counts) == counts {
            return;
        }
        // The units of a duplicate sale return to its writer, which can be an earlier incarnation.
        self.escrow.expect_late_transfers(now);
        let max_runs = self.config.max_update_bytes / MAX_RUN_BYTES;
        // Stage before `begin_write`, because a document without duplicates must not allocate a replica id.
        while self
            .state
            .doc_mut()
            .stage_json(&|json| json.repair_repeats(&CausalContext::default(), max_runs))
            && self.begin_write(now).is_ok()
            && matches!(self.finish_write(Vec::new(), now), Ok(Some(_)))
        {}
    }

    /// Returns whether a stability round would let this node release units of a bounded counter, or remove a duplicate.
    pub(in crate::proto::machine) fn requests_need_stability(&self) -> bool {
        let Some(json) = self.state.doc().json() else { return false };
        let has_work = json.has_held_units()
            || json.has_open_deliveries()
            || json.repeats() > 0 && !json.repair_repeats(&json.context(), 1).is_empty();
        has_work && self.may_write_internally()
    }

    /// Stages some releases or deduplications for causally stable requests. Returns whether there are any.
    pub(in crate::proto::machine) fn stage_stable_requests(
        &mut self,
        stable: &CausalContext,
        limit: usize,
    ) -> bool {
        self.may_write_internally()
            && (self.state.doc_mut().stage_json(&|json| json.release_units(stable, limit))
                || self.state.doc_mut().stage_json(&|json| json.repair_repeats(stable, limit)))
    }
}
