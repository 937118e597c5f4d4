//! Membership churn with real nodes: joins, graceful shutdowns, rolling replacement and retirement.

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crdt_sync::certs::Ca;
use crdt_sync::proto::{Config, MemberState};
use crdt_sync::store::{DiskFault, FaultyStore};
use crdt_sync::{Builder, GoneForGood, NetConfig, Node, Reason};
use tokio::time::{Instant, sleep};

use crate::net::proxy::{Conditions, IDEAL, Proxy};
use crate::net::support::{
    LIMIT, Set, add, builder, has, loopback, noise, pace, peers, reason_names, short_idle_net, until,
};

const SECOND: Duration = Duration::from_secs(1);

fn pod(ca: &Ca, name: &str, seed: Option<&Node<Set>>) -> Builder<Set> {
    builder(ca, name).net(NetConfig::default()).peers(seed.map(Node::local_addr))
}

async fn mesh(ca: &Ca, count: usize) -> Vec<Node<Set>> {
    let mut pods = Vec::new();
    for at in 0..count {
        pods.push(pod(ca, &format!("app-{at}"), pods.first()).start().await.unwrap());
        until("all are linked", || pods.iter().all(|pod| peers(pod) == at)).await;
    }
    pods
}

/// Starts a node that reaches each pod through a proxy with a delay of 40 ms.
async fn far_reader(builder: Builder<Set>, pods: &[Node<Set>]) -> (Node<Set>, Vec<Proxy>) {
    let mut proxies = Vec::new();
    for pod in pods {
        proxies.push(Proxy::start(pod.local_addr(), 1).await);
        proxies[proxies.len() - 1].set_conditions(Conditions { latency: SECOND / 25, ..IDEAL });
    }
    let mut net = NetConfig::default();
    net.dial_members = false;
    let reader = builder.net(net).peers(proxies.iter().map(|proxy| proxy.address)).start().await.unwrap();
    until("the reader is linked", || peers(&reader) == pods.len()).await;
    (reader, proxies)
}

