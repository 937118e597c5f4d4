//! Implements `Subject` for the types of this crate.

mod counters;
#[cfg(feature = "derive")]
mod expiring;
mod flags;
#[cfg(feature = "json")]
mod json;
mod maps;
mod registers;
mod sequences;
mod sets;

pub use counters::{BoundedEdit, CounterEdit};
#[cfg(feature = "derive")]
pub use expiring::{ExpiringLwwMapEdit, ExpiringMapEdit};
pub use flags::FlagEdit;
#[cfg(feature = "json")]
pub use json::{JsonChange, JsonEdit};
pub use maps::{LwwMapEdit, MapEdit};
pub use registers::RegisterEdit;
pub use sequences::{ListEdit, TextEdit};
pub use sets::SetEdit;

use alloc::vec::Vec;

use super::Case;

/// Returns the common hard cases plus `extra`.
fn common_cases_with<const N: usize>(extra: [Case; N]) -> Vec<Case> {
    let mut cases = Vec::from(Case::COMMON);
    cases.extend(extra);
    cases
}
