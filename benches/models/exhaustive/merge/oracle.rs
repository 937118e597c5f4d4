//! The value that a set of writes must give. This file uses nothing of the libraries.

use std::fmt;

use crate::NAMES;

/// A write changes all fields of the document at once.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Edit {
    /// Inserts the one element of the set, sets the register, types two characters, and adds to the counter.
    Add,
    /// Empties the set, the register and the text, and subtracts from the counter.
    Remove,
}

/// Identifies a write.
#[derive(Clone, Copy)]
pub(super) struct WriteId {
    pub(super) replica: u8,
    /// The number of earlier restarts of the replica.
    pub(super) incarnation: u8,
    /// The number of earlier writes of the replica.
    pub(super) index: u8,
}

impl WriteId {
    /// Returns a number below 24 that no other write of the run has.
    pub(super) fn number(self) -> u8 {
        self.replica * 8 + self.index
    }

    /// Returns the bit of this write in a set of writes. It is also its amount for the counter.
    pub(super) fn bit(self) -> u32 {
        1 << self.number()
    }
}

impl fmt::Display for WriteId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", NAMES[usize::from(self.replica)], self.index + 1)
    }
}

/// A write, and the writes that its replica had observed.
#[derive(Clone, Copy)]
pub(super) struct Write {
    pub(super) name: WriteId,
    edit: Edit,
    /// The additions that this write removes from the set and the register.
    replaces: u32,
    /// The additions that this write removes from the text.
    deletes: u32,
    /// The running total of this incarnation, including this write. A counter's delta carries this total.
    tally: i128,
}

impl Write {
    pub(super) fn new(name: WriteId, edit: Edit, observed: &[Write]) -> Self {
        let earlier = tally(observed, name);
        let replaces = live_additions(observed, |write| write.replaces);
        let amount = i128::from(name.bit());
        match edit {
            Edit::Add => Self { name, edit, replaces, deletes: 0, tally: earlier + amount },
            Edit::Remove => {
                let deletes = live_additions(observed, |write| write.deletes);
                Self { name, edit, replaces, deletes, tally: earlier - amount }
            }
        }
    }
}

/// The content of a document.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Value {
    pub(super) is_in_set: bool,
    /// The numbers of additions, in ascending order.
    pub(super) register: Vec<u8>,
    /// The number of the write for each character, in ascending order.
    pub(super) text: Vec<u8>,
    pub(super) counter: i128,
}

/// Compares the value of a replica with the writes that have reached it.
pub(super) fn check(found: &Value, writes: &[Write]) -> Result<(), String> {
    let live = live_additions(writes, |write| write.replaces);
    let expected = Value {
        is_in_set: live != 0,
        register: numbers(live).collect(),
        text: numbers(live_additions(writes, |write| write.deletes)).flat_map(|number| [number; 2]).collect(),
        counter: writes
            .iter()
            .filter(|write| is_last_of_incarnation(write, writes))
            .map(|write| write.tally)
            .sum(),
    };
    if *found == expected {
        return Ok(());
    }
    let has_more = found.register.iter().any(|number| !expected.register.contains(number));
    let property = if has_more { "removed data returns" } else { "wrong value" };
    Err(format!("{property}: found {found:?}, expected {expected:?}"))
}

/// Returns the numbers of the writes in a bit set, in ascending order.
fn numbers(set: u32) -> impl Iterator<Item = u8> {
    (0..24).filter(move |number| set >> number & 1 == 1)
}

/// Returns whether `writes` has no later write from the same incarnation of a replica.
fn is_last_of_incarnation(write: &Write, writes: &[Write]) -> bool {
    same_incarnation(writes, write.name).all(|sibling| sibling.name.index <= write.name.index)
}

/// Returns the additions that none of the writes removes.
fn live_additions(writes: &[Write], removed_by: fn(&Write) -> u32) -> u32 {
    let added = writes.iter().filter(|write| write.edit == Edit::Add).map(|write| write.name.bit());
    added.sum::<u32>() & !writes.iter().fold(0, |taken, write| taken | removed_by(write))
}

/// Returns the tally of the last write in the same incarnation as `name`.
fn tally(writes: &[Write], name: WriteId) -> i128 {
    same_incarnation(writes, name).max_by_key(|write| write.name.index).map_or(0, |write| write.tally)
}

fn same_incarnation(writes: &[Write], name: WriteId) -> impl Iterator<Item = &Write> {
    writes
        .iter()
        .filter(move |write| (write.name.replica, write.name.incarnation) == (name.replica, name.incarnation))
}
