//! The undo of a creation leaves the grow-only content that its log has not recorded.

use crdt_core::{Crdt, Doc, GCounter, GSet, Max, OrMap, UndoLog};
use serde::Serialize;
use serde_json::{Value, json};

use crate::support::replica;

#[derive(Crdt, Serialize)]
struct Scores {
    sum: GCounter,
    all: GSet<u64>,
    best: Max<u64>,
}

#[derive(Clone, Copy)]
enum Step {
    Ann(u64),
    Bob(u64),
    Join,
    Remove,
}

use Step::{Ann, Bob, Join, Remove};

/// Returns the scores after Ann has undone all her steps. Her log is saved and loaded before each undo.
fn scores_after_undo(steps: &[Step], shares_replica: bool) -> Value {
    let (mut doc, mut log) = (Doc::<OrMap<u8, Scores>>::new(), UndoLog::new());
    let (mut ann, mut bob) = (replica(1), replica(2));
    let score = |scores: ScoresEditor<'_>, n| {
        scores.sum.add(n);
        scores.all.insert(n);
        scores.best.raise(n);
    };
    for step in steps {
        match *step {
            Ann(n) => _ = log.update(&mut doc, &mut ann, |map| score(map.entry(&0), n)),
            Bob(n) => {
                let writer = if shares_replica { &mut ann } else { &mut bob };
                let _ = doc.update(writer, |map| score(map.entry(&0), n));
            }
            Join => log.join(),
            Remove => _ = log.update(&mut doc, &mut ann, |map| map.remove(&0)),
        }
    }
    while log.can_undo() {
        log = rmp_serde::from_slice(&rmp_serde::to_vec(&log).unwrap()).unwrap();
        log.undo(&mut doc, &mut ann);
    }
    json!(doc.get(&0))
}

#[test]
fn the_content_of_another_user_stays_on_any_replica() {
    for shares_replica in [false, true] {
        for steps in
            [&[Ann(1), Bob(100)][..], &[Ann(1), Bob(100), Remove], &[Ann(1), Bob(100), Join, Ann(200)]]
        {
            assert_eq!(
                scores_after_undo(steps, shares_replica),
                json!({"sum": 100, "all": [100], "best": 100})
            );
        }
    }
}

#[test]
fn a_maximum_stays_if_it_has_replaced_that_of_another_user() {
    for steps in [&[Ann(5), Bob(7), Ann(9)][..], &[Ann(5), Bob(7), Ann(8), Ann(9)]] {
        assert_eq!(scores_after_undo(steps, false), json!({"sum": 7, "all": [7], "best": 9}));
    }
}
