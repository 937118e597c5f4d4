//! Property-based testing: one line of code checks a type against the CRDT laws.
//!
//! A check generates *histories*. In a history, a few replicas write and receive each other's updates late,
//! twice and out of order. The updates travel as single deltas, groups, differences, whole states and state
//! transfers.
//!
//! The laws are checked on states that histories reach, because other states need not obey them. Random
//! states also miss the hard cases: ties, a write concurrent with a removal, two removals of one entry,
//! contexts with gaps. [`Coverage`] counts how often each case was reached. A failure is reduced to a short
//! trace of two or three replicas:
//!
//! ```text
//! OrSet<u8> breaks the law "merge is commutative":
//!   a writes as 2
//!   b writes as 1
//!   a: Insert(0) (update 0)
//!   b <- a: update 0
//!   b: Remove(0) (update 1)
//!   x ⊔ y and y ⊔ x: {} and {0}
//! ```
//!
//! The types of this crate can be checked as they are. For another type, implement [`Subject`], which defines
//! its edits and its readable value. Then write in a test:
//!
//! ```
//! use crdt_core::{OrMap, OrSet};
//!
//! crdt_core::crdt_laws! {
//!     set: OrSet<u8>,
//!     carts: OrMap<String, OrSet<u8>>,
//! }
//! # fn main() {}
//! ```
//!
//! This makes a test of every law for every type, such as `carts::merge_is_commutative`. For a struct that
//! derives `Crdt`, [`crdt_subject!`](crate::crdt_subject) implements `Subject` from its fields.
//!
//! Replicas can also converge on a wrong value. To check the value itself, implement [`Specified`] and call
//! [`check_values`]. The specification computes the value only from the edits and their happened-before relation.
//!
//! Each law gets 48 histories, which are the same in each run. [`Histories`] sets another number in code, and
//! `PROPTEST_CASES` overrides both. `PROPTEST_RNG_SEED` selects other histories.

mod algebra;
mod bytes;
mod coverage;
mod history;
mod macros;
mod oracle;
mod report;
mod subject;
mod subjects;
mod survey;
mod transport;
mod world;

#[cfg(feature = "json")]
#[doc(hidden)]
pub use crate::json::switch::without_small_forms;
pub use coverage::{Case, Coverage};
pub use oracle::{Act, Event, Past, Specified, check_values};
/// The crate that generates the edits. Use this re-export, so that both sides have the same version.
pub use proptest;
pub use report::Broken;
#[cfg(test)]
pub(crate) use report::seeded;
pub use subject::{Sample, SampleKey, Subject};
pub use subjects::{
    BoundedEdit, CounterEdit, FlagEdit, ListEdit, LwwMapEdit, MapEdit, RegisterEdit, SetEdit, TextEdit,
};
#[cfg(feature = "derive")]
pub use subjects::{ExpiringLwwMapEdit, ExpiringMapEdit};
#[cfg(feature = "json")]
pub use subjects::{JsonChange, JsonEdit};

use alloc::string::ToString;
use core::fmt;

use history::History;
use world::{Check, Merges, World};

