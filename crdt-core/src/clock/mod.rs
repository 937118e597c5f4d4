//! Logical time: sets of numbers, causal contexts, version vectors and hybrid logical clocks.

mod bits;
mod context;
mod hlc;
mod intervals;
mod packed;
#[expect(deprecated, reason = "programs of the first release can use these types")]
mod vector;

pub(crate) use bits::{BLOCK, Bits};
pub use context::CausalContext;
#[cfg(feature = "std")]
pub use hlc::SystemClock;
pub use hlc::{Clock, Hlc, Stamp};
pub use intervals::Intervals;
#[cfg(feature = "codec")]
pub(crate) use intervals::IntervalsBuilder;
#[expect(deprecated, reason = "programs of the first release can use these types")]
pub use vector::{Causality, VersionVector};

#[cfg(test)]
mod tests;
