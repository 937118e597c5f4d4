//! Checks the five guarantees of `SECURITY.md`. The oracle records the edits of honest writers, and reads no receipt
//! itself.

use std::collections::{BTreeMap, BTreeSet};

use crdt_core::clock::{CausalContext, Stamp};
use crdt_core::codec::{Wire, Writer};
use crdt_core::entry::JsonEntry;
use crdt_core::json::{Content, Kind, Step, Value, Write};
use crdt_core::{Delta, Doc, Dot, Json, Offered, Replica, ReplicaId};
use crdt_sync::proto::Checks;
use crdt_web::Refused;

use super::cluster::Cluster;
use super::edits::{ADMIN, BAD};
use super::faulty::{FAULTY_USERS, KEYS, QUOTA};

const MAX_DRIFT_MS: u64 = 60_000;
/// The replica id in the names of list items. All writers share it.
const NAMED_ITEMS: ReplicaId = ReplicaId::from_bytes(*b"named list items");

/// The bytes of each live entry.
pub(super) type Entries = BTreeMap<Dot, Vec<u8>>;

/// One edit by a member or an honest tab.
struct HonestWrite {
    /// For a tab: its user, and whether the edit is a separate change. If not, the edit waits for a conversion.
    tab: Option<(&'static str, bool)>,
    delta: Delta<Json>,
    /// The dots whose removal this edit undoes.
    restored: CausalContext,
    breaks_rule: bool,
    /// Whether a host crashed or the tab closed before the edit was stored, or the tab reported its rejection.
    may_be_lost: bool,
}

#[derive(Default)]
pub(super) struct Oracle {
    writes: Vec<HonestWrite>,
    /// The user of each honest replica id. Members have none.
    owners: BTreeMap<ReplicaId, Option<&'static str>>,
    /// The dots that were removed by a writer that had seen their entries.
    removed: CausalContext,
    /// Whether a tab can have data that no host has.
    has_loss: bool,
    /// The number of malicious changes that had an effect.
    pub(super) admitted: usize,
}

pub(super) fn checks(quota: u64) -> Checks<Json> {
    let rule =
        |change: &Offered<'_, Json>, _: &Doc<Json>| match change.writes().any(|write| is_forbidden(&write)) {
            true => Err("against the rule".into()),
            false => Ok(()),
        };
    Checks::new().quota(quota).rule(rule)
}

pub(super) fn is_forbidden(write: &Write<'_>) -> bool {
    write.path.steps().first() == Some(&Step::Key(ADMIN))
        || !write.is_removal && write.content == Content::Value(BAD.into())
}

pub(super) fn entries(doc: &Doc<Json>) -> Entries {
    doc.to_delta().entries().iter().map(|(dot, entry)| (*dot, bytes(entry))).collect()
}

fn bytes(entry: &JsonEntry) -> Vec<u8> {
    let mut to = Writer::default();
    Json::encode_entry(entry, &mut to).unwrap();
    to.into_bytes()
}

fn dots(context: &CausalContext) -> impl Iterator<Item = Dot> + '_ {
    let runs = context.iter().flat_map(|(id, seqs)| seqs.iter().map(move |run| (id, run)));
    runs.flat_map(|(id, (first, last))| (first..=last).map(move |seq| Dot::new(id, seq)))
}

impl Oracle {
    pub(super) fn next_write(&self) -> usize {
        self.writes.len()
    }

