//! Three nodes on separate hosts. All of them write.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crdt_examples::faults::writer::{Cluster, Place, RANGE, Said, View};

use super::scenarios::Scenario;
use super::topology::{Network, address};

pub(crate) const TOKYO: usize = 0;
pub(crate) const OSAKA: usize = 1;
/// The node at the other end of the inter-site link.
pub(crate) const LONDON: usize = 2;
const NAMES: [&str; 3] = ["tokyo", "osaka", "london"];
const ALL: [usize; 3] = [TOKYO, OSAKA, LONDON];

/// The port on which every node listens, on all addresses of its host.
const PORT: u16 = 4400;
/// The interval between two writes of a node.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);
/// The time limit for an expected effect. On an idle machine it takes a second or two.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// The time in which a forbidden effect must not appear.
const OBSERVATION_WINDOW: Duration = Duration::from_millis(500);

/// Three nodes, their hosts and their stores.
pub(crate) struct Testbed {
    pub(crate) cluster: Cluster,
    pub(crate) network: Network,
    pub(crate) dir: PathBuf,
    ballast: usize,
}

impl Testbed {
    /// Starts all nodes and waits until they are linked.
    pub(crate) fn set_up(number: usize, scenario: &Scenario) -> Result<Self, String> {
        let name = format!("crdt-network-test-{}-{}", std::process::id(), scenario.name);
        let dir = std::env::temp_dir().join(name);
        fs::create_dir_all(&dir).map_err(|error| format!("cannot make {}: {error}", dir.display()))?;
        let cluster = Cluster::new(&NAMES)?;
        let network = Network::new(number, NAMES.len())?;
        let mut testbed = Self { cluster, network, dir, ballast: scenario.ballast };
        for node in ALL {
            testbed.start(node)?;
        }
        testbed.await_recovery()?;
        Ok(testbed)
    }

    /// Starts a node on its host with its store.
    pub(crate) fn start(&mut self, node: usize) -> Result<(), String> {
        let listen = SocketAddr::from((Ipv4Addr::UNSPECIFIED, PORT));
        let others = ALL.iter().filter(|other| **other != node);
        let peers = others.map(|other| SocketAddr::from((address(*other), PORT))).collect();
        let data = self.dir.join(format!("{}.redb", NAMES[node]));
        let place =
            Place { listen, peers, data, has_journal: false, pause: WRITE_INTERVAL, ballast: self.ballast };
        self.cluster.start(node, place, &self.network.host(node).command_prefix())
    }

    /// Waits until each node is linked to both others and has stored all updates that must be everywhere.
    /// Returns the time that it took.
    pub(crate) fn await_recovery(&mut self) -> Result<Duration, String> {
        let started_at = Instant::now();
        for node in ALL {
            self.wait_until(node, "linked to both others", |view| view.links == 2)?;
        }
        self.cluster.listen()?;
        let required = self.cluster.record().owed();
        self.cluster.hold(&ALL, &required, TIMEOUT)?;
        Ok(started_at.elapsed())
    }

    /// Waits until the state of a node satisfies `condition`.
    pub(crate) fn wait_until(
        &mut self,
        node: usize,
        what: &str,
        condition: impl Fn(&View) -> bool,
    ) -> Result<(), String> {
        let started_at = Instant::now();
        while !condition(&self.cluster.view(node)?) {
            if started_at.elapsed() > TIMEOUT {
                return Err(format!("{} is not {what} after {TIMEOUT:?}", NAMES[node]));
            }
            sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    /// Checks that new writes of one node reach the other.
    pub(crate) fn check_replicates(&mut self, from: usize, to: usize) -> Result<(), String> {
        if self.is_shown(from, to, TIMEOUT)? {
            Ok(())
        } else {
            Err(format!("nothing of {} gets to {}", NAMES[from], NAMES[to]))
        }
    }

    /// Checks that new writes of one node do not reach the other, which proves that the fault is in effect.
    pub(crate) fn check_partitioned(&mut self, from: usize, to: usize) -> Result<(), String> {
        if self.is_shown(from, to, OBSERVATION_WINDOW)? {
            Err(format!("what {} writes gets to {} all the same", NAMES[from], NAMES[to]))
        } else {
            Ok(())
        }
    }

    /// Returns whether `to` shows a new write of `from` within this time.
    fn is_shown(&mut self, from: usize, to: usize, limit: Duration) -> Result<bool, String> {
        let next = self.next_element(from)?;
        let later = next..(next / RANGE + 1) * RANGE;
        let started_at = Instant::now();
        loop {
            if self.cluster.view(to)?.elements.range(later.clone()).next().is_some() {
                return Ok(true);
            }
            if started_at.elapsed() > limit {
                return Ok(false);
            }
            sleep(Duration::from_millis(20));
        }
    }

    /// Returns the first element that a node writes after its messages so far.
    fn next_element(&mut self, node: usize) -> Result<u64, String> {
        // Meanwhile, older writes reach the record.
        sleep(Duration::from_millis(100));
        self.cluster.listen()?;
        loop {
            if let Said::Wrote(update) = self.cluster.next(node)? {
                return Ok(update.added);
            }
        }
    }

    /// Returns the number of connections of all nodes since their start.
    pub(crate) fn connections_made(&mut self) -> Result<u64, String> {
        let mut made = 0;
        for node in ALL {
            made += self.cluster.view(node)?.made;
        }
        Ok(made)
    }

    /// Deletes the stores.
    pub(crate) fn tear_down(self) -> Result<(), String> {
        fs::remove_dir_all(&self.dir).map_err(|error| format!("{}: {error}", self.dir.display()))
    }
}
