//! The entries that a guest may add to a node, or remove from it.

use crate::dot::Dot;
use crate::json::node::notes::{ACCEPTED, BID, CLAIM, HOLD, MARKER, OPEN, RECEIPT, SHARE, START, UNITS};
use crate::json::node::parts::Json as Parts;
use crate::json::node::register::Atom;
use crate::json::{Json, JsonEntry, Kind};
use crate::view::{Crdt, Flaw, Vetting};

/// Only hosts write stock and the notes about requests and sessions.
pub(in crate::json) fn vet(
    node: Option<&Json>,
    entry: &JsonEntry,
    dot: Dot,
    of: Vetting<'_>,
) -> Result<(), Flaw> {
    let stock = node.filter(|node| node.is_marked_stock());
    match entry {
        JsonEntry::Value(written) if matches!(written.value, Atom::Stock(_)) => Err(STOCK),
        JsonEntry::Stocks(_) => Err(STOCK),
        // A counter beside a stock changes its number.
        JsonEntry::Count(_) | JsonEntry::Notes((START, _)) if stock.is_some() => Err(STOCK),
        JsonEntry::Notes(((RECEIPT, ..), _)) if stock.is_some_and(|stock| stock.has(Kind::Counter)) => {
            Err(STOCK)
        }
        JsonEntry::Notes(((UNITS | HOLD, ..), _)) => Err(STOCK),
        JsonEntry::Notes(((OPEN | SHARE | BID, ..), _)) if stock.is_some() => Err(STOCK),
        // A `set` ends conflicts. The first claim of a key stays.
        JsonEntry::Notes((ACCEPTED, _)) if stock.is_some() => Ok(()),
        JsonEntry::Notes((topic @ (CLAIM, ..), claim))
            if of.is_removal()
                && node
                    .and_then(|node| node.notes_on(*topic).last())
                    .is_some_and(|first| first.value != claim.value) =>
        {
            Ok(())
        }
        JsonEntry::Notes((topic, _)) => {
            let is_allowed = match of.is_removal() {
                true => of.is_nested || *topic == START || topic.0 == RECEIPT,
                false => *topic == START || *topic == MARKER,
            };
            if is_allowed { Ok(()) } else { Err(Flaw::Forbidden("change the notes of the server")) }
        }
        _ => Parts::vet(node.and_then(Json::expanded).as_deref(), entry, dot, of),
    }
}

const STOCK: Flaw = Flaw::Forbidden("change or remove a stock");
