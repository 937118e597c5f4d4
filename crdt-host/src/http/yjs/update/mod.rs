//! Yjs updates in the v1 encoding, as ranges of clocks. The host validates, splits and merges them, but never orders
//! characters.
//!
//! An update has *runs* and *removals*. A run covers consecutive clocks of one client, and names its neighbours or its parent.
//!
//! | part | bytes |
//! |---|---|
//! | runs | a count of clients; for each a count of runs, its number, its first clock, and the runs |
//! | removals | a count of clients; for each its number, a count, and pairs of clock and length |
//!
//! The fuzz target `yjs` compiles this folder too, so it uses nothing else of the host.

// The layers. Each one uses only those above it.
// - `bytes`: numbers, strings and values
// - `run`: one run, which can be split and joined
// - `ranges`: the union of updates
// - `causal`: the runs that wait for their dependencies
// - `encode`: a union as one update, without removed content, and its pieces

pub(crate) mod bytes;
pub(crate) mod causal;
pub(crate) mod encode;
pub(crate) mod ranges;
pub(crate) mod run;
#[cfg(test)]
mod tests;
