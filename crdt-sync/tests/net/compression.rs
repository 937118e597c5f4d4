//! Compressed frames between nodes.

use std::io::Write;

use crdt_sync::certs::Ca;
use crdt_sync::{LinkError, Node};
use flate2::Compression;
use flate2::write::DeflateEncoder;

use crate::net::raw::{ALPN, FrameSource, Member, client_tls, framed, length};
use crate::net::support::{LIMIT, Set, add, builder, fast_net, has, next_rejection, noise, until};

const ALPN_DEFLATE: &[u8] = b"crdt-sync/1+deflate";

/// Starts two nodes with these settings for compression. The second dials the first.
async fn pair(settings: [bool; 2]) -> [Node<Set>; 2] {
    let ca = Ca::generate("test").unwrap();
    let node = |name, compression| {
        let mut net = fast_net();
        net.compression = compression;
        builder(&ca, name).net(net)
    };
    let a = node("a", settings[0]).start().await.unwrap();
    let b = node("b", settings[1]).peers([a.local_addr()]).start().await.unwrap();
    [a, b]
}

#[cfg(feature = "host")]
async fn open(nodes: &[Node<Set>; 2], name: &str) -> [Node<Set>; 2] {
    [nodes[0].host().open(name).await.unwrap(), nodes[1].host().open(name).await.unwrap()]
}

fn bytes_sent(node: &Node<Set>) -> usize {
    node.status().unwrap().traffic.bytes_sent as usize
}

/// Returns a member that has offered only this protocol, and its frame that adds the element.
async fn member(ca: &Ca, node: &Node<Set>, alpn: &[u8], element: &str) -> (Member, Vec<u8>) {
    let mut tls = client_tls(&ca.issue("raw").unwrap());
    tls.alpn_protocols = vec![alpn.to_vec()];
    let mut member = Member::dial_with(tls, node.local_addr()).await;
    let (mut speech, hello) = FrameSource::begin();
    member.send(&framed(&hello)).await;
    member.receive.read_exact(&mut [0]).await.unwrap();
    let update = speech.update(&member.frame().await, element);
    (member, update)
}

fn deflate(plain: &[u8]) -> Vec<u8> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(plain).unwrap();
    encoder.finish().unwrap()
}

fn compressed(plain_len: usize, bytes: &[u8]) -> Vec<u8> {
    [vec![0], length(plain_len), framed(bytes)].concat()
}

#[tokio::test]
#[cfg(feature = "host")]
async fn long_frames_shrink_in_both_directions_unless_one_side_switches_that_off() {
    for settings in [[true, true], [true, false], [false, true]] {
        let roots = pair(settings).await;
        let named = open(&roots, "named").await;
        for (nodes, from) in [(&roots, 0), (&roots, 1), (&named, 0), (&named, 1)] {
            let element = format!("from {from}, ").repeat(50_000);
            let before = bytes_sent(&roots[from]);
            nodes[1 - from].wait_for(&add(&nodes[from], &element), LIMIT).await.unwrap();
            assert!(has(&nodes[1 - from], &element));
            let bytes = bytes_sent(&roots[from]) - before;
            let expected =
                if settings == [true, true] { 0..element.len() / 4 } else { element.len()..usize::MAX };
            assert!(expected.contains(&bytes), "{settings:?}: {bytes}");
        }
    }
}

#[tokio::test]
#[cfg(feature = "host")]
async fn compression_does_not_leak_content_shared_between_documents() {
    let roots = pair([true, true]).await;
    let mut documents = Vec::new();
    for at in 0..20 {
        let [here, there] = open(&roots, &format!("notes/{at}")).await;
        there.wait_for(&add(&here, "first"), LIMIT).await.unwrap();
        documents.push([here, there]);
    }
    let element = noise(0, 1_600) + &" ".repeat(1_600);
    let before = bytes_sent(&roots[0]);
    // No task runs between the writes, so they share batches.
    let tokens: Vec<_> = documents.iter().map(|[here, _]| add(here, &element)).collect();
    for ([_, there], token) in documents.iter().zip(&tokens) {
        there.wait_for(token, LIMIT).await.unwrap();
    }
    let bytes = (bytes_sent(&roots[0]) - before) / documents.len();
    assert!(bytes > 1_400, "{bytes} bytes cannot hold 1,600 times seven random bits");
}

#[tokio::test]
async fn a_compressed_frame_is_rejected_unless_compression_was_negotiated() {
    let ca = Ca::generate("test").unwrap();
    let node = builder(&ca, "a").start().await.unwrap();
    let mut notices = node.subscribe();
    let element = "x".repeat(1_100);
    let (mut old, update) = member(&ca, &node, ALPN, &element).await;
    old.send(&compressed(update.len(), &deflate(&update))).await;
    assert!(matches!(next_rejection(&mut notices).await.2, LinkError::Protocol(_)));
    assert!(!has(&node, &element));

    let (mut new, update) = member(&ca, &node, ALPN_DEFLATE, &element).await;
    new.send(&compressed(update.len(), &deflate(&update))).await;
    until("the update is applied", || has(&node, &element)).await;
}

#[tokio::test]
async fn a_compressed_frame_with_a_wrong_length_closes_its_link() {
    let ca = Ca::generate("test").unwrap();
    let node = builder(&ca, "a").start().await.unwrap();
    let mut notices = node.subscribe();
    let valid = deflate(&[7; 2_000]);
    let too_long = &LinkError::FrameTooLong { len: 17_825_793, allowed: 17_825_792 };
    let invalid = &LinkError::InvalidCompression;
    let cases = [
        ("over the limit, before any content", [vec![0], length(17_825_793)].concat(), too_long),
        ("no gain, before any content", [vec![0], length(2_000), length(2_000)].concat(), invalid),
        ("a short frame", compressed(1_023, &deflate(&[7; 1_023])), invalid),
        ("more than announced", compressed(1_999, &valid), invalid),
        ("less than announced", compressed(2_001, &valid), invalid),
        ("no end", compressed(2_000, &valid[..valid.len() - 1]), invalid),
        ("a byte after the end", compressed(2_000, &[&valid[..], &[0]].concat()), invalid),
        ("another format", compressed(2_000, &[0xff; 20]), invalid),
    ];
    for (what, bytes, expected) in cases {
        let (mut member, _) = member(&ca, &node, ALPN_DEFLATE, "unsent").await;
        member.send(&bytes).await;
        assert_eq!(&next_rejection(&mut notices).await.2, expected, "{what}");
        tokio::time::timeout(LIMIT, member.connection.closed()).await.expect(what);
    }
}
