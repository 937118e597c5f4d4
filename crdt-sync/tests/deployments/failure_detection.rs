//! Failure detection for members that a node knows only through a peer, when that peer restarts.

use std::ops::Range;
use std::time::Duration;

use crdt_sync::Node;
use crdt_sync::proto::MemberState;
use tokio::time::{Instant, sleep};

use crate::disk::{Disk, try_open};
use crate::model::{App, has_garbage};
use crate::network::{Network, simulate};
use crate::pod::{Program, Spec, address, builder, pass, unseeded};

const NODE: Program = Program::Node { reuses_ids: false, evicts: false };
const EVICTING: Program = Program::Node { reuses_ids: false, evicts: true };
/// The documented time until a node with few connections reports a member, in seconds.
const REPORT_TIME: u64 = 130;
const RECONNECT_TIME: u64 = 30;

async fn start(program: Program, number: u8, seed: Option<u8>) -> Node<App> {
    let peer = seed.map(|seed| address(seed).to_string());
    let name = format!("pod-{number}");
    let node = Spec { program, few_links: false, name, address: address(number), peer, disk: None };
    let node = node.start().await;
    pass(2).await;
    node
}

async fn start_retiring(number: u8, seed: Option<u8>) -> Node<App> {
    let node = unseeded(number).peers(seed.map(address)).retire_after(Duration::from_secs(3600));
    let node = node.start().await.unwrap();
    pass(2).await;
    node
}

async fn start_all(program: Program, count: u8) -> Vec<Node<App>> {
    let mut pods = Vec::new();
    for number in 0..count {
        pods.push(start(program, number, (number > 0).then_some(0)).await);
    }
    pods
}

fn crash(network: &Network, numbers: Range<u8>) {
    numbers.for_each(|number| network.simulation.unbind(address(number)));
}

fn block(network: &Network, one_side: Range<u8>, other_side: Range<u8>) {
    for one in one_side.map(address) {
        for other in other_side.clone().map(address) {
            network.routes().blocked.extend([(one, other), (other, one)]);
        }
    }
}

fn listed_as(node: &Node<App>, state: MemberState) -> Vec<String> {
    let members = node.members().unwrap().into_iter();
    members.filter(|member| member.state == state).map(|member| member.name).collect()
}

/// Fails if the node lists one of these members as missed. A mark lasts at least one round trip, so it is seen.
async fn assert_never_missed(network: &Network, node: &Node<App>, numbers: Range<u8>) {
    let latency = network.routes().latency;
    let end = Instant::now() + Duration::from_secs(RECONNECT_TIME + REPORT_TIME);
    while Instant::now() < end {
        let missed = listed_as(node, MemberState::Missed);
        assert!(numbers.clone().all(|number| !missed.contains(&format!("pod-{number}"))), "{missed:?}");
        sleep(latency).await;
    }
}

/// The pods that have shut down stay in the member list, so each survivor lacks links to most members.
#[test]
fn a_crashed_member_is_retired_after_a_scale_down_and_a_rolling_restart() {
    const RETIRE_AFTER: u64 = 300;
    // Restarted members are no witnesses, so a retirement needs more than two thirds. Otherwise they warn.
    for (survivors, retires) in [(2, false), (3, true)] {
        simulate(1, async |network| {
            let timeout = Duration::from_secs(RETIRE_AFTER);
            let disks: Vec<_> = (0..survivors).map(|_| Disk::default()).collect();
            let mut pods: Vec<Node<App>> = Vec::new();
            for number in 0..6 {
                let mut pod = builder(number).retire_after(timeout);
                if let Some(disk) = disks.get(usize::from(number)) {
                    pod = pod.store(try_open(disk).unwrap());
                }
                pods.push(pod.start().await.unwrap());
                pass(2).await;
            }
            for pod in &pods[disks.len() + 1..] {
                assert!(pod.shutdown().await);
            }
            crash(&network, survivors..6);
            for (number, disk) in (0..).zip(&disks) {
                pods[usize::from(number)].shutdown().await;
                crash(&network, number..number + 1);
                let pod = unseeded(number).peers([address((number + 1) % survivors)]).retire_after(timeout);
                pods[usize::from(number)] = pod.store(try_open(disk).unwrap()).start().await.unwrap();
                pass(2).await;
            }
            pods[0].update(|app| app.settings.insert(0, 0)).unwrap();
            pods[0].update(|app| app.settings.remove(&0)).unwrap();
            pass(REPORT_TIME).await;
            assert_eq!(listed_as(&pods[0], MemberState::Here).len(), disks.len() - 1);
            assert!(has_garbage(&pods[0]));
            pass(RETIRE_AFTER + 30).await;
            assert_eq!(has_garbage(&pods[0]), !retires);
            assert_eq!(pods[0].readiness().reasons.is_empty(), retires);
        });
    }
}

