use crdt_core::OrSet;

use super::*;
use crate::proto::config::Config;
use crate::proto::document::Typed;
use crate::proto::membership::roster::stored::ReadinessMark;
use crate::proto::time::Now;

type Node = Machine<Typed<OrSet<u8>>>;

const NEW: StoreOrigin = StoreOrigin {
    is_empty: true,
    is_confirmed: false,
    is_copy: false,
    was_confirmed: false,
    is_joining: false,
    awaits_updates: false,
    mark: None,
    must_join: false,
    has_peers: true,
};

/// Returns a node with this many writes. Its number is also its id on the links of others.
fn node(number: u8, writes: u8, is_complete: bool) -> Node {
    let config = Config { name: number.to_string(), ..Config::new("join") };
    let mut node = Node::new(config, [number; 32], Now::default()).unwrap();
    node.erased_mut().set_complete(is_complete);
    node.erased_mut().set_addresses(vec![format!("10.0.0.{number}:1")], Now::default());
    for element in 0..writes {
        write(&mut node, element);
    }
    node
}

fn write(node: &mut Node, element: u8) {
    node.update(Now::default(), None, |set| set.insert(element)).unwrap();
}

fn id(node: &Node) -> PeerId {
    PeerId(node.erased().config().name.parse().unwrap())
}

/// Delivers one frame. Returns whether there was one.
fn send(from: &mut Node, to: &mut Node) -> bool {
    let (sender, receiver) = (id(from), id(to));
    let Some(frame) = from.erased_mut().poll_transmit(receiver, 1 << 16, Now::default()) else {
        return false;
    };
    to.erased_mut().handle_frame(sender, &frame, Now::default()).unwrap();
    true
}

fn connect(one: &mut Node, other: &mut Node) {
    let peer = id(other);
    one.erased_mut().connected(peer, &peer.0.to_string(), Now::default());
    let peer = id(one);
    other.erased_mut().connected(peer, &peer.0.to_string(), Now::default());
}

/// Connects two nodes, and delivers only their hellos.
fn handshake(one: &mut Node, other: &mut Node) {
    connect(one, other);
    assert!(send(one, other) && send(other, one));
}

fn settle(one: &mut Node, other: &mut Node) {
    while send(one, other) | send(other, one) {}
}

/// A new node with configured peers.
struct Pod {
    node: Node,
    join: Join,
    dials: Dials,
    now: Duration,
}

impl Pod {
    fn new() -> Self {
        let node = node(0, 0, false);
        let dials = Dials { is_starting: true, ..Dials::default() };
        Self { join: Join::new(node.erased(), NEW), node, dials, now: Duration::ZERO }
    }

    fn sync_with(&mut self, other: &mut Node) {
        handshake(&mut self.node, other);
        settle(&mut self.node, other);
    }

    fn is_ready(&mut self) -> bool {
        self.dials.links = self.node.erased().status().peers.len();
        !self.join.advance(self.node.erased(), &self.dials, self.now)
    }
}

#[test]
fn a_node_with_data_or_without_peers_waits_for_nothing() {
    assert!(Join::new(node(1, 1, true).erased(), StoreOrigin { is_empty: false, ..NEW }).has_ended());
    assert!(Join::new(node(1, 0, true).erased(), StoreOrigin { has_peers: false, ..NEW }).has_ended());
}

/// The new peer can have registered itself, and can consider itself complete.
#[test]
fn a_new_peer_that_answers_first_does_not_end_the_join() {
    for (writes, is_complete) in [(0, false), (1, false), (0, true), (1, true)] {
        let mut pod = Pod::new();
        let mut old = node(2, 9, true);
        pod.dials.untried = Untried::Dialling;
        pod.sync_with(&mut node(1, writes, is_complete));
        assert!(!pod.is_ready(), "a dial runs");
        pod.dials.untried = Untried::None;
        connect(&mut pod.node, &mut old);
        assert!(!pod.is_ready(), "a hello is missing");
        assert!(send(&mut pod.node, &mut old) && send(&mut old, &mut pod.node));
        assert!(!pod.is_ready(), "data is missing");
        settle(&mut pod.node, &mut old);
        assert!(pod.is_ready() && pod.join.has_ended());
        assert_eq!(pod.node.doc().len(), 9);
    }
}

#[test]
fn a_new_cluster_is_ready_and_stays_so_at_its_first_writes() {
    let mut pod = Pod::new();
    let mut peer = node(1, 0, false);
    pod.sync_with(&mut peer);
    pod.dials.is_starting = false;
    assert!(pod.is_ready());
    connect(&mut pod.node, &mut node(2, 0, false));
    assert!(pod.is_ready(), "a further empty node");
    write(&mut peer, 1);
    settle(&mut pod.node, &mut peer);
    assert!(pod.is_ready() && pod.join.has_ended());
    handshake(&mut pod.node, &mut node(3, 1, true));
    assert!(pod.is_ready());
}

#[test]
fn a_node_that_found_no_data_waits_again_although_it_got_some_between_two_checks() {
    let mut pod = Pod::new();
    let mut old = node(2, 9, true);
    pod.sync_with(&mut node(1, 0, true));
    assert!(pod.is_ready());
    pod.sync_with(&mut node(3, 1, true));
    handshake(&mut pod.node, &mut old);
    assert!(!pod.is_ready());
    settle(&mut pod.node, &mut old);
    assert!(pod.is_ready() && pod.join.has_ended());
}

