//! The clients and the operator of the simulated hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdt_core::Json;
use crdt_core::editor::JsonEditor;
use crdt_core::json::{self, Error, Kind, Kinds, Value};
use crdt_sync::host::{AbsenceCheck, Need};
use crdt_sync::proto::Placement;
use crdt_sync::sim::{HostDisk, HostEvent, Hosts, HostsConfig};

use super::oracle::{
    Broken, DocState, ExpiryTime, Oracle, Run, Runs, Verdict, has_stock, read, require, runs_at, runs_in,
    runs_on,
};
use super::plan::{Body, DELIVERY, Holders, NEVER, Name, Plan, Request, Step, TOMBSTONE_TTL};
use super::regions::Visitor;
use super::whole;

/// The pause between two attempts to dial.
const REDIAL: u64 = 2_000;
/// Hosts with a link of this age have exchanged clock readings.
const HANDSHAKE_MS: u64 = 400;

pub(super) struct World {
    pub(super) hosts: Hosts<Json>,
    pub(super) oracle: Oracle,
    pub(super) host_count: usize,
    pub(super) names: BTreeSet<Name>,
    pub(super) placement: Placement,
    /// The placement that each host has read.
    placed: Vec<Placement>,
    /// The hosts that have read another placement since the last convergence.
    pub(super) moved: BTreeSet<usize>,
    /// The hosts that can suspect such a change: those, their reachable peers, and hosts with a replaced disk.
    pub(super) warned: BTreeSet<usize>,
    cuts: BTreeSet<(usize, usize)>,
    backups: Vec<Vec<HostDisk<Json>>>,
    /// The host whose clock is behind, and the hosts that have had no link since their start.
    slow_clock_host: Option<usize>,
    never_linked: BTreeSet<usize>,
    /// The error of the one clock that can be wrong.
    clock_error_ms: i64,
    /// The hosts whose store a peer has rejected.
    pub(super) rejected: BTreeSet<usize>,
    /// The pending catch-ups by their number, with the runs that must arrive and those that must disappear.
    pub(super) waits: BTreeMap<u64, Vec<(Name, Runs, Runs)>>,
    /// The data of each stopping host, and the hosts whose stop has found all of it elsewhere.
    pub(super) stopping: BTreeMap<usize, Vec<DocState>>,
    pub(super) drained: BTreeSet<usize>,
    /// For a host with a replaced disk, the runs that all other replica hosts had. The host needs them to be ready.
    required_runs: BTreeMap<usize, Vec<(Name, Runs)>>,
    /// For a host with a backup, the runs in it.
    restored: BTreeMap<usize, Runs>,
    pub(super) has_small_chunks: bool,
    /// The hosts with the fingerprints of their states that have passed the atomicity check.
    pub(super) whole_states: BTreeSet<(usize, u128)>,
    pub(super) visitor: Option<Visitor>,
    pub(super) trace: Vec<String>,
}

fn placement(holders: Holders) -> Placement {
    let names =
        |bits: u8| (0..8).filter(move |host| bits >> host & 1 == 1).map(|host| format!(" host-{host}"));
    let lines = holders
        .map(|[p, q]| format!("p/ ={}\nq/ ={}", String::from_iter(names(p)), String::from_iter(names(q))));
    lines.unwrap_or_default().parse().expect("each line has a holder")
}

pub(super) fn stock_kinds() -> Kinds {
    Kinds::default().with("/seats", Kind::Stock).expect("it is a pointer")
}

fn edit(json: JsonEditor<'_>, Request { key, body, .. }: Request) -> Result<(), Error> {
    match body {
        Body::Pay(sum) => json.entry("paid")?.add(sum).and_then(|()| json.entry("items")?.push()?.set(key)),
        Body::State => json.set_at("/state", key),
        Body::Deliver => json.with_kinds(&stock_kinds()).entry("seats")?.add(DELIVERY),
        Body::Sell => json.with_kinds(&stock_kinds()).entry("seats")?.add(-1),
        Body::Subtract => json.entry("seats")?.add(-1),
    }
}

