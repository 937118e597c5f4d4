//! Changes that a host must take together or not at all.
//!
//! A change *builds on* another one if it removes one of its dots, or undoes one of its removals. Without that base, it would
//! double data or bring old data back.

use crdt_core::clock::CausalContext;

use super::outbox::{Item, Name, Outbox};

/// Untaken changes that build on each other.
#[derive(Debug, Default)]
pub(super) struct Chain {
    pub(super) names: Vec<Name>,
    added: CausalContext,
    /// The last reason of the host, if it has refused some of the changes.
    pub(super) refusal: Option<String>,
    /// Whether one of the changes may pass later. Then none is dropped.
    pub(super) waits: bool,
    /// The number of the offer that had exactly these changes.
    pub(super) judged_at: Option<u64>,
}

impl Chain {
    pub(super) fn is_base_of(&self, item: &Item, outbox: &Outbox) -> bool {
        removes_any(item, &self.added, outbox) || item.bases.iter().any(|base| self.names.contains(base))
    }

    fn append(&mut self, name: Name, outbox: &Outbox) {
        self.names.push(name);
        self.judged_at = None;
        if let Some(item) = outbox.items().get(&name) {
            self.added.union_with(&outbox.dots(item).added);
        }
    }

    fn join(mut self, other: Self) -> Self {
        self.names.extend(other.names);
        self.added.union_with(&other.added);
        Self { refusal: other.refusal.or(self.refusal), waits: self.waits || other.waits, ..self }
    }
}

#[derive(Debug, Default)]
pub(super) struct Chains {
    all: Vec<Chain>,
    /// The dots of all chains so far. They spare most changes a search.
    added: CausalContext,
}

impl Chains {
    pub(super) fn push(&mut self, chain: Chain) {
        self.added.union_with(&chain.added);
        self.all.push(chain);
    }

    pub(super) fn add(&mut self, name: Name, outbox: &Outbox) {
        let chain = self.take_with(name, outbox);
        self.push(chain);
    }

    pub(super) fn take_if(&mut self, is_wanted: &dyn Fn(&Chain) -> bool) -> Vec<Chain> {
        self.all.extract_if(.., |chain| is_wanted(chain)).collect()
    }

    /// Takes the chains on which a change builds, and returns them as one that ends with this change.
    pub(super) fn take_with(&mut self, name: Name, outbox: &Outbox) -> Chain {
        let item = outbox.items().get(&name).filter(|item| self.has_base_of(item, outbox));
        let bases = item.map(|item| self.take_if(&|chain| chain.is_base_of(item, outbox)));
        let mut chain = bases.into_iter().flatten().reduce(Chain::join).unwrap_or_default();
        chain.append(name, outbox);
        chain
    }

    pub(super) fn has_base_of(&self, item: &Item, outbox: &Outbox) -> bool {
        let is_possible = !item.bases.is_empty() || removes_any(item, &self.added, outbox);
        is_possible && self.all.iter().rev().any(|chain| chain.is_base_of(item, outbox))
    }
}

fn removes_any(item: &Item, dots: &CausalContext, outbox: &Outbox) -> bool {
    !dots.is_empty() && !outbox.dots(item).removed.intersection(dots).is_empty()
}
