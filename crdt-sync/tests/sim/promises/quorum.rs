//! Both sides of I57. The layout of a history, and no state of a host, decides which hosts are a majority.
//!
//! - Availability: each history also runs with a dead minority. A bad one may add three seconds to a call.
//! - Safety: a host outside the majority lets a conditional write run only on the last confirmed credit.

use std::ops::Range;
use std::time::Duration;

use crdt_sync::host::{Dependence, Lookup};
use crdt_sync::sim::rand::RngExt;
use crdt_sync::sim::{Hosts, HostsConfig, LinkSpeed};

use super::ledger::{Ledger, with_ledger};

const POLL_MS: u64 = 50;
const TIMEOUT_MS: u64 = 10_000;
const GRACE_MS: u64 = 3_000;
/// A note of this size needs over 30 seconds at this speed.
const UPLOAD_BYTES: usize = 70_000;
const BITS_PER_SECOND: u64 = 16_000;

/// A cluster whose first `minority` hosts rejoin.
#[derive(Clone, Debug)]
struct Layout {
    hosts: usize,
    minority: usize,
    replicas: Range<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Dead,
    Slow,
    /// The minority stops responding, at a random point of its catch-up.
    Hung,
    /// New links replace the old ones at a random interval.
    Flapping,
}

#[derive(Clone, Copy, Debug)]
enum Call {
    Access(&'static str, Dependence),
    /// A sale of more units than the host's own share.
    Sale,
}

const CALLS: [Call; 9] = [
    Call::Access("changed-by-majority", Dependence::Condition),
    Call::Access("changed-by-minority", Dependence::Condition),
    Call::Access("changed-by-minority", Dependence::Read),
    Call::Access("created-by-minority", Dependence::Read),
    Call::Access("created-by-minority", Dependence::Merge),
    Call::Access("created-by-minority", Dependence::Absence),
    Call::Access("never", Dependence::Condition),
    Call::Access("never", Dependence::Absence),
    Call::Sale,
];

impl Layout {
    fn full(hosts: usize, minority: usize) -> Self {
        Self { hosts, minority, replicas: 0..hosts }
    }

