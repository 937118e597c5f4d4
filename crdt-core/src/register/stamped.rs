//! The common code of registers with timestamps.

/// Implements a register with timestamps. The registers differ only in the order of concurrent values.
macro_rules! stamped_register {
    ([$($params:tt)*] $register:ident, $editor:ident, $order:ty) => {
        impl<V> Default for $register<V> {
            fn default() -> Self {
                Self { inner: Place::default() }
            }
        }

        impl<V> $register<V> {
            /// Returns the value, if there is one.
            #[must_use]
            pub fn get(&self) -> Option<&V> {
                self.inner.first().map(|winner| &winner.value)
            }

            /// Returns the timestamp of the winning write.
            #[must_use]
            pub fn stamp(&self) -> Option<$crate::clock::Stamp> {
                self.inner.first().map(|winner| winner.stamp)
            }

            /// Returns the winning value, followed by the concurrent values that lost.
            pub fn siblings(&self) -> impl ExactSizeIterator<Item = &V> + '_ {
                self.inner.iter().map(|stamped| &stamped.value)
            }

            /// Returns whether there is no value.
            #[must_use]
            pub fn is_empty(&self) -> bool {
                self.inner.is_empty()
            }
        }

        impl<V: core::fmt::Debug> core::fmt::Debug for $register<V> {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                f.debug_tuple(stringify!($register)).field(&self.get()).finish()
            }
        }

        view_through!([$($params)*] $register<V>, $editor<V>, Place<Stamped<V>, $order>);

        #[doc = concat!("Changes a [`", stringify!($register), "`] within one update.")]
        pub struct $editor<'a, V> {
            inner: PlaceEditor<'a, Stamped<V>, $order>,
        }

        impl<$($params)*> $editor<'_, V> {
            /// Writes a value. It replaces all values that this replica has seen.
            pub fn set(&self, value: V) {
                let stamp = self.inner.stamp();
                self.inner.write(Stamped { stamp, value });
            }
        }

        impl<V> $editor<'_, V> {
            /// Removes the values that this replica has seen, even undecodable ones. A concurrent write stays.
            pub fn clear(&self) {
                self.inner.clear();
            }

            /// Returns a copy of the value, including the changes of this update.
            #[must_use]
            pub fn get(&self) -> Option<V>
            where
                V: Clone,
            {
                self.inner.first().map(|winner| winner.value)
            }

            /// Returns whether there is no value, including the changes of this update.
            #[must_use]
            pub fn is_empty(&self) -> bool {
                self.inner.is_empty()
            }
        }
    };
}

pub(super) use stamped_register;
