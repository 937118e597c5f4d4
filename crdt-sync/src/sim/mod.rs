//! Deterministic simulation of a cluster in virtual time, with fault injection.
//!
//! [`Cluster`] runs any number of engines over a simulated network with latency, loss, duplication, reordering, dropped
//! connections and partitions. Nodes can crash and lose their memory, disks can fail or roll back to an old backup, and
//! clocks can jump. No code sleeps or reads a real clock, so an hour passes in milliseconds. The same seed gives the
//! same run, byte for byte.
//!
//! [`explore`] runs a plan of random writes and faults over many seeds. It checks your invariant after every change on
//! every node. If the invariant fails, it shrinks the run by removing steps and nodes for as long as the failure
//! persists. The remaining steps are the trace of the failure.
//!
//! The example tracks inventory twice, in a counter and in a last-writer-wins register:
//!
//! ```
//! use crdt_core::{Crdt, LwwRegister, PnCounter};
//! use crdt_sync::sim::{Plan, SimConfig, SimRng, explore, play};
//!
//! #[derive(Crdt)]
//! struct Stock {
//!     sold: PnCounter,
//!     left: LwwRegister<u64>,
//! }
//!
//! /// What a write returns is told in the story.
//! fn sell(stock: StockEditor<'_>, _: &mut SimRng) -> String {
//!     let left = stock.left.get().unwrap_or(100) - 1;
//!     stock.sold.add(1);
//!     stock.left.set(left);
//!     format!("one sold, {left} left")
//! }
//!
//! fn adds_up(stock: &Stock) -> Result<(), String> {
//!     let (sold, left) = (stock.sold.value(), stock.left.get().copied().unwrap_or(100));
//!     if sold + i128::from(left) == 100 { Ok(()) } else { Err(format!("{sold} sold of 100, {left} left")) }
//! }
//!
//! let (config, plan) = (SimConfig::hostile(3), Plan::default());
//! let failure = explore::<Stock, _>(&config, &plan, 0..100, sell, adds_up).expect_err("two sell at once");
//! println!("{failure}");
//!
//! // All it takes is two writes that do not know of each other, and what keeps them apart.
//! assert!(failure.acts.0 > 30 && failure.acts.1 < 5, "{failure}");
//! assert!(failure.reason.ends_with("2 sold of 100, 99 left"), "{failure}");
//! // The story can be played by itself, as long as the mistake is there.
//! assert!(play::<Stock, _>(&config, failure.seed, &failure.story, sell, adds_up).is_err());
//! # Ok::<(), crdt_sync::sim::Failure>(())
//! ```
//!
//! The output is the same on every run:
//!
//! ```text
//! seed 0: at 2.958 s, b: 2 sold of 100, 99 left
//! 2 of 42 acts are enough:
//!   at 2.772 s  c writes: "one sold, 99 left"
//!   at 2.880 s  b writes: "one sold, 99 left"
//!   at 2.958 s  b gets what c wrote at 2.772 s
//! ```

mod cluster;
mod config;
pub(crate) mod error;
mod explore;
mod links;
mod network;
mod plan;
mod report;
mod rng;
mod run;
mod shrink;
pub(crate) mod speed;
mod timeline;
mod trace;

/// The crate with the methods of [`SimRng`]. Import it from here to get the matching version.
pub use rand;
#[doc(no_inline)]
pub use rand::rngs::ChaCha12Rng as SimRng;

pub use self::cluster::{Cluster, Step};
pub use self::config::SimConfig;
pub use self::error::{Failure, NotConverged, SimError};
pub use self::explore::{explore, play};
pub use self::links::Links;
pub use self::network::Traffic;
pub use self::plan::{Act, Plan};
pub use self::report::Report;
#[doc(hidden)]
pub use self::speed::LinkSpeed;
#[cfg(feature = "host")]
#[doc(hidden)]
pub use crate::host::sim::{HostDisk, HostEvent, Hosts, HostsConfig, NameRecord};
