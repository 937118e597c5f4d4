//! Indexes and snapshots on nodes that replicate (I62).

mod history;
mod model;
mod scenarios;
