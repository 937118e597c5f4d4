//! The entries that a guest may add to a node, or remove from it.

use crate::dot::Dot;
use crate::json::node::notes::{MARKER, RECEIPT, START};
use crate::json::node::parts::Json as Parts;
use crate::json::node::register::Atom;
use crate::json::{Json, JsonEntry};
use crate::view::{Crdt, Flaw, Vetting};

/// Only hosts write stock and the notes about requests and sessions.
pub(in crate::json) fn vet(
    node: Option<&Json>,
    entry: &JsonEntry,
    dot: Dot,
    of: Vetting<'_>,
) -> Result<(), Flaw> {
    match entry {
        JsonEntry::Value(written) if matches!(written.value, Atom::Stock(_)) => Err(STOCK),
        JsonEntry::Stocks(_) => Err(STOCK),
        JsonEntry::Notes((topic, _)) => {
            let is_allowed = match of.is_removal() {
                true => of.is_nested || *topic == START || topic.0 == RECEIPT,
                false => *topic == START || *topic == MARKER,
            };
            if is_allowed { Ok(()) } else { Err(Flaw::Forbidden("change the notes of the server")) }
        }
        _ => Parts::vet(node.and_then(Json::parts), entry, dot, of),
    }
}

const STOCK: Flaw = Flaw::Forbidden("change or remove a stock");
