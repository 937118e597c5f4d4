//! The parts of a node that is more than a plain value.

use alloc::string::String;

use super::child::Child;
use super::held::Held;
use super::lazy::Lazy;
use super::notes::Notes;
use crate::counter::{BoundedCounter, PnCounter};
use crate::list::List;
use crate::map::OrMap;
use crate::text::Text;

/// The order of the fields is part of the format. The name gives the public types for entries and slots their names.
#[expect(unreachable_pub, reason = "the types for entries and slots get this visibility")]
#[derive(Clone, crdt_core_derive::Crdt)]
#[crdt(crate = crate)]
pub struct Json {
    pub(super) value: Held,
    pub(super) map: Lazy<OrMap<String, Child>>,
    pub(super) list: Lazy<List<Child>>,
    pub(super) text: Lazy<Text>,
    pub(super) count: Lazy<PnCounter>,
    pub(super) notes: Lazy<Notes>,
    /// By the id in the register. A stock that is created again has a new one, and so inherits no rights.
    pub(super) stocks: Lazy<OrMap<u64, BoundedCounter>>,
}
