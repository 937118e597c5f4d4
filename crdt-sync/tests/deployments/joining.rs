//! New pods beside addresses that are silent, or that reject them.

use std::ops::Range;
use std::time::Duration;

#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::{Identity, Node, Reason};
use tokio::time::{Instant, sleep};

use crate::disk::{Disk, try_open};
use crate::model::App;
use crate::network::{Network, SERVICE, simulate};
use crate::pod::{address, pass, unseeded};
#[cfg(not(feature = "host"))]
use crate::stand_in::{AsHost, Host};

const MINUTE: Duration = Duration::from_secs(60);
const MUST_JOIN: Settings =
    Settings { is_host: false, few_links: false, must_join: true, has_wrong_secret: false };

#[derive(Clone, Copy, Debug)]
struct Settings {
    is_host: bool,
    few_links: bool,
    must_join: bool,
    has_wrong_secret: bool,
}

/// A node, or a host with its one document.
struct Pod {
    host: Host,
    root: Option<Node<App>>,
}

impl Settings {
    /// Returns the settings for nodes and hosts, with a full mesh and with few links.
    fn all(must_join: bool) -> Vec<Self> {
        [(false, false), (false, true), (true, false), (true, true)]
            .into_iter()
            .filter(|(is_host, _)| !is_host || cfg!(feature = "host"))
            .map(|(is_host, few_links)| Self { is_host, few_links, must_join, has_wrong_secret: false })
            .collect()
    }

    async fn start(self, number: u8) -> Pod {
        let secret = if self.has_wrong_secret { "0f" } else { "5e" }.repeat(32);
        let identity = Identity::from_secret("shop", &format!("pod-{number}"), &secret).unwrap();
        #[cfg(feature = "host")]
        if self.is_host {
            let mut host = Host::builder().listen(address(number)).identity(identity).keep_all();
            host = if self.few_links { host.few_links() } else { host };
            host = if self.must_join { host.must_join() } else { host };
            return Pod { host: host.peers([SERVICE]).start().await.unwrap(), root: None };
        }
        let mut node = Node::builder().listen(address(number)).identity(identity).evict_after(MINUTE);
        node = if self.few_links { node.few_links() } else { node };
        node = if self.must_join { node.must_join() } else { node };
        let node = node.peers([SERVICE]).start().await.unwrap();
        Pod { host: node.host(), root: Some(node) }
    }

    async fn start_all(self, numbers: Range<u8>) -> Vec<Pod> {
        let mut pods = Vec::new();
        for number in numbers {
            pods.push(self.start(number).await);
        }
        pods
    }

    /// Starts the pods 0 and 1, and counts 300 hits.
    async fn establish(self, network: &Network) -> Vec<Pod> {
        list(network, 0..2);
        let pods = self.start_all(0..2).await;
        pods[0].host.wait_ready(MINUTE).await.unwrap();
        pods[0].document().await.update(|app| app.hits.add(300)).unwrap();
        pass(3).await;
        pods
    }
}

impl Pod {
    async fn document(&self) -> Node<App> {
        match &self.root {
            Some(node) => node.clone(),
            #[cfg(feature = "host")]
            None => self.host.open("app").await.unwrap(),
            #[cfg(not(feature = "host"))]
            None => unreachable!("hosts need the feature"),
        }
    }

    /// Returns the error of a wait for readiness.
    async fn obstacles(&self) -> String {
        let result = match &self.root {
            Some(node) => node.wait_ready(Duration::ZERO).await,
            None => self.host.wait_ready(Duration::ZERO).await,
        };
        result.unwrap_err().to_string()
    }

    async fn hits_when_ready(&self) -> u128 {
        self.host.wait_ready(MINUTE).await.unwrap();
        self.document().await.read(|app| app.hits.value()).unwrap()
    }
}

/// Sets the addresses of the service. The newest pod comes first, because a node with few links begins there.
fn list(network: &Network, numbers: Range<u8>) {
    network.simulation.set_addresses(SERVICE, numbers.rev().map(address).collect());
}

/// Probes the pods for this many seconds, and checks that none is ever ready.
async fn assert_unready(pods: &[Pod], seconds: u64, settings: Settings) {
    for _ in 0..10 * seconds {
        for pod in pods {
            assert!(pod.host.readiness().reasons.contains(&Reason::Joining), "{settings:?}");
        }
        sleep(Duration::from_millis(100)).await;
    }
}

#[track_caller]
fn assert_names(text: &str, words: &[&str]) {
    assert!(words.iter().all(|word| text.contains(word)), "{text}");
}

