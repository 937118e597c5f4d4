//! Generates histories: lists of steps that stay valid if any steps are removed, so that failures can be shrunk.

use alloc::rc::Rc;
use alloc::vec::Vec;
use core::any::Any;
use core::fmt;

use proptest::prelude::*;

use crate::dot::Dot;

/// The actions of replicas that write and receive updates.
#[derive(Clone, Debug)]
pub(super) struct History {
    pub(super) settings: Settings,
    pub(super) steps: Vec<Step>,
}

/// An edit with its type erased. The code that generates, runs and shrinks histories is therefore compiled
/// once, not for each type.
#[derive(Clone)]
pub(super) struct ErasedEdit(Rc<dyn Any>);

impl ErasedEdit {
    pub(super) fn new<E: 'static>(edit: E) -> Self {
        Self(Rc::new(edit))
    }

    /// Returns the edit, if it has this type. A history has edits of one subject only.
    pub(super) fn downcast_ref<E: 'static>(&self) -> Option<&E> {
        self.0.downcast_ref()
    }
}

impl fmt::Debug for ErasedEdit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("edit")
    }
}

/// The settings of a whole history.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    /// The ids of the replicas, shuffled so that id order is independent of write and delivery order. Replicas with
    /// equal ids are copies that share one writer.
    pub(super) ids: Vec<u8>,
    /// The time on each replica's clock, if it has one.
    pub(super) clocks: Vec<Option<u64>>,
    /// The number of dots that each replica skips at the start. It tests the edge cases at a block boundary and near
    /// the maximum sequence number.
    pub(super) skipped_dots: u64,
    /// Whether updates are delivered in causal order.
    pub(super) causal: bool,
    /// Whether received timestamps advance a writer's clock, as they do in the engine.
    pub(super) observes_stamps: bool,
    /// The seed for random choices of the laws.
    pub(super) seed: u64,
}

impl Settings {
    /// Returns the index of the replica whose writer edits replica `at`: the first one with the same id.
    pub(super) fn writer(&self, at: usize) -> usize {
        self.ids[..at].iter().position(|id| *id == self.ids[at]).unwrap_or(at)
    }
}

/// One step. Replica indices are taken modulo the number of replicas, and update indices modulo the number of
/// known updates.
#[derive(Clone, Debug)]
pub(super) enum Step {
    /// One transaction.
    Edit { at: usize, edits: Vec<ErasedEdit> },
    /// One replica sends data to another.
    Send { from: usize, hop: usize, route: Route },
}

/// How a replica sends its data to another.
#[derive(Clone, Debug)]
pub(super) enum Route {
    /// An update that the sender has. The receiver may have it already.
    Update { pick: usize },
    /// Several updates as one delta. The bits of `mask` select them.
    Group { mask: u64 },
    /// The whole state, by `merge_from`.
    State,
    /// The missing data, by `difference`.
    Difference,
    /// The missing data, by `delta_since` of a digest.
    Since,
    /// The whole state as bytes.
    Bytes,
    /// A state transfer. The sender applies the `interleaved` transactions between chunks.
    StateTransfer { chunk: usize, interleaved: Vec<Vec<ErasedEdit>> },
}

/// The maximum number of steps. The updates of a history must fit into an [`UpdateSet`](super::world::UpdateSet), and
/// its edits into the oracle's 64-bit masks.
pub(super) const MAX_STEPS: usize = 20;
/// The maximum number of edits in one transaction.
pub(super) const MAX_EDITS: usize = 3;
/// The maximum number of transactions during a state transfer.
const MAX_INTERLEAVED: usize = 2;

pub(super) fn histories(edits: BoxedStrategy<ErasedEdit>) -> BoxedStrategy<History> {
    // Long histories still shrink well, because a step can be removed without the others.
    let steps = prop::collection::vec(prop::option::weighted(0.8, step(edits)), MAX_STEPS);
    let histories = (settings(), steps);
    histories
        .prop_map(|(setting, steps)| History {
            settings: setting,
            steps: steps.into_iter().flatten().collect(),
        })
        .boxed()
}

fn settings() -> impl Strategy<Value = Settings> {
    let ids = (2usize..=4).prop_flat_map(|count| {
        Just(Vec::from([1u8, 2, 3, 4])).prop_shuffle().prop_map(move |ids| ids[..count].to_vec())
    });
    let clock = prop_oneof![3 => Just(None), 1 => (0u64..3).prop_map(Some)];
    let skip = prop_oneof![3 => Just(0), 2 => 250..256u64, 1 => Just(Dot::MAX_SEQ - 1_000)];
    let rest = (skip, prop::bool::weighted(0.2), any::<bool>(), any::<u64>());
    let settings = (ids, prop::collection::vec(clock, 4), rest);
    settings.prop_map(|(ids, clocks, (skip, causal, observing, seed))| Settings {
        ids,
        clocks,
        skipped_dots: skip,
        causal,
        observes_stamps: observing,
        seed,
    })
}

fn step(edits: BoxedStrategy<ErasedEdit>) -> impl Strategy<Value = Step> {
    let transaction = prop_oneof![
        4 => prop::collection::vec(edits.clone(), 1),
        1 => prop::collection::vec(edits.clone(), 2..=MAX_EDITS),
    ];
    let edit = (0usize..4, transaction).prop_map(|(at, edits)| Step::Edit { at, edits });
    let send = (0usize..4, 0usize..3, route(edits));
    let send = send.prop_map(|(from, hop, route)| Step::Send { from, hop, route });
    prop_oneof![1 => edit, 1 => send]
}

fn route(edits: BoxedStrategy<ErasedEdit>) -> impl Strategy<Value = Route> {
    let interleaved = prop::collection::vec(prop::collection::vec(edits, 1), 0..=MAX_INTERLEAVED);
    prop_oneof![
        12 => (0usize..32).prop_map(|pick| Route::Update { pick }),
        3 => any::<u64>().prop_map(|mask| Route::Group { mask }),
        1 => Just(Route::State),
        1 => Just(Route::Difference),
        1 => Just(Route::Since),
        1 => Just(Route::Bytes),
        2 => (1usize..3, interleaved)
            .prop_map(|(chunk, interleaved)| Route::StateTransfer { chunk, interleaved }),
    ]
}

/// A seeded random number generator, for choices that need not shrink. (Steele, Lea, Flood 2014: `SplitMix`.)
#[derive(Clone, Debug)]
pub(super) struct SeededRng(u64);

impl SeededRng {
    pub(super) fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a number in `0..limit`. `limit` must not be 0.
    pub(super) fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut word = self.0;
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((word >> 33) % limit as u64) as usize
    }

    pub(super) fn shuffle<T>(&mut self, items: &mut [T]) {
        for end in (1..items.len()).rev() {
            items.swap(end, self.below(end + 1));
        }
    }
}
