//! Watches of keys that expire.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crdt_core::ExpiringLwwMap;
use crdt_sync::{Node, ValueWatch};
use tokio::time::{Instant, timeout};

use super::DAY;
use crate::network::simulate;
use crate::pod::{address, builder, pass};

type Leases = ExpiringLwwMap<u8, u8>;

/// Watches the number of leases, and counts the calls of the closure.
fn watch_leases(node: &Node<Leases>, calls: Arc<AtomicUsize>) -> ValueWatch<usize> {
    let (origin, started) = (node.now(), Instant::now());
    let watch = node.watch_value(move |leases| {
        calls.fetch_add(1, Ordering::Relaxed);
        leases.at(origin.after(started.elapsed())).len()
    });
    watch.unwrap()
}

#[test]
fn a_watch_reports_each_expiry_within_a_second_although_the_owner_has_crashed() {
    // The first deadline precedes the next census, and the others follow it.
    const TTLS_MS: [u64; 4] = [2_300, 45_001, 46_999, 200_500];
    simulate(1, async |network| {
        let (node, owner) = (builder(0).start().await.unwrap(), builder::<Leases>(1).start().await.unwrap());
        pass(15).await;
        let written = Instant::now();
        for (key, ttl) in (0..).zip(TTLS_MS) {
            owner.update(|leases| leases.insert(key, 1, Duration::from_millis(ttl))).unwrap();
        }
        pass(1).await;
        network.simulation.unbind(address(1));
        owner.abort();

        let mut watch = watch_leases(&node, Arc::default());
        assert_eq!(watch.next().await, Some(TTLS_MS.len()));
        for (left, ttl) in (0..TTLS_MS.len()).rev().zip(TTLS_MS) {
            assert_eq!(timeout(Duration::from_secs(300), watch.next()).await, Ok(Some(left)));
            let late = written.elapsed().checked_sub(Duration::from_millis(ttl));
            assert!(late.is_some_and(|late| late <= Duration::from_secs(1)), "{late:?} after {ttl} ms");
        }
    });
}

#[test]
fn an_idle_watch_runs_no_closure_between_deadlines() {
    simulate(1, async |network| {
        let (node, other) = (builder(0).start().await.unwrap(), builder::<Leases>(1).start().await.unwrap());
        pass(2).await;
        // The expired key stays, because a member is absent.
        network.simulation.unbind(address(1));
        other.abort();
        let calls = Arc::<AtomicUsize>::default();
        let watch = watch_leases(&node, calls.clone());
        for (key, ttl) in [(1, Duration::from_secs(5)), (2, DAY)] {
            node.update(|leases| leases.insert(key, 1, ttl)).unwrap();
        }
        pass(30).await;
        let before = calls.load(Ordering::Relaxed);
        pass(120).await;
        assert_eq!((watch.get(), calls.load(Ordering::Relaxed)), (1, before));
    });
}
