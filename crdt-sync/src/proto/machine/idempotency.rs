//! The work of a member for JSON requests that can run on several nodes: see `JsonEditor::run_once`.
//!
//! It removes what a later run should not have written, and releases delivered units after an agreement. Both are only
//! removals, so any member may make them.

use crdt_core::clock::CausalContext;

use super::Machine;
use super::guest_changes::MAX_RUN_BYTES;
use crate::proto::membership::stability::{NEXT, RETRY};
use crate::proto::time::Now;

impl Machine {
    /// Repairs the later runs of requests, if there is a new run or a new conflict since the last repair.
    pub(super) fn repair_repeats(&mut self, now: Now) {
        let Some(repeats) = self.state.doc().json().map(|json| json.repeats()).filter(|repeats| *repeats > 0)
        else {
            return;
        };
        // A part of a state can have a value without the change that has replaced it.
        if self.state.has_old_fragment() || !self.may_repair() {
            self.repaired = None;
            return;
        }
        let seen = Some((repeats, self.counters.conflicts));
        if std::mem::replace(&mut self.repaired, seen) == seen {
            return;
        }
        // The units of a repeated sale return to its writer, which can be an earlier start.
        self.escrow.expect_late(now);
        let most = self.config.max_update_bytes / MAX_RUN_BYTES;
        // A document without a repair must not get a replica id.
        while self.state.doc_mut().stage_json(&|json| json.repair_repeats(&CausalContext::default(), most))
            && self.begin_write(now).is_ok()
            && matches!(self.finish_write(Vec::new(), now), Ok(Some(_)))
        {}
    }

    /// Returns whether an agreement would let this node release units of a stock, or repair a run.
    pub(super) fn requests_need_stability(&self) -> bool {
        let Some(json) = self.state.doc().json() else { return false };
        let has_work = json.has_held_units()
            || json.has_open_deliveries()
            || json.repeats() > 0 && !json.repair_repeats(&json.context(), 1).is_empty();
        has_work && self.may_repair()
    }

    /// Looks for an agreement sooner, because a stock has held units. `is_awaited` says that a sale lacks units.
    pub(super) fn hasten_release(&mut self, is_awaited: bool, now: Now) {
        self.check_stability_within(if is_awaited { NEXT } else { RETRY }, now);
    }

    /// Stages some releases or repairs for requests that all members have. Returns whether there are any.
    pub(super) fn stage_agreed_requests(&mut self, stable: &CausalContext, most: usize) -> bool {
        self.may_repair()
            && (self.state.doc_mut().stage_json(&|json| json.release_units(stable, most))
                || self.state.doc_mut().stage_json(&|json| json.repair_repeats(stable, most)))
    }
}
