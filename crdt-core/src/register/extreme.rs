//! The largest and the smallest value.

use core::fmt;

use super::{MvRegister, MvRegisterEditor};
use crate::view::{Change, view_through};

/// The largest of all values that any replica gave.
///
/// | at the same time | result |
/// |---|---|
/// | `raise(v)` and `raise(w)` | the larger of the two |
/// | `raise(v)` and the removal from a map, or `reset()` | what the removal had not seen |
///
/// A value that is not larger than the present one changes and sends nothing. It is not kept for the case
/// that the larger value is removed, not even by a concurrent removal.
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

/// The smallest of all values that any replica gave.
///
/// | at the same time | result |
/// |---|---|
/// | `lower(v)` and `lower(w)` | the smaller of the two |
/// | `lower(v)` and the removal from a map, or `reset()` | what the removal had not seen |
///
/// A value that is not smaller than the present one changes and sends nothing. It is not kept for the case
/// that the smaller value is removed, not even by a concurrent removal. A `Min<(u64, String)>` with a time as
/// first field keeps the first written value.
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

/// Implements both types. They differ only in the direction.
macro_rules! extreme {
    ($name:ident, $editor:ident, $write:ident, $pick:ident, $beats:ident, $write_doc:literal) => {
        impl<V> Default for $name<V> {
            fn default() -> Self {
                Self { inner: MvRegister::default() }
            }
        }

        impl<V> $name<V> {
            /// Returns whether there is no value: none was given, or all were removed.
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
                editor.inner.inner.take_back_growth(&change.part(|of| Some(&of.inner.inner)));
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
