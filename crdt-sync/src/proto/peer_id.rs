//! Ids of connections, and a map from them to their state.

/// The id of one connection. The driver chooses it and never uses it twice in a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerId(pub u64);

/// Values in the order of their peers, so that equal inputs give equal outputs.
///
/// A host has an engine for each document, mostly with one or two peers. A `BTreeMap` would allocate room for eleven.
///
/// A value is *active* from each mutable access until [`settle`](Self::settle) finds it idle. The work after an input visits only
/// the active ones, so a frame of one peer does not cost a scan of all. No change can forget to mark its peer.
#[derive(Debug)]
pub(super) struct ByPeer<V> {
    ids: Vec<PeerId>,
    values: Vec<V>,
    /// Whether each value is idle. Those beyond the end are active.
    idle: Vec<bool>,
}

impl<V> ByPeer<V> {
    pub(super) fn insert(&mut self, id: PeerId, value: V) {
        self.remove(&id);
        self.wake_all();
        if self.values.len() == self.values.capacity() {
            self.values.reserve_exact(self.values.len() / 4 + 1);
        }
        let at = self.ids.partition_point(|other| *other < id);
        self.ids.insert(at, id);
        self.values.insert(at, value);
    }

    pub(super) fn remove(&mut self, id: &PeerId) -> Option<V> {
        let at = self.ids.binary_search(id).ok()?;
        self.wake_all();
        self.ids.remove(at);
        let value = self.values.remove(at);
        if self.values.len() <= self.values.capacity() / 4 {
            self.values.shrink_to_fit();
        }
        Some(value)
    }

    pub(super) fn get_mut(&mut self, id: &PeerId) -> Option<&mut V> {
        let at = self.ids.binary_search(id).ok()?;
        if let Some(is_idle) = self.idle.get_mut(at) {
            *is_idle = false;
        }
        self.values.get_mut(at)
    }

    pub(super) fn get_or_default(&mut self, id: PeerId) -> &mut V
    where
        V: Default,
    {
        if self.get(&id).is_none() {
            self.insert(id, V::default());
        }
        self.get_mut(&id).expect("the value was inserted")
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&PeerId, &mut V)> {
        self.wake_all();
        self.ids.iter().zip(&mut self.values)
    }

    pub(super) fn values_mut(&mut self) -> std::slice::IterMut<'_, V> {
        self.wake_all();
        self.values.iter_mut()
    }

    pub(super) fn wake_all(&mut self) {
        self.idle.clear();
    }

    /// Visits the active values. Each one becomes idle if `is_idle` says so.
    pub(super) fn settle(&mut self, mut is_idle: impl FnMut(PeerId, &mut V) -> bool) {
        for (at, (id, value)) in self.ids.iter().zip(&mut self.values).enumerate() {
            if self.idle.get(at) != Some(&true) && is_idle(*id, value) {
                self.idle.resize(self.ids.len(), false);
                self.idle[at] = true;
            }
        }
    }

    pub(super) fn active_mut(&mut self) -> impl Iterator<Item = (&PeerId, &mut V)> {
        without_idle(self.ids.iter().zip(&mut self.values), &self.idle)
    }

    pub(super) fn active(&self) -> impl Iterator<Item = (&PeerId, &V)> {
        without_idle(self.iter(), &self.idle)
    }

    pub(super) fn get(&self, id: &PeerId) -> Option<&V> {
        self.values.get(self.ids.binary_search(id).ok()?)
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (&PeerId, &V)> + Clone {
        self.ids.iter().zip(&self.values)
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
        Self { ids: Vec::new(), values: Vec::new(), idle: Vec::new() }
    }
}

fn without_idle<T>(all: impl Iterator<Item = T>, idle: &[bool]) -> impl Iterator<Item = T> {
    all.enumerate().filter(|(at, _)| idle.get(*at) != Some(&true)).map(|(_, item)| item)
}
