//! The specification of the bounded counter.

use alloc::vec::Vec;

use super::super::Specified;
use super::super::past::{Act, Past};
use crate::counter::BoundedCounter;
use crate::dot::ReplicaId;
use crate::laws::subjects::BoundedEdit;

/// Returns the accepted edits. An edit is rejected if its writer lacks the escrow rights for it.
fn accepted(past: &Past<BoundedEdit>) -> Vec<(usize, BoundedEdit)> {
    let mut accepted: Vec<(usize, BoundedEdit)> = Vec::new();
    for (number, act) in past.acts() {
        let Act::Edit(edit) = *act else { continue };
        let author = past.event(number).by;
        let seen: Vec<_> =
            accepted.iter().copied().filter(|(earlier, _)| past.saw(number, *earlier)).collect();
        let has_rights = match edit {
            BoundedEdit::Add(_) => true,
            BoundedEdit::Sub(amount) | BoundedEdit::Transfer(_, amount) => {
                i128::from(amount) <= rights_of(past, &seen, author)
            }
        };
        if has_rights {
            accepted.push((number, edit));
        }
    }
    accepted
}

/// Returns a replica's rights: its additions and received rights, minus its subtractions and transferred
/// rights.
fn rights_of(past: &Past<BoundedEdit>, accepted: &[(usize, BoundedEdit)], replica: ReplicaId) -> i128 {
    let mut rights = 0;
    for (number, edit) in accepted {
        let author = past.event(*number).by;
        rights += match *edit {
            BoundedEdit::Add(amount) if author == replica => i128::from(amount),
            BoundedEdit::Sub(amount) if author == replica => -i128::from(amount),
            BoundedEdit::Transfer(to, amount) if to != author => {
                i128::from(amount) * (i128::from(to == replica) - i128::from(author == replica))
            }
            _ => 0,
        };
    }
    rights
}

/// The value is the sum of the additions minus the accepted subtractions.
impl Specified for BoundedCounter {
    fn expected(past: &Past<BoundedEdit>) -> (u128, Vec<(ReplicaId, u128)>) {
        let accepted = accepted(past);
        let sum = accepted.iter().map(|(_, edit)| match *edit {
            BoundedEdit::Add(amount) => i128::from(amount),
            BoundedEdit::Sub(amount) => -i128::from(amount),
            BoundedEdit::Transfer(..) => 0,
        });
        let holders = (1..5).map(ReplicaId::from_u128).map(|id| (id, rights_of(past, &accepted, id) as u128));
        (sum.sum::<i128>() as u128, holders.filter(|(_, rights)| *rights > 0).collect())
    }
}
