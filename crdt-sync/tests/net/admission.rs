//! Admission control: limits on the concurrency and the rate of incoming handshakes.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crdt_sync::certs::Ca;
use crdt_sync::status::Connections;
use crdt_sync::{Identity, Node};
use quinn::{Connection, ConnectionError};
use tokio::time::Instant;

use crate::net::proxy::Proxy;
use crate::net::raw;
use crate::net::support::{LIMIT, Set, add, fast_net, loopback, pace, peers, start, until};

/// Connects a member that completes the TLS handshake and then stalls, so it occupies a handshake slot.
async fn connect_and_stall(ca: &Ca, a: &Node<Set>) -> Result<(quinn::Endpoint, Connection), ConnectionError> {
    let endpoint = raw::endpoint(raw::client_tls(&ca.issue("stuck").unwrap()));
    let connection = endpoint.connect(a.local_addr(), "node.crdt").unwrap().await?;
    Ok((endpoint, connection))
}

async fn start_with_handshake_limit(ca: &Ca, handshakes_per_ip: usize) -> Node<Set> {
    let mut net = fast_net();
    net.handshakes_per_ip = handshakes_per_ip;
    net.handshake_timeout = Duration::from_secs(60);
    let a = Node::builder().listen(loopback()).identity(ca.issue("a").unwrap()).net(net);
    a.start().await.unwrap()
}

fn counts(node: &Node<Set>) -> Connections {
    node.status().unwrap().connections
}

#[tokio::test(start_paused = true)]
async fn under_load_an_address_is_validated_and_then_rejected_before_the_handshake() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = start_with_handshake_limit(&ca, 2).await;
    let linked = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    until("linked", || peers(&a) == 1).await;
    assert_eq!((counts(&a).incoming, counts(&a).asked_for_proof), (1, 0), "no load, no round trip");

    let first = connect_and_stall(&ca, &a).await.unwrap();
    assert_eq!((counts(&a).incoming, counts(&a).asked_for_proof), (2, 0));
    let second = connect_and_stall(&ca, &a).await.unwrap();
    assert_eq!((counts(&a).incoming, counts(&a).asked_for_proof), (3, 1), "it came back with the proof");
    let refused = connect_and_stall(&ca, &a).await.expect_err("both places are taken");
    let ConnectionError::ConnectionClosed(close) = &refused else { panic!("{refused}") };
    assert_eq!(close.error_code, quinn::TransportErrorCode::CONNECTION_REFUSED);
    assert_eq!((counts(&a).incoming, counts(&a).asked_for_proof, counts(&a).turned_away), (3, 2, 1));

    // Linked peers are not affected, and a free slot is used again.
    let token = add(&linked, "meanwhile");
    a.wait_for(&token, LIMIT).await.unwrap();
    let late = start(ca.issue("late").unwrap(), loopback(), &[a.local_addr()]).await;
    until("it is turned away", || counts(&a).turned_away >= 2).await;
    assert_eq!(peers(&late), 0);
    drop((first, second));
    until("it is in", || peers(&late) == 1).await;
}

#[tokio::test(start_paused = true)]
async fn many_nodes_behind_one_address_connect_despite_the_handshake_limit() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = start_with_handshake_limit(&ca, 2).await;
    let mut nodes = Vec::new();
    for n in 0..16 {
        nodes.push(start(ca.issue(&format!("n{n}")).unwrap(), loopback(), &[a.local_addr()]).await);
    }
    until("all are in", || peers(&a) == 16).await;
    let token = add(&nodes[0], "x");
    for node in &nodes {
        node.wait_for(&token, LIMIT).await.unwrap();
    }
    assert_eq!(counts(&a).made, 16, "each needed one connection");
}

fn expired_identity(ca: &Ca, name: &str) -> Identity {
    let past = SystemTime::now() - Duration::from_secs(30 * 24 * 3600);
    ca.issue_for(name, past, Duration::from_secs(24 * 3600)).unwrap()
}

/// The certificates of a whole fleet expire, and all nodes redial without backoff. This has caused real outages.
#[tokio::test(start_paused = true)]
async fn a_reconnect_storm_with_expired_certificates_is_rate_limited() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = Node::builder().listen(loopback()).identity(ca.issue("a").unwrap()).net(fast_net());
    let a = a.start().await.unwrap();
    let linked = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    until("linked", || peers(&a) == 1).await;
    let proxy = Proxy::start(a.local_addr(), 1).await;
    let endpoint = raw::endpoint(raw::client_tls(&expired_identity(&ca, "x")));
    for _ in 0..100 {
        let (endpoint, address) = (endpoint.clone(), proxy.address);
        tokio::spawn(async move {
            while let Ok(dialling) = endpoint.connect(address, "node.crdt") {
                if let Ok(connection) = dialling.await {
                    connection.closed().await;
                }
            }
        });
    }
    let started_at = Instant::now();
    tokio::time::sleep(Duration::from_secs(2)).await;
    let (counts, [there, back]) = (counts(&a), proxy.bytes_seen());
    let rounds = started_at.elapsed().as_secs() + 1;
    assert!((8..=1 + 16 * rounds).contains(&counts.incoming), "handshakes: {counts:?}");
    // A client that gets no response retransmits its packet after a second.
    assert!(counts.turned_away <= 200 * rounds, "{counts:?}");
    assert!(there <= 400_000 * rounds && back <= 60_000 * rounds, "{there} and {back} bytes");
    let token = add(&linked, "meanwhile");
    a.wait_for(&token, LIMIT).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn dials_back_off_if_the_peer_has_an_expired_certificate() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let server = raw::server(&expired_identity(&ca, "x"), Arc::default(), raw::ALPN);
    let proxy = Proxy::start(server.local_addr().unwrap(), 1).await;
    let a = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap());
    let a = a.peers([proxy.address]).start().await.unwrap();
    let dialled = async {
        while let Some(incoming) = server.accept().await {
            drop(incoming.await)
        }
    };
    let _ = tokio::time::timeout(Duration::from_millis(1_500), dialled).await;
    let (counts, [there, back]) = (counts(&a), proxy.bytes_seen());
    // The backoff is 0.1 s, 0.2 s and so on, with 50% jitter.
    assert!((2..=6).contains(&counts.dialled), "{counts:?}");
    // A post-quantum ClientHello needs a second packet.
    let max_bytes_per_dial = 4_000 + if cfg!(feature = "aws-lc-rs") { 1_200 } else { 0 };
    assert!(there + back <= max_bytes_per_dial * counts.dialled, "{there} and {back} bytes");
}
