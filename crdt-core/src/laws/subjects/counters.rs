//! Edit generators and `Subject` implementations for counters.

use alloc::vec::Vec;

use proptest::prelude::*;

use super::common_cases_with;
use crate::counter::{BoundedCounter, GCounter, PnCounter};
use crate::dot::ReplicaId;
use crate::laws::Case;
use crate::laws::subject::Subject;
use crate::view::Crdt;

/// An edit of a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CounterEdit {
    /// `add(amount)`
    Add(u64),
    /// `sub(amount)`, for counters with subtraction
    Sub(u64),
    /// `reset()`
    Reset,
}

fn amounts() -> BoxedStrategy<u64> {
    prop_oneof![1 => Just(0), 9 => 1..10u64, 1 => Just(u64::MAX)].boxed()
}

impl Subject for GCounter {
    type Crdt = Self;
    type Edit = CounterEdit;
    /// The sum, and whether there are no increments.
    type Shown = (u128, bool);

    fn edits() -> BoxedStrategy<Self::Edit> {
        prop_oneof![5 => amounts().prop_map(CounterEdit::Add), 2 => Just(CounterEdit::Reset)].boxed()
    }

    fn apply(editor: &<Self as Crdt>::Editor<'_>, edit: &Self::Edit) {
        match *edit {
            CounterEdit::Add(amount) => editor.add(amount),
            CounterEdit::Sub(_) => {}
            CounterEdit::Reset => editor.reset(),
        }
    }

    fn show(value: &Self) -> Self::Shown {
        (value.value(), value.is_empty())
    }

    fn hard_cases() -> Vec<Case> {
        common_cases_with([Case::ConcurrentRemovals])
    }
}

impl Subject for PnCounter {
    type Crdt = Self;
    type Edit = CounterEdit;
    /// The sum, and whether there are no increments.
    type Shown = (i128, bool);

    fn edits() -> BoxedStrategy<Self::Edit> {
        let edits = prop_oneof![
            4 => amounts().prop_map(CounterEdit::Add),
            2 => amounts().prop_map(CounterEdit::Sub),
            2 => Just(CounterEdit::Reset),
        ];
        edits.boxed()
    }

    fn apply(editor: &<Self as Crdt>::Editor<'_>, edit: &Self::Edit) {
        match *edit {
            CounterEdit::Add(amount) => editor.add(amount),
            CounterEdit::Sub(amount) => editor.sub(amount),
            CounterEdit::Reset => editor.reset(),
        }
    }

    fn show(value: &Self) -> Self::Shown {
        (value.value(), value.is_empty())
    }

    fn hard_cases() -> Vec<Case> {
        GCounter::hard_cases()
    }
}

/// An edit of a [`BoundedCounter`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BoundedEdit {
    /// `add(amount)`
    Add(u64),
    /// `sub(amount)`, which is rejected without enough escrow rights
    Sub(u64),
    /// `transfer(to, amount)`, which is rejected without enough escrow rights
    Transfer(ReplicaId, u64),
}

impl Subject for BoundedCounter {
    type Crdt = Self;
    type Edit = BoundedEdit;
    /// The value, and the escrow rights of each replica that has any.
    type Shown = (u128, Vec<(ReplicaId, u128)>);

    fn edits() -> BoxedStrategy<Self::Edit> {
        let receivers = (1..5u128).prop_map(ReplicaId::from_u128);
        let edits = prop_oneof![
            3 => amounts().prop_map(BoundedEdit::Add),
            4 => amounts().prop_map(BoundedEdit::Sub),
            2 => (receivers, amounts()).prop_map(|(to, amount)| BoundedEdit::Transfer(to, amount)),
        ];
        edits.boxed()
    }

    fn apply(editor: &<Self as Crdt>::Editor<'_>, edit: &Self::Edit) {
        let rights = editor.rights();
        match *edit {
            BoundedEdit::Add(amount) => editor.add(amount),
            BoundedEdit::Sub(amount) => {
                let has_rights = u128::from(amount) <= rights;
                assert_eq!(editor.sub(amount).is_ok(), has_rights, "a subtraction takes rights");
            }
            BoundedEdit::Transfer(to, amount) => {
                let has_rights = u128::from(amount) <= rights;
                assert_eq!(editor.transfer(to, amount).is_ok(), has_rights, "a transfer takes rights");
            }
        }
    }

    fn show(value: &Self) -> Self::Shown {
        (value.value(), value.holders())
    }

    /// There are no removals. Each new total of a replica supersedes its previous one.
    fn hard_cases() -> Vec<Case> {
        common_cases_with([])
    }
}
