//! Compaction of the older half of the log.

use crdt_core::clock::CausalContext;

use crate::proto::config::Config;
use crate::proto::document::Document;
use crate::proto::frame::group::{self, MAX_UPDATES};
use crate::proto::log::{Group, Log, Position, Update};
use crate::proto::wire::{Reader, Writer};

/// Decides when to compact the log, and does it.
///
/// The older half of a full log consists of groups. A group merges consecutive updates into one and encodes
/// it once. It omits overwritten entries and the intermediate values of counters. If every update adds
/// entries that stay, this saves little. The log then stays as it is, and compaction is tried again only from
/// time to time.
#[derive(Debug, Default)]
pub(in crate::proto) struct Compaction {
    /// The next attempt waits until the log has dropped all updates before this position.
    not_before: Position,
    /// Consecutive attempts that did not save enough.
    failures: u32,
}

/// The maximum number of bytes in one run. One run also merges at most as many updates as one group may have.
/// It takes less than a millisecond, and is enough for the updates of one frame.
const MAX_BYTES: usize = 64 << 10;
/// A group must be smaller than its members by at least this factor. Merging takes about a microsecond per
/// update, a third of the remaining cost of a forwarded update. A smaller saving is not worth it.
const MIN_SAVING: usize = 3;
/// After this many failures, the backoff stops growing. One update in 64 is then tried.
const MAX_FAILURES: u32 = 6;

impl Compaction {
    /// Returns whether the log is full and more than half of it is not compacted. Recent updates stay single,
    /// because peers may need them one by one.
    pub(in crate::proto) fn is_due(&self, log: &Log, config: &Config) -> bool {
        let full = log.bytes() > config.log_bytes && log.unmerged_bytes() > config.log_bytes / 2;
        full && log.unmerged_start() >= self.not_before
    }

    /// Replaces the oldest updates before a position by groups, until the log is no longer full. Stops if
    /// there are too few updates or the saving is too small. Returns how many updates these groups have.
    pub(in crate::proto) fn run(
        &mut self,
        log: &mut Log,
        before: Position,
        document: &dyn Document,
        config: &Config,
    ) -> u64 {
        let mut joined = 0;
        let mut bytes = 0;
        while joined < MAX_UPDATES && bytes < MAX_BYTES && self.is_due(log, config) {
            let before_step = log.unmerged_bytes();
            let Some(group) = self.step(log, before, document, config) else { break };
            joined += group;
            bytes += before_step - log.unmerged_bytes();
        }
        joined
    }

    /// Replaces the oldest unmerged updates by one group, and returns its number of updates. Backs off if the group is
    /// unusable.
    fn step(
        &mut self,
        log: &mut Log,
        before: Position,
        document: &dyn Document,
        config: &Config,
    ) -> Option<u64> {
        let start = log.unmerged_start();
        let members = if start < before { oldest_members(log, config.log_bytes / 4) } else { Vec::new() };
        let count = members.len();
        if count == 0 || start + count as u64 >= before {
            return None;
        }
        let group = match &members[..] {
            [single] => Some(singleton_group(single)),
            _ => join(&members, document, config),
        };
        let Some(group) = group else {
            self.not_before = start + ((count as u64) << self.failures);
            self.failures = MAX_FAILURES.min(self.failures + 1);
            return None;
        };
        self.failures = 0;
        let joined = group.ids.len();
        log.replace(count, group);
        Some(joined)
    }
}

/// Returns the oldest single updates, as many as fit into one group and one run. A large update is returned
/// alone, because a group with it would save almost nothing.
fn oldest_members(log: &Log, max_bytes: usize) -> Vec<Update<'_>> {
    let max_bytes = max_bytes.min(MAX_BYTES);
    let mut members = Vec::new();
    let mut id_count = 0;
    let mut bytes = 0;
    for update in log.since(log.unmerged_start()) {
        let is_large = update.cost() > max_bytes / 8;
        id_count += update.count();
        bytes += update.cost();
        let fits = id_count <= MAX_UPDATES && bytes <= max_bytes && !is_large;
        if !fits && !members.is_empty() {
            break;
        }
        members.push(update);
        if is_large {
            break;
        }
    }
    members
}

/// Returns a group with this update only.
fn singleton_group(update: &Update<'_>) -> Group {
    let mut ids = CausalContext::default();
    update.add_to(&mut ids);
    Group { ids, bytes: update.bytes.into(), applied_at: update.applied_at, is_local: update.is_local }
}

/// Returns a group with exactly the changes of these updates. Returns `None` if it saves too little or
/// exceeds a limit.
fn join(members: &[Update<'_>], document: &dyn Document, config: &Config) -> Option<Group> {
    let deltas: Vec<&[u8]> = members.iter().map(|member| member.bytes).collect();
    let bytes = document.join(&deltas, &config.update_limits())?.into();
    let mut ids = CausalContext::default();
    for member in members {
        member.add_to(&mut ids);
    }
    let is_local = members.iter().all(|member| member.is_local);
    let group = Group { ids, bytes, applied_at: members.first()?.applied_at, is_local };
    let cost: usize = members.iter().map(Update::cost).sum();
    let saves_enough = group.as_update().cost() <= cost / MIN_SAVING;
    (saves_enough && is_within_limits(&group, document, config)).then_some(group)
}

/// Returns whether the group is within the limits of this node. Each member is, but the whole group may
/// exceed them.
fn is_within_limits(group: &Group, document: &dyn Document, config: &Config) -> bool {
    let mut body = Writer::default();
    group::write(&group.ids, &group.bytes, &mut body);
    let checked = document.check(&group.bytes, &config.update_limits());
    group::decode(Reader::new(&body.finish()), config).is_ok() && checked.is_ok()
}
