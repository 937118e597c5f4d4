//! A member with a valid certificate that breaks the protocol.

use std::net::SocketAddr;
use std::time::Duration;

use crdt_sync::certs::Ca;
use crdt_sync::proto::{Config, FrameError, PeerError};
use crdt_sync::{Identity, LinkError, Node};
use quinn::{Connection, ConnectionError};
use tokio::time::Instant;

use crate::net::raw::{FrameSource, Member, client_tls, endpoint, framed, large_window_endpoint, length};
use crate::net::support::{
    LIMIT, Set, add, fast_net, has, known_peer, loopback, next_rejection, pace, peers, start, until,
};

async fn two_members() -> (Ca, Node<Set>, Node<Set>) {
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let b = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    until("linked", || peers(&a) == 1 && peers(&b) == 1).await;
    (ca, a, b)
}

/// Checks that the node closes the connection because of the member's data.
async fn assert_closed(member: &Member, what: &str) {
    assert_rejected(&member.connection, what).await;
}

async fn assert_rejected(connection: &Connection, what: &str) {
    let closed = tokio::time::timeout(LIMIT, connection.closed()).await.expect(what);
    let refused = |closed: &ConnectionError| matches!(closed, ConnectionError::ApplicationClosed(close) if close.error_code == 1u32.into());
    assert!(refused(&closed), "{what}: {closed}");
}

/// Connects a member and exchanges hellos. Returns the member and a valid, unsent update frame.
async fn connect_with_hello(identity: &Identity, address: SocketAddr) -> (Member, Vec<u8>) {
    let mut member = Member::dial(identity, address).await;
    let (mut speech, hello) = FrameSource::begin();
    member.send(&framed(&hello)).await;
    let mut preface = [0];
    member.receive.read_exact(&mut preface).await.unwrap();
    assert_eq!(preface, [1], "the lower name keeps the connection");
    let hello = member.frame().await;
    let update = speech.update(&hello, "an update of some length");
    (member, update)
}

/// Returns a valid update frame, built on a temporary connection and not sent.
async fn valid_update(identity: &Identity, a: &Node<Set>) -> Vec<u8> {
    let (member, update) = connect_with_hello(identity, a.local_addr()).await;
    until("it is known", || known_peer(a, identity.name()).is_some()).await;
    drop(member);
    until("it is gone", || peers(a) == 1 && a.status().unwrap().links.len() == 1).await;
    update
}