impl World {
    pub(super) fn new(plan: &Plan) -> Self {
        let placement = placement(plan.holders);
        let mut config = HostsConfig::new(plan.hosts);
        config.placement = placement.clone();
        config.keep_tombstones = Duration::from_millis(TOMBSTONE_TTL);
        config.rest_after = Duration::from_secs([2, 2, 12][plan.seed as usize % 3]);
        let has_small_chunks = plan.steps.contains(&Step::SlowLinks);
        if has_small_chunks {
            whole::use_small_chunks(&mut config);
        }
        let named = |step: &Step| match *step {
            Step::Send(_, Request { name, .. }) | Step::Write(_, name, _) | Step::Shorten(_, name, _) => {
                Some(name)
            }
            _ => None,
        };
        Self {
            hosts: Hosts::cluster(&config, plan.seed).expect("the default configuration"),
            oracle: Oracle::new(plan.seed % 4 != 3),
            host_count: plan.hosts,
            names: plan.steps.iter().filter_map(named).collect(),
            placed: vec![placement.clone(); plan.hosts],
            placement,
            moved: BTreeSet::new(),
            warned: BTreeSet::new(),
            cuts: BTreeSet::new(),
            backups: vec![Vec::new(); plan.hosts],
            slow_clock_host: None,
            never_linked: BTreeSet::new(),
            clock_error_ms: 0,
            rejected: BTreeSet::new(),
            waits: BTreeMap::new(),
            stopping: BTreeMap::new(),
            drained: BTreeSet::new(),
            required_runs: BTreeMap::new(),
            restored: BTreeMap::new(),
            has_small_chunks,
            whole_states: BTreeSet::new(),
            visitor: plan.only_host.map(Visitor::new),
            trace: Vec::new(),
        }
    }

    pub(super) fn log(&mut self, message: impl Into<String>) {
        self.trace.push(format!("{:>9.3} s  {}", self.hosts.elapsed().as_secs_f64(), message.into()));
    }

    pub(super) fn perform(&mut self, step: Step) -> Verdict {
        if !matches!(step, Step::Wait(_)) {
            self.log(format!("{step:?}"));
        }
        match step {
            Step::Wait(time) => self.wait(time)?,
            Step::Send(host, request) => self.send(host, request)?,
            Step::Write(host, name, lifetime) => self.write(host, name, lifetime, false)?,
            Step::Shorten(host, name, lifetime) => self.write(host, name, Some(lifetime), true)?,
            Step::Delete(host, name) => self.delete(host, name)?,
            Step::CatchUp(host, name) => self.catch_up(host, name),
            Step::Cut(a, b) => self.cut(a, b),
            Step::Isolate(host) => (0..self.host_count).for_each(|other| self.cut(host, other)),
            Step::Heal => self.cuts.clear(),
            Step::SlowLinks => self.set_speed(whole::SLOW),
            Step::BreakLinks(host) => self.break_links(host),
            Step::BreakTransfer => self.break_transfer()?,
            Step::Crash(host) => self.crash(host),
            Step::Stop(host) => self.stop(host),
            Step::Start(host) => self.start(host),
            Step::Wipe(host) => self.replace(host, None),
            Step::BackUp(host) => self.back_up(host)?,
            Step::Restore(host, age) => self.restore(host, age, false),
            Step::RestoreAsNew(host) => self.restore(host, 0, true),
            Step::Clock(host, error) => {
                self.slow_clock_host = (error < 0).then_some(host);
                self.clock_error_ms = error;
                self.hosts.set_clock(host, error);
            }
            Step::Move(holders) => self.placement = placement(holders),
            Step::Place(host) => self.place(host),
            Step::Reclaim(host) => self.hosts.reclaim(host),
            Step::Judge => self.judge()?,
        }
        if let Step::Crash(host) | Step::Restore(host, _) | Step::RestoreAsNew(host) = step {
            self.check_stored(host)?;
        }
        self.warn_of_moves();
        self.check_readiness()
    }

    fn warn_of_moves(&mut self) {
        for &moved in &self.moved {
            let is_reached = |host: &usize| !self.cuts.contains(&(moved.min(*host), moved.max(*host)));
            self.warned.extend((0..self.host_count).filter(is_reached));
            self.warned.insert(moved);
        }
    }

