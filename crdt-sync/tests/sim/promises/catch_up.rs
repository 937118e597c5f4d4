//! Requests during a catch-up. The oracle is a plain map with the last confirmed credit of each account: a host that lets a
//! conditional write, a creation or a deletion run must show that credit (I57). As the manual says, a majority waits for the
//! writes of a minority only in the first three seconds of their link.

use std::collections::BTreeSet;
use std::time::Duration;

use crdt_sync::host::{Dependence, Lookup};
use crdt_sync::sim::HostEvent;
use crdt_sync::sim::rand::RngExt;
use crdt_sync::sim::rand::seq::SliceRandom;

use super::ledger::{Ledger, with_ledger};
use super::oracle::{Broken, Verdict, require};

/// On a working link, each request runs within this time.
const MAX_WAIT: Duration = Duration::from_secs(6);
/// A majority waits this long for the writes that only a minority has.
const GRACE: Duration = Duration::from_secs(3);
/// The pause between two polls of a request, in milliseconds.
const POLL_MS: u64 = 20;
const REQUESTS: usize = 16;

/// The way in which host 0 misses writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outage {
    Partition,
    Crash,
    /// A pause of the process that its links survive.
    ShortPause,
    LongPause,
}

const OUTAGES: [Outage; 4] = [Outage::Partition, Outage::Crash, Outage::ShortPause, Outage::LongPause];

impl Ledger<'_> {
    /// Changes, creates, deletes and recreates accounts during an outage of host 0, and ends that outage. Returns the
    /// accounts that host 0 has changed without the majority.
    fn diverge(&mut self, outage: Outage, accounts: usize, note_bytes: usize) -> BTreeSet<String> {
        let names: Vec<String> = (0..accounts).map(|at| format!("accounts/{at}")).collect();
        for name in &names {
            let credit = self.client.rng.random_bool(0.6).then_some(1);
            self.write(1, name, credit);
        }
        // Some histories still have the substreams of these writes.
        let pause = self.client.rng.random_range(800..8_000);
        self.client.wait(pause);
        self.throttle(128_000);
        match outage {
            Outage::Partition => {}
            Outage::Crash => self.client.hosts.crash(0),
            Outage::ShortPause | Outage::LongPause => self.client.hosts.freeze(0),
        }
        if outage != Outage::ShortPause {
            self.client.partitioned.insert(0);
        }
        self.client.wait(0);
        self.note_bytes = note_bytes;
        let mut minority_writes = BTreeSet::new();
        for name in &names {
            let first = usize::from(outage != Outage::Partition);
            let host = self.client.rng.random_range(first..self.client.members.len());
            let writes: [&[_]; 5] = [&[], &[None], &[None, Some(50)], &[Some(100)], &[Some(99), Some(100)]];
            for credit in writes[self.client.rng.random_range(0..writes.len())] {
                self.write(host, name, *credit);
                if host == 0 && self.client.members.len() > 2 {
                    minority_writes.insert(name.clone());
                }
            }
        }
        self.note_bytes = 0;
        self.client.wait(if outage == Outage::ShortPause { 6_000 } else { 12_000 });
        self.client.hosts.thaw(0);
        self.client.start(0);
        self.client.partitioned.clear();
        // After the other outages, the first request precedes the new link.
        if outage == Outage::Partition {
            self.client.wait(0);
        }
        minority_writes
    }

    /// Sends overlapping requests for distinct accounts, most of them to host 0.
    fn serve(&mut self, minority_writes: &BTreeSet<String>) -> Verdict {
        let grace_end = self.client.hosts.elapsed() + GRACE;
        let mut names: Vec<String> = self.credits.keys().cloned().collect();
        names.shuffle(&mut self.client.rng);
        let mut names = names.iter().take(REQUESTS);
        let mut waiting = Vec::new();
        let mut next_at = Duration::ZERO;
        while names.len() > 0 || !waiting.is_empty() {
            let now = self.client.hosts.elapsed();
            if now >= next_at
                && let Some(name) = names.next()
            {
                let host = usize::from(self.client.rng.random_bool(0.25));
                waiting.push((host, name, now, Lookup::new(name, Dependence::Condition)));
                next_at = now + Duration::from_millis(self.client.rng.random_range(0..800));
            }
            for (host, name, begun, mut lookup) in std::mem::take(&mut waiting) {
                require!(
                    now - begun < MAX_WAIT,
                    "P6: a request waits for other documents",
                    "{name} on host {host}"
                );
                if self.client.hosts.look_up(host, &mut lookup).is_err() {
                    waiting.push((host, name, begun, lookup));
                    continue;
                }
                let seen = self.credit(host, name);
                let confirmed = self.credits[name];
                if seen != confirmed && host != 0 && now >= grace_end && minority_writes.contains(name) {
                    // Without a concurrent write, the final check still demands the minority's credit on all hosts.
                    continue;
                }
                require!(
                    seen == confirmed,
                    "P4: a write is confirmed on stale data",
                    "host {host} has {seen:?} for {name}, not {confirmed:?}"
                );
                let credit = self.client.rng.random_bool(0.7).then_some(seen.unwrap_or(0) + 1);
                self.write(host, name, credit);
            }
            self.client.wait(POLL_MS);
        }
        Ok(())
    }

    fn check_final_credits(&mut self) -> Verdict {
        self.throttle(100_000_000);
        self.client.wait(8_000);
        for (name, credit) in &self.credits {
            for host in &self.client.members {
                let seen = self.credit(*host, name);
                require!(
                    seen == *credit,
                    "P4: a confirmed write is lost",
                    "host {host} has {seen:?} for {name}"
                );
            }
        }
        Ok(())
    }

    /// Returns the time after which a request may run on host 0, or `None` if it is rejected after ten seconds.
    fn latency(&mut self, name: &str, dependence: Dependence) -> Option<Duration> {
        let mut lookup = Lookup::new(name, dependence);
        for waited in (0..10_000).step_by(POLL_MS as usize) {
            if self.client.hosts.look_up(0, &mut lookup).is_ok() {
                return Some(Duration::from_millis(waited));
            }
            self.client.wait(POLL_MS);
        }
        None
    }

    /// Returns the credit on host 0 at the first frame or timer after which a conditional write may run.
    fn first_confirmed_credit(&mut self, name: &str) -> Option<i64> {
        let hosts = &mut self.client.hosts;
        let end = hosts.elapsed() + Duration::from_secs(120);
        let mut lookup = Lookup::new(name, Dependence::Condition);
        while hosts.look_up(0, &mut lookup).is_err() {
            assert!(hosts.step(end), "{name} does not arrive");
        }
        self.credit(0, name)
    }

    /// Returns whether host 1 gets the changes of all documents within the five seconds that a backup waits.
    fn exports(&mut self) -> bool {
        let hosts = &mut self.client.hosts;
        hosts.catch_up(1, None);
        let end = hosts.elapsed() + Duration::from_secs(5);
        std::iter::from_fn(|| hosts.next_event(end)).any(|event| matches!(event, HostEvent::CaughtUp { .. }))
    }
}

