//! An oracle for reads while both sides of a partition free expired keys (I61).
//!
//! It keeps a plain list of the writes. A page must read exactly as if nothing were freed. A login or a counter may lack only
//! the writes that had expired on one side of the partition.

use std::time::Duration;

use crdt_core::{Crdt, ExpiringLwwMap, ExpiringMap, GCounter, GSet, LwwRegister};
use crdt_sync::Node;

/// One bit for each write of a key. The write at position `n` sets the value `1 << n`, or adds that to a counter.
type Writes = u64;

#[derive(Crdt)]
pub(super) struct App {
    logins: ExpiringMap<u8, LwwRegister<Writes>>,
    hits: ExpiringMap<u8, GCounter>,
    pages: ExpiringLwwMap<u8, Writes>,
    /// Keys that are used once, and make the wait costly.
    pub(super) windows: ExpiringMap<u32, GCounter>,
    /// Each update adds its key and its position here, which shows the writes that a pod has seen.
    pub(super) journal: GSet<(u8, usize)>,
}

/// The map of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Login,
    Counter,
    Page,
}

/// A page is inserted by each edit except a removal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Edit {
    Insert,
    Touch,
    TouchAndChange,
    Change,
    Remove,
}

#[derive(Clone, Copy, Debug)]
struct Write {
    seen: Writes,
    /// A removal has `REMOVED`.
    end_ms: Option<u64>,
    replaces_key: bool,
    has_value: bool,
}

/// Wins against each concurrent deadline of a login or a counter.
const REMOVED: u64 = u64::MAX;

/// The history of one key, in the order of time. All clocks are equal.
#[derive(Debug)]
pub(super) struct Key {
    id: u8,
    kind: Kind,
    writes: Vec<Write>,
    /// The writes that a pod may have freed without the other side.
    may_be_freed: Writes,
}

impl Key {
    pub(super) fn new(id: u8) -> Self {
        let kind = [Kind::Login, Kind::Counter, Kind::Page][usize::from(id % 3)];
        Self { id, kind, writes: Vec::new(), may_be_freed: 0 }
    }

    pub(super) fn write(&mut self, node: &Node<App>, edit: Edit, ttl: Duration) {
        let (id, position) = (self.id, self.writes.len());
        let end_ms = Some(node.now().after(ttl).millis());
        let nothing = Write { seen: self.seen_by(node), end_ms: None, replaces_key: false, has_value: false };
        let old_deadline = self.read(node).map(|(_, deadline)| deadline);
        let written = node.update(|app| {
            app.journal.insert((id, position));
            self.apply(&app, edit, 1 << position, ttl)
        });
        let has_value = written.unwrap().value;
        self.writes.push(match (edit, self.kind) {
            (Edit::Remove, _) => Write { end_ms: Some(REMOVED), replaces_key: true, ..nothing },
            (Edit::Insert, _) | (_, Kind::Page) => Write { end_ms, replaces_key: true, has_value, ..nothing },
            (Edit::Change, _) => Write { has_value, ..nothing },
            (Edit::Touch | Edit::TouchAndChange, _) => {
                let is_extended = self.read(node).map(|(_, deadline)| deadline) > old_deadline;
                Write { end_ms: end_ms.filter(|_| is_extended), has_value, ..nothing }
            }
        });
    }

    /// Notes the writes that a partitioned pod may free now.
    pub(super) fn observe_partitioned(&mut self, node: &Node<App>) {
        let seen = self.seen_by(node);
        if self.end_ms(seen).is_some_and(|end| end <= node.now().millis()) {
            self.may_be_freed |= seen;
        }
    }

    pub(super) fn check(&self, node: &Node<App>) {
        let (seen, shown, now) = (self.seen_by(node), self.read(node), node.now().millis());
        let fail = |rule: &str| {
            format!("{rule}: {} has seen {seen:#b}, and shows {shown:?} of {self:?}", node.name())
        };
        let is_ahead = |end: &u64| now < *end && *end != REMOVED;
        if self.kind == Kind::Page {
            let last = self.among(seen).last();
            let expected = last.and_then(|(at, write)| Some((1 << at, write.end_ms.filter(is_ahead)?)));
            assert!(shown == expected, "{}", fail("the last write of a page wins"));
            return;
        }
        let (values, end) = (self.values(seen), self.end_ms(seen));
        if let Some((value, deadline)) = shown {
            assert!(end != Some(REMOVED), "{}", fail("no logout is undone"));
            assert!(value & !values == 0, "{}", fail("no replaced value returns"));
            assert!(Some(deadline) <= end, "{}", fail("no key outlives its deadline"));
        }
        let kept = values & !self.may_be_freed;
        if end.is_some_and(|end| is_ahead(&end)) && kept != 0 {
            let has_kept = |(value, _): (Writes, u64)| self.kind == Kind::Login || value & kept == kept;
            let is_end_kept = self.among(seen & !self.may_be_freed).any(|(_, write)| write.end_ms == end);
            assert!(!is_end_kept || shown.is_some_and(has_kept), "{}", fail("only expired writes are freed"));
        }
    }

