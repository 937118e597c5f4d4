//! The escrow rights of bounded counters, which move only to nodes that use them.

// The items that the derive macro generates are as public as the struct.
#![allow(unreachable_pub, reason = "the derive's items follow the visibility of the struct")]

use std::time::Duration;

use crdt_core::codec::Wire;
use crdt_core::{BoundedCounter, Crdt, InsufficientRights, OrMap, OrSet};
use crdt_sync::proto::{Config, PeerError, TryUpdateError};
use crdt_sync::sim::{Cluster, SimConfig};
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use crate::proto::lab::{Lab, SetLab, config};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);
/// The longest round trip with the latencies of `SimConfig::quic`.
const ROUND_TRIP: Duration = Duration::from_millis(120);

type Stock = BoundedCounter;

/// A document with bounded counters at the top level and in nested maps.
#[derive(Crdt)]
pub(crate) struct Shop {
    visitors: OrSet<u64>,
    stock: OrMap<String, OrMap<u64, BoundedCounter>>,
    vouchers: BoundedCounter,
}

fn cluster<T: Wire>(config: SimConfig, seed: u64) -> Cluster<T> {
    let mut cluster = Cluster::new(config, seed).expect("a configuration that works");
    cluster.run_for(3 * SECOND);
    cluster
}

fn add(cluster: &mut Cluster<Stock>, node: usize, amount: u64) {
    cluster.write(node, |stock| stock.add(amount)).expect("the node is up");
}

fn sub(cluster: &mut Cluster<Stock>, node: usize, amount: u64) -> Result<(), InsufficientRights> {
    cluster.write(node, |stock| stock.sub(amount)).expect("the node is up").value
}

/// Tries to subtract every 5 ms. Returns how long this took until it succeeded.
fn sub_with_retry(
    cluster: &mut Cluster<Stock>,
    node: usize,
    amount: u64,
    timeout: Duration,
) -> Option<Duration> {
    let begin = cluster.now();
    while sub(cluster, node, amount).is_err() {
        if cluster.now() >= begin + timeout {
            return None;
        }
        cluster.run_for(Duration::from_millis(5));
    }
    Some(cluster.now() - begin)
}

fn values(cluster: &Cluster<Stock>) -> Vec<u128> {
    cluster.engines().map(|(_, engine)| engine.doc().value()).collect()
}

/// Returns the rights of each running node, according to its own document.
fn local_rights(cluster: &Cluster<Stock>) -> Vec<u128> {
    let replicas = cluster.engines().map(|(_, engine)| (engine.status().replica, engine.doc()));
    replicas.map(|(own, doc)| own.map_or(0, |own| doc.rights(own))).collect()
}

/// Returns the number of requests, and of updates that moved rights, on all running nodes.
fn moves<T: Wire>(cluster: &Cluster<T>) -> (u64, u64) {
    let counters = cluster.engines().map(|(_, engine)| engine.status().counters);
    counters.fold((0, 0), |(asked, given), sums| (asked + sums.rights_asked, given + sums.rights_given))
}

#[test]
fn a_region_that_has_never_written_sells_after_one_round_trip() {
    for seed in 0..20 {
        let mut cluster = cluster::<Stock>(SimConfig::quic(3), seed);
        add(&mut cluster, 0, 100);
        cluster.run_for(SECOND);
        assert_eq!(sub(&mut cluster, 1, 60), Err(InsufficientRights { asked: 60, held: 0 }));
        let took = sub_with_retry(&mut cluster, 1, 60, SECOND).expect("rights arrive");
        assert!(took <= ROUND_TRIP + Duration::from_millis(5), "{took:?}");
        cluster.converge(10 * SECOND).expect("nothing is lost");
        assert_eq!(values(&cluster), [40; 3]);
    }
}

