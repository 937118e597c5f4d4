//! Links with limited bandwidth. The oracle knows the values, and the time and bytes needed to transfer them.

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::{Crdt, LwwMap, Text};
use crdt_sync::sim::{Cluster, HostEvent, Hosts, HostsConfig, LinkSpeed, SimConfig};

const ROUND_TRIP: Duration = Duration::from_millis(150);
const SECOND: Duration = Duration::from_secs(1);
const MBIT: u64 = 1_000_000;

/// Hosts, and the fields that each document must have.
struct World {
    hosts: Hosts<Page>,
    expected: BTreeMap<String, BTreeMap<String, String>>,
}

/// A document whose `Text` field gives it the wire format of a `Json` document.
#[derive(Crdt)]
struct Page {
    fields: LwwMap<String, String>,
    notes: Text,
}

fn time_for(bytes: usize, rate: u64) -> Duration {
    Duration::from_secs_f64(bytes as f64 * 8.0 / rate as f64)
}

impl World {
    fn new(hosts: usize) -> Self {
        Self {
            hosts: Hosts::cluster(&HostsConfig::new(hosts), 1).expect("the defaults"),
            expected: BTreeMap::new(),
        }
    }

    /// Returns two hosts with an idle link.
    fn linked(rate: u64) -> Self {
        let mut world = Self::new(2);
        world.link(1, 0, rate);
        world.hosts.run_for(3 * SECOND);
        world
    }

    /// Returns three hosts. The first two have the pages.
    fn with_two_donors(count: usize, size: usize) -> Self {
        let mut world = Self::new(3);
        world.hosts.link(0, 1);
        world.import("body", count, size);
        world.hosts.run_for(15 * SECOND);
        world
    }

    fn link(&mut self, a: usize, b: usize, rate: u64) {
        self.hosts.set_speed(a, b, LinkSpeed::new(rate, ROUND_TRIP));
        self.hosts.link(a, b);
    }

    fn set(&mut self, host: usize, name: &str, field: &str, size: usize) {
        let value: String = name.chars().cycle().take(size).collect();
        self.hosts
            .write(host, name, |page| page.fields.insert(field.to_owned(), value.clone()))
            .expect("a small update");
        self.hosts.close(host, name);
        self.expected.entry(name.to_owned()).or_default().insert(field.to_owned(), value);
    }

    fn import(&mut self, field: &str, count: usize, size: usize) {
        for at in 0..count {
            self.set(0, &format!("pages/{at}"), field, size);
        }
    }

    /// Returns the largest number of documents that a host lacks from any of these peers.
    fn missing(&self, host: usize, peers: &[usize]) -> usize {
        let missing =
            |peer: &usize| self.hosts.backlog(host, *peer).map_or(usize::MAX, |(missing, _)| missing);
        peers.iter().map(missing).max().expect("a peer")
    }

    /// Checks that a host gets all values within this time and these bytes on all links.
    fn assert_catch_up(&mut self, host: usize, peers: &[usize], time: Duration, bytes: usize) {
        let before = self.hosts.traffic().1;
        self.hosts.run_for(time);
        let (missing, sent) = (self.missing(host, peers), self.hosts.traffic().1 - before);
        assert_eq!(missing, 0, "documents are missing after {time:?} and {sent} bytes");
        assert!(sent <= bytes as u64, "{sent} bytes were sent, and {bytes} are enough");
        self.check_values(host);
    }

    fn check_values(&mut self, host: usize) {
        for (name, expected) in &self.expected {
            self.hosts.open(host, name).expect("the host runs");
            let page = self.hosts.doc(host, name).expect("it is open");
            let found: BTreeMap<_, _> =
                page.fields.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
            assert!(found == *expected, "{name} differs on host {host}");
            self.hosts.close(host, name);
        }
    }

    /// Writes, and returns the round trips until a peer has stored the write.
    fn replicate(&mut self, host: usize, name: &str, size: usize) -> f64 {
        self.set(host, name, "status", size);
        let start = self.hosts.elapsed();
        while self.hosts.copies(host, name) == 0 {
            assert!(self.hosts.elapsed() < start + 60 * SECOND, "{name} gets no copy");
            self.hosts.run_for(Duration::from_millis(10));
        }
        (self.hosts.elapsed() - start).div_duration_f64(ROUND_TRIP)
    }
}