    /// Returns the value and the deadline of a live key.
    pub(super) fn read(&self, node: &Node<App>) -> Option<(Writes, u64)> {
        let (id, now) = (&self.id, node.now());
        let read = |app: &App| match self.kind {
            Kind::Login => app.logins.at(now).get(id)?.get().copied().zip(app.logins.at(now).expires_at(id)),
            Kind::Counter => {
                let hits = app.hits.at(now);
                hits.get(id).map(|hits| hits.value().try_into().unwrap()).zip(hits.expires_at(id))
            }
            Kind::Page => app.pages.at(now).get(id).copied().zip(app.pages.at(now).expires_at(id)),
        };
        node.read(|app| read(app)).unwrap().map(|(value, deadline)| (value, deadline.millis()))
    }

    /// Returns whether it has written the value.
    fn apply(&self, app: &AppEditor<'_>, edit: Edit, value: Writes, ttl: Duration) -> bool {
        let (id, AppEditor { logins, hits, pages, .. }) = (self.id, app);
        match (self.kind, edit) {
            (Kind::Login, Edit::Insert) => logins.insert(id, ttl).set(value),
            (Kind::Login, Edit::Touch) => _ = logins.touch(&id, ttl),
            (Kind::Login, Edit::TouchAndChange) => {
                return logins.touch(&id, ttl).map(|it| it.set(value)).is_some();
            }
            (Kind::Login, Edit::Change) => logins.edit(&id).set(value),
            (Kind::Login, Edit::Remove) => _ = logins.remove(&id),
            (Kind::Counter, Edit::Insert) => hits.insert(id, ttl).add(value),
            (Kind::Counter, Edit::Touch) => _ = hits.touch(&id, ttl),
            (Kind::Counter, Edit::TouchAndChange) => {
                return hits.touch(&id, ttl).map(|it| it.add(value)).is_some();
            }
            (Kind::Counter, Edit::Change) => hits.edit(&id).add(value),
            (Kind::Counter, Edit::Remove) => _ = hits.remove(&id),
            (Kind::Page, Edit::Remove) => _ = pages.remove(&id),
            (Kind::Page, _) => pages.insert(id, value, ttl),
        }
        edit != Edit::Remove && (edit != Edit::Touch || self.kind == Kind::Page)
    }

    fn seen_by(&self, node: &Node<App>) -> Writes {
        let positions = 0..self.writes.len();
        node.read(|app| positions.filter(|at| app.journal.contains(&(self.id, *at))).map(|at| 1 << at).sum())
            .unwrap()
    }

    fn end_ms(&self, seen: Writes) -> Option<u64> {
        let current = self.current(seen, |write| write.end_ms.is_some());
        self.among(current).filter_map(|(_, write)| write.end_ms).max()
    }

    /// Returns the writes whose values no other write has replaced.
    fn values(&self, seen: Writes) -> Writes {
        let current =
            self.current(seen, |write| write.replaces_key || write.has_value && self.kind == Kind::Login);
        self.among(current).filter(|(_, write)| write.has_value).map(|(at, _)| 1 << at).sum()
    }

    /// Returns `seen` without the writes that a superseding one has observed.
    fn current(&self, seen: Writes, supersedes: impl Fn(&Write) -> bool) -> Writes {
        let superseding = self.among(seen).filter(|(_, write)| supersedes(write));
        superseding.fold(seen, |current, (_, write)| current & !write.seen)
    }

    fn among(&self, writes: Writes) -> impl Iterator<Item = (usize, &Write)> {
        self.writes.iter().enumerate().filter(move |(at, _)| writes & 1 << at != 0)
    }
}