/// Rights are also requested if the closure fails and its changes are dropped.
#[test]
fn a_failed_closure_still_requests_rights() {
    let mut lab = Lab::<Stock>::new(&["a", "b"], &config());
    lab.link("a", "b");
    let now = lab.now;
    lab.engine("a").update(now, |stock| stock.add(10)).expect("a small write");
    lab.settle();
    let result = lab.engine("b").try_update(now, |stock| stock.sub(7));
    assert_eq!(result, Err(TryUpdateError::Closure(InsufficientRights { asked: 7, held: 0 })));
    lab.settle();
    lab.engine("b").try_update(now, |stock| stock.sub(7)).expect("the rights are here");
    lab.settle();
    assert_eq!(lab.engine("a").doc().value(), 3);
}

/// An application can wait for a change of the document and then retry. This works even if there was no peer
/// at first, or if the request was lost.
#[test]
fn rights_for_a_rejected_sale_are_requested_from_later_peers() {
    for is_linked in [false, true] {
        let mut lab = Lab::<Stock>::new(&["a", "b"], &config());
        lab.link("a", "b");
        let now = lab.now;
        lab.engine("a").update(now, |stock| stock.add(10)).expect("a small write");
        lab.settle();
        if !is_linked {
            lab.disconnect("a", "b");
        }
        let result = lab.engine("b").try_update(now, |stock| stock.sub(7));
        assert_eq!(result, Err(TryUpdateError::Closure(InsufficientRights { asked: 7, held: 0 })));
        if is_linked {
            lab.enqueue("b", "a", 1);
            lab.disconnect("a", "b");
        }
        lab.run_for(SECOND);
        lab.link("a", "b");
        lab.run_for(SECOND);
        let id = replica_id(&mut lab, "b");
        assert!(lab.engine("b").doc().rights(id) >= 7, "linked first: {is_linked}");

        // The node has enough rights, so it does not ask the new peer.
        let before = request_count(&mut lab, "b");
        lab.disconnect("b", "a");
        lab.link("a", "b");
        lab.run_for(SECOND);
        assert_eq!(request_count(&mut lab, "b"), before);
        let now = lab.now;
        lab.engine("b").try_update(now, |stock| stock.sub(7)).expect("the rights are here");
    }
}

fn replica_id(lab: &mut Lab<Stock>, name: &str) -> crdt_core::ReplicaId {
    lab.engine(name).status().replica.expect("it has an id")
}

fn request_count(lab: &mut Lab<Stock>, name: &str) -> u64 {
    lab.engine(name).status().counters.rights_asked
}

/// Every region has to sell more than a third of the stock. No sale fails, because nodes ask for rights
/// before they run out.
#[test]
fn a_node_with_few_rights_gets_more_before_a_sale_fails() {
    let mut cluster = cluster::<Stock>(SimConfig::quic(3), 1);
    add(&mut cluster, 0, 3_000);
    cluster.run_for(SECOND);
    sub_with_retry(&mut cluster, 1, 1, SECOND).expect("rights arrive");
    cluster.run_for(SECOND);
    for _ in 0..1_500 {
        assert_eq!(sub(&mut cluster, 1, 1), Ok(()));
        cluster.run_for(Duration::from_millis(2));
    }
    let (_, given) = moves(&cluster);
    assert!(given <= 15, "{given} updates for 1,500 sales");
}

/// Random sales, deliveries and partitions. The expected stock is the sum of all acknowledged changes.
#[test]
fn no_unit_is_oversold_or_lost_in_a_bad_network() {
    let (mut rejected, mut given) = (0, 0);
    for seed in 0..60 {
        let kind = [SimConfig::quic, SimConfig::hostile][seed as usize % 2];
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        let mut cluster = cluster::<Stock>(kind(3), seed);
        let (mut added, mut sold) = (0u128, 0u128);
        for _ in 0..150 {
            let (node, amount) = (rng.random_range(0..3usize), rng.random_range(1..30u64));
            match rng.random_range(0..20u32) {
                0 => cluster.partition(&[&[node]]),
                1 => cluster.heal(),
                2..5 => {
                    add(&mut cluster, node, amount);
                    added += u128::from(amount);
                }
                _ => match sub(&mut cluster, node, amount) {
                    Ok(()) => sold += u128::from(amount),
                    Err(_) => rejected += 1,
                },
            }
            assert!(sold <= added, "seed {seed} sold {sold} of {added}");
            cluster.run_for(Duration::from_millis(rng.random_range(0..200u64)));
        }
        cluster.heal();
        cluster.converge(300 * SECOND).expect("all links are up");
        assert_eq!(values(&cluster), [added - sold; 3], "seed {seed}");
        assert_eq!(
            local_rights(&cluster).iter().sum::<u128>(),
            added - sold,
            "seed {seed}: some are held by nobody"
        );
        given += moves(&cluster).1;
    }
    assert!(rejected > 1_000 && given > 500, "{rejected} refused, {given} updates moved rights");
}