    pub(super) fn record_write(
        &mut self,
        tab: Option<(&'static str, bool)>,
        before: &Doc<Json>,
        delta: Delta<Json>,
    ) {
        self.owners.extend(delta.entries().iter().map(|(dot, _)| (dot.replica, tab.map(|(user, _)| user))));
        self.removed.union_with(delta.dead());
        let breaks_rule = tab.is_some() && before.offered(&delta).writes().any(|write| is_forbidden(&write));
        self.writes.push(HonestWrite {
            tab,
            delta,
            restored: CausalContext::default(),
            breaks_rule,
            may_be_lost: false,
        });
    }

    /// Notes that the last write was an undo.
    pub(super) fn record_undo(&mut self, dots: CausalContext) {
        self.writes.last_mut().unwrap().restored = dots;
    }

    /// Returns whether a write depends on an earlier one that may be lost.
    fn builds_on_loss(&self, number: usize) -> bool {
        let write = &self.writes[number];
        self.writes[..number].iter().filter(|base| base.may_be_lost).any(|base| {
            dots(write.delta.dead()).any(|dot| base.delta.entries().iter().any(|(added, _)| *added == dot))
                || dots(&write.restored).any(|dot| base.delta.dead().contains(dot))
                || is_inside(&write.delta, &base.delta)
        })
    }

    pub(super) fn allow_loss(&mut self, writes: &[usize]) {
        writes.iter().for_each(|number| self.writes[*number].may_be_lost = true);
        self.has_loss |= !writes.is_empty();
    }

    /// Records the restart of a host. A member's write that no host has now may be lost.
    pub(super) fn record_restart(&mut self, cluster: &Cluster) {
        let seen: Vec<_> = cluster.hosts.iter().map(|host| host.engine.doc().context()).collect();
        for write in self.writes.iter_mut().filter(|write| write.tab.is_none()) {
            write.may_be_lost |= !seen.iter().any(|seen| seen.is_superset(&write.delta.context()));
        }
        self.has_loss = true;
    }

    /// Checks that a tab's change was rejected for a valid reason.
    pub(super) fn check_rejection(&mut self, user: &str, refused: &Refused) {
        let number: Option<usize> = refused.note.parse().ok();
        let is_affected = |(at, write): &(usize, &mut HonestWrite)| match number {
            Some(number) => *at == number,
            None => write.tab == Some((user, false)),
        };
        let mut breaks_rule = false;
        for (_, write) in self.writes.iter_mut().enumerate().filter(is_affected) {
            write.may_be_lost = true;
            breaks_rule |= write.breaks_rule;
        }
        let is_justified = match refused.reason.as_str() {
            _ if number.is_some_and(|number| self.builds_on_loss(number)) => true,
            "against the rule" => breaks_rule,
            // A conversion also has the updates of members that this host lacks.
            reason if reason.contains("another writer") => number.is_none(),
            reason => reason.contains("lost") && self.has_loss,
        };
        assert!(is_justified, "a good change is refused: {refused:?}");
        self.has_loss = true;
    }

    /// Checks the effect of a malicious client on one host.
    pub(super) fn check_attack(&mut self, cluster: &Cluster, host: usize, before: &Doc<Json>) {
        let engine = &cluster.hosts[host].engine;
        let delta = engine.doc().difference(before);
        if delta.is_empty() {
            return;
        }
        self.admitted += 1;
        let seen = before.context();
        let is_honest = |id| self.owners.contains_key(&id) || Some(id) == engine.status().replica;
        for dot in dots(&delta.dead().difference(&seen)).take(100) {
            assert!(!is_honest(dot.replica), "a guest has removed the unseen dot {dot}");
        }
        let offered = before.offered(&delta);
        self.removed.union_with(&offered.removed().iter().map(|(dot, _)| *dot).collect());
        let is_new =
            |id| delta.context().get(id).is_some() && !is_honest(id) || KEYS.iter().any(|key| key.id() == id);
        for write in offered.writes() {
            assert!(!is_forbidden(&write), "a guest has broken the rule: {write:?}");
            for step in write.path.steps().iter().filter(|_| !write.is_removal) {
                let Step::Item(item) = *step else { continue };
                let is_known = seen.contains(item) || item.replica == NAMED_ITEMS || is_new(item.replica);
                assert!(is_known, "a guest has written to the later list item {item}");
            }
        }
        let latest = Stamp::from_millis(cluster.now.wall_ms + MAX_DRIFT_MS + 1);
        assert!(delta.stamps().all(|stamp| stamp <= latest), "a guest has written a stamp from the future");
        check_later_increments(cluster, engine.doc());
        assert!(!engine.is_partial(), "a state transfer is atomic");
        if delta.entries().iter().any(|(dot, _)| is_mallorys(*dot)) {
            check_quota(engine.doc());
        }
    }

    /// Checks the document to which all replicas have converged.
    pub(super) fn check(&self, doc: &Doc<Json>, voided: &[String]) {
        assert!(voided.iter().all(|user| FAULTY_USERS.contains(&&**user)), "an honest void: {voided:?}");
        let (live, seen, mut honest) = (entries(doc), doc.context(), BTreeSet::new());
        for (number, write) in self.writes.iter().enumerate() {
            for (dot, entry) in write.delta.entries() {
                honest.insert(*dot);
                let is_excused = self.removed.contains(*dot) || write.may_be_lost && !seen.contains(*dot);
                match live.get(dot) {
                    Some(found) => assert_eq!(*found, bytes(entry), "write {number} has another content"),
                    None => {
                        assert!(is_excused || is_reset(*dot, &write.delta), "write {number} has lost {dot}")
                    }
                }
            }
            let is_applied = dots(write.delta.dead()).all(|dot| !live.contains_key(&dot));
            let may_be_lost = write.may_be_lost || write.tab.is_none() && self.has_loss;
            assert!(is_applied || may_be_lost, "write {number} has lost a removal");
        }
        let state = doc.to_delta();
        for (dot, entry) in
            state.entries().iter().filter(|(_, entry)| !matches!(entry, JsonEntry::Unknown(_)))
        {
            let authors = doc.authors(dot.replica);
            let is_right = match self.owners.get(&dot.replica) {
                Some(user) => honest.contains(dot) && authors == user.as_slice(),
                None => !authors.is_empty() && authors.iter().all(|user| FAULTY_USERS.contains(&&**user)),
            };
            assert!(is_right, "{dot} has the authors {authors:?}: {:?}", bytes(entry));
        }
        for (write, dot) in Doc::<Json>::new().offered(&state).writes().zip(state.first_dots()) {
            let is_of_member = self.owners.get(&dot.replica) == Some(&None);
            assert!(is_of_member || !is_forbidden(&write), "the document breaks the rule: {write:?}");
        }
    }
}

/// Returns whether a change writes into a container of another one.
fn is_inside(change: &Delta<Json>, base: &Delta<Json>) -> bool {
    let [change, base] = [change, base].map(|delta| Doc::<Json>::new().offered(delta));
    let mut containers = base.writes().filter(|write| matches!(write.content, Content::Container(_)));
    containers.any(|outer| change.writes().any(|write| write.path.steps().starts_with(outer.path.steps())))
}

/// A host may drop the record of a removal from a counter if these increments are gone already.
fn is_reset(dot: Dot, delta: &Delta<Json>) -> bool {
    let empty = Doc::<Json>::new();
    let offered = empty.offered(delta);
    offered.writes().zip(delta.first_dots()).any(|(write, at)| at == dot && write.content == Content::Reset)
}

fn is_mallorys(dot: Dot) -> bool {
    KEYS[..2].iter().any(|key| key.id() == dot.replica)
}

/// Asserts that Mallory is within the quota. Counts only strings, minus the 63 bytes that two entries can share.
fn check_quota(doc: &Doc<Json>) {
    let (state, empty, mut held) = (doc.to_delta(), Doc::<Json>::new(), 0);
    for (write, dot) in empty.offered(&state).writes().zip(state.first_dots()) {
        if let (Content::Value(Value::String(text)), true) = (write.content, is_mallorys(dot)) {
            held += text.len().saturating_sub(63) as u64;
        }
    }
    assert!(held <= QUOTA, "a user holds {held} bytes");
}

/// Checks that the next increment of each member counts after a merge with this document.
fn check_later_increments(cluster: &Cluster, doc: &Doc<Json>) {
    const AMOUNT: i64 = 1_000_000;
    let sum =
        |doc: &Doc<Json>| doc.get("sum").filter(|sum| sum.kind() == Some(Kind::Counter))?.value().as_i64();
    for engine in cluster.hosts.iter().map(|host| &host.engine) {
        let Some(member) = engine.status().replica.filter(|_| sum(engine.doc()).is_some()) else { continue };
        let mut merged = doc.clone();
        merged.merge_from(engine.doc());
        let before = sum(&merged);
        merged.merge(
            engine.doc().stage(&mut Replica::new(member), |doc| doc.at("/sum")?.add(AMOUNT)).unwrap().1,
        );
        let growth = sum(&merged).zip(before).filter(|(_, before)| before.unsigned_abs() < 1 << 60);
        assert!(
            growth.is_none_or(|(after, before)| after - before > AMOUNT / 2),
            "a later increment is hidden"
        );
    }
}
