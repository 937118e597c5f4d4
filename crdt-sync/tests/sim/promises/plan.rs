//! The steps of a history, and their choice by a seed.

use crdt_sync::sim::SimRng;
use crdt_sync::sim::rand::seq::IndexedRandom;
use crdt_sync::sim::rand::{RngExt, SeedableRng};

/// A document name. Its prefix selects a placement rule.
pub(super) type Name = &'static str;

pub(super) const ACCOUNTS: [Name; 2] = ["p/account", "q/account"];
pub(super) const STOCKS: [Name; 2] = ["p/stock", "q/stock"];
pub(super) const SESSIONS: [Name; 2] = ["p/session", "q/session"];
/// The units of one delivery.
pub(super) const DELIVERY: i64 = 6;
/// The lifetime of a tombstone in milliseconds.
pub(super) const TOMBSTONE_TTL: u64 = 12_000;
/// A lifetime without an end.
pub(super) const NEVER: u64 = u64::MAX;

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) hosts: usize,
    /// The initial replica hosts of the two placement rules.
    pub(super) holders: Holders,
    /// A host that is the only one for some clients. It must never keep their calls waiting for long.
    pub(super) only_host: Option<usize>,
    pub(super) steps: Vec<Step>,
}

/// A bit mask of hosts for each placement rule. `None` means no placement.
pub(super) type Holders = Option<[u8; 2]>;

/// Numbers are hosts, and times are milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait(u64),
    Send(usize, Request),
    /// A plain write, and a lifetime from now on.
    Write(usize, Name, Option<u64>),
    /// A write with a lifetime, even if that is shorter than the present one.
    Shorten(usize, Name, u64),
    Delete(usize, Name),
    /// Waits for all replica hosts of one document, or of all documents.
    CatchUp(usize, Option<Name>),
    Cut(usize, usize),
    Isolate(usize),
    Heal,
    /// Makes all links slow until the next judgement. A history with this step has small chunks.
    SlowLinks,
    /// Ends the links of a host, which dials again at once.
    BreakLinks(usize),
    /// Waits for the middle of a state transfer, and then breaks the links of its receiver.
    BreakTransfer,
    Crash(usize),
    Stop(usize),
    Start(usize),
    Wipe(usize),
    BackUp(usize),
    /// Restores the latest backup of a host, or one that is this many older.
    Restore(usize, usize),
    RestoreAsNew(usize),
    /// Sets the error of the one clock that can be wrong.
    Clock(usize, i64),
    /// Writes a new placement, which each host reads at `Place` or at its start.
    Move(Holders),
    Place(usize),
    Reclaim(usize),
    /// Ends all faults, and compares the hosts with the history.
    Judge,
}

/// A request with an idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) name: Name,
    pub(super) key: u32,
    pub(super) body: Body,
    /// The number of spaces in its text.
    pub(super) spaces: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Body {
    /// Adds to a counter, and appends an item to a list.
    Pay(i64),
    /// Replaces a value by the key.
    State,
    Deliver,
    Sell,
    /// A sale that does not declare the bounded counter.
    Subtract,
}

/// A few steps that belong together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scenario {
    Request,
    Retry,
    RetryPartitioned,
    CatchUp,
    Delete,
    Pause,
    Recover,
    Cut,
    Crash,
    Stop,
    Wipe,
    Restore,
    Disaster,
    Clock,
    Move,
    Reclaim,
}

const FAULTS: [Scenario; 9] = {
    use Scenario::*;
    [Cut, Crash, Stop, Wipe, Restore, Disaster, Clock, Move, Reclaim]
};

/// Each seed has its own subset of names and faults. An even mix misses races that need the same fault several times.
struct Generator {
    rng: SimRng,
    hosts: usize,
    wrong_clock: usize,
    names: Vec<Name>,
    lifetimes: &'static [u64],
    shortens: bool,
    requests: Vec<Request>,
    steps: Vec<Step>,
}

impl Plan {
    pub(super) fn random(seed: u64) -> Self {
        let mut rng = SimRng::seed_from_u64(seed);
        let hosts = [3, 3, 3, 3, 4, 4, 5][rng.random_range(0..7)];
        let plan = Self::generate(seed, hosts, rng);
        if seed % 10 >= 8 { plan.on_slow_links() } else { plan }
    }

