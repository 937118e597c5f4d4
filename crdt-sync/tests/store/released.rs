//! The store that release 0.1.7 wrote, which `../proto/released/0.1.7/make.rs` describes. The modules have other releases.

mod expiring;
mod nodes;
mod readiness;

use std::fs::File;
use std::net::UdpSocket;
use std::time::Duration;

use crdt_core::{GCounter, OrMap};
use crdt_sync::certs::Ca;
use crdt_sync::proto::{Blocker, Config, Engine, GoneForGood, Now, PeerError, PeerId};
use crdt_sync::store::{RedbStore, Store};
use crdt_sync::{NetConfig, Node, Reason};
use flate2::read::GzDecoder;
use tempfile::TempDir;

type Counts = OrMap<String, GCounter>;

const STORE: &[u8] = include_bytes!("../proto/released/0.1.7/lima.redb.gz");

fn unpack(folder: &TempDir) -> RedbStore {
    let path = folder.path().join("lima.redb");
    std::io::copy(&mut GzDecoder::new(STORE), &mut File::create(&path).unwrap()).unwrap();
    RedbStore::open(path).unwrap()
}

#[test]
fn a_roster_of_0_1_7_keeps_its_archived_members() {
    let folder = TempDir::new().unwrap();
    let mut store = unpack(&folder);
    let now = Now::default();
    let mut config = Config::new("released");
    config.name = "lima".to_owned();
    // Without its marker row, a roster of exactly this size would count as truncated.
    config.max_members = 302;
    let mut lima = Engine::<Counts>::recover(config, [9; 32], now, &store.load().unwrap()).unwrap();
    lima.recall(&store.members().unwrap()).unwrap();

    assert_eq!(lima.status().blockers, [Blocker::Away { name: "tokyo".to_owned() }]);
    lima.connected(PeerId(0), "pod-0", now);
    assert_eq!(lima.poll_refused(), Some((PeerId(0), PeerError::Retired { name: "pod-0".to_owned() })));
    for number in 1..=300 {
        let is_known = lima.retire(&format!("pod-{number}"), GoneForGood, now).is_ok();
        assert_eq!(is_known, number < 300, "pod-{number}");
    }
}

#[tokio::test]
async fn an_unfinished_join_of_0_1_7_still_awaits_its_updates() {
    let folder = TempDir::new().unwrap();
    let silent_peer = UdpSocket::bind("127.0.0.1:0").unwrap();
    let mut net = NetConfig::default();
    // Another program may have the stored address of Tokyo by now.
    net.dial_members = false;
    net.handshake_timeout = Duration::from_millis(100);
    let builder = Node::<Counts>::builder()
        .listen(([127, 0, 0, 1], 0).into())
        .identity(Ca::generate("released").unwrap().issue("lima").unwrap())
        .peers([silent_peer.local_addr().unwrap()]);
    let lima = builder.net(net).store(unpack(&folder)).start().await.unwrap();

    // Without the awaited updates, the node would proceed alone after its first dial.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(lima.readiness().reasons.contains(&Reason::Joining));
    lima.shutdown().await;
}
