//! Compares `Doc` with the model in `five_types.rs`. Both play the same random histories, and must show the same
//! value after each step.

mod five_types;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crdt_core::clock::{Clock, Stamp};
use crdt_core::{Crdt, Delta, Doc, GCounter, LwwMap, LwwRegister, OrSet, PnCounter, Replica, ReplicaId};
use proptest::prelude::*;
use proptest::sample::Index;

use crate::size;
use five_types::State;

const REPLICAS: u8 = 3;
/// With so few keys and elements, concurrent edits often conflict.
const KEYS: u8 = 3;

proptest! {
    #![proptest_config(size::cases(2048))]

    #[test]
    fn g_counter_matches_the_model(history in histories()) {
        play::<GCounter, u64>(
            &history,
            |counter, edit| counter.add(edit.value),
            |model: &five_types::GCounter, me, _, edit| model.add(me, edit.value),
            |counter, model| assert_eq!(counter.value(), u128::from(model.value())),
        );
    }

    #[test]
    fn pn_counter_matches_the_model(history in histories()) {
        play::<PnCounter, _>(
            &history,
            |counter, edit| if edit.removes { counter.sub(edit.value) } else { counter.add(edit.value) },
            |model: &five_types::PnCounter, me, _, edit| {
                if edit.removes { model.sub(me, edit.value) } else { model.add(me, edit.value) }
            },
            |counter, model| assert_eq!(counter.value(), model.value()),
        );
    }

    #[test]
    fn or_set_matches_the_model(history in histories()) {
        play::<OrSet<u8>, _>(
            &history,
            |set, edit| if edit.removes { _ = set.remove(&edit.key) } else { set.insert(edit.key) },
            |model: &five_types::OrSet<u8>, me, _, edit| {
                if edit.removes { model.remove(&edit.key) } else { model.insert(me, &edit.key) }
            },
            |set, model| assert_eq!(set.sorted(), Vec::from_iter(model.elements())),
        );
    }

    #[test]
    fn lww_register_matches_the_model(history in histories()) {
        play::<LwwRegister<u64>, _>(
            &history,
            |register, edit| register.set(edit.value),
            |model: &five_types::LwwRegister<u64>, me, now, edit| model.set(me, now, edit.value),
            |register, model| assert_eq!(register.get(), model.get()),
        );
    }

    #[test]
    fn lww_map_matches_the_model(history in histories()) {
        play::<LwwMap<u8, u64>, _>(
            &history,
            |map, edit| {
                if edit.removes { _ = map.remove(&edit.key) } else { map.insert(edit.key, edit.value) }
            },
            |model: &five_types::LwwMap<u8, u64>, me, now, edit| {
                if edit.removes {
                    model.remove(me, now, &edit.key)
                } else {
                    model.insert(me, now, &edit.key, edit.value)
                }
            },
            |map, model| {
                for key in 0..KEYS {
                    assert_eq!(map.get(&key), model.get(&key), "key {key}");
                }
            },
        );
    }
}

/// The random arguments of an edit. Each type uses those that it needs.
#[derive(Clone, Copy, Debug)]
struct Edit {
    removes: bool,
    key: u8,
    value: u64,
}

/// An action of one replica.
#[derive(Debug)]
enum Step {
    /// Advances the replica's clock, and edits. The clocks drift apart, and often show equal times.
    Edit { millis: u64, edit: Edit },
    /// Merges any earlier delta, so deltas arrive out of order, twice or never.
    MergeDelta(Index),
    /// Merges the whole state of a replica.
    MergeState { from: u8 },
}

fn histories() -> impl Strategy<Value = Vec<(u8, Step)>> {
    let edit =
        (any::<bool>(), 0..KEYS, 1..100u64).prop_map(|(removes, key, value)| Edit { removes, key, value });
    let step = prop_oneof![
        4 => (1..4u64, edit).prop_map(|(millis, edit)| Step::Edit { millis, edit }),
        4 => any::<Index>().prop_map(Step::MergeDelta),
        1 => (0..REPLICAS).prop_map(|from| Step::MergeState { from }),
    ];
    prop::collection::vec((0..REPLICAS, step), 0..60)
}

#[derive(Clone, Default)]
struct ManualClock(Arc<AtomicU64>);

impl ManualClock {
    /// Returns the new time, as a number that is ordered and incremented like a timestamp.
    fn advance(&mut self, millis: u64) -> u64 {
        self.0.fetch_add(millis, Ordering::Relaxed);
        Stamp::from_millis(self.now_millis()).to_bits()
    }
}

impl Clock for ManualClock {
    fn now_millis(&mut self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// One replica, both in the library and in the model.
struct Site<T: Crdt, Entry> {
    clock: ManualClock,
    writer: Replica,
    doc: Doc<T>,
    model: State<Entry>,
}

impl<T: Crdt, Entry: Clone> Site<T, Entry> {
    fn new(id: u8) -> Self {
        let clock = ManualClock::default();
        let writer = Replica::with_clock(ReplicaId::from_u128(u128::from(id) + 1), clock.clone());
        Self { clock, writer, doc: Doc::new(), model: State::new() }
    }
}

/// Plays a history. `edit_model` gets the replica's id and time.
fn play<T: Crdt + Clone, Entry: Clone>(
    history: &[(u8, Step)],
    edit_doc: impl Fn(T::Editor<'_>, Edit),
    edit_model: impl Fn(&State<Entry>, u8, u64, Edit) -> State<Entry>,
    assert_same: impl Fn(&T, &State<Entry>),
) {
    let mut sites: Vec<Site<T, Entry>> = (0..REPLICAS).map(Site::new).collect();
    let mut deltas: Vec<(Delta<T>, State<Entry>)> = Vec::new();
    for (id, step) in history {
        let at = usize::from(*id);
        match *step {
            Step::Edit { millis, edit } => {
                let site = &mut sites[at];
                let now = site.clock.advance(millis);
                let delta = site.doc.update(&mut site.writer, |editor| edit_doc(editor, edit));
                let model_delta = edit_model(&site.model, *id, now, edit);
                site.model.merge(&model_delta);
                deltas.push((delta, model_delta));
            }
            Step::MergeDelta(_) if deltas.is_empty() => {}
            Step::MergeDelta(index) => {
                let (delta, model_delta) = index.get(&deltas);
                sites[at].doc.merge(delta.clone());
                sites[at].model.merge(model_delta);
            }
            Step::MergeState { from } => {
                let doc = sites[usize::from(from)].doc.clone();
                let model = sites[usize::from(from)].model.clone();
                sites[at].doc.merge_from(&doc);
                sites[at].model.merge(&model);
            }
        }
        assert_same(&sites[at].doc, &sites[at].model);
    }
}
