//! A document with the five basic types, and an oracle that computes their values from a plain list of the writes.

use std::collections::BTreeSet;

use crdt_core::{Crdt, GCounter, LwwMap, LwwRegister, OrSet, PnCounter};
use crdt_sync::Node;
use crdt_sync::sim::SimRng;
use rand::RngExt;

/// The edits of a history use some of these keys. With few keys they conflict often, and with many an error stays visible.
pub(crate) const MAX_KEYS: u8 = 24;

/// Positions in the list of writes. All clocks are right, so a later position has a later timestamp.
pub(crate) type WriteIds = BTreeSet<usize>;

#[derive(Crdt)]
pub(crate) struct App {
    pub(crate) hits: GCounter,
    pub(crate) balance: PnCounter,
    pub(crate) last: LwwRegister<usize>,
    pub(crate) tags: OrSet<u8>,
    pub(crate) settings: LwwMap<u8, usize>,
    /// Each update adds its id here, which shows the writes that a pod has seen.
    pub(crate) journal: OrSet<usize>,
    /// Makes an update take several round trips.
    pub(crate) padding: LwwRegister<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Edit {
    /// An increment, with this many bytes of padding.
    Hit(usize),
    Add(i64),
    Reset,
    Assign,
    Tag(u8),
    Untag(u8),
    Set(u8),
    Unset(u8),
}

impl Edit {
    pub(crate) fn random(rng: &mut SimRng, keys: u8) -> Self {
        let key = rng.random_range(0..keys);
        match rng.random_range(0..11) {
            0 => Self::Hit(0),
            1 | 2 => Self::Add(rng.random_range(1..1_000)),
            3 => Self::Add(-rng.random_range(1..1_000)),
            4 => Self::Reset,
            5 => Self::Assign,
            6 => Self::Tag(key),
            7 => Self::Untag(key),
            8 | 9 => Self::Set(key),
            _ => Self::Unset(key),
        }
    }
}

struct Write {
    edit: Edit,
    seen: WriteIds,
}

#[derive(Default)]
pub(crate) struct Model {
    writes: Vec<Write>,
    /// The writes whose last running holder has crashed, or has shut down without a healthy peer.
    pub(crate) may_be_lost: WriteIds,
    /// The writes that were on only one side of a partition that has outlasted the eviction timeout.
    pub(crate) late: WriteIds,
}

pub(crate) fn journal(node: &Node<App>) -> WriteIds {
    node.read(|app| app.journal.iter().copied().collect()).unwrap()
}

pub(crate) fn has_garbage(node: &Node<App>) -> bool {
    node.read(|app| !app.collect_removed_keys(&app.context(), 1).is_empty()).unwrap()
}

impl Model {
    pub(crate) fn write(&mut self, node: &Node<App>, edit: Edit, rng: &mut SimRng) {
        let id = self.writes.len();
        self.writes.push(Write { edit, seen: journal(node) });
        let written = node.update(|app| {
            app.journal.insert(id);
            match edit {
                Edit::Hit(0) => app.hits.add(1),
                Edit::Hit(bytes) => {
                    app.hits.add(1);
                    app.padding.set((0..bytes).map(|_| rng.random_range('!'..='~')).collect());
                }
                Edit::Add(amount) => app.balance.add_signed(amount),
                Edit::Reset => app.balance.reset(),
                Edit::Assign => app.last.set(id),
                Edit::Tag(key) => app.tags.insert(key),
                Edit::Untag(key) => _ = app.tags.remove(&key),
                Edit::Set(key) => app.settings.insert(key, id),
                Edit::Unset(key) => _ = app.settings.remove(&key),
            }
        });
        written.unwrap();
    }

    /// Records a first write that is already in the stores.
    pub(crate) fn inherit(&mut self, edit: Edit) {
        assert!(self.writes.is_empty());
        self.writes.push(Write { edit, seen: WriteIds::new() });
    }