#[test]
fn a_join_of_edited_documents_takes_about_the_time_of_their_bytes() {
    for (rate, count) in
        [(MBIT / 10, 40), (MBIT, crate::size(120, 1_500)), (4 * MBIT, crate::size(120, 1_500))]
    {
        let mut world = World::new(2);
        world.import("body", count, 20_000);
        world.import("status", count, 5);
        world.import("status", count, 9);
        world.hosts.run_for(10 * SECOND);
        world.link(1, 0, rate);
        let bytes = count * 20_000 * 11 / 10;
        world.assert_catch_up(1, &[0], time_for(bytes, rate) + 3 * SECOND, bytes);
        assert!(world.hosts.is_ready(1));
    }
}

#[test]
fn both_sides_of_a_partition_catch_up_in_about_the_time_of_their_bytes() {
    let (mut world, count, size) = (World::linked(MBIT / 4), 30, 80_000);
    world.import("title", count, 10);
    world.hosts.run_for(5 * SECOND);
    world.hosts.cut(0, 1);
    world.import("body", count, size);
    for at in 0..count {
        world.set(1, &format!("pages/{at}"), "comment", size);
    }
    world.hosts.run_for(60 * SECOND);
    world.hosts.link(0, 1);
    let bytes = count * size * 11 / 10;
    world.assert_catch_up(1, &[0], time_for(bytes, MBIT / 4) + 3 * SECOND, 2 * bytes);
    world.check_values(0);
}

#[test]
fn bulk_finishes_document_by_document() {
    let mut world = World::new(2);
    world.import("body", 20, 200_000);
    world.link(1, 0, 4 * MBIT);
    world.hosts.run_for(time_for(12 * 200_000, 4 * MBIT) + 2 * SECOND);
    assert!((1..=10).contains(&world.missing(1, &[0])), "{} are missing", world.missing(1, &[0]));
}

#[test]
fn one_long_document_does_not_restart_the_comparison() {
    let mut world = World::new(2);
    world.import("body", 1, 600_000);
    world.link(1, 0, MBIT / 10);
    world.hosts.run_for(10 * SECOND);
    for _ in 0..350 {
        world.hosts.run_for(SECOND / 10);
        assert_eq!(world.missing(1, &[0]), 1);
    }
    world.assert_catch_up(1, &[0], 8 * SECOND, 100_000);
}

#[test]
fn a_write_overtakes_an_import_of_documents_of_any_size() {
    for (count, size) in [(600, 1_000), (200, 10_000), (6, 500_000)] {
        let mut world = World::linked(MBIT);
        world.replicate(0, "orders", 10);
        world.import("body", count, size);
        world.hosts.run_for(SECOND);
        for (host, name) in [(0, "orders"), (0, "new"), (1, "orders"), (1, "new there")] {
            let rounds = world.replicate(host, name, 11 + host);
            assert!(rounds < 5.0, "{name} took {rounds} round trips behind documents of {size} bytes");
        }
        assert_ne!(world.hosts.backlog(0, 1), Some((0, 0)), "the import still runs");
    }
}

#[test]
fn a_large_write_overtakes_an_import_if_a_caller_waits_for_it() {
    let mut world = World::linked(4 * MBIT);
    world.import("body", 300, 10_000);
    world.hosts.run_for(SECOND);
    let rounds = world.replicate(0, "report", 50_000);
    assert!(rounds < 10.0, "{rounds} round trips");
}

#[test]
fn a_reader_gets_a_new_document_during_an_import() {
    for (count, size) in [(100, 10_000), (500, 2_000)] {
        let mut world = World::linked(MBIT);
        world.import("body", count, size);
        world.hosts.run_for(SECOND);
        world.set(0, "posts/1", "body", 30_000);
        world.hosts.catch_up(1, Some("posts/1"));
        let event = world.hosts.next_event(world.hosts.elapsed() + 4 * SECOND);
        assert!(matches!(event, Some(HostEvent::CaughtUp { .. })), "behind documents of {size} bytes");
        assert_eq!(world.hosts.doc(1, "posts/1").unwrap().fields.len(), 1);
    }
}

#[test]
fn small_writes_that_fill_the_link_leave_a_share_for_bulk() {
    let mut world = World::linked(MBIT);
    world.set(0, "photo", "body", 100_000);
    for at in 0..500 {
        world.set(0, &format!("events/{at}"), "body", 2_000);
        world.hosts.run_for(SECOND / 100);
    }
    assert_eq!(world.hosts.doc(1, "photo").unwrap().fields.len(), 1);
}

