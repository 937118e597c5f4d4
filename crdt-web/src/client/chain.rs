//! Dependency chains: changes that a host must accept together or not at all.
//!
//! A change *depends on* another one, its *base*, if it removes one of the base's dots, writes into a container that
//! the base created, or undoes one of its removals. Without the base, the change would duplicate data, resurrect old
//! data, or stay hidden.

use crdt_core::clock::CausalContext;

use super::outbox::{ChangeId, Item, Outbox, contains_id};

/// Unaccepted changes that depend on each other.
#[derive(Debug, Default)]
pub(super) struct Chain {
    /// The ids of the changes. The last one is the highest.
    pub(super) ids: Vec<ChangeId>,
    /// The edit whose conversions this chain collects.
    edit: Option<ChangeId>,
    /// The dots of these changes on which later changes can depend.
    provides: CausalContext,
    /// The host's latest reason, if it has rejected some of the changes.
    pub(super) rejection: Option<String>,
    /// Whether the host has deferred one of the changes, which may be accepted later. In that case none is dropped.
    pub(super) is_deferred: bool,
    /// The number of the offer in which exactly these changes were validated.
    pub(super) validated_at: Option<u64>,
}

impl Chain {
    /// Returns whether `item` depends on a change in this chain.
    pub(super) fn is_base_of(&self, item: &Item, outbox: &Outbox) -> bool {
        let contains = |base: &ChangeId| Some(base) <= self.ids.last() && contains_id(&self.ids, *base);
        item.bases.iter().any(contains) || needs_any(item, &self.provides, outbox)
    }

    fn join(mut self, other: Self) -> Self {
        self.ids.extend(other.ids);
        self.provides.union_with(&other.provides);
        Self {
            rejection: other.rejection.or(self.rejection),
            is_deferred: self.is_deferred || other.is_deferred,
            ..self
        }
    }
}

/// A set of independent chains.
#[derive(Debug, Default)]
pub(super) struct Chains {
    all: Vec<Chain>,
    /// The dots that all chains so far provide. For most changes, this filter avoids a search.
    provides: CausalContext,
    /// Whether only the [structure](super::footprint::Footprint::structure) of a change creates dependencies. For
    /// example, one invalid change then does not cause all later writes to the same timestamp field to be dropped.
    pub(super) structure_only: bool,
}

impl Chains {
    pub(super) fn new(structure_only: bool) -> Self {
        Self { structure_only, ..Self::default() }
    }

    pub(super) fn push(&mut self, chain: Chain) {
        self.all.push(chain);
    }

    /// Adds a change. The conversions of one edit share a chain, because the edit would merge their chains anyway. With
    /// one chain each, every further conversion would search all of them.
    pub(super) fn add(&mut self, id: ChangeId, outbox: &Outbox) {
        let mut chain = self.take_chain_for(id, outbox);
        if let Some((edit, _)) = outbox.edit_of(id) {
            if let Some(at) = self.position_for(edit) {
                chain = self.all.remove(at).join(chain);
            }
            chain.edit = Some(edit);
        }
        self.push(chain);
    }

    /// Returns the position of the chain that collects the conversions of an edit.
    pub(super) fn position_for(&self, edit: ChangeId) -> Option<usize> {
        self.all.iter().rposition(|chain| chain.edit == Some(edit))
    }

    pub(super) fn take_if(&mut self, is_wanted: &dyn Fn(&Chain) -> bool) -> Vec<Chain> {
        self.all.extract_if(.., |chain| is_wanted(chain)).collect()
    }

    /// Removes the chains on which a change depends, and returns them as one chain that ends with this change.
    pub(super) fn take_chain_for(&mut self, id: ChangeId, outbox: &Outbox) -> Chain {
        let item = &outbox.items()[&id];
        let mut chain = Chain::default();
        if self.has_base_of(item, outbox) {
            let bases = self.take_if(&|chain| chain.is_base_of(item, outbox));
            chain = bases.into_iter().reduce(Chain::join).unwrap_or(chain);
        }
        let footprint = outbox.footprint(item);
        let provides = if self.structure_only { &footprint.structure } else { &footprint.provides };
        self.provides.union_with(provides);
        chain.provides.union_with(provides);
        chain.ids.push(id);
        Chain { validated_at: None, ..chain }
    }

    /// Returns whether dropping these chains also requires dropping a change. A conversion is dropped with its edit.
    pub(super) fn cascades_to(&self, id: ChangeId, outbox: &Outbox) -> bool {
        outbox.items().get(&id).is_some_and(|item| self.has_base_of(item, outbox))
            || outbox.edit_of(id).is_some_and(|(_, edit)| self.has_base_of(edit, outbox))
    }

    pub(super) fn has_base_of(&self, item: &Item, outbox: &Outbox) -> bool {
        let is_possible =
            !self.all.is_empty() && (!item.bases.is_empty() || needs_any(item, &self.provides, outbox));
        is_possible && self.all.iter().rev().any(|chain| chain.is_base_of(item, outbox))
    }
}

fn needs_any(item: &Item, dots: &CausalContext, outbox: &Outbox) -> bool {
    !outbox.footprint(item).requires.intersection(dots).is_empty()
}