/// Checks that the two honest nodes stay linked.
async fn assert_unharmed(a: &Node<Set>, b: &Node<Set>) {
    let (token_a, token_b) = (add(a, "from a"), add(b, "from b"));
    a.wait_for(&token_b, LIMIT).await.unwrap();
    b.wait_for(&token_a, LIMIT).await.unwrap();
    assert_eq!((known_peer(a, "b").unwrap().reconnects, known_peer(b, "a").unwrap().reconnects), (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_after_a_valid_hello_closes_only_that_connection_and_is_reported() {
    let (ca, a, b) = two_members().await;
    let identity = ca.issue("mallory").unwrap();
    let update = valid_update(&identity, &a).await;
    let mut notices = a.subscribe();
    let malformed = |error: &LinkError| matches!(error, LinkError::Protocol(PeerError::Malformed { .. }));
    let truncated = |error: &LinkError| {
        let reason = FrameError::Truncated;
        *error == LinkError::Protocol(PeerError::Malformed { reason })
    };
    let undecodable = |error: &LinkError| matches!(error, LinkError::Protocol(PeerError::Undecodable { .. }));
    let too_long =
        |error: &LinkError| *error == LinkError::FrameTooLong { len: 17_825_793, allowed: 17_825_792 };
    let second_hello =
        |error: &LinkError| *error == LinkError::Protocol(PeerError::Unexpected { frame: "hello" });
    // The update is the last one in its frame. This variant contains its length, so that more can follow.
    let (header, entry) = update.split_at(18);
    assert_eq!(header[0], 0x8b, "an addition, the last, of a new id");
    let valid = [&[0x89], &header[1..], &length(entry.len()), entry].concat();
    type Expected<'a> = &'a dyn Fn(&LinkError) -> bool;
    let cases: [(&str, Vec<u8>, Expected<'_>); 7] = [
        ("one byte over the limit", length(17_825_793), &too_long),
        ("a frame that lacks its end", framed(&update[..update.len() - 1]), &undecodable),
        ("a frame that goes on behind its end", framed(&[&update[..], &[0]].concat()), &undecodable),
        ("a frame of its first byte alone", framed(&update[..1]), &truncated),
        ("an unknown kind", framed(&[1, 200]), &malformed),
        ("a second hello", framed(&FrameSource::begin().1), &second_hello),
        ("a sound update with half of one after it", framed(&[&valid[..], &[3]].concat()), &truncated),
    ];
    for (what, bytes, expected) in cases {
        let (mut mallory, _) = connect_with_hello(&identity, a.local_addr()).await;
        mallory.send(&bytes).await;
        assert_closed(&mallory, what).await;
        let (name, _, error) = next_rejection(&mut notices).await;
        assert!(name == "mallory" && expected(&error), "{what}: {error:?}");
        assert_eq!(known_peer(&a, "mallory").unwrap().last_error, Some(error), "{what}");
        assert_eq!(has(&a, "an update of some length"), what.starts_with("a sound update"), "{what}");
    }
    let (mallory, _) = connect_with_hello(&identity, a.local_addr()).await;
    until("noise in a datagram after the hello", || {
        let _ = mallory.connection.send_datagram(vec![0x5a; 33].into());
        mallory.connection.close_reason().is_some()
    })
    .await;
    assert_closed(&mallory, "noise in a datagram after the hello").await;
    assert!(malformed(&next_rejection(&mut notices).await.2));
    assert_unharmed(&a, &b).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flipped_bit_closes_the_connection_or_yields_another_valid_update() {
    let (ca, a, b) = two_members().await;
    let identity = ca.issue("mallory").unwrap();
    let update = valid_update(&identity, &a).await;
    let mut notices = a.subscribe();
    let (mut flipped, mut refusals) = (0, 0);
    // Flips every bit of the first bytes, one of which contains the kind of the frame, and a sample of the
    // other bits.
    for bit in (0..32).chain((32..update.len() * 8).step_by(13)) {
        let (mut mallory, mut frame) = connect_with_hello(&identity, a.local_addr()).await;
        frame[bit / 8] ^= 1 << (bit % 8);
        mallory.send(&framed(&frame)).await;
        // These bytes end the connection, even if the node accepts the frame.
        let _ = mallory.send.write_all(&[0xff; 4]).await;
        assert_closed(&mallory, "a flipped bit").await;
        match next_rejection(&mut notices).await.2 {
            LinkError::Protocol(_) => refusals += 1,
            LinkError::FrameTooLong { .. } => {}
            other => panic!("bit {bit}: {other:?}"),
        }
        flipped += 1;
    }
    // One bit of the first byte turns the id of the writer into a short one that matches no id.
    assert!(refusals >= 7, "of {flipped} flipped bits {refusals} were noticed: the first ones always are");
    assert_unharmed(&a, &b).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_frames_close_only_their_connection() {
    let (ca, a, b) = two_members().await;
    let mallory = ca.issue("mallory").unwrap();
    let cases: Vec<(&str, Vec<u8>)> = vec![
        ("four gigabytes announced", vec![0xff; 4]),
        ("one byte over the limit", length(17_825_793)),
        ("a length that is longer than it has to be", vec![0x81, 0]),
        ("a length without end", vec![0x80; 5]),
        ("an empty frame", framed(&[])),
        ("another version", framed(&[9, 1, 2, 3])),
        ("noise", framed(&(0..200u8).map(|n| n.wrapping_mul(151)).collect::<Vec<_>>())),
        ("updates before hello", framed(&[&[0x83; 17][..], &[0]].concat())),
    ];
    for (what, bytes) in cases {
        let mut mallory = Member::dial(&mallory, a.local_addr()).await;
        mallory.send(&bytes).await;
        assert_closed(&mallory, what).await;
    }
    let token = add(&b, "unharmed");
    a.wait_for(&token, LIMIT).await.unwrap();
    assert!(has(&a, "unharmed"));
    until("only b is left", || peers(&a) == 1).await;
    assert_eq!(a.status().unwrap().engine.counters.applied, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_ends_mid_frame_is_rejected() {
    let (ca, a, _b) = two_members().await;
    let mut notices = a.subscribe();
    let mut mallory = Member::dial(&ca.issue("mallory").unwrap(), a.local_addr()).await;
    mallory.send(&framed(&[7; 100])[..50]).await;
    mallory.send.finish().unwrap();
    assert_closed(&mallory, "half a frame").await;
    assert_eq!(next_rejection(&mut notices).await.2, LinkError::StreamEnded);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_datagram_of_noise_before_hello_does_no_harm() {
    let (ca, a, b) = two_members().await;
    let received = || a.status().unwrap().engine.counters.datagrams_in;
    let before = received();
    let mallory = Member::dial(&ca.issue("mallory").unwrap(), a.local_addr()).await;
    // Datagrams may be lost, and `b` sends some too.
    until("the noise was taken", || {
        for len in [0usize, 1, 33, 900] {
            mallory.connection.send_datagram(vec![0xa5; len].into()).unwrap();
        }
        received() >= before + 20
    })
    .await;
    let token = add(&b, "unharmed");
    a.wait_for(&token, LIMIT).await.unwrap();
    assert!(mallory.connection.close_reason().is_none(), "what overtakes the hello is nobody's fault");
}

/// Valid frames without new data, as fast as the connection accepts them. On a real clock, a slow machine would take
/// fewer frames than the limit allows, and see no flood.
#[tokio::test(start_paused = true)]
async fn a_flooding_peer_is_throttled_and_then_temporarily_banned() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let (allowed, patience) = (1_000, Duration::from_millis(500));
    let mut config = Config::new("test");
    (config.max_chatter, config.chatter_patience) = (allowed, patience);
    let a = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap()).net(fast_net());
    let a = a.config(config).start().await.unwrap();
    let b = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    until("linked", || peers(&a) == 1 && peers(&b) == 1).await;

    let (identity, mut notices) = (ca.issue("mallory").unwrap(), a.subscribe());
    let (mut mallory, _) = connect_with_hello(&identity, a.local_addr()).await;
    let started_at = Instant::now();
    let requests = framed(&[1, 4, 7]).repeat(10_000);
    let flood = async { while mallory.send.write_all(&requests).await.is_ok() {} };
    tokio::time::timeout(LIMIT, flood).await.expect("it is never closed");
    let taken = a.status().unwrap().engine.counters.chatter_in;
    let seconds = started_at.elapsed().as_secs_f64();
    assert_closed(&mallory, "a flood").await;
    assert_eq!(
        next_rejection(&mut notices).await.2,
        LinkError::Protocol(PeerError::Flood { allowed, patience })
    );
    let max_frames = f64::from(allowed) * (seconds + 1.5);
    assert!((taken as f64) < max_frames, "{taken} frames were taken in {seconds} s");

    let endpoint = endpoint(client_tls(&identity));
    let again = endpoint.connect(a.local_addr(), "node.crdt").unwrap().await.unwrap();
    let (mut send, _receive) = again.open_bi().await.unwrap();
    send.write_all(&[1; 17]).await.unwrap();
    assert_rejected(&again, "it comes back at once").await;
    assert_eq!(a.status().unwrap().connections.made, 2);
    assert_unharmed(&a, &b).await;
}

/// Such a peer costs a flow-control window and a position in the log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn buffering_is_bounded_for_a_peer_that_never_reads() {
    let (ca, a, b) = two_members().await;
    let stalled = ca.issue("mallory").unwrap();
    let mut stalled = Member::dial(&stalled, a.local_addr()).await;
    // The hello of another node, so that updates flow.
    stalled.send(&framed(&FrameSource::begin().1)).await;
    until("the stalled peer is greeted", || peers(&a) == 2).await;
    assert_bounded_buffering(&a, &b).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn buffering_is_bounded_for_a_dead_peer_with_a_huge_receive_window() {
    let ca = Ca::generate("test").unwrap();
    let mut net = fast_net();
    net.idle_timeout = 3 * LIMIT;
    let a = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap()).net(net);
    let a = a.start().await.unwrap();
    let b = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    // Stopping this runtime simulates a crash: the peer sends no further acks and no close frame.
    let peer_runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let (identity, address) = (ca.issue("mallory").unwrap(), a.local_addr());
    let vanished = peer_runtime.spawn(async move {
        let mut vanished = Member::dial_from(large_window_endpoint(client_tls(&identity)), address).await;
        vanished.send(&framed(&FrameSource::begin().1)).await;
        vanished
    });
    let _vanished = vanished.await.unwrap();
    until("both are greeted", || peers(&a) == 2).await;
    peer_runtime.shutdown_background();
    assert_bounded_buffering(&a, &b).await;
}

/// Writes 9.6 MB on `a`, and asserts that `b` receives all of it while little is buffered for the peer `mallory`.
async fn assert_bounded_buffering(a: &Node<Set>, b: &Node<Set>) {
    let sent = || {
        let status = a.status().unwrap();
        let link = status.links.iter().find(|link| link.name == "mallory");
        link.map(|link| link.traffic).expect("it is linked as long as it answers on its connection")
    };
    let mut token = None;
    for n in 0..48 {
        token = Some(add(a, &format!("{n} {}", "x".repeat(200_000))));
    }
    b.wait_for(&token.unwrap(), LIMIT).await.unwrap();
    let waiting = || {
        let links = a.status().unwrap().links;
        links.iter().find(|link| link.name == "mallory").unwrap().waiting_bytes
    };
    until("the stream takes no more", || waiting() > 0).await;
    let frames = sent().frames_sent;
    // The bound covers the stream window, the send window and one batch, but not the 9.6 MB that `b` received.
    assert!(frames * 200_000 < 5 << 20, "{frames} frames were worked out for a peer that reads nothing");
    assert!(sent().bytes_sent < 2 << 20);
    assert!(waiting() <= 300_000, "{} bytes are more than one frame", waiting());
    assert_eq!(known_peer(a, "mallory").unwrap().lag_updates, Some(48));
}