#[test]
fn no_rights_move_without_a_decrement() {
    let mut cluster = cluster::<Stock>(SimConfig::quic(3), 2);
    add(&mut cluster, 0, 100);
    cluster.run_for(HOUR);
    assert_eq!(moves(&cluster), (0, 0), "others hold none, and want none");
    for node in [1, 2, 1] {
        sub_with_retry(&mut cluster, node, 10, SECOND).expect("rights arrive");
    }
    cluster.run_for(10 * SECOND);
    let before = (moves(&cluster), cluster.engine(0).map(|engine| engine.vector().clone()));
    cluster.run_for(HOUR);
    assert_eq!((moves(&cluster), cluster.engine(0).map(|engine| engine.vector().clone())), before);
}

/// All nodes sell until nothing is left. Rights must not move back and forth.
#[test]
fn rights_move_rarely_even_if_all_nodes_sell() {
    let mut cluster = cluster::<Stock>(SimConfig::quic(3), 3);
    add(&mut cluster, 0, 9_000);
    cluster.run_for(SECOND);
    let mut sold = 0u32;
    while sold < 9_000 && cluster.now() < 100 * SECOND {
        sold += (0..3).map(|node| u32::from(sub(&mut cluster, node, 1).is_ok())).sum::<u32>();
        cluster.run_for(Duration::from_millis(10));
    }
    assert_eq!(sold, 9_000, "all that there is can be sold");
    let (_, given) = moves(&cluster);
    assert!(given <= 60, "{given} updates for 9,000 sales");
}

/// Each node could sell with a part of the other's rights. Both ask at the same time, again and again.
#[test]
fn two_nodes_that_need_each_others_rights_do_not_livelock() {
    for names in [["a", "b"], ["b", "a"]] {
        let mut lab = Lab::<Stock>::new(&names, &config());
        lab.link("a", "b");
        let now = lab.now;
        for name in names {
            lab.engine(name).update(now, |stock| stock.add(50)).expect("a small write");
        }
        lab.settle();
        let sells = |lab: &mut Lab<Stock>, name| {
            let now = lab.now;
            lab.engine(name).try_update(now, |stock| stock.sub(60)).is_ok()
        };
        let sold = (0..20).any(|_| {
            lab.run_for(config().rights_pause);
            let sold = names.map(|name| sells(&mut lab, name)).contains(&true);
            // Each node sends its frames before it receives those of the other.
            for (from, to) in [("a", "b"), ("b", "a"), ("a", "b"), ("b", "a")] {
                lab.enqueue(from, to, 10);
                lab.enqueue(to, from, 10);
                lab.deliver(from, to, 10);
            }
            sold
        });
        assert!(sold, "they swap their rights for ever");
    }
}

/// If the peers together have too few rights, the node does not ask. They would lose theirs, and the sale
/// would still fail.
#[test]
fn a_sale_above_the_total_does_not_drain_the_rights_of_peers() {
    let mut cluster = cluster::<Stock>(SimConfig::quic(2), 4);
    add(&mut cluster, 0, 60);
    add(&mut cluster, 1, 40);
    cluster.run_for(SECOND);
    assert_eq!(sub_with_retry(&mut cluster, 1, 101, 5 * SECOND), None);
    assert!(local_rights(&cluster)[0] >= 50, "{:?}", local_rights(&cluster));
}