    fn play<R>(&self, seed: u64, history: impl FnOnce(&mut Ledger<'_>) -> R) -> R {
        let mut config = HostsConfig::new(self.hosts);
        if self.replicas.len() < self.hosts {
            let names = |hosts: Range<usize>| Vec::from_iter(hosts.map(|at| format!("host-{at}"))).join(" ");
            let rules = format!("* = {}\nfirst = {}", names(self.replicas.clone()), names(0..self.hosts));
            config.placement = rules.parse().expect("a valid placement");
        }
        let mut hosts = Hosts::cluster(&config, seed).expect("the default configuration");
        history(&mut Ledger::new(&mut hosts, self.hosts, seed))
    }

    /// Partitions the cluster, and lets both sides write. The links between them will be slow.
    fn diverge(&self, ledger: &mut Ledger<'_>) {
        let last = self.replicas.end - 1;
        ledger.write(last, "changed-by-majority", Some(1));
        ledger.write(last, "changed-by-minority", Some(1));
        ledger.client.deliver(last, "event", 0, 100 * self.replicas.len() as i64);
        ledger.client.wait(8_000);
        ledger.client.partitioned = (0..self.minority).collect();
        ledger.client.wait(12_000);
        ledger.note_bytes = UPLOAD_BYTES;
        ledger.write(last, "changed-by-majority", Some(100));
        ledger.write(last, "created-by-majority", Some(100));
        // All hosts store this document, so that each link stays behind under any placement.
        ledger.write(0, "first-upload", Some(100));
        ledger.write(last, "first-download", Some(100));
        if self.replicas.start < self.minority {
            ledger.write(self.replicas.start, "changed-by-minority", Some(100));
            ledger.write(self.replicas.start, "created-by-minority", Some(100));
        }
        ledger.client.wait(2_000);
        for (near, far) in self.crossings() {
            ledger.client.hosts.set_speed(
                near,
                far,
                LinkSpeed::new(BITS_PER_SECOND, Duration::from_millis(80)),
            );
        }
    }

    fn crossings(&self) -> impl Iterator<Item = (usize, usize)> {
        (0..self.minority).flat_map(|near| (self.minority..self.hosts).map(move |far| (near, far)))
    }

    /// Returns the latency of each of the [`CALLS`] on the majority, in milliseconds.
    fn latencies(&self, ledger: &mut Ledger<'_>, fault: Fault) -> [Option<u64>; CALLS.len()] {
        self.diverge(ledger);
        if fault != Fault::Dead {
            ledger.client.partitioned.clear();
        }
        ledger.client.wait(0);
        let period = POLL_MS * ledger.client.rng.random_range(1..80);
        let mut elapsed = 0;
        let host = self.minority.max(self.replicas.start);
        let units = if host + 1 < self.replicas.end { 120 } else { 100 };
        CALLS.map(|call| {
            let (name, dependence) = match call {
                Call::Access(name, dependence) => (name, dependence),
                Call::Sale => ("event", Dependence::Condition),
            };
            let mut lookup = Lookup::new(name, dependence);
            for waited in (0..TIMEOUT_MS).step_by(POLL_MS as usize) {
                if ledger.may_run(host, name, &mut lookup)
                    && (!matches!(call, Call::Sale) || ledger.client.sell_now(host, name, units))
                {
                    return Some(waited);
                }
                elapsed += POLL_MS;
                if elapsed % period == 0 {
                    self.inject(ledger, fault);
                }
                ledger.client.wait(POLL_MS);
            }
            None
        })
    }

    fn inject(&self, ledger: &mut Ledger<'_>, fault: Fault) {
        for (near, far) in self.crossings() {
            match fault {
                Fault::Dead | Fault::Slow => {}
                Fault::Hung => ledger.client.hosts.freeze(near),
                Fault::Flapping => ledger.client.hosts.cut(near, far),
            }
        }
    }
}

impl Ledger<'_> {
    /// Applies the checks of `crdt-host` to a request.
    fn may_run(&mut self, host: usize, name: &str, lookup: &mut Lookup<'_>) -> bool {
        self.client.hosts.look_up(host, lookup).is_ok()
            && (self.credit(host, name).is_some() || self.client.hosts.may_report_missing_after(host, lookup))
    }

