//! Validates the entries that a client replica adds to a node or removes from it.

use crate::dot::Dot;
use crate::json::node::notes::{
    self, ACCEPTED, BID, CLAIM, Claim, HOLD, MARKER, Note, OPEN, RECEIPT, SHARE, START, Topic, UNITS,
};
use crate::json::node::parts::Json as Parts;
use crate::json::node::register::Atom;
use crate::json::{Json, JsonEntry, Kind};
use crate::view::{Crdt, Flaw, Vetting};

/// Rejects the entries that only hosts may write: bounded counters, and the notes about requests and sessions.
pub(in crate::json) fn vet(
    node: Option<&Json>,
    entry: &JsonEntry,
    dot: Dot,
    vetting: Vetting<'_>,
) -> Result<(), Flaw> {
    let stock = node.filter(|node| node.is_marked_stock());
    match entry {
        JsonEntry::Value(written) if matches!(written.value, Atom::Stock(_)) => Err(STOCK_FORBIDDEN),
        JsonEntry::Stocks(_) => Err(STOCK_FORBIDDEN),
        // A plain counter in the same node would change the value of the bounded counter.
        JsonEntry::Count(_) if stock.is_some() => Err(STOCK_FORBIDDEN),
        JsonEntry::Notes((topic, _)) if changes_stock(*topic, stock) => Err(STOCK_FORBIDDEN),
        // A client's `set` may resolve conflicts, but the first claim of a key must stay.
        JsonEntry::Notes((ACCEPTED, _)) if stock.is_some() => Ok(()),
        JsonEntry::Notes((topic, note))
            if vetting.is_removal() && is_conflicting_claim(node, *topic, note) =>
        {
            Ok(())
        }
        JsonEntry::Notes((topic, _)) => {
            let is_allowed = match vetting.is_removal() {
                true => vetting.is_nested || *topic == START || notes::subject(*topic) == RECEIPT,
                false => *topic == START || *topic == MARKER,
            };
            if is_allowed { Ok(()) } else { Err(Flaw::Forbidden("change the server's metadata")) }
        }
        _ => Parts::vet(node.and_then(Json::expanded).as_deref(), entry, dot, vetting),
    }
}

/// Returns whether a note on this topic changes units or escrow rights. `stock` is its node, if that is a marked
/// bounded counter.
fn changes_stock(topic: Topic, stock: Option<&Json>) -> bool {
    match notes::subject(topic) {
        UNITS | HOLD => true,
        OPEN | SHARE | BID => stock.is_some(),
        RECEIPT => stock.is_some_and(|stock| stock.has_content(Kind::Counter)),
        _ => topic == START && stock.is_some(),
    }
}

/// Returns whether a note is a claim that differs from the first claim of its key.
fn is_conflicting_claim(node: Option<&Json>, topic: Topic, note: &Note) -> bool {
    if notes::subject(topic) != CLAIM {
        return false;
    }
    let first = node.and_then(|node| node.notes_on(topic).last());
    first.is_some_and(|first| Claim::from_note(first) != Claim::from_note(note))
}

const STOCK_FORBIDDEN: Flaw = Flaw::Forbidden("change or remove a stock");
