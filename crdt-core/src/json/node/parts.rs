//! The parts of a node that is more than a plain value.

use alloc::string::String;

use super::child::Child;
use super::lazy::Lazy;
use super::notes::Notes;
use super::register::Held;
use crate::counter::{BoundedCounter, PnCounter};
use crate::list::List;
use crate::map::OrMap;
use crate::text::Text;

/// All parts of a full node. The field order is part of the wire format. The struct is named `Json` so that the derive
/// generates the public names `JsonEntry` and `JsonSlot`.
#[expect(unreachable_pub, reason = "the types for entries and slots get this visibility")]
#[derive(Clone, crdt_core_derive::Crdt)]
#[crdt(crate = crate)]
pub struct Json {
    pub(in crate::json) value: Held,
    pub(in crate::json) map: Lazy<OrMap<String, Child>>,
    pub(in crate::json) list: Lazy<List<Child>>,
    pub(in crate::json) text: Lazy<Text>,
    pub(in crate::json) count: Lazy<PnCounter>,
    pub(in crate::json) notes: Lazy<Notes>,
    /// Bounded counters, keyed by the id in the register. A recreated counter gets a new id, so it inherits no escrow
    /// rights.
    pub(in crate::json) stocks: Lazy<OrMap<u64, BoundedCounter>>,
}