/// Returns a shop with 1,000 products. Node `a` has all rights.
fn shop(config: &Config) -> Lab<Shop> {
    let mut lab = Lab::<Shop>::new(&["a", "b", "c"], config);
    for (one, other) in [("a", "b"), ("b", "c"), ("a", "c")] {
        lab.link(one, other);
    }
    let now = lab.now;
    for product in 0..1_000 {
        let stocked = lab.engine("a").update(now, |shop| {
            shop.visitors.insert(product);
            shop.stock.entry("pen").entry(&product).add(10);
            shop.vouchers.add(1);
        });
        stocked.expect("a small write");
    }
    lab.settle();
    lab
}

fn buy_all(lab: &mut Lab<Shop>, name: &str) -> usize {
    let now = lab.now;
    let bought = lab.engine(name).update(now, |shop| {
        let pens = shop.stock.entry("pen");
        (0..1_000).filter(|product| pens.entry(product).sub(1).is_ok()).count()
    });
    bought.expect("not too much at once").value
}

/// One round requests the rights of 64 products. No response exceeds the size limit of an update.
#[test]
fn many_counters_are_served_in_turn_by_updates_of_limited_size() {
    // The node requests rights for the first ten products at once.
    for (count, batch, update_bytes, rounds) in [(1_000, 64, 1 << 20, 17), (100, 256, 1024, 13)] {
        let mut config = config();
        (config.rights_batch, config.max_update_bytes) = (batch, update_bytes);
        let mut lab = shop(&config);
        let now = lab.now;
        for products in (0..count).collect::<Vec<u64>>().chunks(10) {
            let tried = lab.engine("b").update(now, |shop| {
                let pens = shop.stock.entry("pen");
                products.iter().all(|product| pens.entry(product).sub(1).is_err())
            });
            assert!(tried.expect("nothing is written").value);
        }
        lab.run_for((rounds + 2) * config.rights_pause);
        assert_eq!(lab.engine("b").status().counters.rights_asked, count);
        let given = lab.engine("a").status().counters.rights_given;
        assert!((u64::from(rounds) - 1..=u64::from(rounds) + 2).contains(&given), "{given} updates");
        let now = lab.now;
        let bought = lab.engine("b").update(now, |shop| {
            let pens = shop.stock.entry("pen");
            (0..20).chain(count - 20..count).all(|product| pens.entry(&product).sub(1).is_ok())
        });
        assert!(bought.is_ok_and(|bought| bought.value));
        lab.run_for(SECOND);
        assert_eq!(lab.engine("a").fingerprint(), lab.engine("b").fingerprint());
        assert_eq!(lab.engine("b").doc().vouchers.holders().len(), 1, "nobody took any");
    }
}

/// A map keeps the scratch state of an edit in random order, which must not affect the trace.
#[test]
fn equal_seeds_move_the_same_rights() {
    let trace = || {
        let mut cluster = cluster::<OrMap<u64, BoundedCounter>>(SimConfig::quic(3), 5);
        let all = |pens: &crdt_core::editor::OrMapEditor<'_, u64, BoundedCounter>, add: bool| {
            for pen in 0..200 {
                if add { pens.entry(&pen).add(9) } else { _ = pens.entry(&pen).sub(1) }
            }
        };
        cluster.write(0, |pens| all(&pens, true)).expect("the node is up");
        cluster.run_for(SECOND);
        cluster.write(1, |pens| all(&pens, false)).expect("the node is up");
        cluster.run_for(SECOND);
        cluster.leave(0);
        cluster.run_for(SECOND);
        assert!(moves(&cluster).1 >= 4);
        cluster.trace_hash()
    };
    assert_eq!(trace(), trace());
}

fn shop_replica_id(lab: &mut Lab<Shop>, name: &str) -> crdt_core::ReplicaId {
    lab.engine(name).status().replica.expect("it was told to its peers")
}