    /// Lets time pass, in which the hosts dial each other.
    pub(super) fn wait(&mut self, mut time: u64) -> Verdict {
        while time > 0 {
            let pairs: Vec<_> = (0..self.host_count).flat_map(|b| (0..b).map(move |a| (a, b))).collect();
            pairs.iter().filter(|pair| !self.cuts.contains(pair)).for_each(|(a, b)| self.hosts.link(*a, *b));
            let part = time.min(REDIAL);
            self.run_until(self.hosts.elapsed() + Duration::from_millis(part))?;
            if part >= HANDSHAKE_MS {
                self.never_linked
                    .retain(|host| !(0..self.host_count).any(|other| self.hosts.is_linked(*host, other)));
            }
            time -= part;
        }
        Ok(())
    }

    fn run_until(&mut self, end: Duration) -> Verdict {
        while self.hosts.elapsed() < end {
            let next_read = end.min(self.hosts.elapsed() + whole::READ_EVERY);
            while let Some(event) = self.hosts.next_event(next_read) {
                self.handle(event)?;
            }
            self.check_loaded()?;
            if let Some(visitor) = &mut self.visitor {
                visitor.call(&mut self.hosts)?;
            }
        }
        Ok(())
    }

    fn handle(&mut self, event: HostEvent<Json>) -> Verdict {
        let named = |name: &str| *self.names.get(name).expect("only these names are written");
        match event {
            HostEvent::Expired { host, name, doc, stamp } => {
                let (name, runs) = (named(&name), runs_in(&doc));
                self.log(format!("  host {host} removes the runs {runs:?} of the expired {name}"));
                let time = ExpiryTime { true_ms: self.hosts.wall_ms(), clock_ms: self.deadline_clock_ms() };
                return self.oracle.record_deletion(name, runs, stamp, Some(time));
            }
            HostEvent::HandedOver { host, name } => {
                self.log(format!("  host {host} has handed over {name}"));
                self.oracle.count("handovers");
            }
            HostEvent::Purged { host } => {
                self.log(format!("  host {host} purges a tombstone"));
                self.oracle.count("purges");
                self.oracle.scan_disks(&self.hosts, self.host_count, None);
            }
            HostEvent::Refused { host } => {
                if self.rejected.insert(host) {
                    self.log(format!("  the store of host {host} is refused"));
                    self.oracle.count("refused stores");
                }
                require!(
                    self.oracle.replaced.contains(&host),
                    "P5: an intact store is refused",
                    "host {host}"
                );
            }
            HostEvent::CaughtUp { host, number } => return self.caught_up(host, number),
            HostEvent::Stopped { host, only_here } => return self.stopped(host, only_here),
            _ => {}
        }
        Ok(())
    }

    /// Returns the time by which the oracle judges deadlines and expiries.
    ///
    /// A single host has no second clock that could reveal an error, so its own clock counts. Two or more hosts must keep the
    /// true time, even during a network partition.
    fn deadline_clock_ms(&self) -> u64 {
        let error_ms = if self.host_count == 1 { self.clock_error_ms } else { 0 };
        self.hosts.wall_ms().saturating_add_signed(error_ms)
    }

    pub(super) fn holds(&self, host: usize, name: Name) -> bool {
        self.placed[host].holds(&format!("host-{host}"), name)
    }

    fn serves(&self, host: usize, name: Name) -> bool {
        self.hosts.is_up(host) && !self.stopping.contains_key(&host) && self.holds(host, name)
    }
}

/// The clients.
impl World {
    /// Returns whether a host accepts a write now. Idempotency keys and deadlines need a host that is known to be
    /// complete.
    fn admits(&mut self, host: usize, name: Name, must_be_complete: bool) -> Result<bool, Broken> {
        if !self.serves(host, name) {
            return Ok(false);
        }
        if must_be_complete && !self.hosts.is_sure(host, name) {
            self.oracle.count("requests to a host that is not sure");
            return Ok(false);
        }
        if self.hosts.is_expired(host, name) {
            self.oracle.count("writes to an expired name");
            self.hosts.reap(host, name);
            self.wait(500)?;
        }
        Ok(self.serves(host, name) && !self.hosts.is_expired(host, name))
    }