#[test]
fn random_catch_ups_confirm_no_write_on_stale_data() {
    for seed in super::seeds().filter(|seed| seed % 10 == 0) {
        let number = seed as usize / 10;
        let (accounts, note_bytes) = [(16, 10), (100, 1_500), (40, 500)][number % 3];
        let count = [2, 3, 2, 4, 2][number % 5];
        let outage = OUTAGES[number % 4];
        with_ledger(count, seed, |ledger| {
            let minority_writes = ledger.diverge(outage, accounts, note_bytes);
            let verdict = ledger.serve(&minority_writes).and_then(|()| ledger.check_final_credits());
            if let Err(Broken(promise, details)) = verdict {
                panic!("\nbroken: {promise}: {details}, after {outage:?} among {count} hosts, seed {seed}");
            }
        });
    }
}

#[test]
fn written_history_of_tombstones_that_follow_their_digests() {
    with_ledger(2, 0, |ledger| {
        let names: Vec<String> = (0..1_500).map(|at| format!("logins/{at}")).collect();
        for name in &names {
            ledger.write(1, name, Some(1));
        }
        ledger.client.wait(8_000);
        ledger.client.hosts.cut(0, 1);
        for name in &names {
            ledger.write(1, name, None);
        }
        ledger.throttle(128_000);
        ledger.client.wait(0);
        for name in &names {
            assert_eq!(ledger.first_confirmed_credit(name), None, "\nbroken: P4: a deletion is missed");
        }
    });
}

#[test]
fn written_history_of_a_long_update_on_an_open_substream_during_a_pause() {
    with_ledger(2, 0, |ledger| {
        ledger.write(1, "large", Some(1));
        ledger.client.wait(800);
        ledger.throttle(128_000);
        ledger.client.hosts.freeze(0);
        // Writes keep the substream open.
        for credit in 2..8 {
            ledger.write(1, "large", Some(credit));
            ledger.client.wait(1_000);
        }
        ledger.note_bytes = 200_000;
        ledger.write(1, "large", Some(100));
        ledger.client.hosts.thaw(0);
        assert_eq!(ledger.first_confirmed_credit("large"), Some(100), "\nbroken: P4: an old vector counts");
    });
}