/// Returns the sum of the rights to all counters of the shop, for each replica.
fn holders(lab: &mut Lab<Shop>, node: &str) -> Vec<(crdt_core::ReplicaId, u128)> {
    let shop = lab.engine(node).doc();
    let pens = shop.stock.values().flat_map(OrMap::values).chain([&shop.vouchers]);
    let mut sums = std::collections::BTreeMap::new();
    pens.flat_map(BoundedCounter::holders).for_each(|(id, held)| *sums.entry(id).or_default() += held);
    sums.into_iter().collect()
}

#[test]
fn a_node_that_leaves_hands_over_all_that_it_holds() {
    for update_bytes in [1 << 20, 1024] {
        let mut config = config();
        config.max_update_bytes = update_bytes;
        let mut lab = shop(&config);
        let (now, successor) = (lab.now, shop_replica_id(&mut lab, "b"));
        lab.engine("a").leave(now);
        assert!(lab.engine("a").has_left());
        let updates = lab.engine("a").status().counters.rights_given;
        assert_eq!(updates == 1, update_bytes > 1024, "{updates} updates");
        lab.settle();
        assert_eq!(holders(&mut lab, "c"), [(successor, 11_000)]);
    }
}

/// The remaining node gets all rights, whichever of the other two writes first.
#[test]
fn rights_of_nodes_that_leave_together_reach_the_remaining_node() {
    let mut lab = shop(&config());
    let (now, successor) = (lab.now, shop_replica_id(&mut lab, "c"));
    lab.engine("b").leave(now);
    lab.engine("a").leave(now);
    lab.settle();
    assert_eq!(holders(&mut lab, "c"), [(successor, 11_000)]);
    lab.stop("a");
    lab.stop("b");
    assert_eq!(buy_all(&mut lab, "c"), 1_000);
}

/// Covers a transfer of rights in flight, and a receiver that connects late.
#[test]
fn a_leaving_node_forwards_arriving_rights_and_waits_for_a_successor() {
    let mut lab = Lab::<Stock>::new(&["a", "b"], &config());
    let now = lab.now;
    lab.engine("a").update(now, |stock| stock.add(100)).expect("a small write");
    lab.engine("a").leave(now);
    assert!(lab.engine("a").has_left(), "there is nobody");
    lab.connect("a", "b");
    lab.enqueue("b", "a", 1);
    lab.deliver("b", "a", 1);
    assert!(!lab.engine("a").has_left(), "somebody is about to say who it is");
    lab.settle();
    assert!(lab.engine("a").has_left());
    let [a, b] = ["a", "b"].map(|name| lab.engine(name).status().replica.expect("an id"));
    assert_eq!(lab.engine("b").doc().holders(), [(b, 100)]);

    lab.engine("b").try_update(now, |stock| stock.transfer(a, 30)).expect("100 are held");
    lab.settle();
    assert_eq!(lab.engine("a").doc().holders(), [(b, 100)]);
}

/// The node can stop as soon as its successor has the handover, so rights that came back would be lost.
#[test]
fn a_leaving_node_gets_no_rights_back_for_its_failed_sales() {
    let mut lab = Lab::<Stock>::new(&["a", "b"], &config());
    lab.link("a", "b");
    let now = lab.now;
    // The request for the second sale waits for the end of a backoff.
    for _ in 0..2 {
        assert!(lab.engine("a").try_update(now, |stock| stock.sub(1)).is_err());
    }
    lab.engine("a").update(now, |stock| stock.add(7)).expect("a small write");
    lab.engine("a").leave(now);
    lab.settle();
    lab.run_for(SECOND);
    let successor = lab.engine("b").status();
    assert_eq!(successor.counters.rights_given, 0);
    assert_eq!(lab.engine("b").doc().holders(), [(successor.replica.expect("an id"), 7)]);
}