    /// Makes one write with the field of its run, if `change` returns `true`.
    fn run(
        &mut self,
        host: usize,
        (name, request): (Name, Option<Request>),
        change: impl FnOnce(JsonEditor<'_>) -> Result<bool, Error>,
    ) -> Result<Result<bool, Error>, Broken> {
        let before = read(&self.hosts, host, name, |json| (runs_in(json), has_stock(json)));
        let ((basis, had_stock), number) = (before.unwrap_or_default(), self.oracle.next_run());
        let tokens = |json: &Json| whole::runs_with(json, "token");
        let tokens = self.has_small_chunks.then(|| read(&self.hosts, host, name, tokens).unwrap_or_default());
        let mark = |json: JsonEditor<'_>| {
            json.entry(&number.to_string())?.set(true)?;
            if let Some(tokens) = &tokens {
                whole::fill(json, number, tokens)?;
            }
            Ok::<_, Error>(true)
        };
        let written = self.hosts.try_write(host, name, |json| Ok(change(json)? && mark(json)?));
        let result = written.expect("a small update");
        if number % 3 == 2 {
            // The write travels as early data.
            self.hosts.copies(host, name);
        }
        self.hosts.close(host, name);
        if result == Ok(true) {
            self.log(format!("  is run {number}, after {basis:?}"));
            let known_deletions = self.hosts.record(host, name).deletions.into_iter().collect();
            let is_stray = !had_stock && request.is_some_and(|request| request.body == Body::Subtract);
            self.oracle.record_run(host, Run { name, request, basis, known_deletions, is_stray })?;
        }
        Ok(result)
    }

    fn send(&mut self, host: usize, request: Request) -> Verdict {
        let Request { name, key, body, spaces } = request;
        let text = format!("{body:?}{}", " ".repeat(spaces));
        // A host waits for the rights that it lacks.
        for _ in 0..3 {
            if !self.admits(host, name, true)? {
                break;
            }
            let keyed = json::Request::new(&key.to_be_bytes(), &Value::from(text.trim()))
                .or_bytes(text.as_bytes(), self.hosts.all_keep_promises(host));
            let is_upgraded = self.oracle.is_upgraded && self.hosts.all_take_shares(host);
            self.hosts.begin_attempt(host, &mut AbsenceCheck::new(name, Need::Rights));
            let change = |json: JsonEditor<'_>| {
                if is_upgraded {
                    json.use_rules_of_0_1_4();
                }
                json.run_once(&keyed, || edit(json, request))
            };
            match self.run(host, (name, Some(request)), change)? {
                Err(Error::Rights { .. }) => {
                    self.wait(200)?;
                    continue;
                }
                Ok(true) if body == Body::Sell => self.oracle.count("sales"),
                Ok(false) => self.oracle.count("repeats that their host recognised"),
                _ => {}
            }
            break;
        }
        Ok(())
    }

    fn write(&mut self, host: usize, name: Name, lifetime: Option<u64>, may_shorten: bool) -> Verdict {
        if !self.admits(host, name, lifetime.is_some())? {
            return Ok(());
        }
        self.run(host, (name, None), |_| Ok(true))?.expect("the root is an object");
        let deadline = |hosts: &Hosts<Json>| hosts.record(host, name).deadline_ms.unwrap_or(0);
        let before = deadline(&self.hosts);
        let now = self.deadline_clock_ms();
        let Some(lifetime) = lifetime.filter(|time| may_shorten || now.saturating_add(*time) >= before)
        else {
            return Ok(());
        };
        if !self.hosts.expire(host, name, (lifetime != NEVER).then(|| Duration::from_millis(lifetime))) {
            return Ok(());
        }
        let stored = deadline(&self.hosts);
        // A single host needs no excuse, because `now` is already the time of its clock.
        let is_blind =
            self.host_count > 1 && self.slow_clock_host == Some(host) && self.never_linked.contains(&host);
        self.log(format!("  its deadline is in {} ms", i128::from(stored) - i128::from(now)));
        self.oracle.record_deadline(now.saturating_add(lifetime), (before, stored), is_blind)
    }

    fn delete(&mut self, host: usize, name: Name) -> Verdict {
        let runs = runs_at(&self.hosts, host, name);
        if !self.serves(host, name) || !self.hosts.delete(host, name).expect("a disk without faults") {
            return Ok(());
        }
        self.log(format!("  deletes the runs {runs:?}"));
        let stamp = self.hosts.record(host, name).deletions.last().copied().unwrap_or(0);
        self.oracle.record_deletion(name, runs, stamp, None)
    }

    pub(super) fn catch_up(&mut self, host: usize, name: Option<Name>) {
        let is_asked = |known: &&Name| name.is_none_or(|name| name == **known) && self.serves(host, known);
        let names: Vec<Name> = self.names.iter().filter(is_asked).copied().collect();
        if names.is_empty() {
            return;
        }
        self.oracle.scan_disks(&self.hosts, self.host_count, None);
        let expected = names.into_iter().map(|name| {
            let mut runs = Runs::new();
            for other in 0..self.host_count {
                // A host that a partition has kept from each new placement cannot know a new replica host. The manual states that.
                let is_unknown_holder = self.moved.contains(&other)
                    && !self.warned.contains(&host)
                    && !self.placed[host].holds(&format!("host-{other}"), name);
                if is_unknown_holder {
                    continue;
                }
                // Nobody can know that a host without the name has restored lost writes of it.
                let unknown = self
                    .restored
                    .get(&other)
                    .filter(|_| !self.placed[host].holds(&format!("host-{other}"), name));
                runs.extend(&runs_at(&self.hosts, other, name) - unknown.unwrap_or(&Runs::new()));
            }
            let is_keeper = |other: &usize| self.placed[host].holds(&format!("host-{other}"), name);
            (name, runs, self.oracle.buried(name, |witnesses| witnesses.iter().any(is_keeper)))
        });
        let expected = expected.collect();
        self.waits.insert(self.hosts.catch_up(host, name), expected);
        self.oracle.count("waits for the keepers");
    }

    fn caught_up(&mut self, host: usize, number: u64) -> Verdict {
        self.log(format!("  host {host} has heard the keepers"));
        self.oracle.count("waits with success");
        for (name, wanted, deleted) in self.waits.remove(&number).unwrap_or_default() {
            // A host that no longer stores the document redirects the client to a replica host.
            if !self.holds(host, name) {
                continue;
            }
            let runs = runs_at(&self.hosts, host, name);
            let missing = &self.oracle.surviving(&wanted) - &runs;
            require!(
                missing.is_empty(),
                "P4: a wait for the keepers misses a write",
                "the runs {missing:?} of {name}"
            );
            let revived = &(&deleted & &self.oracle.buried(name, |witnesses| !witnesses.is_empty())) & &runs;
            require!(
                revived.is_empty(),
                "P4: a wait for the keepers misses a deletion",
                "the runs {revived:?} of {name}"
            );
        }
        Ok(())
    }
}

