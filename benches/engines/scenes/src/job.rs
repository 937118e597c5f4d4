//! One measurement of one engine.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail};

use crate::engine::{Durable, Engine};
use crate::{durability, replication, workload};

/// Figures by name. `keys` is the size of the work, and `unfinished` marks the figures as lower bounds. `cpu` is the CPU
/// time of all nodes for one key, in microseconds.
pub type Figures = BTreeMap<String, f64>;

pub(crate) type Measured = Result<Vec<(&'static str, f64)>>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Scene {
    /// One node writes as fast as it can, with this many pairs in a transaction.
    Writes { together: usize },
    /// One node writes a pair, and waits until both peers have it.
    Latency,
    /// Two nodes change different keys while they have no link.
    Difference { together: usize, short_log: bool },
    /// An empty node links to a full one.
    Join,
    /// This many tasks write to one store, and each awaits the durability of each write.
    Durable { writers: usize, has_journal: bool },
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Job {
    pub scene: Scene,
    pub keys: usize,
    /// A writer stops after this time. A difference or a join ends unfinished.
    pub limit: Duration,
    /// Whether a fast writer sends nothing before its last write. See [`Engine::hold`].
    pub held: bool,
}

impl Job {
    /// Runs the job on an engine without a store, and prints its figures as JSON.
    pub fn run_in_memory<E: Engine>(self) -> Result<()> {
        let pairs = workload::pairs(self.keys);
        print_figures(async {
            match self.scene {
                Scene::Writes { together } => {
                    replication::writes::<E>(&pairs, together, self.held, self.limit).await
                }
                Scene::Latency => replication::latency::<E>(&pairs, self.limit).await,
                Scene::Difference { together, short_log } => {
                    replication::difference::<E>(&pairs, together, short_log, self.limit).await
                }
                Scene::Join => replication::join::<E>(&pairs, self.limit).await,
                Scene::Durable { .. } => bail!("this job needs an engine with a store"),
            }
        })
    }

    /// Runs the job on `D` if it needs a store, and on `E` otherwise. Prints its figures as JSON.
    pub fn run<E: Engine, D: Durable>(self) -> Result<()> {
        let Scene::Durable { writers, has_journal } = self.scene else { return self.run_in_memory::<E>() };
        print_figures(durability::writes::<D>(&workload::pairs(self.keys), writers, has_journal, self.limit))
    }
}

fn print_figures(scene: impl Future<Output = Measured>) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let figures = runtime.block_on(scene);
    // An unfinished node can stay busy for minutes.
    runtime.shutdown_background();
    println!("{}", serde_json::to_string(&BTreeMap::from_iter(figures?))?);
    Ok(())
}
