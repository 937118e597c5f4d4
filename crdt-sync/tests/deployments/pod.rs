//! Starts one real node or host.

use std::net::SocketAddr;
use std::time::Duration;

#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::{Builder, Identity, Node, Replicated};
use tokio::time::{Instant, sleep};

use crate::disk::{Disk, try_open};
use crate::model::App;

pub(crate) const EVICT_AFTER: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Program {
    Node { reuses_ids: bool, evicts: bool },
    Host,
}

/// The settings of one incarnation.
#[derive(Clone)]
pub(crate) struct Spec {
    pub(crate) program: Program,
    pub(crate) few_links: bool,
    pub(crate) name: String,
    pub(crate) address: SocketAddr,
    pub(crate) peer: Option<String>,
    pub(crate) disk: Option<Disk>,
}

impl Spec {
    pub(crate) async fn start(self) -> Node<App> {
        let store = self.disk.as_ref().map(|disk| try_open(disk).unwrap());
        let Program::Node { reuses_ids, evicts } = self.program else {
            #[cfg(feature = "host")]
            {
                let mut host = Host::builder().listen(self.address).identity(identity(&self.name)).keep_all();
                if self.few_links {
                    host = host.few_links();
                }
                if let Some(store) = store {
                    host = host.store(store);
                }
                return host.peers(self.peer).start().await.unwrap().open_draft("app").await.unwrap();
            }
            #[cfg(not(feature = "host"))]
            unreachable!("hosts need the feature");
        };
        let mut node = Node::builder().listen(self.address).identity(identity(&self.name));
        if self.few_links {
            node = node.few_links();
        }
        if reuses_ids {
            node = node.reuse_replica_ids();
        }
        if evicts {
            node = node.evict_after(EVICT_AFTER);
        }
        if let Some(store) = store {
            node = node.store(store);
        }
        node.peers(self.peer).start().await.unwrap()
    }
}

pub(crate) fn identity(name: &str) -> Identity {
    Identity::from_secret("shop", name, &"5e".repeat(32)).unwrap()
}

/// Returns an address of the simulated network.
pub(crate) fn address(number: u8) -> SocketAddr {
    SocketAddr::from(([127, 0, 1, number], 4433))
}

/// Returns the default settings for a pod of a fixed scenario. All pods except the first have that one as their seed.
pub(crate) fn builder<T: Replicated>(number: u8) -> Builder<T> {
    unseeded(number).peers((number > 0).then(|| address(0)))
}

pub(crate) fn unseeded<T: Replicated>(number: u8) -> Builder<T> {
    Node::builder().listen(address(number)).identity(identity(&format!("pod-{number}")))
}

pub(crate) async fn pass(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

pub(crate) async fn until_ready(node: &Node<App>) {
    let started = Instant::now();
    while !node.readiness().is_ready() {
        assert!(started.elapsed() < Duration::from_secs(60), "{:?}", node.readiness());
        sleep(Duration::from_millis(10)).await;
    }
}