/// The operator, and the faults.
impl World {
    fn cut(&mut self, a: usize, b: usize) {
        self.cuts.insert((a.min(b), a.max(b)));
        self.hosts.cut(a, b);
    }

    fn doc_states(&self, host: usize) -> Vec<DocState> {
        self.names.iter().map(|name| DocState::capture(&self.hosts, host, name)).collect()
    }

    fn crash(&mut self, host: usize) {
        if self.hosts.is_up(host) {
            let states = self.doc_states(host);
            self.hosts.crash(host);
            self.stopping.remove(&host);
            self.oracle.count("crashes");
            self.oracle.record_failure(&self.hosts, self.host_count, states);
        }
    }

    fn start(&mut self, host: usize) {
        if !self.hosts.is_up(host) {
            self.place(host);
            self.never_linked.insert(host);
            self.hosts.restart(host).expect("a disk without faults");
        }
    }

    fn stop(&mut self, host: usize) {
        if self.hosts.is_up(host) && !self.stopping.contains_key(&host) {
            self.stopping.insert(host, self.doc_states(host));
            self.hosts.stop(host);
        }
    }

    fn stopped(&mut self, host: usize, only_here: usize) -> Verdict {
        self.log(format!("  host {host} has stopped, with {only_here} only here"));
        self.oracle.count(if only_here == 0 {
            "stops with all data elsewhere"
        } else {
            "stops with data only here"
        });
        let states = self.stopping.remove(&host).unwrap_or_default();
        if only_here > 0 {
            return Ok(());
        }
        self.drained.insert(host);
        // A host cannot know that a peer has lost its disk since it confirmed the data. A new one may know no peer.
        if !self.oracle.replaced.is_empty() {
            return Ok(());
        }
        let disks: Vec<_> =
            (0..self.host_count).filter(|other| *other != host).map(|other| self.hosts.disk(other)).collect();
        states.iter().try_for_each(|state| self.oracle.check_copied(&disks, state, self.hosts.wall_ms()))
    }

