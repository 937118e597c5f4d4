//! The limit on concurrent dials: it ends a retry storm, and delays no link for long.

use std::collections::BTreeSet;
use std::time::Duration;

use crdt_sync::Node;
use tokio::time::{Instant, sleep};

use crate::model::App;
use crate::network::{Network, simulate};
use crate::pod::{address, builder, pass};

async fn start_all(numbers: std::ops::Range<u8>) -> Vec<Node<App>> {
    let mut pods = Vec::new();
    for number in numbers {
        pods.push(builder::<App>(number).start().await.unwrap());
    }
    pods
}

async fn time_until_linked(pod: &Node<App>, links: usize) -> Duration {
    let started = Instant::now();
    while pod.status().unwrap().links.len() < links {
        assert!(started.elapsed() < Duration::from_secs(120), "{} lacks links", pod.name());
        sleep(Duration::from_millis(50)).await;
    }
    started.elapsed()
}

/// Puts a pod behind a NAT: it receives only from addresses to which it has sent.
fn hide(network: &Network, number: u8, latency: Duration) {
    let mut contacted = BTreeSet::new();
    network.simulation.route(move |from, to, _| {
        if from == address(number) {
            contacted.insert(to);
        }
        (to != address(number) || contacted.contains(&from)).then_some(latency)
    });
}

/// Returns how long a new pod with the highest name needs for its links to three live members.
fn join_time(seed: u64, latency: Duration, dead: u8, has_nat: bool) -> Duration {
    let mut time = Duration::MAX;
    simulate(seed, async |network| {
        let mut pods = start_all(0..3 + dead).await;
        pass(5).await;
        for pod in pods.drain(3..) {
            network.simulation.unbind(pod.local_addr());
        }
        network.routes().latency = latency;
        if has_nat {
            hide(&network, 99, latency);
        }
        // On a slow path, the handshakes with two seeds lower the limit.
        let pod = builder::<App>(99).peers([address(1)]).start().await.unwrap();
        time = time_until_linked(&pod, 3).await;
    });
    time
}

#[test]
fn a_nat_or_ten_dead_members_delay_a_link_by_at_most_two_seconds() {
    /// A pod behind a NAT always waits this long for the dials of members with lower names.
    const HEAD_START: Duration = Duration::from_secs(1);
    const MAX_DELAY: Duration = Duration::from_secs(2);
    for (seed, milliseconds) in [(0, 20), (1, 150), (2, 260), (3, 400)] {
        let latency = Duration::from_millis(milliseconds);
        let direct = join_time(seed, latency, 0, false);
        let behind_nat = join_time(seed, latency, 0, true);
        // Without the NAT, the dial of the live member would hide any delay.
        let beside_dead = join_time(seed, latency, 10, true);
        let times = format!("latency {latency:?}: {direct:?}, {behind_nat:?}, {beside_dead:?}");
        assert!(
            behind_nat <= direct + HEAD_START + MAX_DELAY && beside_dead <= behind_nat + MAX_DELAY,
            "{times}"
        );
    }
}

#[test]
fn pods_that_share_one_slow_processor_need_few_dials_for_their_mesh() {
    const PODS: u8 = 20;
    /// The time that each side computes for a new link. All packets wait meanwhile.
    const WORK: Duration = Duration::from_millis(40);
    simulate(1, async |network| {
        let mut free_at = Instant::now();
        let mut pairs = BTreeSet::new();
        network.simulation.route(move |from, to, _| {
            let now = Instant::now();
            free_at = now.max(free_at) + WORK * u32::from(pairs.insert((from, to)));
            Some(free_at - now + Duration::from_millis(1))
        });
        let pods = start_all(0..PODS).await;
        for pod in &pods {
            time_until_linked(pod, pods.len() - 1).await;
        }
        let links = u64::from(PODS) * u64::from(PODS - 1) / 2;
        let dials: u64 = pods.iter().map(|pod| pod.status().unwrap().connections.dialled).sum();
        assert!(10 * dials <= 13 * links, "{dials} dials for {links} links");
    });
}
