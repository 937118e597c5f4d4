//! Two writers: an undo never removes the work of the other one.

use std::collections::BTreeMap;

use crdt_core::{Delta, Doc, UndoLog};

use super::{Desk, Rng, edit, replica};

/// The visible work of the other writer: upper-case letters and odd numbers.
#[derive(Debug)]
struct RemoteEdits {
    text: String,
    /// How often each value shows, by its kind.
    values: BTreeMap<(&'static str, String), usize>,
}

impl RemoteEdits {
    fn visible_in(desk: &Desk) -> Self {
        let uppercase = |text: &crdt_core::Text| {
            text.to_string().chars().filter(char::is_ascii_uppercase).collect::<String>()
        };
        let mut values = BTreeMap::new();
        let mut put = |kind, value: String| *values.entry((kind, value)).or_default() += 1;
        for letter in desk.cards.iter().flat_map(|card| uppercase(&card.name).chars().collect::<Vec<_>>()) {
            put("card", letter.to_string());
        }
        let numbers = [
            ("title", desk.title.get().into_iter().collect::<Vec<_>>()),
            ("choices", desk.choices.values()),
            ("settings", desk.settings.values().collect()),
            ("tags", desk.tags.sorted()),
            ("bans", desk.bans.sorted()),
        ];
        for (kind, numbers) in numbers {
            numbers
                .into_iter()
                .filter(|number| **number % 2 == 1)
                .for_each(|number| put(kind, number.to_string()));
        }
        Self { text: uppercase(&desk.text), values }
    }

    fn is_contained_in(&self, after: &Self) -> bool {
        let mut rest = after.text.chars();
        self.text.chars().all(|letter| rest.any(|other| other == letter))
            && self
                .values
                .iter()
                .all(|(value, count)| after.values.get(value).is_some_and(|now| now >= count))
    }
}

#[test]
fn an_undo_leaves_all_that_the_other_writer_shows() {
    for seed in 0..100 {
        let (mut rng, mut me, mut other) =
            (Rng(seed), replica(1 + u128::from(seed % 2)), replica(2 - u128::from(seed % 2)));
        let (mut here, mut there) = (Doc::<Desk>::default(), Doc::<Desk>::default());
        let (mut ours, mut theirs): (Vec<Delta<Desk>>, Vec<Delta<Desk>>) = Default::default();
        let mut undo = UndoLog::default();
        for _ in 0..60 {
            match rng.below(8) {
                0..=2 => ours.push(undo.update(&mut here, &mut me, |desk| edit(&mut rng, &desk, 0))),
                3 | 4 => theirs.push(there.update(&mut other, |desk| edit(&mut rng, &desk, 1))),
                5 => theirs.drain(..).for_each(|delta| _ = here.merge(delta)),
                6 => ours.drain(..).for_each(|delta| _ = there.merge(delta)),
                _ => {
                    let before = RemoteEdits::visible_in(&here);
                    ours.extend(undo.undo(&mut here, &mut me));
                    let after = RemoteEdits::visible_in(&here);
                    assert!(before.is_contained_in(&after), "seed {seed}: {before:?}, then {after:?}");
                }
            }
        }
        theirs.drain(..).for_each(|delta| _ = here.merge(delta));
        ours.drain(..).for_each(|delta| _ = there.merge(delta));
        assert_eq!(here.fingerprint(), there.fingerprint());
        assert_eq!(format!("{:?}", here.text), format!("{:?}", there.text));
    }
}
