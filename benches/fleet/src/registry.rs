//! The service registry that each contender implements.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};

use crate::figures::Figures;
use crate::options::Options;

/// The time between two writes of the whole fleet.
pub(crate) const WRITE_PAUSE: Duration = Duration::from_millis(200);
/// The time after the last arrival in which late reports still count for the writes.
pub(crate) const AFTERMATH: Duration = Duration::from_secs(2);
/// The limit for each wait.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// The address of each service.
pub(crate) type Entries = BTreeMap<String, String>;

pub(crate) fn name(node: usize) -> String {
    format!("app-{node:04}")
}

pub(crate) fn key(node: usize, service: usize) -> String {
    format!("{}/svc{service}", name(node))
}

/// Later versions sort higher.
pub(crate) fn value(version: usize) -> String {
    format!("10.0.0.1:{version:06}")
}

/// The settings of a new node.
pub(crate) struct Start<'a> {
    pub(crate) name: String,
    pub(crate) listen: SocketAddr,
    pub(crate) seed: Option<SocketAddr>,
    pub(crate) entries: Entries,
    pub(crate) has_store: bool,
    pub(crate) options: &'a Options,
}

/// One node. Dropping it kills it: it sends no further packet.
pub(crate) trait Registry: Sized + Send {
    fn start(start: Start<'_>) -> Result<Self>;
    fn address(&self) -> SocketAddr;
    fn set(&self, key: &str, value: &str) -> Result<()>;
    /// Removes the entries of a node that leaves.
    fn deregister(&self, keys: &[String]) -> Result<()>;
    /// Ends the membership of a node. It fails while that node seems to run.
    fn retire(&self, name: &str) -> Result<()>;
    /// Stops in order, and returns the figures that count its failures.
    fn stop(self) -> Figures;
    /// Returns whether the node has received an entry with this key.
    fn has(&self, key: &str) -> Result<bool>;
    /// Returns the entries that a client would get.
    fn entries(&self) -> Result<Entries>;
    /// Reports each change from now on.
    fn observe(&self, arrivals: Arc<Mutex<Arrivals>>);
    /// Returns the number of connections, unless the protocol has none.
    fn links(&self) -> Result<Option<usize>> {
        Ok(None)
    }
    /// Returns the UDP payload since the start.
    fn bytes_sent(&self) -> Result<u64>;
    /// Returns the sizes that can grow with the history.
    fn sizes(&self) -> Result<Figures>;
}

/// Returns the runtime for one node, so that a kill can end all its tasks at once.
pub(crate) fn runtime() -> Result<Runtime> {
    Ok(Builder::new_multi_thread().worker_threads(1).enable_all().build()?)
}

/// The writes on their way to one node, and the delays of the earlier ones.
#[derive(Default)]
pub(crate) struct Arrivals {
    pub(crate) awaited: Vec<(String, String, Instant)>,
    pub(crate) delays: Vec<Duration>,
}

impl Arrivals {
    /// Ends the wait for each write whose key shows its value or a later one.
    pub(crate) fn note<'a>(&mut self, shown: impl Fn(&str) -> Option<&'a str>) {
        let arrived = self.awaited.extract_if(.., |(key, value, _)| shown(key) >= Some(value.as_str()));
        self.delays.extend(arrived.map(|(_, _, written)| written.elapsed()));
    }
}
