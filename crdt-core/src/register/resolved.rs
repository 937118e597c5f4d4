//! The register with a custom resolver.

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::fmt;
use core::marker::PhantomData;

use super::{MvRegister, MvRegisterEditor};
use crate::view::view_through;

/// Combines several concurrent values into one.
///
/// The resolver runs when the register is read. Every replica passes the same set of writes, and the result is not
/// stored. Replicas therefore converge if the function is pure: it must not read a clock, a random number or other
/// local data. It need not be commutative or associative.
pub trait Resolve<V>: 'static {
    /// Returns the value for two or more concurrent ones. Their order is the same on every replica.
    fn resolve(siblings: &[&V]) -> V;
}

/// A register with a custom conflict resolver, which computes the value from concurrent writes.
///
/// | concurrent operations | result |
/// |---|---|
/// | `set(v)` and `set(w)` | `R::resolve(&[v, w])`; both stay in [`siblings`](ResolvedRegister::siblings) |
/// | `set(v)` and `clear()` | `v`, because `clear()` removes only the values that it has observed |
///
/// This register turns any value with a `merge` function into a CRDT: fold the siblings in `resolve`, and update the
/// value by read-modify-write with `get` and `set`. Each write sends the whole value. See the `custom_merge` example in
/// the repository.
///
/// ```
/// use crdt_core::{Doc, Replica, ReplicaId, Resolve, ResolvedRegister};
///
/// /// Between two prices the customer's is the right one.
/// struct Lowest;
///
/// impl Resolve<u32> for Lowest {
///     fn resolve(siblings: &[&u32]) -> u32 {
///         siblings.iter().copied().copied().min().unwrap_or_default()
///     }
/// }
///
/// let (mut a, mut b) = (Replica::new(ReplicaId::from_u128(1)), Replica::new(ReplicaId::from_u128(2)));
/// type Price = ResolvedRegister<u32, Lowest>;
/// let (mut here, mut there) = (Doc::<Price>::default(), Doc::<Price>::default());
/// let ours = here.update(&mut a, |price| price.set(300));
/// let theirs = there.update(&mut b, |price| price.set(250));
/// here.merge(theirs);
/// there.merge(ours);
/// assert_eq!(here.get().as_deref(), Some(&250));
/// assert_eq!(there.get().as_deref(), Some(&250));
/// ```
#[doc(alias("conflict resolver", "custom merge"))]
pub struct ResolvedRegister<V, R> {
    pub(crate) inner: MvRegister<V>,
    resolver: PhantomData<fn() -> R>,
}

impl<V: Clone, R> Clone for ResolvedRegister<V, R> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone(), resolver: PhantomData }
    }
}

impl<V, R> Default for ResolvedRegister<V, R> {
    fn default() -> Self {
        Self { inner: MvRegister::default(), resolver: PhantomData }
    }
}

impl<V, R> ResolvedRegister<V, R> {
    /// Returns every live write in the order of the dots, including equal values.
    pub fn siblings(&self) -> impl ExactSizeIterator<Item = &V> + '_ {
        self.inner.siblings()
    }

    /// Returns whether there is no value.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.inner.is_empty()
    }
}

impl<V: Clone, R: Resolve<V>> ResolvedRegister<V, R> {
    /// Returns the value, if there is one: the only write, or the result of the resolver.
    #[must_use]
    pub fn get(&self) -> Option<Cow<'_, V>> {
        let siblings: Vec<&V> = self.siblings().collect();
        match siblings.as_slice() {
            [] => None,
            [only] => Some(Cow::Borrowed(*only)),
            several => Some(Cow::Owned(R::resolve(several))),
        }
    }
}

impl<V: Clone + fmt::Debug, R: Resolve<V>> fmt::Debug for ResolvedRegister<V, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ResolvedRegister").field(&self.get()).finish()
    }
}

/// Changes a [`ResolvedRegister`] within one update.
pub struct ResolvedRegisterEditor<'a, V> {
    inner: MvRegisterEditor<'a, V>,
    resolve: fn(&[&V]) -> V,
}

view_through!(
    [V: Clone + 'static, R: Resolve<V>] ResolvedRegister<V, R>,
    ResolvedRegisterEditor<V> { resolve: R::resolve }, MvRegister<V>
);

impl<V> ResolvedRegisterEditor<'_, V> {
    /// Writes a value. It replaces all values that this replica has seen.
    pub fn set(&self, value: V) {
        self.inner.set(value);
    }

    /// Removes the values that this replica has seen, even undecodable ones. A concurrent write stays.
    pub fn clear(&self) {
        self.inner.clear();
    }

    /// Returns a copy of the only value, or the result of the resolver, including the changes of this update.
    #[must_use]
    pub fn get(&self) -> Option<V>
    where
        V: Clone,
    {
        let mut siblings = self.to_vec();
        if siblings.len() > 1 {
            Some((self.resolve)(&siblings.iter().collect::<Vec<_>>()))
        } else {
            siblings.pop()
        }
    }

    /// Returns copies of the live values, including the changes of this update.
    #[must_use]
    pub fn to_vec(&self) -> Vec<V>
    where
        V: Clone,
    {
        self.inner.to_vec()
    }

    /// Returns whether there is no value, including the changes of this update.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.inner.is_empty()
    }
}
