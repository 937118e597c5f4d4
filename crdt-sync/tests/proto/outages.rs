//! Many nodes in virtual time: halves that reconnect, nodes that are replaced, and many nodes that join at
//! once.

use std::collections::BTreeSet;
use std::time::Duration;

use crdt_core::OrSet;
use crdt_sync::proto::{Config, Engine, Now, PeerId};
use crdt_sync::sim::{Cluster, SimConfig};

use crate::proto::lab::short_log;

const SECOND: Duration = Duration::from_secs(1);

type Set = OrSet<u64>;

/// Writes elements, with hundreds of them in each update.
fn write_many(cluster: &mut Cluster<Set>, node: usize, elements: std::ops::Range<u64>) {
    for first in elements.clone().step_by(250) {
        let last = elements.end.min(first + 250);
        cluster.write(node, |set| (first..last).for_each(|n| set.insert(n))).expect("it is up");
    }
}

/// Updates from the two sides of a partition are sent once, as soon as the sides are connected again.
#[test]
fn a_healed_partition_converges_in_two_exchanges_with_little_overhead() {
    let mut cluster = Cluster::<Set>::new(SimConfig::quic(2), 1).expect("the configuration is valid");
    cluster.run_for(5 * SECOND);
    cluster.partition(&[&[0], &[1]]);
    cluster.run_for(5 * SECOND);
    write_many(&mut cluster, 0, 0..10_000);
    write_many(&mut cluster, 1, 10_000..20_000);
    let logs = cluster.engines().map(|(_, engine)| engine.status().log_bytes as u64);
    let (payload, before) = (logs.sum::<u64>(), cluster.traffic().frame_bytes);
    cluster.heal();
    let config = SimConfig::quic(2);
    let elapsed = cluster.converge(config.reconnect.1 + 2 * config.engine.exchange_every).expect("in time");
    cluster.run_for(30 * SECOND);
    let sent = cluster.traffic().frame_bytes - before;
    assert!(sent < payload * 11 / 10, "{sent} bytes for {payload}, in {elapsed:?}");
    let expected: Vec<u64> = (0..20_000).collect();
    for (node, engine) in cluster.engines() {
        assert!(engine.doc().sorted().into_iter().eq(&expected), "node {node}");
    }
}

/// Each minute, half of the nodes lose all data and start again.
#[test]
fn nothing_is_missing_after_half_of_the_nodes_were_replaced_each_minute() {
    let mut config = SimConfig::quic(6);
    (config.engine.max_update_bytes, config.engine.log_bytes) = (1_024, 1_024);
    let (mut cluster, mut expected) =
        (Cluster::<Set>::new(config, 2).expect("the configuration is valid"), BTreeSet::new());
    for minute in 0..6usize {
        for n in 0..30u64 {
            let element = minute as u64 * 30 + n;
            cluster.write(n as usize % 6, |set| set.insert(element)).expect("it is up");
            expected.insert(element);
            cluster.run_for(SECOND);
        }
        if let Some(removed) = minute.checked_sub(1).map(|before| before as u64 * 30) {
            let node = minute % 6;
            cluster.write(node, |set| set.remove(&removed)).expect("it is up");
            expected.remove(&removed);
        }
        cluster.run_for(30 * SECOND);
        let half = (0..6).filter(|node| node % 2 == minute % 2);
        half.clone().for_each(|node| cluster.crash(node));
        half.for_each(|node| cluster.restart(node).expect("it started before"));
    }
    cluster.converge(60 * SECOND).expect("they converge");
    for (node, engine) in cluster.engines() {
        assert!(engine.doc().sorted().into_iter().eq(&expected), "node {node}");
    }
    assert_eq!(cluster.next_refusal(), None, "all are honest");
}

/// Many nodes around one donor. Its log no longer has the updates that they need.
struct Star {
    donor: Engine<Set>,
    members: Vec<Engine<Set>>,
    now: Now,
    /// The largest number of simultaneous state transfers.
    peak_transfers: usize,
}

impl Star {
    fn new(members: usize, config: &Config) -> Self {
        let now = Now { mono: Duration::ZERO, wall_ms: 1_700_000_000_000 };
        let engine = |seed: usize| {
            let mut bytes = [0; 32];
            bytes[..8].copy_from_slice(&(seed as u64).to_le_bytes());
            Engine::new(config.clone(), bytes, now).expect("a configuration that works")
        };
        Self { donor: engine(0), members: (1..=members).map(engine).collect(), now, peak_transfers: 0 }
    }

    /// Sends one frame from each member to the donor, and one frame from the donor to each member.
    fn round(&mut self) {
        let (now, donor) = (self.now, &mut self.donor);
        for (index, member) in self.members.iter_mut().enumerate() {
            let (peer, to_donor) = (PeerId(index as u64), PeerId(0));
            if let Some(frame) = member.poll_transmit(to_donor, 1_200, now) {
                donor.handle_frame(peer, &frame, now).expect("an honest frame");
            }
            if let Some(frame) = donor.poll_transmit(peer, 1_200, now) {
                member.handle_frame(to_donor, &frame, now).expect("an honest frame");
            }
        }
        self.peak_transfers = self.peak_transfers.max(self.donor.status().donor_walks);
    }

    fn tick(&mut self, step: Duration) {
        self.now = self.now.after(step);
        for engine in self.members.iter_mut().chain([&mut self.donor]) {
            if engine.poll_timeout().is_some_and(|due| due <= self.now.mono) {
                engine.handle_timeout(self.now);
            }
        }
    }
}

/// Five hundred nodes join at the same time, and each needs a state transfer. The donor runs a few at a time.
/// A free slot is taken quickly, because the nodes retry at different times.
#[test]
fn five_hundred_new_nodes_are_served_a_few_at_a_time_without_pauses() {
    let mut config = short_log();
    (config.max_peers, config.walk_entries) = (500, 256);
    let mut star = Star::new(500, &config);
    for element in 0..30 {
        star.donor.update(star.now, |set| set.insert(element)).expect("a small write");
    }
    for index in 0..500 {
        star.donor.connected(PeerId(index), &format!("member {index}"), star.now);
        star.members[index as usize].connected(PeerId(0), "donor", star.now);
    }
    let behind = |star: &Star| star.members.iter().filter(|member| member.doc().len() < 30).count();
    while behind(&star) > 0 && star.now.mono < 60 * SECOND {
        star.round();
        star.tick(Duration::from_millis(5));
    }
    assert_eq!(behind(&star), 0);
    assert_eq!(star.peak_transfers, config.max_donor_walks);
    assert_eq!(star.donor.status().counters.walks_out, 500, "each needed one");
    let elapsed = star.now.mono;
    assert!(elapsed < 15 * SECOND, "{elapsed:?}");
    assert!(star.donor.status().log_bytes <= config.log_bytes + config.pinned_bytes);
}