    /// Returns a history of one, two, four or seven hosts. In every third one, all clients reach only one host.
    pub(super) fn of_any_size(seed: u64) -> Self {
        let mut rng = SimRng::seed_from_u64(seed);
        let hosts = [1, 2, 2, 2, 2, 4, 7][rng.random_range(0..7)];
        let only_host = rng.random_range(0..hosts);
        let has_one_entrance = rng.random_ratio(1, 3);
        let is_slow = rng.random_bool(0.5);
        let mut plan = Self { only_host: Some(only_host), ..Self::generate(seed, hosts, rng) };
        for step in plan.steps.iter_mut().filter(|_| has_one_entrance) {
            if let Step::Send(host, _)
            | Step::Write(host, ..)
            | Step::Shorten(host, ..)
            | Step::Delete(host, _) = step
            {
                *host = only_host;
            }
        }
        if hosts == 7 {
            // Only a document with several updates enters a mesh.
            let burst = (0..hosts).flat_map(|host| [Step::Write(host, SESSIONS[0], None), Step::Wait(150)]);
            plan.steps.splice(0..0, burst);
        }
        if is_slow { plan.on_slow_links() } else { plan }
    }

    fn generate(seed: u64, hosts: usize, mut rng: SimRng) -> Self {
        let names = match rng.random_range(0..10) {
            0..3 => vec![ACCOUNTS[0]],
            3..5 => vec![STOCKS[0]],
            5..8 => vec![SESSIONS[0]],
            8 => SESSIONS.to_vec(),
            _ => vec![ACCOUNTS[1], STOCKS[1], SESSIONS[0]],
        };
        let lifetimes: [&[u64]; 3] =
            [&[3_000, 3_000, 9_000], &[6_000, 6_000, 6_000, 40_000], &[5_000, 5_000, NEVER]];
        let mut scenarios = vec![Scenario::Request; 5];
        scenarios.extend([
            Scenario::Retry,
            Scenario::RetryPartitioned,
            Scenario::RetryPartitioned,
            Scenario::CatchUp,
            Scenario::Pause,
            Scenario::Recover,
            Scenario::Recover,
        ]);
        scenarios.extend(vec![Scenario::Delete; rng.random_range(0..3)]);
        scenarios.extend(FAULTS.into_iter().filter(|_| rng.random_bool(0.35)).flat_map(|fault| [fault; 2]));
        let mut generator = Generator {
            hosts,
            wrong_clock: rng.random_range(0..hosts),
            names,
            lifetimes: lifetimes[rng.random_range(0..3)],
            shortens: rng.random_bool(0.2),
            requests: Vec::new(),
            steps: Vec::new(),
            rng,
        };
        let holders = generator.holders().filter(|_| generator.rng.random_bool(0.5));
        for _ in 0..2 {
            for _ in 0..generator.rng.random_range(6..16) {
                let scenario = generator.pick(&scenarios);
                generator.add_scenario(scenario);
            }
            generator.steps.push(Step::Judge);
        }
        Self { seed, hosts, holders, only_host: None, steps: generator.steps }
    }
}

impl Generator {
    fn add_scenario(&mut self, scenario: Scenario) {
        let (host, name) = (self.host(), self.name());
        let other = (host + self.rng.random_range(1..self.hosts.max(2))) % self.hosts;
        match scenario {
            Scenario::Request => self.request(host, name),
            Scenario::Retry => self.retry(host, name),
            Scenario::RetryPartitioned => {
                self.add(Step::Isolate(other));
                self.request(host, name);
                if self.rng.random_bool(0.4) {
                    self.request(host, name);
                }
                self.retry(other, name);
                self.maybe(0.4, Step::Wait(11_000));
                self.maybe(0.7, Step::Heal);
            }
            Scenario::CatchUp => {
                self.request(host, name);
                let name = Some(name).filter(|_| self.rng.random_bool(0.8));
                self.add(Step::CatchUp(other, name));
            }
            Scenario::Delete if STOCKS.contains(&name) => self.request(host, name),
            Scenario::Delete => {
                self.add(Step::Delete(host, name));
                if self.rng.random_bool(0.5) {
                    self.add_scenario(Scenario::CatchUp);
                }
            }
            Scenario::Pause => self.maybe(1.0, Step::Wait(11_000)),
            Scenario::Recover => self.recover(),
            fault => self.fault(fault, host, other, name),
        }
    }

