//! Serde adapters that notice the ways in which a value can change between its type and its bytes.
//!
//! Both forward every call unchanged. A value without a finding needs no comparison with its decoded form, so a
//! type remains free to normalise it.

mod de;
mod ser;

pub(super) use de::{Findings, Probed};
pub(super) use ser::count_hidden_somes;
