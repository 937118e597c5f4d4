//! The readiness marks that release 0.2.0 stored. `readiness/make.rs` describes the files.

use std::net::UdpSocket;
use std::time::Duration;

use crdt_core::GCounter;
#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::certs::Ca;
use crdt_sync::store::{RedbStore, Store};
use crdt_sync::{NetConfig, Node, Reason};
use tempfile::TempDir;
use tokio::time::sleep;

use super::nodes::unpack;

const LIMIT: Duration = Duration::from_secs(60);
/// A member that needs no response would be ready after its first dial, which takes a tenth of this time.
const SEVERAL_DIALS: Duration = Duration::from_secs(1);

/// A machine whose only listed peer never responds.
struct Machine {
    folder: TempDir,
    silent_peer: UdpSocket,
    ca: Ca,
    net: NetConfig,
}

impl Machine {
    fn new() -> Self {
        let mut net = NetConfig::default();
        net.handshake_timeout = SEVERAL_DIALS / 10;
        Self {
            folder: TempDir::new().unwrap(),
            silent_peer: UdpSocket::bind("127.0.0.1:0").unwrap(),
            ca: Ca::generate("released").unwrap(),
            net,
        }
    }

    fn copy(&self, name: &str) -> RedbStore {
        RedbStore::open(unpack("readiness", name, &self.folder)).unwrap()
    }

    /// A confirmation belongs to one file, so an unpacked store needs a new one to count as the original.
    fn original(&self, name: &str) -> RedbStore {
        let mut store = self.copy(name);
        store.confirm().unwrap();
        store
    }

    async fn start_node(&self, store: RedbStore) -> Node<GCounter> {
        let node = Node::builder().listen(([127, 0, 0, 1], 0).into()).net(self.net.clone());
        let node = node.identity(self.ca.issue("oslo").unwrap()).peers(self.silent_peer.local_addr());
        node.store(store).start().await.unwrap()
    }

    #[cfg(feature = "host")]
    async fn start_host(&self, store: RedbStore) -> Host {
        let host = Host::builder().listen(([127, 0, 0, 1], 0).into()).net(self.net.clone());
        let host = host.identity(self.ca.issue("oslo").unwrap()).peers(self.silent_peer.local_addr());
        host.store(store).keep_all().start().await.unwrap()
    }
}

#[tokio::test]
async fn a_waiting_node_keeps_waiting_although_it_has_data() {
    let machine = Machine::new();
    let node = machine.start_node(machine.copy("waiting-node.redb")).await;
    assert_eq!(node.read(|count| count.value()), Ok(7));
    sleep(SEVERAL_DIALS).await;
    assert!(node.readiness().reasons.contains(&Reason::Joining));
    node.shutdown().await;
}

#[tokio::test]
#[cfg(feature = "host")]
async fn a_waiting_host_keeps_waiting_although_it_has_data() {
    let machine = Machine::new();
    let host = machine.start_host(machine.copy("waiting-host.redb")).await;
    let count = host.open_draft::<GCounter>("count").await.unwrap();
    assert_eq!(count.read(|count| count.value()), Ok(7));
    sleep(SEVERAL_DIALS).await;
    assert!(host.readiness().reasons.contains(&Reason::Joining));
    host.shutdown().await;
}

#[tokio::test]
async fn a_ready_node_is_ready_again_although_it_is_empty() {
    let machine = Machine::new();
    let node = machine.start_node(machine.original("ready-node.redb")).await;
    assert_eq!(node.wait_ready(LIMIT).await, Ok(()));
    node.shutdown().await;
}

#[tokio::test]
#[cfg(feature = "host")]
async fn a_complete_host_is_ready_again_although_it_is_empty() {
    let machine = Machine::new();
    let host = machine.start_host(machine.original("complete-host.redb")).await;
    assert_eq!(host.wait_ready(LIMIT).await, Ok(()));
    host.shutdown().await;
}

#[tokio::test]
#[cfg(feature = "host")]
async fn the_copy_of_a_complete_host_waits_for_its_peer() {
    let machine = Machine::new();
    let host = machine.start_host(machine.copy("complete-host.redb")).await;
    sleep(SEVERAL_DIALS).await;
    assert!(host.readiness().reasons.contains(&Reason::Joining));
    host.shutdown().await;
}
