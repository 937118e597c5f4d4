//! Ids of connections, and a map from them to their state.

/// The id of one connection. The driver chooses it and never uses it twice in a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerId(pub u64);

/// Values in the order of their peers, so that equal inputs give equal outputs.
///
/// A host has an engine for each document, mostly with one or two peers. A `BTreeMap` would allocate room for eleven.
#[derive(Debug)]
pub(super) struct ByPeer<V> {
    ids: Vec<PeerId>,
    values: Vec<V>,
}

impl<V> ByPeer<V> {
    pub(super) fn insert(&mut self, id: PeerId, value: V) {
        self.remove(&id);
        if self.values.len() == self.values.capacity() {
            self.values.reserve_exact(self.values.len() / 4 + 1);
        }
        let at = self.ids.partition_point(|other| *other < id);
        self.ids.insert(at, id);
        self.values.insert(at, value);
    }

    pub(super) fn remove(&mut self, id: &PeerId) -> Option<V> {
        let at = self.ids.binary_search(id).ok()?;
        self.ids.remove(at);
        let value = self.values.remove(at);
        if self.values.len() <= self.values.capacity() / 4 {
            self.values.shrink_to_fit();
        }
        Some(value)
    }

    pub(super) fn get_mut(&mut self, id: &PeerId) -> Option<&mut V> {
        self.values.get_mut(self.ids.binary_search(id).ok()?)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&PeerId, &mut V)> {
        self.ids.iter().zip(&mut self.values)
    }

    pub(super) fn values_mut(&mut self) -> std::slice::IterMut<'_, V> {
        self.values.iter_mut()
    }

    pub(super) fn get(&self, id: &PeerId) -> Option<&V> {
        self.values.get(self.ids.binary_search(id).ok()?)
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (&PeerId, &V)> + Clone {
        self.ids.iter().zip(&self.values)
    }

    pub(super) fn ids(&self) -> &[PeerId] {
        &self.ids
    }

    pub(super) fn values(&self) -> std::slice::Iter<'_, V> {
        self.values.iter()
    }

    pub(super) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }
}

impl<V> Default for ByPeer<V> {
    fn default() -> Self {
        Self { ids: Vec::new(), values: Vec::new() }
    }
}