#[test]
fn a_host_with_two_donors_gets_each_document_once() {
    let mut world = World::with_two_donors(100, 10_000);
    world.link(2, 0, MBIT);
    world.link(2, 1, MBIT);
    world.assert_catch_up(2, &[0, 1], time_for(1_100_000, MBIT) + 3 * SECOND, 1_200_000);

    world.hosts.cut(2, 0);
    world.hosts.cut(2, 1);
    world.import("comment", 100, 10_000);
    world.hosts.run_for(20 * SECOND);
    world.hosts.link(2, 0);
    world.hosts.link(2, 1);
    world.assert_catch_up(2, &[0, 1], time_for(1_100_000, MBIT) + 3 * SECOND, 1_200_000);
}

#[test]
fn a_join_continues_with_the_other_donor_if_one_dies() {
    for dead in [0, 1] {
        let mut world = World::with_two_donors(100, 20_000);
        let before = world.hosts.traffic().1;
        world.link(2, 0, MBIT);
        world.link(2, 1, MBIT);
        world.hosts.run_for(6 * SECOND);
        assert!((20..90).contains(&world.missing(2, &[0, 1])));
        world.hosts.crash(dead);
        let left = 2_400_000 - (world.hosts.traffic().1 - before) as usize;
        world.assert_catch_up(2, &[1 - dead], time_for(left, MBIT) + 3 * SECOND, left);
    }
}

#[test]
fn the_only_donor_of_a_catch_up_leaves_whole_updates_if_it_dies() {
    let mut world = World::with_two_donors(1, 10);
    world.hosts.link(2, 1);
    world.hosts.run_for(10 * SECOND);
    world.hosts.cut(0, 1);
    for field in 0..6 {
        world.import(&field.to_string(), 1, 10_000);
    }
    world.link(0, 1, MBIT / 10);
    world.link(0, 2, MBIT / 10);
    world.hosts.run_for(3 * SECOND);
    world.hosts.crash(0);
    world.hosts.retire(0);
    world.hosts.run_for(30 * SECOND);
    assert_eq!(world.hosts.awake(1), 0, "a document with parts of updates would not rest");
    world.hosts.open(1, "pages/0").unwrap();
    assert!((2..7).contains(&world.hosts.doc(1, "pages/0").unwrap().fields.len()));
}

#[test]
fn a_slow_donor_leaves_its_documents_to_a_fast_one() {
    let mut world = World::with_two_donors(100, 20_000);
    world.link(2, 0, MBIT / 4);
    world.hosts.run_for(3 * SECOND);
    world.link(2, 1, 100 * MBIT);
    world.assert_catch_up(2, &[0, 1], 16 * SECOND, 2_400_000);
}

#[test]
fn replicating_a_new_or_evicted_document_takes_one_round_trip() {
    let mut world = World::linked(100 * MBIT);
    for size in [10, 5_000] {
        let rounds = world.replicate(0, "orders/1", size);
        assert!(rounds < 1.3, "{rounds} round trips");
        world.hosts.restart(1).unwrap();
        world.check_values(1);
        world.hosts.link(1, 0);
        world.hosts.run_for(20 * SECOND);
        assert_eq!((world.hosts.awake(0), world.hosts.awake(1)), (0, 0));
    }
}

#[test]
fn early_data_does_not_bring_a_deleted_document_back() {
    let mut world = World::linked(100 * MBIT);
    world.replicate(0, "orders/1", 10);
    world.hosts.run_for(20 * SECOND);
    assert!(world.hosts.delete(1, "orders/1").unwrap());
    world.set(0, "orders/1", "note", 10);
    world.hosts.copies(0, "orders/1");
    for _ in 0..500 {
        world.hosts.run_for(SECOND / 100);
        assert!(world.hosts.doc(1, "orders/1").is_none_or(|page| page.fields.is_empty()));
    }
    assert!(world.hosts.names(0).is_empty());
}

#[test]
fn a_node_gets_its_document_once_on_a_slow_link() {
    let mut config = SimConfig::quic(3);
    config.bits_per_second = Some(MBIT / 10);
    config.window = 256 << 10;
    let mut cluster = Cluster::<Page>::new(config, 1).unwrap();
    cluster.crash(2);
    for at in 0..50 {
        cluster.write(0, |page| page.fields.insert(at.to_string(), "x".repeat(10_000))).unwrap();
    }
    cluster.converge(time_for(550_000, MBIT / 10) + 3 * SECOND).unwrap();
    let before = cluster.traffic().frame_bytes;
    cluster.restart(2).unwrap();
    cluster.converge(time_for(550_000, MBIT / 10) + 3 * SECOND).unwrap();
    assert!(cluster.traffic().frame_bytes - before < 550_000);
    assert!(
        (0..50)
            .all(|at| cluster.engine(2).unwrap().doc().fields.get(&at.to_string()).unwrap().len() == 10_000)
    );
}
