//! A month of operation: restarts, deployments, partitions and wrong clocks, on several link graphs.

#![allow(unreachable_pub, reason = "the derive's items follow the visibility of the struct")]

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::clock::{CausalContext, Stamp};
use crdt_core::{Crdt, Dot, LwwMap, OrSet, PnCounter};
use crdt_sync::sim::rand::{RngExt, SeedableRng};
use crdt_sync::sim::{Cluster, Links, SimConfig, SimRng};

use super::oracle::{Effect, Oracle};
use crate::size;

#[derive(Crdt)]
pub(crate) struct Site {
    visits: PnCounter,
    tags: OrSet<u64>,
    texts: LwwMap<u8, u64>,
}

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);
/// The correct time. Clocks can also be behind it.
const TRUE_TIME: Duration = Duration::from_secs(5 * 365 * 86_400);
/// The longest time until a write is in the store of its node.
const MAX_COMMIT_TIME: Duration = Duration::from_secs(5);

/// A text, with the updates that its writer had applied.
struct Text {
    key: u8,
    value: u64,
    stamp: Stamp,
    seen: CausalContext,
}

struct Month {
    cluster: Cluster<Site>,
    rng: SimRng,
    tags: Oracle,
    visits: BTreeMap<Dot, i128>,
    texts: BTreeMap<Dot, Text>,
    /// The time and the node of each write.
    written: BTreeMap<Dot, (Duration, usize)>,
    crashes: Vec<(Duration, usize)>,
    leaps: usize,
    /// A node that stays down for a week.
    offline_node: Option<usize>,
    walks: u64,
    last_value: u64,
}

impl Month {
    fn new(nodes: usize, links: Links, seed: u64) -> Self {
        let mut config = SimConfig::quic(nodes);
        config.links = links;
        config.disk = Some((Duration::from_millis(1), Duration::from_millis(50)));
        let engine = &mut config.engine;
        // Quiet nodes compare less often: a month has 2,600,000 seconds.
        (engine.exchange_every, engine.exchange_every_idle) = (30 * SECOND, 2 * HOUR);
        // The log covers a few hours, so longer outages need a state transfer.
        (engine.max_update_bytes, engine.log_bytes, engine.store_log_bytes) = (1_024, 2_048, 8_192);
        let mut cluster = Cluster::new(config, seed).expect("a valid configuration");
        (0..nodes).for_each(|node| cluster.set_clock(node, TRUE_TIME));
        cluster.run_for(10 * SECOND);
        Self {
            cluster,
            rng: SimRng::seed_from_u64(seed),
            tags: Oracle::default(),
            visits: BTreeMap::new(),
            texts: BTreeMap::new(),
            written: BTreeMap::new(),
            crashes: Vec::new(),
            leaps: 0,
            offline_node: None,
            walks: 0,
            last_value: 0,
        }
    }

    fn random_node(&mut self) -> usize {
        self.rng.random_range(0..self.cluster.len() as u64) as usize
    }

    fn run_for(&mut self, time: Duration) {
        self.cluster.run_for(time);
        assert_eq!(self.cluster.next_refusal(), None, "no honest node is refused");
    }

    /// Lets a random time pass, up to `max`.
    fn pause(&mut self, max: Duration) {
        let part = self.rng.random_range(0..=1_000u32);
        self.run_for(max * part / 1_000);
    }