    /// Checks a pod that has converged.
    pub(crate) fn check(&self, node: &Node<App>) {
        let kept = journal(node);
        let lost: WriteIds = (0..self.writes.len())
            .filter(|id| !kept.contains(id) && !self.may_be_lost.contains(id))
            .collect();
        assert!(lost.is_empty(), "the writes {lost:?} are lost");
        self.check_values(node);
    }

    /// Checks that the values of a pod follow from the writes that it has seen.
    pub(crate) fn check_values(&self, node: &Node<App>) {
        let survivors = Survivors { model: self, kept: journal(node) };
        node.read(|app| survivors.check(app)).unwrap();
    }
}

/// The writes that one pod has. After convergence, these are all that no crash has lost.
struct Survivors<'a> {
    model: &'a Model,
    kept: WriteIds,
}

impl Survivors<'_> {
    fn check(&self, app: &App) {
        let hits = self.edits().filter(|(_, edit)| matches!(edit, Edit::Hit(_))).count();
        assert_eq!(app.hits.value(), hits as u128, "the GCounter");
        assert_eq!(app.last.get().copied(), self.all(Edit::Assign).max(), "the LwwRegister");
        assert!(self.balances().contains(&app.balance.value()), "the PnCounter is {}", app.balance.value());
        for key in 0..MAX_KEYS {
            let is_tagged =
                self.all(Edit::Tag(key)).any(|id| self.observers(id, Edit::Untag(key)).is_empty());
            assert_eq!(app.tags.contains(&key), is_tagged, "element {key} of the OrSet");
            let value = app.settings.get(&key).copied();
            assert!(self.settings(key).contains(&value), "key {key} of the LwwMap is {value:?}");
        }
    }

    /// Returns the allowed sums. A late step can revive the earlier steps that only concurrent resets have removed.
    fn balances(&self) -> BTreeSet<i128> {
        let mut sums = BTreeSet::from([0]);
        for (id, edit) in self.edits() {
            let Edit::Add(amount) = edit else { continue };
            let resets = self.observers(id, Edit::Reset);
            let may_return = self.edits().any(|(step, edit)| {
                matches!(edit, Edit::Add(_))
                    && self.has_seen(step, id)
                    && resets.iter().all(|reset| self.evades(step, *reset))
            });
            let with_step = sums.iter().map(|sum| sum + i128::from(amount)).collect();
            if resets.is_empty() {
                sums = with_step;
            } else if may_return {
                sums = &sums | &with_step;
            }
        }
        sums
    }

    /// Returns the allowed values of a key. A late value can return if it has lost only against concurrent removals.
    fn settings(&self, key: u8) -> Vec<Option<usize>> {
        let writes: WriteIds = self.all(Edit::Set(key)).chain(self.all(Edit::Unset(key))).collect();
        let is_sibling = |id: &usize| writes.iter().all(|other| !self.has_seen(*other, *id));
        let newest = self.all(Edit::Set(key)).filter(is_sibling).max();
        let removals: WriteIds =
            self.all(Edit::Unset(key)).filter(|id| Some(*id) > newest && is_sibling(id)).collect();
        match newest {
            _ if removals.is_empty() => vec![newest],
            Some(id) if removals.iter().all(|removal| self.evades(id, *removal)) => vec![None, newest],
            _ => vec![None],
        }
    }

    /// Returns whether the tombstone of a removal may have been collected before this concurrent write arrived.
    fn evades(&self, id: usize, removal: usize) -> bool {
        self.model.late.contains(&id) && !self.has_seen(id, removal) && !self.has_seen(removal, id)
    }

    fn observers(&self, id: usize, edit: Edit) -> WriteIds {
        self.all(edit).filter(|observer| self.has_seen(*observer, id)).collect()
    }

    fn has_seen(&self, observer: usize, id: usize) -> bool {
        self.model.writes[observer].seen.contains(&id)
    }

    fn all(&self, wanted: Edit) -> impl Iterator<Item = usize> {
        self.edits().filter(move |(_, edit)| *edit == wanted).map(|(id, _)| id)
    }

    fn edits(&self) -> impl Iterator<Item = (usize, Edit)> {
        self.kept.iter().map(|id| (*id, self.model.writes[*id].edit))
    }
}
