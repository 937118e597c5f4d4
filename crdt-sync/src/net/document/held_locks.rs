//! The engine locks that this thread holds around an application's closure.
//!
//! A call that can return an error detects its own closure earlier, with a `ReentrancyGuard`. This check covers all other calls.

use std::cell::RefCell;

use parking_lot::RwLock;

use crate::net::error::NodeError;

thread_local! {
    /// The address of each lock, and how it is held.
    static HELD_LOCKS: RefCell<Vec<(usize, LockMode)>> = const { RefCell::new(Vec::new()) };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LockMode {
    Read,
    Write,
}

/// Marks a lock as held by this thread, until dropped.
pub(crate) struct HeldLock(());

impl HeldLock {
    pub(crate) fn new<M: ?Sized>(lock: &RwLock<M>, mode: LockMode) -> Self {
        HELD_LOCKS.with_borrow_mut(|held| held.push((address(lock), mode)));
        Self(())
    }
}

impl Drop for HeldLock {
    fn drop(&mut self) {
        HELD_LOCKS.with_borrow_mut(Vec::pop);
    }
}

/// Panics if this thread would wait for itself. A read within a read does not, because it overtakes waiting writers.
pub(super) fn assert_no_deadlock<M: ?Sized>(lock: &RwLock<M>, wanted: LockMode) {
    let conflicts = |&(held, mode): &(usize, LockMode)| {
        held == address(lock) && (mode == LockMode::Write || wanted == LockMode::Write)
    };
    // A node can be dropped while its thread ends.
    let is_deadlock = HELD_LOCKS.try_with(|held| held.borrow().iter().any(conflicts)) == Ok(true);
    assert!(!is_deadlock, "{}", NodeError::Reentrant);
}

fn address<M: ?Sized>(lock: &RwLock<M>) -> usize {
    std::ptr::from_ref(lock).addr()
}
