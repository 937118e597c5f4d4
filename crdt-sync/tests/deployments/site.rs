//! Runs one fixed scenario with nodes and then with hosts, with files as their stores.

use std::path::PathBuf;
use std::time::Duration;

#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::Node;
use crdt_sync::store::RedbStore;
use tempfile::TempDir;

use crate::model::App;
use crate::network::{Network, simulate};
use crate::pod::{address, identity, unseeded};
#[cfg(not(feature = "host"))]
use crate::stand_in::{AsHost, Host};

pub(crate) const MINUTE: Duration = Duration::from_secs(60);

pub(crate) struct Site {
    pub(crate) network: Network,
    pub(crate) has_hosts: bool,
    pub(crate) folder: TempDir,
}

pub(crate) struct Pod {
    pub(crate) host: Host,
    pub(crate) document: Node<App>,
}

pub(crate) fn for_nodes_and_hosts(history: impl AsyncFn(&Site)) {
    for has_hosts in [
        false,
        #[cfg(feature = "host")]
        true,
    ] {
        println!("hosts: {has_hosts}");
        simulate(1, async |network| {
            history(&Site { network, has_hosts, folder: TempDir::new().unwrap() }).await
        });
    }
}

impl Site {
    pub(crate) fn path(&self, number: u8) -> PathBuf {
        self.folder.path().join(format!("{number}.redb"))
    }

    pub(crate) async fn start(&self, number: u8, peers: &[u8]) -> Pod {
        #[cfg(feature = "host")]
        if self.has_hosts {
            let host = self.start_host(number, peers).await;
            return Pod { document: host.open_draft("app").await.unwrap(), host };
        }
        let node = unseeded(number).peers(peers.iter().copied().map(address));
        let document = node.store(RedbStore::open(self.path(number)).unwrap()).start().await.unwrap();
        Pod { host: document.host(), document }
    }

    #[cfg(feature = "host")]
    pub(crate) async fn start_host(&self, number: u8, peers: &[u8]) -> Host {
        let host = Host::builder().listen(address(number)).identity(identity(&format!("pod-{number}")));
        let host = host.peers(peers.iter().copied().map(address)).keep_all();
        host.store(RedbStore::open(self.path(number)).unwrap()).start().await.unwrap()
    }

    pub(crate) async fn stop(&self, pod: Pod) {
        pod.host.shutdown().await;
        self.network.simulation.unbind(pod.host.local_addr());
    }
}

impl Pod {
    pub(crate) fn add(&self, hits: u64) {
        self.document.update(|app| app.hits.add(hits)).unwrap();
    }

    pub(crate) async fn hits_when_ready(&self) -> u128 {
        self.host.wait_ready(MINUTE).await.unwrap();
        self.document.read(|app| app.hits.value()).unwrap()
    }

    /// Checks that the pod is not ready for some time, and returns the reasons.
    pub(crate) async fn obstacles(&self) -> String {
        self.host.wait_ready(MINUTE / 3).await.unwrap_err().to_string()
    }
}