#[tokio::test(start_paused = true)]
#[cfg(feature = "host")]
async fn shutdown_under_load_succeeds_if_a_store_has_the_data() {
    pace();
    let cases = [(false, None), (true, None), (false, Some(DiskFault::Full))];
    for (name, (has_store, fault)) in
        ["", "board"].into_iter().flat_map(|name| cases.map(|case| (name, case)))
    {
        let ca = Ca::generate("test").unwrap();
        let disks: [FaultyStore; 2] = Default::default();
        let first = builder(&ca, "a").store(disks[0].clone()).start().await.unwrap();
        let proxy = Proxy::start(first.local_addr(), 1).await;
        proxy.set_conditions(Conditions { latency: SECOND / 25, ..IDEAL });
        let pods =
            [first, builder(&ca, "b").store(disks[1].clone()).peers([proxy.address]).start().await.unwrap()];
        let reader = builder(&ca, "reader");
        let (reader, _proxies) =
            far_reader(if has_store { reader.store(FaultyStore::default()) } else { reader }, &pods).await;
        let open = async |node: &Node<Set>| {
            if name.is_empty() { node.clone() } else { node.host().open(name).await.unwrap() }
        };
        let documents = [open(&pods[0]).await, open(&pods[1]).await];
        let local = open(&reader).await;
        let load = async {
            for count in 0..usize::MAX {
                add(&documents[count % 2], &count.to_string());
                sleep(SECOND / 100).await;
            }
        };
        let stop = async {
            until("the load has arrived", || has(&local, "60")).await;
            disks.iter().for_each(|disk| disk.fail(fault));
            add(&local, "last");
            reader.host().drain().await
        };
        let report = tokio::select! { report = stop => report, () = load => unreachable!() };
        assert_eq!(
            (report.is_complete, report.unsaved),
            (fault.is_none(), usize::from(fault.is_some())),
            "{name:?}, {has_store}: {report:?}"
        );
        assert!(documents.iter().all(|document| has(document, "last")));
        until("the link has ended", || peers(&pods[0]) == 1).await;
        assert_eq!(
            pods[0].status().unwrap().engine.blockers.len(),
            usize::from(has_store || fault.is_some()),
            "{name:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_departs_although_one_peer_hangs() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let first = builder(&ca, "a").start().await.unwrap();
    let pods = [builder(&ca, "b").peers([first.local_addr()]).start().await.unwrap(), first];
    let (reader, proxies) = far_reader(builder(&ca, "reader"), &pods).await;
    proxies[1].set_conditions(Conditions { loss_rate: 1.0, ..IDEAL });
    add(&reader, "last");
    assert!(reader.shutdown().await, "the other peer has the write");
    until("the link has ended", || peers(&pods[0]) == 1).await;
    assert!(pods.iter().all(|pod| has(pod, "last")));
    assert_eq!(pods[0].status().unwrap().engine.blockers, []);
}

#[tokio::test(start_paused = true)]
#[cfg(feature = "host")]
async fn shutdown_with_a_dead_peer_succeeds_only_if_another_store_has_the_data() {
    pace();
    for (name, has_copy) in [("", true), ("", false), ("board", true), ("board", false)] {
        let ca = Ca::generate("test").unwrap();
        let disk = FaultyStore::default();
        let pods = [
            builder(&ca, "a").store(disk.clone()).start().await.unwrap(),
            builder(&ca, "b").store(FaultyStore::default()).start().await.unwrap(),
        ];
        let (writer, proxies) = far_reader(builder(&ca, "writer").store(FaultyStore::default()), &pods).await;
        let mut documents = Vec::new();
        for node in [&writer, &pods[0], &pods[1]] {
            documents.push(if name.is_empty() {
                node.clone()
            } else {
                node.host().open(name).await.unwrap()
            });
        }
        documents[0].replicated(&add(&documents[0], "first"), 2, LIMIT).await.unwrap();
        proxies[1].set_conditions(Conditions { loss_rate: 1.0, ..IDEAL });
        disk.fail((!has_copy).then_some(DiskFault::Full));
        add(&documents[0], "last");
        assert_eq!(documents[0].shutdown().await, has_copy, "{name:?}");
    }
}

#[test]
fn an_idle_node_wakes_up_once_a_second_for_all_its_periodic_tasks() {
    let wakeups = Arc::new(Mutex::new(BTreeSet::new()));
    let recorder = wakeups.clone();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.on_thread_unpark(move || _ = recorder.lock().unwrap().insert(Instant::now()));
    runtime.enable_all().start_paused(true).build().unwrap().block_on(async {
        let steps = pace();
        let pods = mesh(&Ca::generate("test").unwrap(), 10).await;
        sleep(SECOND).await;
        steps.abort();
        sleep(30 * SECOND).await;
        wakeups.lock().unwrap().clear();
        sleep(30 * SECOND).await;
        // Nine links add about two keep-alives a second, and their acknowledgements.
        let each = wakeups.lock().unwrap().len() as f64 / 30.0 / 10.0;
        assert!(each <= 7.0, "{each} wake-ups a second");
        assert!(pods.iter().all(|pod| peers(pod) == 9));
    });
}

#[tokio::test(start_paused = true)]
async fn stopped_members_become_unreachable_at_once_and_redials_cost_little_traffic() {
    pace();
    let mut pods = mesh(&Ca::generate("test").unwrap(), 7).await;
    sleep(SECOND).await;
    for pod in pods.split_off(1) {
        assert!(pod.shutdown().await);
    }
    sleep(SECOND).await;
    let members = pods[0].status().unwrap().members;
    assert_eq!(members.iter().map(|member| member.state).collect::<Vec<_>>(), [MemberState::Missed; 6]);

    sleep(5 * SECOND).await;
    let before = pods[0].status().unwrap().traffic.bytes_sent;
    sleep(20 * SECOND).await;
    let rate = (pods[0].status().unwrap().traffic.bytes_sent - before) / 20;
    assert!((200..1_000).contains(&rate), "{rate} B/s");
}

#[tokio::test(start_paused = true)]
#[cfg(feature = "host")]
async fn a_write_to_a_busy_document_costs_three_frames_for_each_receiver() {
    pace();
    let pods = mesh(&Ca::generate("test").unwrap(), 8).await;
    let mut boards = Vec::new();
    for pod in &pods {
        boards.push(pod.host().open::<Set>("board").await.unwrap());
    }
    for documents in [&pods, &boards] {
        // Count per document, because the links also carry wall-clock messages, whose number depends on the machine's
        // speed.
        let frames =
            || documents.iter().map(|it| it.status().unwrap().engine.counters.frames_out).sum::<u64>();
        let mut before = 0;
        for count in 0..48 {
            if count == 24 {
                before = frames();
            }
            let token = add(&documents[count % 8], &count.to_string());
            sleep(SECOND / 20).await;
            // A node other than the writer also tracks which peers have the update.
            documents[(count + 1) % 8].replicated(&token, 7, LIMIT).await.unwrap();
        }
        assert_eq!((frames() - before) / 24 / 7, 3, "{:?}", documents[0].document());
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_must_join_is_ready_only_with_the_data_of_its_seed() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let silent = UdpSocket::bind(loopback()).unwrap();
    let proxy = Proxy::start(silent.local_addr().unwrap(), 1).await;
    let first = builder(&ca, "a").peers([proxy.address]).must_join().start().await.unwrap();
    let second =
        builder(&ca, "b").peers([proxy.address, first.local_addr()]).must_join().start().await.unwrap();
    add(&first, "a new pod proves nothing");
    sleep(7 * SECOND).await;
    for new in [&first, &second] {
        assert_eq!(reason_names(&new.readiness()), ["joining"]);
    }
    let seed = builder(&ca, "seed").start().await.unwrap();
    add(&seed, "data");
    proxy.redirect(seed.local_addr());
    for new in [&first, &second] {
        until("it is ready", || new.readiness().is_ready()).await;
        assert!(has(new, "data"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_join_outlasts_a_restart_and_ends_with_the_data_or_the_retirement_of_the_donor() {
    pace();
    for is_lost in [false, true] {
        let ca = Ca::generate("test").unwrap();
        let donor = builder(&ca, "donor").start().await.unwrap();
        (0..200).for_each(|seed| _ = add(&donor, &noise(seed, 1000)));
        let proxy = Proxy::start(donor.local_addr(), 1).await;
        proxy.set_conditions(Conditions { downstream_budget: 60_000, ..IDEAL });
        let disk = FaultyStore::default();
        let start = async || {
            builder(&ca, "new")
                .net(short_idle_net())
                .store(disk.clone())
                .peers([proxy.address])
                .start()
                .await
                .unwrap()
        };
        let new = start().await;
        new.durable(&add(&new, "local"), LIMIT).await.unwrap();
        until("the transfer has begun", || peers(&new) == 1).await;
        until("the link has ended", || peers(&new) == 0).await;
        new.shutdown().await;

        let new = start().await;
        sleep(7 * SECOND).await;
        assert_eq!(reason_names(&new.readiness()), ["joining", "isolated"]);
        if is_lost {
            assert!(new.remove_peer(proxy.address));
            sleep(7 * SECOND).await;
            assert!(!new.readiness().is_ready(), "the donor has announced its data");
            new.retire("donor", GoneForGood).unwrap()
        } else {
            proxy.set_conditions(IDEAL)
        }
        until("it is ready", || new.readiness().is_ready()).await;
        assert_eq!(has(&new, &noise(199, 1000)), !is_lost);
        new.shutdown().await;
        proxy.set_conditions(Conditions { loss_rate: 1.0, ..IDEAL });
        assert!(is_lost || start().await.readiness().is_ready(), "a finished join needs no peer");
    }
}

#[tokio::test(start_paused = true)]
async fn a_continuous_rolling_update_retires_all_replaced_pods() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let mut pods = Vec::new();
    for at in 0..9 {
        let new = pod(&ca, &format!("app-{at}"), pods.last()).store(FaultyStore::default());
        pods.push(new.retire_after(5 * SECOND).start().await.unwrap());
        until("all are linked", || pods.iter().all(|pod| peers(pod) == pods.len() - 1)).await;
        until("it is ready", || pods[pods.len() - 1].readiness().is_ready()).await;
        if pods.len() > 3 {
            pods.remove(0).shutdown().await;
        }
    }
    until("all former pods are retired", || pods[0].status().unwrap().engine.blockers.is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn a_seed_at_its_peer_limit_suggests_few_links_which_lets_all_nodes_join() {
    pace();
    for (few_links, max_peers) in [(false, 2), (true, 12)] {
        let ca = Ca::generate("test").unwrap();
        let mut config = Config::new("test");
        config.max_peers = max_peers;
        config.few_links = few_links;
        let mut pods = Vec::new();
        for at in 0..max_peers + 2 {
            pods.push(
                pod(&ca, &format!("app-{at}"), pods.first()).config(config.clone()).start().await.unwrap(),
            );
            sleep(SECOND / 4).await;
        }
        add(&pods[0], "data");
        if few_links {
            until("all have the data", || pods.iter().all(|pod| has(pod, "data"))).await;
            continue;
        }
        let last = &pods[max_peers + 1];
        until("the error names the setting", || {
            last.readiness().reasons.iter().any(|reason| reason.to_string().contains("few_links"))
        })
        .await;
        assert!(!last.readiness().is_ready());
    }
}

#[tokio::test(start_paused = true)]
async fn retired_nodes_reject_writes_even_if_linked_to_each_other() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let mut config = Config::new("test");
    config.missed_after = SECOND;
    let mut pods: Vec<Node<Set>> = Vec::new();
    for name in ["a", "b", "c", "d", "e"] {
        let pod = builder(&ca, name).config(config.clone()).retire_after(SECOND);
        pods.push(pod.peers(pods.iter().map(Node::local_addr)).start().await.unwrap());
    }
    until("all are linked", || pods.iter().all(|pod| peers(pod) == 4)).await;
    sleep(2 * SECOND).await;
    let (majority, minority) = pods.split_at(3);
    for (pod, other) in minority.iter().flat_map(|pod| majority.iter().map(move |other| (pod, other))) {
        pod.cut(Some(other.name()));
    }
    until("both are retired", || majority.iter().all(|pod| pod.status().unwrap().members.len() == 2)).await;
    sleep(5 * SECOND).await;
    let blocked = Reason::RetirementBlocked { members: ["a", "b", "c"].map(str::to_owned).into() };
    assert!(
        minority.iter().all(|pod| pod.readiness().is_ready() && pod.readiness().reasons.contains(&blocked))
    );
    assert!(majority.iter().all(|pod| !reason_names(&pod.readiness()).contains(&blocked.name())));
    for pod in minority {
        pod.heal();
        until("it refuses writes", || pod.update(|_| ()) == Err(crdt_sync::NodeError::Retired)).await;
    }
    assert!(majority.iter().all(|pod| pod.readiness().is_ready()));
}