    fn back_up(&mut self, host: usize) -> Verdict {
        let Some(backup) = self.hosts.back_up(host) else { return Ok(()) };
        for (name, runs) in self.required_runs.get(&host).into_iter().flatten() {
            let missing = &self.oracle.surviving(runs) - &runs_on(&backup, name);
            require!(
                missing.is_empty(),
                "P4: a backup lacks the data of its host",
                "the runs {missing:?} of {name}"
            );
        }
        self.backups[host].push(backup);
        Ok(())
    }

    fn restore(&mut self, host: usize, age: usize, as_new: bool) {
        let Some(backup) = self.backups[host].iter().rev().nth(age).or(self.backups[host].first()).cloned()
        else {
            return;
        };
        let runs: Runs = self.names.iter().flat_map(|name| runs_on(&backup, name)).collect();
        self.log(format!("  the backup has the runs {runs:?}"));
        if as_new {
            self.oracle.accept(runs.clone());
        }
        self.oracle.count(if as_new { "restores as new" } else { "restores" });
        self.replace(host, Some(if as_new { backup.as_new() } else { backup }));
        self.restored.insert(host, runs);
    }

    pub(super) fn replace(&mut self, host: usize, backup: Option<HostDisk<Json>>) {
        self.crash(host);
        self.oracle.scan_disks(&self.hosts, self.host_count, None);
        let states = self.doc_states(host);
        match backup {
            Some(backup) => self.hosts.restore(host, &backup),
            None => {
                self.oracle.count("empty disks");
                self.hosts.wipe(host);
            }
        }
        self.oracle.record_failure(&self.hosts, self.host_count, states);
        self.oracle.scan_disks(&self.hosts, self.host_count, Some(host));
        self.rejected.remove(&host);
        self.warned.insert(host);
        self.start(host);
        if self.placed.iter().all(|placed| *placed == self.placement) {
            let common = |name: Name| {
                let others = (0..self.host_count).filter(|other| *other != host && self.holds(*other, name));
                others
                    .map(|other| runs_on(self.hosts.disk(other), name))
                    .reduce(|a, b| &a & &b)
                    .unwrap_or_default()
            };
            let held = self.names.iter().filter(|name| self.holds(host, name));
            self.required_runs.insert(host, held.map(|name| (*name, common(name))).collect());
        }
    }

    fn place(&mut self, host: usize) {
        if self.placed[host] != self.placement {
            self.placed[host] = self.placement.clone();
            self.hosts.place(host, self.placement.clone());
            self.required_runs.clear();
            self.moved.insert(host);
        }
    }

    pub(super) fn check_readiness(&mut self) -> Verdict {
        let ready: BTreeMap<_, _>;
        (ready, self.required_runs) = std::mem::take(&mut self.required_runs)
            .into_iter()
            .partition(|(host, _)| self.hosts.is_ready(*host));
        for (host, required) in ready {
            for (name, runs) in required {
                let missing = &self.oracle.surviving(&runs) - &runs_at(&self.hosts, host, name);
                require!(
                    missing.is_empty(),
                    "P4: a host is ready without its data",
                    "host {host} lacks {missing:?}"
                );
            }
        }
        Ok(())
    }

    /// Ends all faults, and replaces each rejected store with an empty one.
    pub(super) fn end_faults(&mut self) {
        (self.cuts, self.slow_clock_host) = Default::default();
        self.clock_error_ms = 0;
        if self.has_small_chunks {
            self.set_speed(whole::FAST);
        }
        for host in 0..self.host_count {
            self.hosts.set_clock(host, 0);
            self.start(host);
            self.place(host);
            if self.rejected.contains(&host) {
                self.log(format!("  host {host} gets an empty disk"));
                self.replace(host, None);
            }
        }
    }
}
