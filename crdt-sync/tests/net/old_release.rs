//! Peers of a release that is too old, with the hello that release 0.1.6 sent. Up to 0.1.9, it has the same versions.

use std::time::Duration;

use crdt_core::Json;
use crdt_sync::LinkError;
use crdt_sync::certs::Ca;
use crdt_sync::pipe::PipeError;
use crdt_sync::proto::{Config, Engine, Now, PeerError, PeerId};
use crdt_sync::store::{FaultyStore, Store};
use quinn::ConnectionError;
use tokio::time::{sleep, timeout};

use crate::net::documents::{builder, host};
use crate::net::raw::{Member, framed};
use crate::net::support::{LIMIT, until};

const UPGRADE_STEP: &str = "upgrade each node and page to 0.2.0 first";
const TOO_OLD: PeerError = PeerError::Version { ours: (2, 2), theirs: (1, 1) };

/// Returns the hello of the node `tokyo` in the cluster `released`.
fn hello_of_0_1_6() -> Vec<u8> {
    let file = include_bytes!("../proto/released/0.1.6/start.msgpack");
    let frames: Vec<(u64, Vec<u8>)> = rmp_serde::from_slice(file).unwrap();
    frames.into_iter().next().unwrap().1
}

/// Returns whether the stored roster, and the stored members of the host, have this name.
fn stored_entries(disk: &FaultyStore, name: &str) -> [bool; 2] {
    let roster = disk.clone().members().unwrap();
    let rows = disk.clone().tombstones().unwrap().unwrap();
    let record: Vec<u8> = rows.into_iter().flat_map(|(_, bytes)| bytes).collect();
    [roster, record].map(|bytes| bytes.windows(name.len()).any(|window| window == name.as_bytes()))
}

#[test]
fn an_engine_rejects_0_1_6_with_a_text_that_a_page_can_display() {
    let mut config = Config::new("released");
    config.name = "lima".to_owned();
    let now = Now::default();
    let mut lima = Engine::<Json>::new(config, [2; 32], now).unwrap();
    lima.connected(PeerId(0), "tokyo", now);

    assert_eq!(lima.handle_frame(PeerId(0), &hello_of_0_1_6(), now), Err(TOO_OLD));
    assert!(lima.members().iter().all(|member| member.name == "lima"));

    let close_reason = PipeError::Refused(TOO_OLD).to_string();
    assert!(close_reason.ends_with(UPGRADE_STEP) && close_reason.len() <= 123, "{close_reason}");
}

#[test]
fn the_rejection_of_a_later_version_names_no_release() {
    let text = PipeError::Refused(PeerError::Version { ours: (2, 2), theirs: (3, 4) }).to_string();
    assert!(text.ends_with("2 to 2 here, 3 to 4 at the peer; upgrade the older node"), "{text}");
    assert!(text.len() <= 123, "{text}");
}

/// Release 0.2.0 accepts the versions 1 to 2, and requires these features of a member.
#[test]
fn the_hello_of_a_member_passes_the_checks_of_0_2_0() {
    const REQUIRED: u64 = 2 | 16 | 32 | 1 << 24 | 1 << 25;
    let now = Now::default();
    let mut lima = Engine::<Json>::new(Config::new("released"), [2; 32], now).unwrap();
    lima.connected(PeerId(0), "tokyo", now);
    let hello = lima.poll_transmit(PeerId(0), 16 << 10, now).unwrap();

    assert!(matches!(hello[..], [..=2, 1, 2..=u8::MAX, ..]), "{hello:?}");
    // The features start at byte 3, with seven bits in each byte.
    let features = hello[3..7].iter().rev().fold(0, |bits, byte| bits << 7 | u64::from(byte & 0x7f));
    assert_eq!(features & REQUIRED, REQUIRED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_of_0_1_6_is_rejected_and_leaves_no_member_entry() {
    let ca = Ca::generate("released").unwrap();
    let disk = FaultyStore::default();
    let lima = builder(&ca, "lima", &[]).keep_all().store(disk.clone()).start().await.unwrap();
    let mut old = Member::dial(&ca.issue("tokyo").unwrap(), lima.local_addr()).await;

    // The stream of named documents overtakes the hello. It announces a server that can delete, and lists it.
    let (mut named, _responses) = old.connection.open_bi().await.unwrap();
    let announcement = [&b"\x09takes tombstones"[..], &[0; 16]].concat();
    for frame in [&b"\x01\x01\x01"[..], &announcement, b"\x0c\x05tokyo"] {
        named.write_all(&framed(frame)).await.unwrap();
    }
    sleep(Duration::from_millis(100)).await;
    old.send(&framed(&hello_of_0_1_6())).await;

    let closed = timeout(LIMIT, old.connection.closed()).await.unwrap();
    let ConnectionError::ApplicationClosed(close) = closed else { panic!("{closed:?}") };
    assert!(close.reason.ends_with(UPGRADE_STEP.as_bytes()), "{close:?}");
    let errors: Vec<_> = lima.status().peers.into_iter().filter_map(|peer| peer.last_error).collect();
    assert_eq!(errors, [LinkError::Protocol(TOO_OLD)]);

    // A later member proves that the store is up to date.
    let _oslo = host(&ca, "oslo", &[&lima]).await;
    until("the store lists a current host", || stored_entries(&disk, "oslo") == [true; 2]).await;
    assert_eq!(stored_entries(&disk, "tokyo"), [false; 2]);
    assert!(lima.members().iter().all(|member| member.name != "tokyo"));
    until("it holds up no deletion", || lima.check_deletion().is_ok()).await;
}