/// A property that every type must have.
///
/// The first three laws let replicas converge, whatever the order, grouping and repetition of their merges:
///
/// ```
/// use crdt_core::laws::{Law, check};
/// use crdt_core::{GCounter, LwwMap, LwwRegister, OrSet, PnCounter};
///
/// for law in [Law::Commutative, Law::Associative, Law::Idempotent] {
///     check::<GCounter>(law)?;
///     check::<PnCounter>(law)?;
///     check::<LwwRegister<u8>>(law)?;
///     check::<OrSet<u8>>(law)?;
///     check::<LwwMap<u8, u8>>(law)?;
/// }
/// # Ok::<(), crdt_core::laws::Broken>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Law {
    /// x ⊔ y = y ⊔ x, for states and for deltas.
    Commutative,
    /// (x ⊔ y) ⊔ z = x ⊔ (y ⊔ z), for states and for deltas.
    Associative,
    /// x ⊔ x = x, and a duplicate changes nothing.
    Idempotent,
    /// x ⊔ ⊥ = ⊥ ⊔ x = x.
    Bottom,
    /// x ⊔ y contains all of x and y, and a merge reports correctly whether it changed anything.
    Inflationary,
    /// A merge computes the specified set algebra on dots.
    SetAlgebra,
    /// A removed dot never returns, and a replica never forgets a dot.
    DeadStaysDead,
    /// m(x) = x ⊔ mδ(x). The delta has only dots that were seen or are new. A failing edit changes nothing.
    EditIsItsDelta,
    /// Deltas in any order, duplicated and grouped, give the full state.
    AnyOrder,
    /// After a loss of deltas, the full state, a difference or a state transfer repairs it.
    LossIsRepaired,
    /// The difference is complete, removals included, and no part of it can be left out.
    Difference,
    /// Every edit, even a pure removal, arrives as delta, bytes, group, state, difference and state transfer.
    EveryPath,
    /// After every chunk of a state transfer, the receiver still shows all elements that it shows both before
    /// and after the transfer. In the end, it has the donor's data from the start of the transfer, even if
    /// the donor has changed since.
    Walk,
    /// Decoded bytes equal the encoded value, and a truncated encoding does not decode.
    RoundTrip,
    /// The order in which entries are added and removed does not affect the value, the state or the bytes.
    View,
    /// Fingerprints are equal if and only if the states are equal.
    Fingerprint,
}

impl Law {
    /// All laws.
    pub const ALL: [Self; 16] = [
        Self::Commutative,
        Self::Associative,
        Self::Idempotent,
        Self::Bottom,
        Self::Inflationary,
        Self::SetAlgebra,
        Self::DeadStaysDead,
        Self::EditIsItsDelta,
        Self::AnyOrder,
        Self::LossIsRepaired,
        Self::Difference,
        Self::EveryPath,
        Self::Walk,
        Self::RoundTrip,
        Self::View,
        Self::Fingerprint,
    ];

    fn check<S: Subject>(
        self,
        world: &mut World<'_, S>,
        history: &History,
        merges: Merges<S::Crdt>,
    ) -> Check {
        match self {
            Self::Commutative => algebra::commutative(world, history),
            Self::Associative => algebra::associative(world, history),
            Self::Idempotent => algebra::idempotent(world, history),
            Self::Bottom => algebra::bottom(world, history),
            Self::Inflationary => algebra::inflationary(world, history),
            Self::SetAlgebra => algebra::set_algebra(world, history),
            Self::DeadStaysDead => world.play(history, &mut algebra::DeadDotCheck::default()),
            Self::EditIsItsDelta => world.play(history, &mut transport::EditCheck(merges)),
            Self::AnyOrder => transport::any_order(world, history),
            Self::LossIsRepaired => transport::loss_is_repaired(world, history),
            Self::Difference => transport::difference(world, history),
            Self::EveryPath => world.play(history, &mut transport::DeliveryCheck(merges)),
            Self::Walk => world.play(history, &mut transport::TransferCheck),
            Self::RoundTrip => bytes::round_trip(world, history),
            Self::View => bytes::view(world, history),
            Self::Fingerprint => world.play(history, &mut bytes::FingerprintCheck::default()),
        }
    }
}

impl fmt::Display for Law {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Commutative => "merge is commutative",
            Self::Associative => "merge is associative",
            Self::Idempotent => "merge is idempotent",
            Self::Bottom => "bottom is the identity",
            Self::Inflationary => "merge is inflationary",
            Self::SetAlgebra => "merge is set algebra on dots",
            Self::DeadStaysDead => "a dead dot stays dead",
            Self::EditIsItsDelta => "an edit is the merge of its delta",
            Self::AnyOrder => "deltas in any order are the full state",
            Self::LossIsRepaired => "lost deltas are repaired",
            Self::Difference => "a difference is complete and minimal",
            Self::EveryPath => "an edit travels on every path",
            Self::Walk => "a walk never hides what both ends show",
            Self::RoundTrip => "bytes round trip",
            Self::View => "a view is a function of its entries",
            Self::Fingerprint => "fingerprints tell states apart",
        })
    }
}

