//! Serde adapters that notice the two ways in which a value can change between its type and its bytes.
//!
//! Both forward every call unchanged. A value without either finding needs no comparison with its decoded form, so a
//! type remains free to normalise it.

mod de;
mod ser;

pub(super) use de::Probed;
pub(super) use ser::count_hidden_somes;
