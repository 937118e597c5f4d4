//! Warnings about limits that are nearly reached, and values that this build cannot read.

use std::time::Duration;

use crdt_core::Dot;
use crdt_core::codec::{HiddenRecords, Unreadable};

use crate::proto::event::Event;
use crate::proto::machine::{Kind, Machine};
use crate::proto::status::LimitUse;
use crate::proto::time::Now;

impl Machine {
    /// Returns the usage of each limit.
    pub(super) fn limits_in_use(&self) -> Vec<LimitUse> {
        let held = self.state.held();
        let config = &self.config;
        let pinned = self.state.log().bytes().saturating_sub(config.log_bytes);
        let clients = self.peers.values().filter(|peer| !peer.is_member()).count();
        let uses = [
            ("max_replicas", held.replicas(), config.max_replicas),
            ("max_runs", held.runs(), config.max_runs),
            ("max_update_bytes", self.warnings.largest_update, config.max_update_bytes),
            ("max_chunk_bytes", self.state.largest_chunk(), config.max_chunk_bytes),
            ("max_peers", self.peers.len() - clients, config.max_peers),
            ("max_guests", clients, config.max_guests),
            ("pinned_bytes", pinned, config.pinned_bytes),
            ("held_bytes", self.state.deferred_usage().1, config.held_bytes),
            ("max_members", self.roster.member_count(), config.max_members),
            ("max_pending_bytes", self.state.doc().pending_bytes(), config.max_pending_bytes),
        ];
        uses.map(|(limit, used, allowed)| LimitUse { limit, used, allowed }).into()
    }

    /// Emits an event for each limit that is nearly reached. The event repeats only after the usage has dropped.
    pub(in crate::proto::machine) fn watch_limits(&mut self) {
        for (index, usage) in self.limits_in_use().into_iter().enumerate() {
            let bit = 1 << index;
            if usage.is_near() && self.warnings.near_limits & bit == 0 {
                self.warnings.near_limits |= bit;
                let LimitUse { limit, used, allowed } = usage;
                self.emit(Event::NearLimit { limit, used, allowed });
            } else if usage.has_headroom() {
                self.warnings.near_limits &= !bit;
            }
        }
    }

    /// Records the size of an update that was written here.
    pub(in crate::proto::machine) fn note_size(&mut self, size: usize) {
        if size > self.warnings.largest_update {
            self.warnings.largest_update = size;
            if size > self.config.max_update_bytes / 2 {
                self.watch_limits();
            }
        }
    }
}

/// Rate-limits the events about unreadable entries. A release that writes a new kind of value would otherwise cause one
/// for every update.
const EVENT_INTERVAL: Duration = Duration::from_secs(1);

impl Machine {
    /// Returns the first entry that this build cannot read.
    pub(crate) fn first_unreadable(&self) -> Option<Unreadable> {
        self.state.doc().first_unreadable()
    }

    /// Reports the unreadable entries of the store. A named document is loaded many times, so only readiness reports it.
    pub(in crate::proto::machine) fn emit_stored_unreadable(&mut self) {
        if self.kind == Kind::Unnamed
            && let Some(first) = self.first_unreadable()
        {
            let entries = self.state.doc().unreadable_len() as u64;
            self.emit(Event::Unreadable {
                update: None,
                path: first.path_text(),
                reason: first.reason,
                entries,
            });
        }
    }

    /// Counts the unreadable entries that are about to be merged, and emits a rate-limited event.
    pub(in crate::proto::machine) fn emit_unreadable(&mut self, update: Option<Dot>, now: Now) {
        let Some((count, first)) = self.state.doc().staged_unreadable() else { return };
        self.counters.unreadable += count as u64;
        self.warnings.unreported += count as u64;
        if now.mono < self.warnings.next_event_at {
            return;
        }
        let entries = std::mem::take(&mut self.warnings.unreported);
        self.warnings.next_event_at = now.mono.saturating_add(EVENT_INTERVAL);
        self.emit(Event::Unreadable { update, path: first.path_text(), reason: first.reason, entries });
    }

    /// Reports the records that a new required field hides.
    pub(in crate::proto::machine) fn emit_hidden(&mut self, hidden: HiddenRecords) {
        self.warnings.hidden_records = hidden.records;
        self.emit(Event::HiddenRecords(hidden));
    }
}