/// Checks one law of a type over generated histories. Returns how often they reached the hard cases.
///
/// # Errors
/// If the law does not hold. The error has the shortest trace found.
pub fn check<S: Subject>(law: Law) -> Result<Coverage, Broken> {
    Histories::default().check::<S>(law)
}

/// Checks all laws of a type, and that its histories reach its [hard cases](Subject::hard_cases).
///
/// # Errors
/// If a law does not hold, or a hard case was not reached.
pub fn check_all<S: Subject>() -> Result<Coverage, Broken> {
    Law::ALL.iter().try_for_each(|law| check::<S>(*law).map(|_| ()))?;
    check_coverage::<S>()
}

/// Checks that the histories of a type reach its [hard cases](Subject::hard_cases).
///
/// # Errors
/// If a hard case was not reached. The checks of this type would then prove little.
pub fn check_coverage<S: Subject>() -> Result<Coverage, Broken> {
    Histories::default().check_coverage::<S>()
}

/// The number of histories for each check. Fewer histories take less time, and find fewer bugs.
///
/// ```
/// use crdt_core::OrSet;
/// use crdt_core::laws::{Histories, Law};
///
/// let coverage = Histories::new(12).check::<OrSet<String>>(Law::Commutative)?;
/// assert!(coverage.updates > 0);
/// # Ok::<(), crdt_core::laws::Broken>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Histories(u32);

impl Histories {
    /// Configures checks to run `count` histories.
    ///
    /// # Panics
    /// If `count` is 0, because every check would then pass.
    #[must_use]
    pub const fn new(count: u32) -> Self {
        assert!(count > 0, "a check needs at least one history");
        Self(count)
    }

    /// Runs [`check`] with this many histories.
    ///
    /// # Errors
    /// If the law does not hold.
    pub fn check<S: Subject>(self, law: Law) -> Result<Coverage, Broken> {
        check_merges::<S>(law, Merges::REAL, self)
    }

    /// Runs [`check_coverage`] with this many histories.
    ///
    /// # Errors
    /// If a hard case was not reached.
    pub fn check_coverage<S: Subject>(self) -> Result<Coverage, Broken> {
        let coverage = self.check::<S>(Law::DeadStaysDead)?;
        let Some(missed) = S::hard_cases().into_iter().find(|case| coverage.of(*case) == 0) else {
            return Ok(coverage);
        };
        let reason = alloc::format!("no history reached {missed:?}: {coverage}");
        Err(Broken::new::<S>("the hard cases are reached", reason))
    }

    /// Runs [`check_values`] with this many histories.
    ///
    /// # Errors
    /// If a replica's value differs from the specified one.
    pub fn check_values<S: Specified>(self) -> Result<Coverage, Broken> {
        oracle::check_values_of::<S>(Merges::REAL, self)
    }

    /// Works like [`check_values`], but one [`Replica`](crate::Replica) edits up to three copies, which merge in the end.
    ///
    /// # Errors
    /// If a copy's value differs from the specified one. Among this crate's types, that happens only for
    /// `BoundedCounter`.
    pub fn check_copies<S: Specified>(self) -> Result<Coverage, Broken> {
        oracle::check_copies_of::<S>(self)
    }
}

/// A history contains about twenty steps, so 48 histories are as good as the usual 256 cases of proptest.
impl Default for Histories {
    fn default() -> Self {
        Self(48)
    }
}

fn check_merges<S: Subject>(law: Law, merges: Merges<S::Crdt>, count: Histories) -> Result<Coverage, Broken> {
    report::run::<S>(&law.to_string(), count, S::edits(), |history, trace, coverage| {
        let mut world = World::<S>::new(&history.settings, merges, trace);
        let check = law.check(&mut world, history, merges);
        coverage.add(&world.coverage);
        check
    })
}

#[cfg(test)]
mod tests;