#[test]
fn requests_overtake_thousands_of_differing_documents() {
    with_ledger(2, 0, |ledger| {
        ledger.diverge(Outage::Partition, 3_000, 10);
        assert_eq!(ledger.serve(&BTreeSet::new()).err().map(|Broken(_, details)| details), None);
    });
}

#[test]
fn a_requested_document_needs_no_free_memory() {
    with_ledger(2, 0, |ledger| {
        ledger.diverge(Outage::Partition, 200, 1_500);
        ledger.client.hosts.limit_memory(0, 5);
        assert_eq!(ledger.serve(&BTreeSet::new()).err().map(|Broken(_, details)| details), None);
    });
}

#[test]
fn outside_a_catch_up_a_request_sends_nothing() {
    with_ledger(3, 0, |ledger| {
        ledger.write(1, "old", Some(1));
        ledger.client.wait(20_000);
        let traffic = ledger.client.hosts.traffic();
        for dependence in [Dependence::Merge, Dependence::Read, Dependence::Condition] {
            assert_eq!(ledger.latency("old", dependence), Some(Duration::ZERO));
            assert_eq!(ledger.latency("never", dependence), Some(Duration::ZERO));
        }
        assert_eq!(ledger.client.hosts.traffic(), traffic);
    });
}

#[test]
fn a_deletion_finds_a_document_that_a_peer_has_just_created() {
    with_ledger(2, 0, |ledger| {
        assert!(ledger.latency("login", Dependence::Absence).is_some());
        ledger.write(1, "login", Some(1));
        assert!(ledger.latency("login", Dependence::Absence).is_some());
        assert_eq!(ledger.credit(0, "login"), Some(1));
    });
}

#[test]
fn a_late_document_delays_a_read_and_rejects_a_condition_until_the_link_ends() {
    with_ledger(2, 0, |ledger| {
        ledger.write(1, "large", Some(1));
        ledger.client.wait(1_000);
        ledger.client.hosts.cut(0, 1);
        ledger.note_bytes = 200_000;
        ledger.write(1, "large", Some(100));
        ledger.throttle(32_000);
        ledger.client.wait(0);
        assert_eq!(ledger.latency("large", Dependence::Merge), Some(Duration::ZERO));
        assert_eq!(ledger.latency("large", Dependence::Read), Some(Duration::from_secs(3)));
        for _ in 0..4 {
            assert_eq!(ledger.latency("large", Dependence::Condition), None);
        }
        ledger.client.hosts.cut(0, 1);
        assert_eq!(ledger.latency("large", Dependence::Condition), Some(Duration::ZERO));
    });
}

#[test]
fn only_the_first_requests_wait_for_a_peer_that_never_responds() {
    with_ledger(2, 0, |ledger| {
        ledger.client.hosts.cut(0, 1);
        ledger.client.hosts.link(0, 1);
        ledger.client.hosts.freeze(1);
        assert_eq!(ledger.latency("a", Dependence::Condition).map(|time| time.as_secs()), Some(3));
        assert_eq!(ledger.latency("b", Dependence::Condition), Some(Duration::ZERO));
    });
}

#[test]
fn an_export_waits_for_the_writes_of_a_slow_peer_but_not_for_its_backlog() {
    // Whether the peer has older versions of the documents, how many fit into its memory, and whether its link is new.
    let cases = [
        (false, 1_000, false),
        (false, 10, false),
        (false, 1_000, true),
        (true, 1_000, false),
        (true, 1_000, true),
    ];
    for case @ (has_versions, memory, reconnects) in cases {
        with_ledger(2, 0, |ledger| {
            let names: Vec<String> = (0..100).map(|at| format!("orders/{at}")).collect();
            for name in &names {
                ledger.write(1, name, has_versions.then_some(1));
            }
            ledger.client.wait(20_000);
            ledger.client.hosts.limit_memory(0, memory);
            ledger.throttle(600_000);
            if reconnects {
                ledger.client.hosts.cut(0, 1);
            }
            ledger.note_bytes = 20_000;
            for name in &names {
                ledger.write(1, name, Some(2));
            }
            ledger.client.wait(500);
            ledger.write(0, "orders/remote", Some(7));
            assert!(ledger.exports(), "{case:?}");
            assert_eq!(ledger.credit(1, "orders/remote"), Some(7));
            assert!(names.iter().any(|name| ledger.credit(0, name) != Some(2)), "the backlog remains");
        });
    }
}