#[test]
fn two_pods_with_a_wrong_secret_never_become_ready_and_name_the_rejecting_addresses() {
    for settings in [Settings::all(true), Settings::all(false)].concat() {
        simulate(1, async |network| {
            let _old = settings.establish(&network).await;
            list(&network, 0..4);
            let new = Settings { has_wrong_secret: true, ..settings }.start_all(2..4).await;
            assert_unready(&new, 20, settings).await;
            // A timeout does not disprove the earlier rejection.
            network.routes().far_side = [address(2), address(3)].into();
            assert_unready(&new, 50, settings).await;
            let error = new[0].obstacles().await;
            assert_names(&error, &["127.0.1.0:4433", "127.0.1.1:4433", "rejected", "secret"]);
        });
    }
}

#[test]
fn two_pods_wait_behind_a_partition_and_name_the_silent_addresses() {
    for settings in Settings::all(false) {
        simulate(1, async |network| {
            let _old = settings.establish(&network).await;
            list(&network, 0..4);
            network.routes().far_side = [address(2), address(3)].into();
            let new = settings.start_all(2..4).await;
            assert_unready(&new, 30, settings).await;
            let text = new[0].obstacles().await;
            assert_names(&text, &["127.0.1.0:4433", "127.0.1.1:4433", "Parallel"]);
            assert!(!text.contains("127.0.1.2") && !text.contains("127.0.1.3"), "{text}");
            network.routes().far_side.clear();
            for pod in &new {
                assert_eq!(pod.hits_when_ready().await, 300, "{settings:?}");
            }
        });
    }
}

/// Partitions two new pods from their two donors during the transfer. Returns the old pods and the new ones.
async fn interrupt_join(network: &Network) -> (Vec<Pod>, Vec<Pod>) {
    let old = MUST_JOIN.establish(network).await;
    let noise = (0..100_000_u64).map(|n| char::from(33 + (n.pow(3) % 99_991 % 90) as u8)).collect();
    old[0].document().await.update(|app| app.padding.set(noise)).unwrap();
    list(network, 0..4);
    network.routes().slow.extend([2, 3].map(|number| (address(number), Instant::now())));
    let new = MUST_JOIN.start_all(2..4).await;
    pass(2).await;
    network.routes().far_side = [address(2), address(3)].into();
    (old, new)
}

#[test]
fn the_eviction_of_a_listed_donor_does_not_end_the_wait() {
    simulate(1, async |network| {
        let (_old, new) = interrupt_join(&network).await;
        assert_unready(&new, 150, MUST_JOIN).await;
        assert_eq!(new[0].host.status().engine.blockers, [], "the donors are evicted");
    });
}

#[test]
fn a_pod_names_the_lost_donors_that_are_no_longer_listed() {
    simulate(1, async |network| {
        let (_old, new) = interrupt_join(&network).await;
        list(&network, 2..4);
        assert_unready(&new, 50, MUST_JOIN).await;
        assert_names(&new[0].obstacles().await, &["pod-0, pod-1", "retire"]);
    });
}

#[test]
fn a_stale_record_delays_neither_a_pod_beside_a_donor_nor_its_requests() {
    for settings in Settings::all(true) {
        simulate(1, async |network| {
            let old = settings.establish(&network).await;
            network.simulation.set_addresses(SERVICE, [0, 1, 2, 9].map(address).into());
            let started = Instant::now();
            let new = settings.start(2).await;
            assert_eq!(new.hits_when_ready().await, 300);
            assert!(started.elapsed() < Duration::from_secs(6), "{settings:?}");
            pass(40).await;
            for pod in old.iter().chain([&new]) {
                assert_eq!(pod.host.readiness().to_string(), "ready", "{settings:?}");
                #[cfg(feature = "host")]
                if settings.is_host {
                    pod.host.try_catch_up("app", Duration::from_secs(5)).await.unwrap();
                }
            }
        });
    }
}

#[test]
fn a_pod_with_a_wrong_secret_blocks_neither_the_cluster_nor_a_further_pod() {
    for settings in [Settings::all(true), Settings::all(false)].concat() {
        simulate(1, async |network| {
            let old = settings.establish(&network).await;
            list(&network, 0..4);
            let _wrong = Settings { has_wrong_secret: true, ..settings }.start(3).await;
            assert_eq!(settings.start(2).await.hits_when_ready().await, 300, "{settings:?}");
            assert!(old.iter().all(|pod| pod.host.readiness().is_ready()), "{settings:?}");
        });
    }
}

