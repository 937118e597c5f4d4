//! Max and min registers, which keep the largest or the smallest written value.

use core::fmt;

use super::{MvRegister, MvRegisterEditor};
use crate::view::{Change, view_through};

/// A register that holds the largest value written by any replica.
///
/// | concurrent operations | result |
/// |---|---|
/// | `raise(v)` and `raise(w)` | the larger of the two |
/// | `raise(v)` and the removal from a map, or `reset()` | the values that the removal had not observed |
///
/// Writing a value that is not larger than the current one is a no-op, and sends nothing. Such a value therefore does
/// not reappear if the larger one is removed, even concurrently.
///
/// ```
/// use crdt_core::{Doc, Max, Replica, ReplicaId};
///
/// let (mut a, mut b) = (Replica::new(ReplicaId::from_u128(1)), Replica::new(ReplicaId::from_u128(2)));
/// let (mut here, mut there) = (Doc::<Max<u32>>::default(), Doc::<Max<u32>>::default());
/// let ours = here.update(&mut a, |login| login.raise(7));
/// there.update(&mut b, |login| login.raise(5));
/// there.merge(ours);
/// assert_eq!(there.get(), Some(&7));
/// ```
#[derive(Clone)]
pub struct Max<V> {
    pub(crate) inner: MvRegister<V>,
}

/// A register that holds the smallest value written by any replica.
///
/// | concurrent operations | result |
/// |---|---|
/// | `lower(v)` and `lower(w)` | the smaller of the two |
/// | `lower(v)` and the removal from a map, or `reset()` | the values that the removal had not observed |
///
/// Writing a value that is not smaller than the current one is a no-op, and sends nothing. Such a value therefore does
/// not reappear if the smaller one is removed, even concurrently. A `Min<(u64, String)>` with a timestamp as its first
/// field is a first-write-wins register.
///
/// ```
/// use crdt_core::{Doc, Min, Replica, ReplicaId};
///
/// let (mut a, mut b) = (Replica::new(ReplicaId::from_u128(1)), Replica::new(ReplicaId::from_u128(2)));
/// let (mut here, mut there) = (Doc::<Min<u32>>::default(), Doc::<Min<u32>>::default());
/// let ours = here.update(&mut a, |seen| seen.lower(7));
/// there.update(&mut b, |seen| seen.lower(5));
/// there.merge(ours);
/// assert_eq!(there.get(), Some(&5));
/// ```
#[derive(Clone)]
pub struct Min<V> {
    pub(crate) inner: MvRegister<V>,
}

/// Implements `Max` or `Min`. They differ only in the direction of the comparison.
macro_rules! extreme {
    ($name:ident, $editor:ident, $write:ident, $pick:ident, $beats:ident, $write_doc:literal) => {
        impl<V> Default for $name<V> {
            fn default() -> Self {
                Self { inner: MvRegister::default() }
            }
        }

        impl<V> $name<V> {
            /// Returns whether there is no value: none was written, or all were removed.
            #[must_use]
            pub fn is_empty(&self) -> bool {
                self.inner.is_empty()
            }
        }

        impl<V: Ord> $name<V> {
            /// Returns the value, if there is one.
            #[must_use]
            pub fn get(&self) -> Option<&V> {
                self.inner.siblings().$pick()
            }
        }

        impl<V: Ord + fmt::Debug> fmt::Debug for $name<V> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_tuple(stringify!($name)).field(&self.get()).finish()
            }
        }

        view_through!([V: Clone + 'static] $name<V>, $editor<V>, MvRegister<V>; {
            const HAS_GROW_ONLY: bool = true;

            fn take_back(editor: &Self::Editor<'_>, change: &Change<'_, Self>) {
                editor.inner.inner.undo_grow_only(&change.part(|of| Some(&of.inner.inner)));
            }
        });

        #[doc = concat!("Changes a [`", stringify!($name), "`] within one update.")]
        pub struct $editor<'a, V> {
            inner: MvRegisterEditor<'a, V>,
        }

        impl<V: Ord> $editor<'_, V> {
            #[doc = $write_doc]
            pub fn $write(&self, value: V) -> bool {
                let beats = self.inner.inner.read(|seen| seen.iter().all(|old| value.$beats(old)));
                if beats {
                    self.inner.set(value);
                }
                beats
            }

            /// Returns a copy of the value, including the changes of this update.
            #[must_use]
            pub fn get(&self) -> Option<V>
            where
                V: Clone,
            {
                self.inner.inner.read(|seen| seen.iter().copied().$pick().cloned())
            }
        }

        impl<V> $editor<'_, V> {
            /// Removes the values that this replica has seen, even undecodable ones. A concurrent value stays.
            pub fn reset(&self) {
                self.inner.clear();
            }

            /// Returns whether there is no value, including the changes of this update.
            #[must_use]
            pub fn is_empty(&self) -> bool {
                self.inner.is_empty()
            }
        }
    };
}

extreme!(Max, MaxEditor, raise, max, gt, "Gives a value; returns whether it is larger than all before.");
extreme!(Min, MinEditor, lower, min, lt, "Gives a value; returns whether it is smaller than all before.");
