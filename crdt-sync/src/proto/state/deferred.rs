//! Deferred updates. A frozen node stores and forwards them, but does not apply them yet.

use std::collections::VecDeque;
use std::sync::Arc;

use crdt_core::Dot;
use crdt_core::clock::CausalContext;

use super::State;
use super::applied::Source;
use crate::proto::config::Config;
use crate::proto::log::{Position, Update};
use crate::proto::peer_id::PeerId;

/// The deferred updates of a frozen node. They are the end of its log.
pub(super) struct Frozen {
    /// Everything in the log before this position is applied, and everything after it is deferred.
    applied_end: Position,
    /// All applied and deferred updates.
    held: Arc<CausalContext>,
    /// The senders of the deferred updates, in the order of the log.
    senders: VecDeque<PeerId>,
    bytes: usize,
    /// Whether the limit for deferred updates was exceeded. The node then accepts no more until it has
    /// applied all of them. Otherwise it could accept a newer update after rejecting an older one.
    full: bool,
}

/// The oldest deferred update.
pub(in crate::proto) struct DeferredUpdate {
    pub(in crate::proto) id: Dot,
    /// The ids of all its members, if it consists of merged updates.
    pub(in crate::proto) group: Option<CausalContext>,
    pub(in crate::proto) from: PeerId,
    /// Its size in the log, in bytes.
    pub(in crate::proto) cost: usize,
}

impl State {
    /// Starts to defer updates.
    pub(in crate::proto) fn freeze(&mut self) {
        if self.frozen.is_none() {
            let applied_end = self.log.end();
            let held = self.applied.vector().clone();
            self.frozen = Some(Frozen { applied_end, held, senders: VecDeque::new(), bytes: 0, full: false });
        }
    }

    /// Ends the freeze if no deferred updates are left. Returns whether the node is no longer frozen.
    pub(in crate::proto) fn thaw(&mut self) -> bool {
        self.frozen.take_if(|frozen| frozen.senders.is_empty());
        self.frozen.is_none()
    }

    /// Defers a new update, and appends it to the log. Returns `false`, and ignores the update, once the deferred
    /// updates would exceed `capacity` bytes.
    pub(in crate::proto) fn defer(&mut self, update: Update<'_>, from: PeerId, capacity: usize) -> bool {
        let Some(frozen) = &mut self.frozen else { return false };
        frozen.full |= frozen.bytes.saturating_add(update.cost()) > capacity;
        if frozen.full {
            return false;
        }
        frozen.bytes += update.cost();
        frozen.senders.push_back(from);
        update.add_to(Arc::make_mut(&mut frozen.held));
        self.log.push(update);
        true
    }

    /// Stages the oldest deferred update, if there is one.
    pub(in crate::proto) fn stage_deferred(&mut self, config: &Config) -> Option<DeferredUpdate> {
        let frozen = self.frozen.as_ref()?;
        let from = *frozen.senders.front()?;
        let (update, _) = self.log.get(frozen.applied_end)?;
        let staged = self.doc.stage(update.bytes, &config.update_limits());
        staged.expect("a deferred update was decoded when it arrived");
        let id = update.id;
        let group = update.group.cloned();
        let cost = update.cost();
        Some(DeferredUpdate { id, group, from, cost })
    }

    /// Applies the oldest deferred update, which must be staged.
    pub(in crate::proto) fn apply_deferred(&mut self, deferred: &DeferredUpdate) {
        self.merge_staged();
        self.applied.advance(Source::Log { id: deferred.id, group: deferred.group.as_ref() });
        if let Some(frozen) = &mut self.frozen {
            frozen.applied_end += 1;
            frozen.bytes -= deferred.cost;
            frozen.senders.pop_front();
        }
    }

    /// Returns all updates that this node has, applied or deferred.
    pub(in crate::proto) fn held(&self) -> &Arc<CausalContext> {
        self.frozen.as_ref().map_or(self.applied.vector(), |frozen| &frozen.held)
    }

    /// Lets the deferred updates share memory with the applied ones.
    pub(super) fn share_held(&mut self) {
        if let Some(frozen) = &mut self.frozen {
            Arc::make_mut(&mut frozen.held).share(self.applied.vector());
        }
    }

    /// Returns the number of deferred updates and their size in bytes.
    pub(in crate::proto) fn deferred_usage(&self) -> (usize, usize) {
        self.frozen.as_ref().map_or((0, 0), |frozen| (frozen.senders.len(), frozen.bytes))
    }

    pub(in crate::proto) fn is_frozen(&self) -> bool {
        self.frozen.is_some()
    }

    /// Returns whether the limit for deferred updates was exceeded.
    pub(in crate::proto) fn is_full(&self) -> bool {
        self.frozen.as_ref().is_some_and(|frozen| frozen.full)
    }

    /// Returns the end of the applied updates in the log. Later updates are deferred.
    pub(in crate::proto) fn applied_end(&self) -> Position {
        self.frozen.as_ref().map_or(self.log.end(), |frozen| frozen.applied_end)
    }
}
