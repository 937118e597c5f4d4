//! The cost of an undo is proportional to the size of its step.

use crdt_core::{Doc, List, LwwRegister, Text, UndoLog};

use super::replica;
use crate::timing::{assert_linear, time};

#[test]
fn a_cleared_list_comes_back_in_linear_time() {
    assert_linear("undo of clear", |len| {
        let (mut me, mut list, mut undo) =
            (replica(1), Doc::<List<LwwRegister<usize>>>::default(), UndoLog::new());
        let _ = list.update(&mut me, |list| (0..len).for_each(|at| list.push().set(at)));
        let _ = undo.update(&mut list, &mut me, |list| list.clear());
        let elapsed = time(|| _ = undo.undo(&mut list, &mut me));
        assert!(list.iter().map(|item| item.get().copied()).eq((0..len).map(Some)));
        elapsed
    });
}

#[test]
fn a_large_removal_does_not_slow_down_each_undo_of_a_later_key() {
    assert_linear("undo of keys", |len| {
        let (mut me, mut text, mut undo) = (replica(1), Doc::<Text>::default(), UndoLog::new());
        let _ = text.update(&mut me, |text| text.push_str(&"word ".repeat(len)));
        let _ = undo.update(&mut text, &mut me, |text| text.remove(5..));
        let elapsed = time(|| {
            for _ in 0..len / 100 {
                let _ = undo.update(&mut text, &mut me, |text| text.remove(..1));
                undo.undo(&mut text, &mut me);
            }
        });
        assert_eq!(text.to_string(), "word ");
        elapsed
    });
}
