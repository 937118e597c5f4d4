//! The register that keeps every concurrent value.

use alloc::vec::Vec;
use core::fmt;

use super::Listed;
use crate::view::{Place, PlaceEditor, view_through};

/// A multi-value register, which keeps all concurrently written values. A user or the application chooses one.
///
/// | concurrent operations | result |
/// |---|---|
/// | `set(v)` and `set(w)` | both, until a write that has seen both |
/// | `set(v)` twice | `v`, once |
/// | `set(v)` and `clear()` | `v`, because `clear()` removes only the values that it has observed |
///
/// This type uses no clock. (Shapiro et al. 2011, spec 10; Almeida, Shoker, Baquero 2018, figure
/// "MVRegister".)
///
/// ```
/// use crdt_core::{Doc, MvRegister, Replica, ReplicaId};
///
/// let (mut a, mut b) = (Replica::new(ReplicaId::from_u128(1)), Replica::new(ReplicaId::from_u128(2)));
/// let (mut here, mut there) = (Doc::<MvRegister<&str>>::default(), Doc::<MvRegister<&str>>::default());
/// let ours = here.update(&mut a, |email| email.set("a@example.org"));
/// let theirs = there.update(&mut b, |email| email.set("b@example.org"));
/// here.merge(theirs);
/// there.merge(ours);
/// assert_eq!(here.values(), [&"a@example.org", &"b@example.org"]);
///
/// // A clerk chooses, and the choice settles it everywhere.
/// let choice = here.update(&mut a, |email| email.resolve(|values| values[1]));
/// there.merge(choice);
/// assert_eq!(there.values(), [&"b@example.org"]);
/// ```
#[doc(alias("multi-value register", "MVReg"))]
#[derive(Clone)]
pub struct MvRegister<V> {
    pub(crate) inner: Place<V, Listed>,
}

impl<V> Default for MvRegister<V> {
    fn default() -> Self {
        Self { inner: Place::default() }
    }
}

impl<V> MvRegister<V> {
    /// Returns every live write in the order of the dots, including equal values.
    pub fn siblings(&self) -> impl ExactSizeIterator<Item = &V> + '_ {
        self.inner.iter().rev()
    }

    /// Returns whether there is no value.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.inner.is_empty()
    }
}

impl<V: PartialEq> MvRegister<V> {
    /// Returns each different value once. The order is the same on every replica.
    ///
    /// The cost is the number of writes times the number of different values. If untrusted bytes can contain
    /// many writes, check the length of [`siblings`](MvRegister::siblings) first, or use
    /// [`get`](MvRegister::get), which compares each write once.
    #[must_use]
    pub fn values(&self) -> Vec<&V> {
        distinct(self.siblings())
    }

    /// Returns the value if there is exactly one.
    #[must_use]
    pub fn get(&self) -> Option<&V> {
        // The first value is not compared with itself, because a floating-point NaN equals nothing.
        let mut siblings = self.siblings();
        let first = siblings.next()?;
        siblings.all(|sibling| sibling == first).then_some(first)
    }

    /// Returns whether different values were written concurrently, and no later write has replaced them.
    #[must_use]
    pub fn is_conflicting(&self) -> bool {
        !self.is_empty() && self.get().is_none()
    }
}

fn distinct<'a, V: PartialEq>(values: impl Iterator<Item = &'a V>) -> Vec<&'a V> {
    values.fold(Vec::new(), |mut known, value| {
        if !known.contains(&value) {
            known.push(value);
        }
        known
    })
}

impl<V: fmt::Debug> fmt::Debug for MvRegister<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MvRegister")?;
        f.debug_list().entries(self.siblings()).finish()
    }
}

view_through!([V: Clone + 'static] MvRegister<V>, MvRegisterEditor<V>, Place<V, Listed>);

/// Changes an [`MvRegister`] within one update.
pub struct MvRegisterEditor<'a, V> {
    pub(crate) inner: PlaceEditor<'a, V, Listed>,
}

impl<V> MvRegisterEditor<'_, V> {
    /// Writes a value. It replaces all values that this replica has seen.
    pub fn set(&self, value: V) {
        self.inner.write(value);
    }

    /// If there are several values, replaces them by the result of `choose`. Returns whether there were
    /// several.
    ///
    /// `choose` gets each different value once, in the order and at the cost of
    /// [`values`](MvRegister::values).
    pub fn resolve(&self, choose: impl FnOnce(&[&V]) -> V) -> bool
    where
        V: PartialEq,
    {
        let choice = self.inner.read(|siblings| {
            let values = distinct(siblings.iter().rev().copied());
            if values.len() > 1 { Some(choose(&values)) } else { None }
        });
        let Some(value) = choice else { return false };
        self.set(value);
        true
    }

    /// Removes the values that this replica has seen, even undecodable ones. A concurrent write stays.
    pub fn clear(&self) {
        self.inner.clear();
    }

    /// Returns copies of the live values, including the changes of this update.
    #[must_use]
    pub fn to_vec(&self) -> Vec<V>
    where
        V: Clone,
    {
        self.inner.read(|siblings| siblings.iter().rev().copied().cloned().collect())
    }

    /// Returns whether there is no value, including the changes of this update.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.inner.is_empty()
    }
}