#[test]
fn a_node_that_found_no_data_waits_again_when_a_peer_has_some() {
    for meets_empty_peer in [false, true] {
        let mut pod = Pod::new();
        let mut old = node(2, 9, true);
        if meets_empty_peer {
            pod.sync_with(&mut node(1, 0, true));
        } else {
            assert!(!pod.is_ready(), "a peer can still respond");
            pod.dials.is_starting = false;
        }
        assert!(pod.is_ready());
        handshake(&mut pod.node, &mut old);
        assert!(!pod.is_ready());
        settle(&mut pod.node, &mut old);
        assert!(pod.is_ready());
        handshake(&mut pod.node, &mut node(3, 1, true));
        assert!(pod.is_ready(), "the join has ended");
    }
}

#[test]
fn a_node_gives_a_new_peer_the_time_to_find_the_others() {
    let mut pod = Pod::new();
    pod.sync_with(&mut node(1, 0, false));
    assert!(!pod.is_ready());
    pod.dials = Dials { has_untried_members: true, ..Dials::default() };
    assert!(!pod.is_ready(), "a discovered member can have data");
    pod.dials.is_starting = true;
    pod.sync_with(&mut node(2, 0, true));
    assert!(pod.is_ready());
}

#[test]
fn a_node_that_loses_its_donor_waits_for_another_one() {
    let mut pod = Pod::new();
    let mut old = node(2, 9, true);
    pod.sync_with(&mut node(1, 0, true));
    handshake(&mut pod.node, &mut old);
    pod.dials.is_starting = false;
    assert!(!pod.is_ready());
    pod.node.erased_mut().disconnected(id(&old), Now::default());
    for _ in 0..3 {
        pod.now += STRAGGLER_TIMEOUT;
        assert!(!pod.is_ready());
    }
    pod.sync_with(&mut node(3, 1, true));
    assert!(pod.is_ready());
}

#[test]
fn a_hung_member_delays_a_node_with_the_data_of_another_one_only_for_a_while() {
    let mut pod = Pod::new();
    handshake(&mut pod.node, &mut node(1, 1, true));
    pod.now = 3 * STRAGGLER_TIMEOUT;
    assert!(!pod.is_ready(), "no peer has delivered");
    pod.sync_with(&mut node(2, 9, true));
    assert!(!pod.is_ready());
    pod.now += STRAGGLER_TIMEOUT;
    assert!(pod.is_ready());
}

#[test]
fn a_rejected_node_without_data_is_not_ready() {
    let mut pod = Pod::new();
    pod.dials.is_starting = false;
    pod.dials.unanswered = Unanswered::Dialled;
    assert!(!pod.is_ready());
}

#[test]
fn neither_a_local_write_nor_a_new_peer_ends_the_wait_of_a_rejected_node() {
    let mut pod = Pod::new();
    pod.dials = Dials { unanswered: Unanswered::Dialled, ..Dials::default() };
    write(&mut pod.node, 1);
    assert!(!pod.is_ready());
    pod.sync_with(&mut node(1, 1, false));
    assert!(!pod.is_ready());
    pod.sync_with(&mut node(2, 9, true));
    assert!(pod.is_ready());
}

#[test]
fn a_peer_that_joins_itself_does_not_end_the_wait() {
    for is_joining in [true, false] {
        let mut pod = Pod::new();
        let mut peer = node(1, 0, true);
        peer.erased_mut().set_joining(is_joining);
        pod.sync_with(&mut peer);
        assert_eq!(pod.is_ready(), !is_joining);
    }
}

/// A host drops the first update that it gets, and answers no request for its vector after that.
#[test]
fn a_restored_node_waits_for_a_host_only_while_that_is_held_back() {
    let config = Config { name: "1".into(), ..Config::new("join") };
    let mut host = Machine::without_document(config, [1; 32], Now::default()).unwrap();
    let node = node(0, 3, false);
    let origin = StoreOrigin { is_empty: false, is_copy: true, mark: Some(ReadinessMark::Complete), ..NEW };
    let mut pod = Pod { join: Join::new(node.erased(), origin), node, ..Pod::new() };
    pod.dials.is_starting = false;
    pod.node.erased_mut().connected(PeerId(1), "1", Now::default());
    let host: &mut Machine = &mut host;
    host.connected(PeerId(0), "0", Now::default());
    let mut is_ready_with = |held_back: &[PeerId]| {
        pod.dials.held_back = held_back.iter().copied().collect();
        for _ in 0..10 {
            let node = pod.node.erased_mut();
            while let Some(frame) = node.poll_transmit(PeerId(1), 1 << 16, Now::default()) {
                host.handle_frame(PeerId(0), &frame, Now::default()).unwrap();
            }
            while let Some(frame) = host.poll_transmit(PeerId(0), 1 << 16, Now::default()) {
                node.handle_frame(PeerId(1), &frame, Now::default()).unwrap();
            }
            pod.is_ready();
            pod.join.publish(pod.node.erased_mut());
        }
        pod.is_ready()
    };

    assert!(!is_ready_with(&[PeerId(1)]));
    assert!(is_ready_with(&[]));
}
