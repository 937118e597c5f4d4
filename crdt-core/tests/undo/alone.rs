//! One writer: every undo and redo restores an earlier value.

use crdt_core::{Doc, UndoLog};

use super::{Desk, Rng, edit, replica};

/// Returns all visible data.
pub(super) fn visible_state(desk: &Desk) -> String {
    let cards: Vec<_> = desk.cards.iter().map(|card| (card.name.to_string(), card.votes.value())).collect();
    let stock: Vec<_> = desk.stock.sorted().into_iter().map(|(key, count)| (key, count.value())).collect();
    let sets = (desk.tags.sorted(), desk.bans.sorted(), desk.settings.sorted());
    let registers = (desk.title.get(), desk.choices.values());
    let flags = (desk.open.is_enabled(), desk.shared.is_enabled());
    format!("{:?} {cards:?} {stock:?} {sets:?} {registers:?} {flags:?}", desk.text.to_string())
}

#[test]
fn a_lone_writer_goes_back_and_forth_through_all_values() {
    for seed in 0..crate::size::scaled(60) {
        let (mut rng, mut me) = (Rng(seed), replica(1));
        let mut doc = Doc::<Desk>::default();
        // Initial data from another replica, which the log does not record.
        let _ = doc.update(&mut replica(2), |desk| (0..5).for_each(|_| edit(&mut rng, &desk, 0)));
        let mut undo = UndoLog::default();
        let mut values = vec![visible_state(&doc)];
        for _ in 0..rng.below(20) {
            let delta = undo.update(&mut doc, &mut me, |desk| {
                (0..=rng.below(3)).for_each(|_| edit(&mut rng, &desk, 0));
            });
            // A change without effect is no step.
            if !delta.is_empty() {
                values.push(visible_state(&doc));
            }
        }
        let mut at = values.len() - 1;
        for _ in 0..60 {
            let is_undo = rng.below(2) == 0;
            let before = visible_state(&doc);
            let done = if is_undo { undo.undo(&mut doc, &mut me) } else { undo.redo(&mut doc, &mut me) };
            if done.is_none() {
                assert_eq!(visible_state(&doc), before);
                continue;
            }
            at = if is_undo { at - 1 } else { at + 1 };
            // Steps that only protect a value from others are skipped.
            while visible_state(&doc) != values[at] && values[at] == before {
                at = if is_undo { at - 1 } else { at + 1 };
            }
            assert_eq!(visible_state(&doc), values[at], "seed {seed}, value {at}, from {before}");
        }
        while undo.undo(&mut doc, &mut me).is_some() {}
        assert_eq!(visible_state(&doc), values[0], "seed {seed}");
        while undo.redo(&mut doc, &mut me).is_some() {}
        assert_eq!(visible_state(&doc), values[values.len() - 1], "seed {seed}");
    }
}