    fn fault(&mut self, scenario: Scenario, host: usize, other: usize, name: Name) {
        match scenario {
            Scenario::Cut => {
                let cut = self.pick(&[Step::Cut(host, other), Step::Isolate(host)]);
                self.add(cut);
            }
            Scenario::Crash | Scenario::Stop => {
                self.request(host, name);
                if !STOCKS.contains(&name) {
                    self.maybe(0.2, Step::Delete(host, name));
                }
                self.add(if scenario == Scenario::Stop { Step::Stop(host) } else { Step::Crash(host) });
                self.maybe(0.7, Step::Start(host));
            }
            Scenario::Wipe => {
                self.maybe(0.3, Step::Isolate(host));
                self.add(Step::Wipe(host));
                self.retry(host, name);
            }
            Scenario::Restore => {
                let age = self.rng.random_range(0..2);
                let steps = [
                    Step::BackUp(host),
                    Step::BackUp(other),
                    Step::Restore(host, age),
                    Step::Restore(other, 0),
                ];
                steps.into_iter().for_each(|step| self.maybe(0.5, step));
                self.maybe(0.1, Step::RestoreAsNew(host));
            }
            Scenario::Disaster => self.disaster(host, other, name),
            Scenario::Clock => {
                let error = self.pick(&[0, 200_000, 200_000, -200_000, -200_000]);
                self.add(Step::Clock(self.wrong_clock, error));
                self.request(self.wrong_clock, name);
            }
            Scenario::Move => {
                let holders = self.holders();
                self.steps.push(Step::Move(holders));
                (0..self.hosts).for_each(|host| self.maybe(0.75, Step::Place(host)));
            }
            _ => self.add(Step::Reclaim(host)),
        }
    }

    /// One host gets an old backup and one an empty disk, while the others may be down.
    fn disaster(&mut self, host: usize, other: usize, name: Name) {
        self.request(host, name);
        self.add(Step::BackUp(host));
        if !STOCKS.contains(&name) && self.rng.random_bool(0.7) {
            self.add(Step::Delete(host, name));
            self.steps.push(Step::Wait(3 * TOMBSTONE_TTL));
        }
        let rest = (0..self.hosts).filter(|third| ![host, other].contains(third));
        rest.for_each(|third| self.maybe(0.7, Step::Crash(third)));
        self.maybe(0.7, Step::Wipe(other));
        self.add(Step::Restore(host, 0));
    }

    fn recover(&mut self) {
        self.maybe(0.8, Step::Heal);
        let starts: Vec<Step> = (0..self.hosts).map(Step::Start).collect();
        self.steps.extend(starts);
        self.pause();
    }

    fn request(&mut self, host: usize, name: Name) {
        let bodies: &[Body] = match name {
            _ if ACCOUNTS.contains(&name) => &[Body::Pay(100), Body::State],
            _ if !STOCKS.contains(&name) => &[],
            _ if self.requests.len() < 2 => &[Body::Deliver, Body::Deliver, Body::Subtract],
            _ => &[Body::Deliver, Body::Sell, Body::Sell, Body::Sell, Body::Subtract],
        };
        if let Some(body) = bodies.choose(&mut self.rng).copied() {
            let request = Request { name, key: self.requests.len() as u32, body, spaces: 0 };
            self.requests.push(request);
            return self.add(Step::Send(host, request));
        }
        let lifetime = self.pick(self.lifetimes);
        let step = match self.rng.random_range(0..10) {
            0 | 1 => Step::Write(host, name, None),
            2 if self.shortens => Step::Shorten(host, name, 2_000),
            _ => Step::Write(host, name, Some(lifetime)),
        };
        self.add(step);
    }

    /// Sends one of the last requests again. A session is extended.
    fn retry(&mut self, host: usize, name: Name) {
        let recent: Vec<Request> =
            self.requests.iter().rev().filter(|sent| sent.name == name).take(2).copied().collect();
        let Some(mut request) = recent.choose(&mut self.rng).copied() else {
            return self.request(host, name);
        };
        request.spaces = self.rng.random_range(0..2);
        if request.body == Body::Pay(100) && self.rng.random_bool(0.3) {
            request.body = Body::Pay(7);
        }
        self.add(Step::Send(host, request));
    }

    fn holders(&mut self) -> Holders {
        let all = (1 << self.hosts) - 1;
        Some([(); 2].map(|()| self.rng.random_range(1..=all))).filter(|_| self.rng.random_bool(0.9))
    }

    fn maybe(&mut self, chance: f64, step: Step) {
        if self.rng.random_bool(chance) {
            self.add(step);
        }
    }

    fn add(&mut self, step: Step) {
        self.steps.push(step);
        self.pause();
    }

    /// A frame takes up to 50 ms. So the short pauses put the next step between any two frames of an exchange.
    fn pause(&mut self) {
        let max = self.pick(&[0, 40, 150, 150, 500, 500, 1_500, 3_000]);
        if max > 0 {
            self.steps.push(Step::Wait(self.rng.random_range(1..=max)));
        }
    }

    fn host(&mut self) -> usize {
        self.rng.random_range(0..self.hosts)
    }

    fn name(&mut self) -> Name {
        self.names[self.rng.random_range(0..self.names.len())]
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.rng.random_range(0..from.len())]
    }
}
