//! Edits: a scratch becomes a delta, or is dropped.

use super::{Delta, Doc, Observed};
use crate::clock::{CausalContext, Intervals};
use crate::dot::Dot;
use crate::replica::Replica;
use crate::sort;
use crate::view::{Crdt, Tx};

/// The most entries for which a delta gets room at once. An edit can create more dots than entries.
const AT_ONCE: u64 = 64;
/// A delta with this many entries gets room for all others. Growing step by step would take its memory three times.
const LARGE: usize = 4096;

/// # Writing
/// Start with an empty document from [`Doc::new`], or load one with `Doc::decode`.
impl<T: Crdt> Doc<T> {
    /// Edits the document and returns the changes as a delta for the other replicas.
    ///
    /// The closure gets the type's editor, which sees the document and its own changes. All changes of one
    /// closure travel in one delta. The return value of the closure is dropped, even if it is an error. The compiler
    /// cannot warn about this, because a closure may return any type. Use [`try_update`](Doc::try_update) to get that
    /// value, and to discard the changes on an error. If the closure panics, the document is unchanged.
    ///
    /// It takes any value, even one that serde cannot read back. `codec::checked_update` refuses such a value at once.
    ///
    /// ```
    /// use crdt_core::{Doc, OrSet, Replica, ReplicaId};
    ///
    /// let mut me = Replica::new(ReplicaId::from_u128(1));
    /// let mut set = Doc::<OrSet<u32>>::default();
    /// let delta = set.update(&mut me, |set| {
    ///     set.insert(1);
    ///     set.insert(2);
    ///     set.remove(&1);
    /// });
    /// assert_eq!(delta.entries().len(), 1);
    /// assert!(set.contains(&2) && !set.contains(&1));
    /// ```
    // A search for one of these methods in rustdoc finds `update`.
    #[doc(alias("transact", "mutate", "add", "clear", "entry", "insert", "push", "remove", "set"))]
    #[doc(alias("inc", "inc_many", "dec", "dec_many", "increment", "rm", "write", "read_ctx"))]
    pub fn update<R>(&mut self, me: &mut Replica, edit: impl FnOnce(T::Editor<'_>) -> R) -> Delta<T> {
        self.update_with(me, None, edit)
    }

    /// Edits the document if the closure succeeds. Returns the closure's result and the changes.
    ///
    /// # Errors
    /// If the closure returns an error. The document and the replica's sequence numbers are then unchanged.
    ///
    /// ```
    /// use crdt_core::{Doc, OrSet, Replica, ReplicaId};
    ///
    /// let mut me = Replica::new(ReplicaId::from_u128(1));
    /// let mut set = Doc::<OrSet<u32>>::default();
    /// let refused = set.try_update(&mut me, |set| {
    ///     set.insert(1);
    ///     if set.contains(&1) { Err("no room") } else { Ok(()) }
    /// });
    /// assert_eq!(refused.unwrap_err(), "no room");
    /// assert!(set.is_empty());
    /// ```
    pub fn try_update<R, E>(
        &mut self,
        me: &mut Replica,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<(R, Delta<T>), E> {
        self.try_update_with(me, None, edit)
    }

    /// Creates the delta of an edit without merging it, for engines that inspect it first.
    ///
    /// A staged delta uses up its sequence numbers. Merge it before the next edit by this replica. Otherwise
    /// that edit does not see it.
    ///
    /// # Errors
    /// If the closure returns an error. The replica's sequence numbers are then unchanged.
    pub fn stage<R, E>(
        &self,
        me: &mut Replica,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<(R, Delta<T>), E> {
        self.stage_with(me, None, edit)
    }

    /// Returns whether the document never had an entry.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.live_len() == 0 && self.context().is_empty()
    }

    /// Records all that the document shows now. A later edit can be limited to removing these entries.
    ///
    /// See [`update_observed`](Doc::update_observed).
    #[must_use]
    pub fn observe(&self) -> Observed {
        Observed { context: self.context() }
    }

    /// Works like [`observe`](Doc::observe), but leaves out the replicas without a live entry. An edit has the same result
    /// with it, and its size does not grow with past writers.
    #[must_use]
    pub fn observe_live(&self) -> Observed {
        let mut context = CausalContext::default();
        let writers = self.index.replicas().iter().filter(|replica| replica.blocks().next().is_some());
        context.extend(writers.map(|replica| (replica.id, replica.context.clone())));
        Observed { context }
    }

    /// Edits the document without the entries that are newer than `observed`. The editor sees and removes only the older
    /// entries that are still live, and its own changes.
    ///
    /// This is no snapshot: data that was replaced or removed since is missing. So indices can differ from those on the
    /// screen, and `set_from` writes old values again, or fails at a changed counter. Use a [`Fork`](crate::Fork) for both.
    ///
    /// Use this call for removals by key or id from a stale screen.
    /// Users press "remove" for the entries on their screen, not for
    /// entries that arrived later. A plain [`update`](Doc::update) would remove the later ones too, and their
    /// writer would get no notice. A register keeps both values, as a visible conflict.
    ///
    /// `observed` can come from another replica. Entries that were on its screen, but have not arrived here
    /// yet, stay. A counter stores the increments of one replica as one entry. If that replica has counted
    /// since, a reset leaves all its increments.
    ///
    /// ```
    /// use crdt_core::{Doc, OrSet, Replica, ReplicaId};
    ///
    /// let mut me = Replica::new(ReplicaId::from_u128(1));
    /// let mut cart = Doc::<OrSet<&str>>::default();
    /// cart.update(&mut me, |cart| cart.insert("apple"));
    /// let screen = cart.observe();
    ///
    /// // While somebody looks at the screen another one adds a pear.
    /// cart.update(&mut me, |cart| cart.insert("pear"));
    /// cart.update_observed(&mut me, &screen, |cart| cart.clear());
    /// assert!(cart.contains("pear") && !cart.contains("apple"));
    /// ```
    pub fn update_observed<R>(
        &mut self,
        me: &mut Replica,
        observed: &Observed,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Delta<T> {
        self.update_with(me, Some(observed), edit)
    }

    /// Edits the document [without entries newer than `observed`](Doc::update_observed), [if the closure
    /// succeeds](Doc::try_update). Returns the closure's result and the changes.
    ///
    /// # Errors
    /// If the closure returns an error. The document and the replica's sequence numbers are then unchanged.
    ///
    /// ```
    /// use crdt_core::{Doc, OrSet, Replica, ReplicaId};
    ///
    /// let mut me = Replica::new(ReplicaId::from_u128(1));
    /// let mut cart = Doc::<OrSet<&str>>::default();
    /// let screen = cart.observe();
    /// let _ = cart.update(&mut me, |cart| cart.insert("apple"));
    /// let refused = cart.try_update_observed(&mut me, &screen, |cart| {
    ///     if cart.remove("apple") { Ok(()) } else { Err("nothing that was on the screen") }
    /// });
    /// assert!(refused.is_err() && cart.contains("apple"));
    /// ```
    pub fn try_update_observed<R, E>(
        &mut self,
        me: &mut Replica,
        observed: &Observed,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<(R, Delta<T>), E> {
        self.try_update_with(me, Some(observed), edit)
    }

    fn try_update_with<R, E>(
        &mut self,
        me: &mut Replica,
        observed: Option<&Observed>,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<(R, Delta<T>), E> {
        let (result, delta) = self.stage_with(me, observed, edit)?;
        self.merge_ref(&delta);
        Ok((result, delta))
    }

    fn update_with<R>(
        &mut self,
        me: &mut Replica,
        observed: Option<&Observed>,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Delta<T> {
        let mut edit = Some(edit);
        let mut delta = Delta::default();
        self.stage_by(me, observed, &mut delta, &mut |_, _| {}, &mut |editor| {
            edit.take().map(|edit| edit(editor)).is_some()
        });
        // An insertion looks up its key twice: once in the edit, and once in the merge. An edit never changes
        // the state (I6), so the merge cannot use the position that the edit found.
        self.merge_ref(&delta);
        delta
    }

    /// Combines [`stage`](Doc::stage) and [`update_observed`](Doc::update_observed).
    ///
    /// # Errors
    /// If the closure returns an error. The replica's sequence numbers are then unchanged.
    pub fn stage_with<R, E>(
        &self,
        me: &mut Replica,
        observed: Option<&Observed>,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<(R, Delta<T>), E> {
        self.stage_watched(me, observed, edit, &mut |_, _| {})
    }

    /// Works like [`stage_with`](Doc::stage_with), for engines that move rights. Calls `drawn` for every path
    /// where the edit took rights or tried to, as [`Crdt::rights_drawn`] does. It does so even if the edit
    /// fails.
    ///
    /// # Errors
    /// If the closure returns an error. The replica's sequence numbers are then unchanged.
    pub fn stage_watched<R, E>(
        &self,
        me: &mut Replica,
        observed: Option<&Observed>,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
        drawn: &mut dyn FnMut(T::Entry, u64),
    ) -> Result<(R, Delta<T>), E> {
        let (mut edit, mut result, mut delta) = (Some(edit), None, Delta::default());
        self.stage_by(me, observed, &mut delta, drawn, &mut |editor| {
            result = edit.take().map(|edit| edit(editor));
            matches!(result, Some(Ok(_)))
        });
        result.expect("the closure of an edit runs once").map(|result| (result, delta))
    }

    /// Performs all edits. It is not generic over the closure, so a program with many closures contains this
    /// code once per type. Calls `edit` once and writes the changes to `delta`, which must be empty. If
    /// `edit` returns false, `delta` stays empty.
    #[doc(hidden)]
    pub fn stage_by(
        &self,
        me: &mut Replica,
        observed: Option<&Observed>,
        delta: &mut Delta<T>,
        drawn: &mut dyn FnMut(T::Entry, u64),
        edit: &mut dyn FnMut(T::Editor<'_>) -> bool,
    ) {
        self.stage_if(me, observed, delta, drawn, edit, &mut |_| true);
    }

    /// Does the same, and empties `delta` again unless `accepts` returns true for it. A refused edit uses up no sequence
    /// numbers, so it leaves no gap in the causal context.
    #[doc(hidden)]
    pub fn stage_if(
        &self,
        me: &mut Replica,
        observed: Option<&Observed>,
        delta: &mut Delta<T>,
        drawn: &mut dyn FnMut(T::Entry, u64),
        edit: &mut dyn FnMut(T::Editor<'_>) -> bool,
        accepts: &mut dyn FnMut(&Delta<T>) -> bool,
    ) {
        let id = me.id();
        let place = self.ids.place(id).unwrap_or_else(|| self.ids.next());
        let own = self.index.replica(place).map(|replica| &replica.context).or_else(|| self.seen_of(id));
        let next = me.next_seq(own.map_or(0, Intervals::max));
        if own.map_or(0, Intervals::prefix) < me.last() {
            me.run_lengths.get_or_insert_default();
        }

        let mut scratch = T::Scratch::default();
        let seen = (observed.map(|observed| &observed.context), self.unread.latest());
        let mut tx = Tx::new::<T>(&self.ids, place, me, next, seen);
        tx.has_all_causes = self.has_all_causes;
        tx.keeps_leftovers = self.source().is_some_and(|source| source.shape.is_some());
        let is_made = edit(T::edit(Some(&self.root), &scratch, &tx));
        if T::HAS_RIGHTS || T::GAINS_RIGHTS {
            T::rights_drawn(&scratch, drawn);
        }
        if !is_made {
            return;
        }
        if !T::HAS_RUNS {
            delta.entries.reserve(tx.minted().min(AT_ONCE) as usize);
        }
        T::drain_as(&mut scratch, T::HAS_RUNS, |seq, entry| {
            if T::HAS_RUNS && delta.entries.len() == LARGE {
                delta.entries.reserve(tx.entries().saturating_sub(LARGE));
            }
            delta.entries.push_with(|| (Dot::new(id, seq), entry))
        });
        if !delta.entries.is_sorted_by_key(|(dot, _)| *dot) {
            sort::by_dot(&mut delta.entries);
        }
        if let Some(superseded) = tx.take_superseded() {
            let id_at = |at| if at == place { id } else { self.ids.id(at) };
            delta.dead.extend(superseded.into_iter().map(|(at, dots)| (id_at(at), dots)));
        }
        if accepts(delta) {
            tx.finish().apply(me);
        } else {
            *delta = Delta::default();
        }
    }
}
