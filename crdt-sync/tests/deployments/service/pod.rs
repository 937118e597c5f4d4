//! One pod, and the process that runs in it.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::{Identity, Node};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::readiness::Probe;
use super::settings::{Program, Settings};
use crate::disk::{Disk, try_open};
use crate::model::{App, WriteIds, journal};
use crate::pod::EVICT_AFTER;
#[cfg(not(feature = "host"))]
use crate::stand_in::{AsHost, Host};

pub(super) struct Pod {
    pub(super) name: String,
    pub(super) address: SocketAddr,
    pub(super) disk: Option<Disk>,
    pub(super) revision: u32,
    pub(super) secrets: Secrets,
    pub(super) phase: Phase,
    pub(super) fate: Fate,
    /// The writes that the pod may have while it has no readable document: those on its disk, and those of stopped peers.
    pub(super) may_hold: WriteIds,
    /// When the pod was first ready with its disk.
    pub(super) ready_at: Option<Instant>,
}

pub(super) enum Phase {
    /// The process starts at this time. DNS does not list the pod yet.
    Pending {
        until: Instant,
    },
    /// The process restarts at this time. DNS still lists the pod.
    Crashed {
        until: Instant,
    },
    Joining(Join),
    Serving(Node<App>),
    /// The process has announced its stop, and still accepts writes.
    Announced {
        node: Node<App>,
        until: Instant,
    },
    Draining(Drain),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Stay,
    /// The pod shuts down, and returns after this pause with its name and its disk.
    Restart(Duration),
    Delete,
}

pub(super) struct Join {
    /// Returns the document, and its writes at the moment of readiness.
    pub(super) task: JoinHandle<(Node<App>, WriteIds)>,
    /// Empty until `start` has returned.
    pub(super) host: Arc<OnceLock<Host>>,
    pub(super) probe: Probe,
}

pub(super) struct Drain {
    /// Returns the result of `shutdown`.
    pub(super) task: JoinHandle<bool>,
    /// `None` if the pod was never ready.
    pub(super) node: Option<Node<App>>,
    pub(super) started_at: Instant,
    /// The peers to which the pod had a healthy link at that time.
    pub(super) peers: Vec<String>,
}

/// The cluster secrets of a pod. Each number stands for one secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Secrets {
    pub(super) own: u8,
    pub(super) also_trusted: Option<u8>,
}

/// The configuration of one process.
pub(super) struct Process {
    pub(super) settings: Settings,
    pub(super) identity: Identity,
    pub(super) address: SocketAddr,
    pub(super) peers: Vec<String>,
    pub(super) disk: Option<Disk>,
    pub(super) must_join: bool,
}

impl Pod {
    /// Returns the document, if the pod accepts writes.
    pub(super) fn node(&self) -> Option<&Node<App>> {
        match &self.phase {
            Phase::Serving(node) | Phase::Announced { node, .. } => Some(node),
            _ => None,
        }
    }

    /// Returns the writes that the pod has, or may have.
    pub(super) fn writes(&self) -> WriteIds {
        match &self.phase {
            Phase::Draining(Drain { node: Some(node), .. }) => journal(node),
            _ => self.node().map_or_else(|| self.may_hold.clone(), journal),
        }
    }

    /// Ends the process without a shutdown.
    pub(super) fn abort(&self) {
        let host = match &self.phase {
            Phase::Joining(join) => {
                join.task.abort();
                join.host.get().cloned()
            }
            _ => self.node().map(Node::host),
        };
        if let Some(host) = host {
            host.abort();
        }
    }

    pub(super) fn is_running(&self) -> bool {
        !matches!(self.phase, Phase::Pending { .. } | Phase::Crashed { .. })
    }

    /// Returns whether the pod is ready, and is not about to stop.
    pub(super) fn is_available(&self) -> bool {
        self.fate == Fate::Stay && matches!(self.phase, Phase::Serving(_))
    }

    /// Returns `false` for a joining pod that has never learned of this member, and so has none of its last writes.
    pub(super) fn may_have_met(&self, name: &str) -> bool {
        let Phase::Joining(join) = &self.phase else { return true };
        join.host.get().is_some_and(|host| host.members().iter().any(|member| member.name == name))
    }

    pub(super) fn is_linked_to(&self, peer: &Self) -> bool {
        self.node().is_some_and(|node| node.host().status().links.iter().any(|link| link.name == peer.name))
    }
}

impl Secrets {
    pub(super) fn only(own: u8) -> Self {
        Self { own, also_trusted: None }
    }

    pub(super) fn identity(self, name: &str) -> Identity {
        let digits = |secret: u8| format!("{secret:02x}").repeat(32);
        let identity = Identity::from_secret("shop", name, &digits(self.own)).unwrap();
        match self.also_trusted {
            Some(secret) => identity.also_trust_secret(&digits(secret)).unwrap(),
            None => identity,
        }
    }

    pub(super) fn can_link(self, other: Self) -> bool {
        self.trusts(other.own) && other.trusts(self.own)
    }

    fn trusts(self, secret: u8) -> bool {
        self.own == secret || self.also_trusted == Some(secret)
    }
}

impl Process {
    /// Starts the node or host, passes it to `started`, and waits until it is ready.
    pub(super) async fn join(self, started: &OnceLock<Host>) -> Node<App> {
        let Program::Node { evicts } = self.settings.program else {
            #[cfg(feature = "host")]
            {
                let host = self.start_host().await;
                started.get_or_init(|| host.clone());
                host.wait_ready(Duration::MAX).await.unwrap();
                return host.open_draft("app").await.unwrap();
            }
            #[cfg(not(feature = "host"))]
            unreachable!("hosts need the feature");
        };
        let node = self.start_node(evicts).await;
        started.get_or_init(|| node.host());
        node.wait_ready(Duration::MAX).await.unwrap();
        node
    }

    async fn start_node(self, evicts: bool) -> Node<App> {
        let mut node = Node::builder().listen(self.address).identity(self.identity).peers(self.peers);
        if self.must_join {
            node = node.must_join();
        }
        if self.settings.few_links {
            node = node.few_links();
        }
        if let Some(disk) = &self.disk {
            node = node.store(try_open(disk).unwrap());
        }
        if evicts {
            node = node.evict_after(EVICT_AFTER);
        }
        node.start().await.unwrap()
    }

    #[cfg(feature = "host")]
    async fn start_host(self) -> Host {
        let mut host = Host::builder().listen(self.address).identity(self.identity).peers(self.peers);
        if self.must_join {
            host = host.must_join();
        }
        if self.settings.few_links {
            host = host.few_links();
        }
        if let Some(disk) = &self.disk {
            host = host.store(try_open(disk).unwrap());
        }
        host.keep_all().start().await.unwrap()
    }
}