#[test]
fn evicting_devices_report_those_that_crash_together_with_their_server() {
    simulate(1, async |network| {
        block(&network, 1..8, 1..8);
        let pods = start_all(EVICTING, 8).await;
        pass(REPORT_TIME).await;
        crash(&network, 0..1);
        crash(&network, 3..8);
        let server = start(EVICTING, 0, None).await;
        pass(RECONNECT_TIME + REPORT_TIME).await;
        assert_eq!(listed_as(&server, MemberState::Here), ["pod-1", "pod-2"]);
        assert_eq!(listed_as(&pods[1], MemberState::Here), ["pod-0", "pod-2"]);
    });
}

#[test]
fn devices_that_reach_only_their_server_do_not_suspect_each_other() {
    for (program, count) in [
        (EVICTING, 7),
        #[cfg(feature = "host")]
        (Program::Host, 5),
    ] {
        simulate(1, async |network| {
            block(&network, 1..count, 1..count);
            let pods = start_all(program, count).await;
            assert_never_missed(&network, &pods[0], 1..count).await;
            crash(&network, 0..1);
            // The server is in no mesh until these devices return.
            network.routes().far_side.extend((3..count).map(address));
            let server = start(program, 0, None).await;
            pass(RECONNECT_TIME).await;
            assert_eq!(listed_as(&server, MemberState::Here).len(), usize::from(count) - 1);
            network.routes().far_side.clear();
            assert_never_missed(&network, &server, 1..count).await;
            assert_eq!(listed_as(&server, MemberState::Here).len(), usize::from(count) - 1);
        });
    }
}

#[test]
fn the_last_two_running_devices_do_not_suspect_each_other() {
    for (program, restarts) in [(EVICTING, false), (NODE, true)] {
        simulate(1, async |network| {
            block(&network, 1..6, 1..6);
            let mut pods = start_all(program, 6).await;
            for pod in &pods[3..] {
                assert!(pod.shutdown().await);
            }
            if restarts {
                crash(&network, 0..1);
                pods[0] = start(program, 0, None).await;
            }
            assert_never_missed(&network, &pods[0], 1..3).await;
        });
    }
}

/// In the chain 0, 1, 2, 3, the last pod is the server of all others. After the restart of pod 2, pod 1 marks the
/// members behind it, and they refute that late.
#[test]
fn a_refuted_mark_after_the_restart_of_a_gateway_hides_no_later_crash() {
    simulate(1, async |network| {
        block(&network, 0..1, 2..8);
        block(&network, 1..2, 3..8);
        block(&network, 2..3, 4..8);
        block(&network, 4..8, 4..8);
        let mut pods = Vec::new();
        for number in 0..8 {
            pods.push(start_retiring(number, number.checked_sub(1).map(|previous| previous.min(3))).await);
        }
        for pod in &pods[5..] {
            assert!(pod.shutdown().await);
        }
        crash(&network, 2..3);
        network.routes().far_side.extend([address(3), address(4)]);
        let _gateway = start_retiring(2, Some(1)).await;
        pass(REPORT_TIME).await;
        network.routes().far_side.clear();
        pass(2 * RECONNECT_TIME).await;
        assert_eq!(listed_as(&pods[0], MemberState::Here).len(), 4);
        crash(&network, 2..5);
        pass(REPORT_TIME).await;
        assert_eq!(listed_as(&pods[0], MemberState::Here), ["pod-1"]);
    });
}

#[test]
fn a_device_suspects_nobody_after_a_restart_of_its_gateway() {
    simulate(1, async |network| {
        block(&network, 1..7, 2..7);
        block(&network, 7..8, 0..1);
        block(&network, 7..8, 2..7);
        let mut pods = Vec::new();
        for number in 0..7 {
            pods.push(start_retiring(number, (number > 0).then_some(0)).await);
        }
        let _device = start_retiring(7, Some(1)).await;
        pass(REPORT_TIME).await;
        crash(&network, 1..2);
        let gateway = start_retiring(1, Some(0)).await;
        assert_never_missed(&network, &pods[0], 2..7).await;
        assert_eq!(listed_as(&gateway, MemberState::Here).len(), 7);
    });
}