    fn write(&mut self, node: usize) {
        let Some(engine) = self.cluster.engine(node) else { return };
        assert!(!engine.is_partial());
        let live = self.tags.live(engine.vector());
        self.last_value += 1;
        let (value, kind, key) =
            (self.last_value, self.rng.random_range(0..4u8), self.rng.random_range(0..6u8));
        let amount = self.rng.random_range(1..10u64);
        let removed = live.iter().map(|(_, tag)| *tag).nth(key.into()).filter(|_| kind == 2);
        let edit = |site: SiteEditor<'_>| match (kind, removed) {
            (0, _) => site.visits.add(amount),
            (1, _) => site.texts.insert(key, value),
            (_, Some(tag)) => assert!(site.tags.remove(&tag), "{tag} is there"),
            (_, None) => site.tags.insert(value),
        };
        let written = self.cluster.write(node, edit).expect("the node is up");
        let update = written.update.expect("every edit changes something");
        self.written.insert(update, (self.cluster.now(), node));
        let seen = self.cluster.engine(node).expect("the node is up").vector().clone();
        match (kind, removed) {
            (0, _) => drop(self.visits.insert(update, amount.into())),
            (1, _) => {
                let stamp = self.cluster.engine(node).and_then(|it| it.doc().texts.stamp(&key));
                let text = Text { key, value, stamp: stamp.expect("the text is there"), seen };
                self.texts.insert(update, text);
            }
            (_, Some(tag)) => {
                let taken = live.into_iter().filter(|(_, live)| *live == tag).collect();
                let effect = Effect { superseded: taken, removed: [tag].into(), seen, ..Effect::default() };
                self.tags.record(update, effect);
            }
            (_, None) => {
                self.tags.record(update, Effect { added: [value].into(), seen, ..Effect::default() })
            }
        }
    }

    fn crash(&mut self, node: usize) {
        if let Some(engine) = self.cluster.engine(node) {
            self.walks += engine.status().counters.walks_in_complete;
            self.crashes.push((self.cluster.now(), node));
            self.cluster.crash(node);
        }
    }

    fn start(&mut self, node: usize) {
        if self.offline_node != Some(node) {
            self.cluster.restart(node).expect("it started before");
        }
    }

    /// Performs a rolling restart with graceful shutdowns.
    fn deploy(&mut self) {
        for node in 0..self.cluster.len() {
            self.cluster.leave(node);
            self.run_for(2 * SECOND);
            self.crash(node);
            self.pause(30 * SECOND);
            self.write((node + 1) % self.cluster.len());
            self.start(node);
            self.run_for(10 * SECOND);
            self.write(node);
        }
    }

    /// Simulates a time server that is wrong for a while.
    fn skew_clock(&mut self) {
        self.leaps += 1;
        let node = self.random_node();
        let wrong = self.rng.random_range(0..=2_000u32);
        self.cluster.set_clock(node, TRUE_TIME * wrong / 1_000);
        self.write(node);
        self.pause(60 * SECOND);
        self.write(node);
        if self.rng.random_bool(0.3) {
            self.crash(node);
            self.start(node);
            self.write(node);
        }
        self.cluster.set_clock(node, TRUE_TIME);
    }

    fn day(&mut self, day: u64) {
        if day.is_multiple_of(3) {
            self.deploy();
        }
        let last = self.cluster.len() - 1;
        if day == 12 {
            self.offline_node = Some(last);
            self.crash(last);
        } else if day == 19 {
            self.offline_node = None;
            self.start(last);
        }
        for _ in 0..3 {
            let (down, other) = (self.random_node(), self.random_node());
            match self.rng.random_range(0..4u8) {
                0 => self.crash(down),
                1 => self.cluster.partition(&[&[down, other]]),
                2 => self.skew_clock(),
                _ => self.cluster.cut(down, (down + 1) % self.cluster.len()),
            }
            for _ in 0..8 {
                let node = self.random_node();
                self.write(node);
                self.pause(HOUR);
            }
            self.cluster.heal();
            self.start(down);
            self.pause(4 * HOUR);
        }
        self.run_for((Duration::from_secs(86_400) * (day as u32 + 1)).saturating_sub(self.cluster.now()));
    }

    /// Returns the text that must be visible, computed from the updates that each writer had applied.
    fn expected_text(&self, key: u8, applied: &CausalContext) -> Option<u64> {
        let of_key = self.texts.iter().filter(|(number, text)| text.key == key && applied.contains(**number));
        let of_key: Vec<(&Dot, &Text)> = of_key.collect();
        let replaced =
            |number: &Dot| of_key.iter().any(|(later, text)| *later != number && text.seen.contains(*number));
        let left = of_key.iter().filter(|(number, _)| !replaced(number));
        left.max_by_key(|(number, text)| (text.stamp, number.replica)).map(|(_, text)| text.value)
    }

    /// Every node shows all writes, except those that their node lost in a crash before it stored them.
    fn check(&mut self) {
        self.cluster.converge(HOUR).expect("the cluster converges");
        let applied = self.cluster.engine(0).expect("it is up").vector().clone();
        for (number, (at, node)) in &self.written {
            let in_crash = |(crash, crashed): &(Duration, usize)| {
                crashed == node && *crash >= *at && *crash < *at + MAX_COMMIT_TIME
            };
            assert!(applied.contains(*number) || self.crashes.iter().any(in_crash), "{number:?} is lost");
        }
        let counted = self.visits.iter().filter(|(number, _)| applied.contains(**number));
        let visits: i128 = counted.map(|(_, amount)| amount).sum();
        let tags: Vec<u64> = self.tags.value(&applied).into_iter().collect();
        let texts = [0, 1, 2, 3, 4, 5].map(|key| self.expected_text(key, &applied));
        for (node, engine) in self.cluster.engines() {
            let site = engine.doc();
            assert_eq!(site.visits.value(), visits, "node {node}");
            assert_eq!(site.tags.sorted().into_iter().copied().collect::<Vec<_>>(), tags, "node {node}");
            assert_eq!([0, 1, 2, 3, 4, 5].map(|key| site.texts.get(&key).copied()), texts, "node {node}");
        }
    }

    /// Checks that new writes of every node get the current time, after all clock errors.
    fn check_clocks(&mut self) {
        let now = 1_700_000_000_000 + (self.cluster.now() + TRUE_TIME).as_millis();
        for node in 0..self.cluster.len() {
            let key = 100 + node as u8;
            self.cluster.write(node, |site| site.texts.insert(key, 0)).expect("it is up");
            let stamp = self.cluster.engine(node).and_then(|it| it.doc().texts.stamp(&key));
            let ahead = stamp.expect("it is there").millis();
            let ahead = u128::from(ahead).abs_diff(now);
            assert!(ahead <= 60_000, "node {node} is {ahead} ms off");
        }
    }
}

#[test]
fn after_a_month_of_operation_every_node_has_all_writes_and_no_link_is_rejected() {
    let shapes = [(3, Links::All), (4, Links::Pairs(vec![(0, 1), (1, 2), (2, 3)])), (6, Links::Rings(2))];
    for (seed, (nodes, links)) in shapes.into_iter().enumerate().take(size(1, 3)) {
        let mut month = Month::new(nodes, links, seed as u64);
        for day in 0..31 {
            month.day(day);
            if day % 10 == 0 || day == 30 {
                month.check();
            }
        }
        month.check_clocks();
        month.walks +=
            month.cluster.engines().map(|(_, it)| it.status().counters.walks_in_complete).sum::<u64>();
        let (writes, crashes) = (month.written.len(), month.crashes.len());
        let reached = [writes > 600, crashes > 40, month.leaps > 10, month.walks > 0];
        let Month { leaps, walks, .. } = month;
        assert_eq!(
            reached, [true; 4],
            "{writes} writes, {crashes} crashes, {leaps} leaps, {walks} transfers"
        );
    }
}