/// This is documented behaviour. No node knows that the crashed incarnation is gone forever, so none may take its
/// rights.
#[test]
fn a_crash_strands_the_rights_of_its_incarnation() {
    let mut cluster = cluster::<Stock>(SimConfig::quic(3), 6);
    add(&mut cluster, 0, 100);
    cluster.run_for(SECOND);
    let crashed_id = cluster.engine(0).and_then(|engine| engine.status().replica).expect("it has written");
    cluster.crash(0);
    cluster.restart(0).expect("it starts again");
    cluster.run_for(10 * SECOND);
    for node in 0..3 {
        assert_eq!(sub_with_retry(&mut cluster, node, 1, 5 * SECOND), None);
    }
    assert_eq!(values(&cluster), [100; 3]);
    assert_eq!(cluster.engine(1).map(|engine| engine.doc().holders()), Some(vec![(crashed_id, 100)]));
}

/// A set has no rights. Its nodes send no data about them, and they have no replica id before the first
/// write.
#[test]
fn types_without_bounded_counters_send_no_escrow_frames() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.connect("a", "b");
    let hello = lab.lose("a", "b");
    assert_eq!(hello[3] & 1, 0, "no such feature");
    lab.disconnect("a", "b");
    lab.link("a", "b");
    lab.settle();
    assert_eq!(lab.engine("a").status().replica, None);
    let now = lab.now;
    lab.engine("a").leave(now);
    lab.settle();
    assert!(lab.engine("a").has_left());
    let counters = lab.engine("b").status().counters;
    assert_eq!((counters.frames_in, counters.frames_out), (1, 1), "two hellos");
}

/// If a node does not move rights, it gets no requests and no rights, and it sends no requests.
#[test]
fn rights_move_only_if_both_nodes_enable_it() {
    let mut disabled = config();
    disabled.move_rights = false;
    for (a, b) in [(&disabled, &config()), (&config(), &disabled), (&disabled, &disabled)] {
        let mut lab = Lab::<Stock>::new(&["a"], a);
        lab.start("b", b);
        lab.link("a", "b");
        let now = lab.now;
        lab.engine("a").update(now, |stock| stock.add(10)).expect("a small write");
        lab.settle();
        for _ in 0..10 {
            assert!(lab.engine("b").try_update(now, |stock| stock.sub(1)).is_err());
            lab.run_for(SECOND);
        }
        lab.engine("a").leave(now);
        lab.settle();
        let a = lab.engine("a").status().replica.expect("it has written");
        assert_eq!(lab.engine("b").doc().holders(), [(a, 10)]);
    }
}

const WRITER: [u8; 19] = [1, 17, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 0];

#[test]
fn frames_about_rights_are_accepted_only_from_peers_that_support_them() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    let mut inject = |frame: &[u8]| {
        lab.start("b", &config());
        lab.link("a", "b");
        lab.inject("a", "b", frame)
    };
    assert_eq!(inject(&WRITER), Err(PeerError::Unexpected { frame: "writer" }));
    assert_eq!(inject(&[1, 18, 1, 1, 1, 1, 0]), Err(PeerError::Unexpected { frame: "want" }));
}

#[test]
fn an_invalid_counter_path_is_rejected() {
    // The paths are: neither kind of entry, an account with one more byte, and one that exceeds the limit of
    // an update.
    let account = [0, 0, 0];
    let long = [&[1, 18, 1, 1, 1, 0x81, 4][..], &account, &[0; 510]].concat();
    for frame in [&[1, 18, 1, 1, 1, 1, 0xff][..], &[1, 18, 1, 1, 1, 4, 0, 0, 0, 0], &long] {
        let mut config = config();
        config.max_update_bytes = 1024;
        let mut lab = Lab::<Stock>::new(&["a", "b"], &config);
        lab.link("a", "b");
        assert_eq!(lab.inject("a", "b", &[1, 18, 1, 1, 1, 3, 0, 0, 0]), Ok(()), "an honest request");
        let result = lab.inject("a", "b", frame);
        let limit = PeerError::LimitExceeded { limit: "max_update_bytes", found: 513, allowed: 512 };
        let expected = if frame.len() > 512 { result == Err(limit) } else { is_undecodable(&result) };
        assert!(expected, "{result:?}");
    }
}

fn is_undecodable(result: &Result<(), PeerError>) -> bool {
    matches!(result, Err(PeerError::Undecodable { update: None, .. }))
}