#[test]
fn a_new_cluster_is_ready_once_its_last_pod_runs_or_is_unlisted() {
    for (settings, is_unlisted) in Settings::all(false).into_iter().flat_map(|it| [(it, false), (it, true)]) {
        simulate(1, async |network| {
            list(&network, 0..3);
            let mut pods = settings.start_all(0..2).await;
            assert_unready(&pods, 12, settings).await;
            if is_unlisted {
                list(&network, 0..2);
            } else {
                pods.push(settings.start(2).await);
            }
            for pod in &pods {
                pod.host.wait_ready(MINUTE).await.unwrap();
            }
        });
    }
}

#[test]
fn a_new_cluster_is_ready_although_a_pod_is_replaced_before_the_last_one_starts() {
    for (settings, crashes) in Settings::all(true).into_iter().flat_map(|it| [(it, false), (it, true)]) {
        simulate(1, async |network| {
            list(&network, 0..3);
            let mut pods = settings.start_all(0..2).await;
            pass(12).await;
            let replaced = pods.remove(0);
            if !crashes {
                replaced.host.shutdown().await;
            }
            network.simulation.unbind(address(0));
            pass(20).await;
            list(&network, 1..4);
            pods.extend(settings.start_all(2..4).await);
            for pod in &pods {
                let result = pod.host.wait_ready(MINUTE / 2).await;
                assert_eq!(result, Ok(()), "{settings:?}, crashes: {crashes}");
            }
        });
    }
}

#[test]
fn a_new_cluster_does_not_wait_for_stored_pods_that_shut_down_before_they_joined() {
    simulate(1, async |network| {
        let start = async |number| {
            let store = try_open(&Disk::default()).unwrap();
            unseeded::<App>(number).store(store).peers([SERVICE]).must_join().start().await.unwrap()
        };
        network.simulation.set_addresses(SERVICE, [0, 1, 2, 9].map(address).into());
        let first = [start(0).await, start(1).await];
        pass(10).await;
        assert!(first[0].shutdown().await);
        let second = start(2).await;
        pass(10).await;
        assert!(first[1].shutdown().await);
        list(&network, 2..4);
        for pod in &[second, start(3).await] {
            pod.wait_ready(MINUTE).await.unwrap();
        }
    });
}

#[test]
fn the_listed_address_of_a_stopped_pod_can_hide_its_successor() {
    for settings in Settings::all(true) {
        simulate(1, async |network| {
            list(&network, 0..3);
            let pods = settings.start_all(0..2).await;
            pass(12).await;
            pods[1].host.shutdown().await;
            let waiting = [settings.start(2).await];
            assert_unready(&waiting, 20, settings).await;
            assert_unready(&pods[..1], 1, settings).await;
        });
    }
}

#[test]
fn a_new_cluster_with_few_links_is_ready_after_five_seconds_without_a_full_mesh() {
    simulate(1, async |network| {
        list(&network, 0..40);
        let started = Instant::now();
        let pods = Settings { few_links: true, ..MUST_JOIN }.start_all(0..40).await;
        for pod in &pods {
            pod.host.wait_ready(MINUTE).await.unwrap();
        }
        assert_eq!(started.elapsed().as_secs(), 5);
        let link_ends: u64 = pods.iter().map(|pod| pod.host.status().connections.made).sum();
        assert!(link_ends < 40 * 39 * 2 / 3, "{link_ends}");
    });
}

#[test]
fn a_single_pod_that_must_join_names_the_option() {
    for settings in Settings::all(true) {
        simulate(1, async |network| {
            list(&network, 0..1);
            let pod = settings.start(0).await;
            pass(60).await;
            assert_names(&pod.obstacles().await, &["must_join", "single node"]);
        });
    }
}

#[test]
fn new_nodes_wait_for_members_that_a_cached_dns_result_lists_two_seconds_late() {
    for (count, has_wrong_secret) in [(1, false), (1, true), (2, true)] {
        simulate(1, async |network| {
            let settings = Settings { must_join: false, ..MUST_JOIN };
            let _old = settings.establish(&network).await;
            list(&network, 2..2 + count);
            if !has_wrong_secret {
                network.routes().far_side = [address(2)].into();
            }
            let new = Settings { has_wrong_secret, ..settings }.start_all(2..2 + count).await;
            pass(2).await;
            list(&network, 0..2 + count);
            if count > 1 {
                // A node with a link would repeat its lookup too late.
                for pod in &new {
                    pod.host.add_peer(address(0)).unwrap();
                }
            }
            assert_unready(&new, 20, Settings { has_wrong_secret, ..settings }).await;
        });
    }
}
