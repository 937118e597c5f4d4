//! The record of all requests, and the checks of the first five guarantees.
//!
//! A *run* is one execution of a write. Each run also sets a field with its own number. So the value of a copy shows
//! which runs it has, and the oracle reads no dots. The oracle knows the true time, and inspects the disks when one of
//! them is lost.

use std::collections::{BTreeMap, BTreeSet};

use crdt_core::Json;
use crdt_core::json::{Kind, Reason, Value};
use crdt_sync::sim::{HostDisk, Hosts};

use super::plan::{ACCOUNTS, Body, DELIVERY, Name, Request, STOCKS, TOMBSTONE_TTL};

/// The maximum error, in milliseconds, of a clock that a host has read through a link.
const TOLERANCE: u64 = 500;

pub(super) type Runs = BTreeSet<usize>;
pub(super) type Verdict = Result<(), Broken>;

/// A violated guarantee, and the details. A shrunk history must violate the same guarantee.
#[derive(Debug)]
pub(super) struct Broken(pub(super) &'static str, pub(super) String);

/// Returns from the function with a violated guarantee, unless the condition holds.
macro_rules! require {
    ($holds:expr, $promise:literal, $($details:tt)*) => {
        if !$holds {
            return Err($crate::sim::promises::oracle::Broken($promise, format!($($details)*)));
        }
    };
}
pub(super) use require;

/// A write that a host has made.
pub(super) struct Run {
    pub(super) name: Name,
    pub(super) request: Option<Request>,
    /// The runs of the copy into which it was written.
    pub(super) basis: Runs,
    /// The deletions that its host knew.
    pub(super) known_deletions: BTreeSet<u64>,
    /// Whether the run subtracted from a plain counter, because its host had no bounded counter yet.
    pub(super) is_stray: bool,
}

struct Deletion {
    name: Name,
    runs: Runs,
    stamp: u64,
    /// The time, if it was an expiry.
    expired: Option<ExpiryTime>,
    /// The hosts whose present disk has had it.
    witnesses: BTreeSet<usize>,
    /// Whether all hosts have had it.
    is_settled: bool,
}

/// The moment of an expiry. The two times differ only in a history with a single host.
#[derive(Clone, Copy)]
pub(super) struct ExpiryTime {
    /// Orders the expiry and the loss of a deadline, because the true time never steps back.
    pub(super) true_ms: u64,
    /// The time that must have reached the deadline.
    pub(super) clock_ms: u64,
}

/// A deadline that a host has confirmed.
struct Deadline {
    run: usize,
    /// The end that the client asked for, by the clock of [`ExpiryTime::clock_ms`], and the one that the host has stored.
    asked: u64,
    stored: u64,
    /// The true time at which its last copy was lost.
    lost: Option<u64>,
}

#[derive(Default)]
pub(super) struct Oracle {
    /// If false, requests run as they do in a cluster with a host of version 0.1.3.
    pub(super) is_upgraded: bool,
    runs: Vec<Run>,
    deletions: Vec<Deletion>,
    deadlines: Vec<Deadline>,
    /// Runs whose last copy was lost at some time. A backup can bring them back.
    lost: Runs,
    /// The longest deadline that a request has shortened. Extensions up to it can lose.
    shortened: BTreeMap<Name, u64>,
    /// Runs whose resurrection the operator has accepted, with `restore --as-new`.
    accepted: Runs,
    /// The hosts whose disk was replaced since all hosts last converged.
    pub(super) replaced: BTreeSet<usize>,
    /// How often each kind of event has occurred.
    pub(super) tally: BTreeMap<&'static str, usize>,
}

/// The state of one document on one host.
pub(super) struct DocState {
    name: Name,
    runs: Runs,
    deadline: Option<u64>,
    deletions: Vec<u64>,
}

pub(super) fn runs_in(json: &Json) -> Runs {
    json.keys().filter_map(|key| key.parse().ok()).collect()
}

pub(super) fn read<R>(
    hosts: &Hosts<Json>,
    host: usize,
    name: &str,
    inspect: impl Fn(&Json) -> R,
) -> Option<R> {
    match hosts.doc(host, name) {
        Some(doc) => Some(inspect(doc)),
        None if hosts.names(host).contains(&name) => hosts.disk(host).read(name, |doc| inspect(doc)),
        None => None,
    }
}

pub(super) fn runs_at(hosts: &Hosts<Json>, host: usize, name: Name) -> Runs {
    read(hosts, host, name, runs_in).unwrap_or_default()
}

pub(super) fn runs_on(disk: &HostDisk<Json>, name: Name) -> Runs {
    disk.read(name, |doc| runs_in(doc)).unwrap_or_default()
}

pub(super) fn number(json: &Json, pointer: &str) -> i64 {
    match json.value_at(pointer) {
        Some(Value::Number(number)) => number.as_integer().unwrap_or(0) as i64,
        _ => 0,
    }
}

pub(super) fn has_stock(json: &Json) -> bool {
    json.get("seats").and_then(Json::kind) == Some(Kind::Stock)
}

impl DocState {
    pub(super) fn capture(hosts: &Hosts<Json>, host: usize, name: Name) -> Self {
        let record = hosts.record(host, name);
        Self {
            name,
            runs: runs_at(hosts, host, name),
            deadline: record.deadline_ms,
            deletions: record.deletions,
        }
    }
}

/// The record.
impl Oracle {
    pub(super) fn new(is_upgraded: bool) -> Self {
        Self { is_upgraded, ..Self::default() }
    }

    pub(super) fn count(&mut self, event: &'static str) {
        *self.tally.entry(event).or_default() += 1;
    }

    pub(super) fn next_run(&self) -> usize {
        self.runs.len()
    }

    pub(super) fn record_run(&mut self, host: usize, mut run: Run) -> Verdict {
        if !self.replaced.contains(&host) {
            run.known_deletions
                .extend(self.deletions_of(run.name).filter(|old| old.is_settled).map(|old| old.stamp));
        }
        if let Some(request) = run.request {
            let is_first = |earlier: &Run| earlier.request.is_some_and(|earlier| earlier.key == request.key);
            self.count(if self.runs.iter().any(is_first) { "second runs" } else { "first runs" });
            if run.basis.is_empty() {
                self.count(if run.known_deletions.is_empty() {
                    "keyed first writes"
                } else {
                    "keyed writes to a reused name"
                });
            }
        }
        let (name, basis) = (run.name, run.basis.clone());
        self.runs.push(run);
        self.check_resurrection(host, name, &basis)?;
        self.check_sales(name)
    }

    /// Records the deadline of the last run. `before` is the one that its host had.
    pub(super) fn record_deadline(
        &mut self,
        asked: u64,
        (before, stored): (u64, u64),
        is_blind: bool,
    ) -> Verdict {
        let run = self.runs.len() - 1;
        if stored < before {
            self.count("shortened deadlines");
            let longest = self.shortened.entry(self.runs[run].name).or_default();
            *longest = before.max(*longest);
        }
        // A host that has received no other clock reading must trust its own clock.
        self.deadlines.push(Deadline {
            run,
            asked: if is_blind { stored } else { asked },
            stored,
            lost: None,
        });
        self.check_expiries()
    }

    pub(super) fn record_deletion(
        &mut self,
        name: Name,
        runs: Runs,
        stamp: u64,
        expired: Option<ExpiryTime>,
    ) -> Verdict {
        self.count(if expired.is_some() { "expiries" } else { "deletions" });
        self.deletions.push(Deletion {
            name,
            runs,
            stamp,
            expired,
            witnesses: BTreeSet::new(),
            is_settled: false,
        });
        self.check_expiries()
    }

    /// Records a crash or the loss of a disk. `states` holds the host's documents just before.
    pub(super) fn record_failure(&mut self, hosts: &Hosts<Json>, host_count: usize, states: Vec<DocState>) {
        for DocState { name, mut runs, deadline, .. } in states {
            for host in 0..host_count {
                if !runs.is_empty() {
                    runs = &runs - &runs_at(hosts, host, name);
                }
            }
            self.lost.extend(runs);
            let copies = (0..host_count).filter(|host| hosts.names(*host).contains(&name));
            let left = copies.filter_map(|host| hosts.record(host, name).deadline_ms).max();
            for set in self.deadlines.iter_mut().filter(|set| self.runs[set.run].name == name) {
                if left < Some(set.stored) && Some(set.stored) <= deadline {
                    set.lost.get_or_insert(hosts.wall_ms());
                }
            }
        }
    }

    /// Notes which disks have which deletions. `new` is a host that has just got another disk.
    pub(super) fn scan_disks(&mut self, hosts: &Hosts<Json>, host_count: usize, new: Option<usize>) {
        self.replaced.extend(new);
        for deletion in &mut self.deletions {
            deletion.witnesses.retain(|host| Some(*host) != new);
            let has =
                |host: &usize| hosts.disk(*host).record(deletion.name).deletions.contains(&deletion.stamp);
            let found: Vec<usize> =
                (0..host_count).filter(|host| !deletion.witnesses.contains(host)).filter(has).collect();
            deletion.witnesses.extend(found);
        }
    }

    pub(super) fn accept(&mut self, runs: Runs) {
        self.accepted.extend(runs);
    }

    /// Records that all hosts have converged.
    pub(super) fn record_convergence(&mut self, host_count: usize) {
        self.replaced.clear();
        for deletion in self.deletions.iter_mut().filter(|deletion| !deletion.witnesses.is_empty()) {
            (deletion.is_settled, deletion.witnesses) = (true, (0..host_count).collect());
        }
    }

    fn deletions_of(&self, name: Name) -> impl Iterator<Item = &Deletion> {
        self.deletions.iter().filter(move |deletion| deletion.name == name)
    }

    /// Returns whether the host of a run knew a deletion, or another one of the same expired document.
    fn follows(&self, run: &Run, deletion: &Deletion) -> bool {
        let is_same =
            |known: &Deletion| deletion.expired.is_some() && !known.runs.is_disjoint(&deletion.runs);
        run.known_deletions.contains(&deletion.stamp)
            || self
                .deletions_of(run.name)
                .any(|known| run.known_deletions.contains(&known.stamp) && is_same(known))
    }

    /// Returns those of these runs that are not lost, and that no deletion can have taken with it.
    pub(super) fn surviving(&self, runs: &Runs) -> Runs {
        let is_safe = |run: &Run| {
            self.deletions_of(run.name)
                .all(|deletion| self.follows(run, deletion) && deletion.runs.is_disjoint(&self.accepted))
        };
        let is_deleted = |run: &usize| self.deletions.iter().any(|deletion| deletion.runs.contains(run));
        let lasts = |run: &usize| !self.lost.contains(run) && !is_deleted(run) && is_safe(&self.runs[*run]);
        runs.iter().copied().filter(lasts).collect()
    }

    /// Returns the runs of the deletions that some disk has.
    pub(super) fn buried(&self, name: Name, filter: impl Fn(&BTreeSet<usize>) -> bool) -> Runs {
        let known = self.deletions_of(name).filter(|deletion| filter(&deletion.witnesses));
        &known.flat_map(|deletion| deletion.runs.clone()).collect::<Runs>() - &self.accepted
    }

    /// Returns the distinct requests among these runs.
    fn requests(&self, runs: &Runs, filter: impl Fn(&Run, Body) -> bool) -> BTreeSet<(u32, Body)> {
        let keyed = runs.iter().filter_map(|run| Some((&self.runs[*run], self.runs[*run].request?)));
        keyed
            .filter(|(run, request)| filter(run, request.body))
            .map(|(_, request)| (request.key, request.body))
            .collect()
    }

    fn runs_of(&self, name: Name) -> Runs {
        (0..self.runs.len()).filter(|run| self.runs[*run].name == name).collect()
    }

    fn sales(&self, runs: &Runs) -> BTreeSet<(u32, Body)> {
        self.requests(runs, |run, body| [Body::Sell, Body::Subtract].contains(&body) && !run.is_stray)
    }

    /// Returns the number of deliveries to a copy that had none.
    pub(super) fn creations(&self, name: Name) -> i64 {
        let is_first =
            |run: &usize| self.delivered(&[*run].into()) > 0 && self.delivered(&self.runs[*run].basis) == 0;
        self.runs_of(name).into_iter().filter(is_first).count() as i64
    }

    pub(super) fn strays(&self, runs: &Runs) -> usize {
        (&self.requests(runs, |run, _| run.is_stray) - &self.sales(runs)).len()
    }

    fn delivered(&self, runs: &Runs) -> i64 {
        DELIVERY * self.requests(runs, |_, body| body == Body::Deliver).len() as i64
    }
}

/// The checks after each step.
impl Oracle {
    fn check_sales(&self, name: Name) -> Verdict {
        let all = self.runs_of(name);
        // `reclaim` sells those units again whose sale only a lost disk had.
        let (sold, delivered) = (self.sales(&(&all - &self.lost)).len() as i64, self.delivered(&all));
        require!(sold <= delivered, "P2: a stock is oversold", "{sold} of {delivered} units of {name}");
        Ok(())
    }

    fn check_expiries(&self) -> Verdict {
        for (expiry, at) in self.deletions.iter().filter_map(|deletion| Some((deletion, deletion.expired?))) {
            for set in &self.deadlines {
                let run = &self.runs[set.run];
                let is_of_copy = expiry.runs.contains(&set.run) || !expiry.runs.is_disjoint(&run.basis);
                let was_lost = set.lost.is_some_and(|lost| lost <= at.true_ms);
                if !is_of_copy || set.asked <= at.clock_ms + TOLERANCE || was_lost {
                    continue;
                }
                // The deadline belongs to a document that another deletion has ended.
                let is_void = |other: &Deletion| !self.follows(run, other);
                let mut earlier =
                    self.deletions_of(run.name).take_while(|other| !std::ptr::eq(*other, expiry));
                let is_excused = earlier.any(is_void) || self.shortened.get(run.name) >= Some(&set.stored);
                let early = set.asked - at.clock_ms;
                require!(
                    is_excused,
                    "P3: a document expired before a confirmed deadline",
                    "run {}, {early} ms",
                    set.run
                );
            }
        }
        Ok(())
    }

    fn check_resurrection(&self, host: usize, name: Name, shown: &Runs) -> Verdict {
        let revived = shown & &self.buried(name, |witnesses| witnesses.contains(&host));
        require!(
            revived.is_empty(),
            "P5: a deleted document is back",
            "host {host} has the runs {revived:?} of {name}"
        );
        Ok(())
    }

    /// Checks the claim of a host that other disks have all its data.
    pub(super) fn check_copied(&self, disks: &[&HostDisk<Json>], state: &DocState, now_ms: u64) -> Verdict {
        let name = state.name;
        let missing =
            disks.iter().fold(self.surviving(&state.runs), |runs, disk| &runs - &runs_on(disk, name));
        require!(missing.is_empty(), "P4: a stop overlooks a write", "the runs {missing:?} of {name}");
        let records: Vec<_> = disks.iter().map(|disk| disk.record(name)).collect();
        // Peers may have purged an older one.
        for stamp in state.deletions.iter().filter(|stamp| **stamp + TOMBSTONE_TTL > now_ms) {
            let is_copied = records.iter().any(|record| record.deletions.contains(stamp));
            require!(is_copied, "P4: a stop overlooks a deletion", "{name}");
        }
        if !self.surviving(&state.runs).is_empty() && !self.shortened.contains_key(name) {
            let is_copied = records.iter().any(|record| record.deadline_ms >= state.deadline);
            require!(is_copied, "P4: a stop overlooks a deadline", "{name}");
        }
        Ok(())
    }
}

/// The checks after all hosts have converged.
impl Oracle {
    pub(super) fn judge(&mut self, name: Name, json: &Json) -> Verdict {
        let runs = runs_in(json);
        let erased = &self.surviving(&self.runs_of(name)) - &runs;
        require!(erased.is_empty(), "P3: a write is erased", "the runs {erased:?} of {name}");
        let revived = &runs & &self.buried(name, |witnesses| !witnesses.is_empty());
        require!(revived.is_empty(), "P5: a deleted document is back", "the runs {revived:?} of {name}");
        if !self.is_one_history(&runs) {
            self.count("excused: a backup brought lost or deleted runs");
        } else if ACCOUNTS.contains(&name) {
            self.judge_payments(&runs, json)?;
            self.judge_state(&runs, json)?;
        } else if STOCKS.contains(&name) {
            self.judge_stock(&runs, json)?;
        }
        Ok(())
    }

    /// Returns whether no run has come back after all hosts went on without it, and none has outlived its basis.
    pub(super) fn is_one_history(&self, runs: &Runs) -> bool {
        let is_deleted = |run: &usize| self.deletions.iter().any(|deletion| deletion.runs.contains(run));
        let is_sound = |run: &usize| {
            !self.lost.contains(run) && !is_deleted(run) && self.runs[*run].basis.is_subset(runs)
        };
        runs.iter().all(is_sound)
    }

    fn judge_payments(&mut self, runs: &Runs, json: &Json) -> Verdict {
        let payments = self.requests(runs, |_, body| matches!(body, Body::Pay(_)));
        let mut sums = BTreeMap::<_, Vec<i64>>::new();
        for (key, body) in &payments {
            let Body::Pay(sum) = *body else { continue };
            sums.entry((key, (!self.is_upgraded).then_some(sum))).or_default().push(sum);
        }
        // A wrong clock can make either body of a key the first one.
        let add = |due: Vec<i64>, sums: &Vec<i64>| {
            due.iter().flat_map(|due| sums.iter().map(move |sum| due + sum)).collect()
        };
        let due = sums.values().fold(vec![0], add);
        let (paid, items) = (number(json, "/paid"), json.get("items").map_or(0, Json::size));
        require!(due.contains(&paid), "P1: a payment does not count once", "{paid} paid for {payments:?}");
        require!(items == sums.len(), "P1: an item does not count once", "{items} for {payments:?}");
        let keys: BTreeSet<u32> = payments.iter().map(|(key, _)| *key).collect();
        let (reused, listed) = (payments.len() - keys.len(), conflicts(json, Reason::Reused));
        require!(listed == reused, "P1: wrong conflicts of keys", "{listed} for {payments:?}");
        (0..reused).for_each(|_| self.count("keys with two bodies"));
        Ok(())
    }

    /// A request that ran once, after a run of another one, must not lose against a second run of that one.
    fn judge_state(&self, runs: &Runs, json: &Json) -> Verdict {
        let key_of = |run: &usize| {
            self.runs[*run].request.filter(|sent| sent.body == Body::State).map(|sent| sent.key)
        };
        let states: Vec<(usize, u32)> = runs.iter().filter_map(|run| Some((*run, key_of(run)?))).collect();
        let shown = json.get("state").map(|_| number(json, "/state") as u32);
        require!(shown.is_some() != states.is_empty(), "P1: a value has vanished", "{states:?}");
        for (run, key) in &states {
            let is_single = states.iter().all(|(other, theirs)| other == run || theirs != key);
            let is_last = states.iter().all(|(other, _)| !self.runs[*other].basis.contains(run));
            let has_replaced = self.runs[*run].basis.iter().any(|before| key_of(before) == shown);
            require!(
                !(is_single && is_last && has_replaced),
                "P1: a repeat undid a later state",
                "run {run}"
            );
        }
        Ok(())
    }

    fn judge_stock(&mut self, runs: &Runs, json: &Json) -> Verdict {
        let (delivered, sales) = (self.delivered(runs), self.sales(runs));
        if delivered == 0 {
            return Ok(());
        }
        require!(has_stock(json), "P2: a stock has become a counter", "{json}");
        let strays = self.strays(runs);
        let expected = (delivered - (sales.len() + strays) as i64).max(0);
        let units = number(json, "/seats");
        require!(
            units == expected,
            "P1: a change of a stock does not count once",
            "{units} units for {expected}"
        );
        let is_listed = conflicts(json, Reason::Unchecked) > 0;
        require!(is_listed != (strays == 0), "P2: wrong conflicts of a stock", "{strays} sales");
        (0..strays).for_each(|_| self.count("sales before their stock"));
        Ok(())
    }
}

fn conflicts(json: &Json, reason: Reason) -> usize {
    json.conflicts().iter().filter(|conflict| conflict.reason == reason).count()
}
