//! Two builds of one program. The newer one writes values that the older one cannot read.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

mod places;
mod rolling;
mod shapes;
mod values;
mod writes;

use crdt_core::Doc;
use crdt_core::codec::{Limits, Wire};
use serde::{Deserialize, Serialize};

use crate::support::{pass, replica};

/// The values of the newer build.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum New {
    Paid,
    Sent(u8),
    Refunded { by: String },
}

/// The values of the older build.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum Old {
    Paid,
    Sent(u8),
}

/// Returns a value that the older build cannot read.
pub(crate) fn refunded() -> New {
    New::Refunded { by: "ann".to_owned() }
}

/// Loads the document as another build does from a file.
pub(crate) fn load<A: Wire, B: Wire>(doc: &Doc<A>) -> Doc<B> {
    Doc::decode(&doc.encode_content().unwrap(), &Limits::default()).unwrap()
}
