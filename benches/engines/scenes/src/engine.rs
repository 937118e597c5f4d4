//! The operations that the scenes need from a node of any engine.

use std::path::Path;

use anyhow::Result;

use crate::workload::{Content, Pair};

/// One node with one map from strings to strings, in memory and on loopback.
#[expect(async_fn_in_trait, reason = "the scenes await these calls in one task")]
pub trait Engine: Sized {
    /// The number of writes after which a fast writer waits for its peers.
    const LEAD: usize = usize::MAX;

    /// The data that all nodes of one cluster get at their start.
    type Cluster;
    /// Names the writes of one node up to some moment.
    type Mark;

    /// With `short_log`, the nodes keep almost no past updates, if the engine has such a setting.
    fn cluster(short_log: bool) -> Result<Self::Cluster>;

    /// Starts an empty node without links.
    async fn start(cluster: &Self::Cluster, name: &str) -> Result<Self>;

    /// Opens a link to another node. The link can come up after the call.
    async fn link(&self, other: &Self) -> Result<()>;

    /// Ends the link that [`Engine::link`] has opened.
    async fn unlink(&self, other: &Self) -> Result<()>;

    /// Writes the pairs in one transaction, if the engine has transactions.
    async fn write(&self, pairs: &[Pair]) -> Result<()>;

    /// Stops or resumes sending, if the engine leaves the time of a message to the program.
    fn hold(&self, _is_held: bool) {}

    /// Shortens a later transfer of these pairs to this node. Only unmeasured transfers may use it.
    async fn preload(&self, _pairs: &[Pair]) -> Result<()> {
        Ok(())
    }

    fn mark(&self) -> Result<Self::Mark>;

    /// Waits until this node can read the keys and values of the mark of another node.
    async fn reach(&self, mark: &Self::Mark) -> Result<()>;

    /// The UDP or TCP payload that this node has sent since its start.
    fn bytes_sent(&self) -> Result<u64>;

    /// The number of state transfers that replaced a log, or `None` if the engine has no limited log.
    fn state_transfers(&self) -> Result<Option<u64>> {
        Ok(None)
    }

    async fn content(&self) -> Result<Content>;
}

/// One map from strings to strings in a folder, without peers.
#[expect(async_fn_in_trait, reason = "only `write` is called from spawned tasks")]
pub trait Durable: Sized + Send + Sync + 'static {
    /// Opens or creates the map. `has_journal` turns on a write-ahead log, if the engine has such a setting.
    async fn open(folder: &Path, has_journal: bool) -> Result<Self>;

    /// Writes a pair, and waits until it would survive a power failure.
    fn write(&self, pair: Pair) -> impl Future<Output = Result<()>> + Send;

    /// Releases the files, so that the folder can be opened again.
    async fn close(&self) -> Result<()>;

    fn content(&self) -> Result<Content>;
}