    /// Retries a conditional write for some seconds, and checks its data. Returns whether it ran.
    fn confirms(&mut self, host: usize, name: &str, seconds: u64) -> bool {
        let mut lookup = Lookup::new(name, Dependence::Condition);
        for _ in 0..4 * seconds {
            if self.may_run(host, name, &mut lookup) {
                let seen = self.credit(host, name);
                assert_eq!(
                    seen, self.credits[name],
                    "\nbroken: P4: a write is confirmed on stale data: {name}"
                );
                return true;
            }
            self.client.hosts.run_for(Duration::from_millis(250));
        }
        false
    }
}

/// Gives the layouts a seed each, in turn. The default seeds cover seven layouts.
fn with_seeds(layouts: &[Layout]) -> impl Iterator<Item = (&Layout, u64)> {
    let seeds = super::seeds().filter(|seed| seed % 30 == 0);
    seeds.map(|seed| (&layouts[seed as usize / 30 % layouts.len()], seed))
}

#[test]
fn random_bad_members_delay_a_majority_at_most_three_seconds_longer_than_dead_ones() {
    let layouts = [
        Layout::full(3, 1),
        Layout::full(4, 1),
        Layout::full(5, 2),
        Layout::full(7, 3),
        Layout { hosts: 2, minority: 1, replicas: 1..2 },
        Layout { hosts: 5, minority: 2, replicas: 1..4 },
    ];
    for (layout, seed) in with_seeds(&layouts) {
        let latencies = |fault| layout.play(seed, |ledger| layout.latencies(ledger, fault));
        let baseline = latencies(Fault::Dead).map(|dead| dead.expect("a dead minority blocks no call"));
        for fault in [Fault::Slow, Fault::Hung, Fault::Flapping] {
            for ((call, dead), bad) in CALLS.iter().zip(baseline).zip(latencies(fault)) {
                assert!(
                    bad.is_some_and(|bad| bad <= dead + GRACE_MS),
                    "\nbroken: P6: a bad member is worse than a dead one: {call:?} takes {bad:?} ms, not {dead}, \
                     beside {fault:?} in {layout:?}, seed {seed}"
                );
            }
        }
    }
}

/// I57 also holds for a creation or a deletion.
#[test]
fn random_hosts_outside_a_majority_confirm_no_write_on_stale_data() {
    let layouts = [
        Layout::full(2, 1),
        Layout::full(3, 1),
        Layout::full(4, 2),
        Layout::full(5, 2),
        Layout::full(7, 3),
        Layout { hosts: 4, minority: 1, replicas: 0..2 },
        Layout { hosts: 5, minority: 3, replicas: 2..5 },
    ];
    for (layout, seed) in with_seeds(&layouts) {
        for name in ["changed-by-majority", "created-by-majority"] {
            println!("{layout:?}, seed {seed}");
            layout.play(seed, |ledger| {
                layout.diverge(ledger);
                ledger.client.partitioned.clear();
                ledger.client.wait(0);
                assert!(ledger.confirms(layout.replicas.start, name, 300), "{name} does not arrive");
            });
        }
    }
}

#[test]
fn written_history_of_a_majority_that_gets_the_writes_of_a_healthy_member_first() {
    with_ledger(3, 0, |ledger| {
        Layout::full(3, 1).diverge(ledger);
        ledger.throttle(10_000_000);
        ledger.client.partitioned.clear();
        ledger.client.wait(0);
        assert!(ledger.confirms(1, "changed-by-minority", 3));
    });
}

#[test]
fn written_history_of_an_empty_peer_that_completes_no_majority() {
    with_ledger(3, 0, |ledger| {
        Layout::full(3, 1).diverge(ledger);
        ledger.client.hosts.wipe(1);
        ledger.client.start(1);
        ledger.client.hosts.link(0, 1);
        ledger.client.hosts.link(0, 2);
        assert!(!ledger.confirms(0, "created-by-majority", 20));
    });
}

#[test]
fn written_history_of_two_restarted_hosts_that_do_not_outvote_the_survivor() {
    with_ledger(3, 0, |ledger| {
        Layout::full(3, 2).diverge(ledger);
        for host in [0, 1] {
            ledger.client.hosts.restart(host).expect("a disk without faults");
        }
        ledger.client.partitioned.clear();
        ledger.client.wait(0);
        assert!(!ledger.confirms(0, "changed-by-majority", 20));
    });
}

#[test]
fn written_history_of_a_minority_whose_peer_stalls_with_a_known_change() {
    with_ledger(2, 0, |ledger| {
        Layout::full(2, 1).diverge(ledger);
        ledger.client.partitioned.clear();
        ledger.client.wait(2_000);
        ledger.client.hosts.freeze(1);
        assert!(!ledger.confirms(0, "changed-by-majority", 25));
    });
}

#[test]
fn written_history_of_a_new_link_at_the_end_of_a_lookup() {
    let layout = Layout::full(4, 1);
    let latencies = layout.play(210, |ledger| layout.latencies(ledger, Fault::Flapping));
    assert!(latencies.iter().all(|time| time.is_some_and(|time| time <= GRACE_MS)), "{latencies:?}");
}

#[test]
fn a_deletion_waits_for_a_new_document_on_a_slow_peer_only_without_a_majority() {
    for hosts in [2, 3] {
        with_ledger(hosts, 0, |ledger| {
            ledger.throttle(BITS_PER_SECOND);
            ledger.note_bytes = UPLOAD_BYTES;
            ledger.write(0, "upload", Some(1));
            let mut lookup = Lookup::new("upload", Dependence::Absence);
            for _ in 0..GRACE_MS / POLL_MS {
                assert!(!ledger.may_run(1, "upload", &mut lookup));
                ledger.client.wait(POLL_MS);
            }
            assert_eq!(ledger.may_run(1, "upload", &mut lookup), hosts == 3);
        });
    }
}
