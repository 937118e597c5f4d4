//! Data that passes between builds with different types.

mod changed;
mod in_part;
mod new_fields;
mod readable;
mod without_texts;

use crdt_core::Doc;
use crdt_core::codec::{Limits, Wire};

use crate::support::{pass, replica};

fn load<T: Wire>(bytes: &[u8]) -> Doc<T> {
    Doc::decode(bytes, &Limits::default()).expect("the bytes fit the type")
}
