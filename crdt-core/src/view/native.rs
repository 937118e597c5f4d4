//! Keeps a type out of the module for browsers.

use core::ops::{Deref, DerefMut};

/// A value that a browser client never creates. In that build the type is uninhabited, so the module has none of the code
/// that uses, clones or drops the value.
#[derive(Clone)]
pub(crate) struct Native<T>(
    #[cfg(not(crdt_client_only))] T,
    #[cfg(crdt_client_only)] (core::convert::Infallible, core::marker::PhantomData<T>),
);

impl<T> Native<T> {
    #[inline]
    pub(crate) fn new(make: impl FnOnce() -> T) -> Self {
        #[cfg(not(crdt_client_only))]
        return Self(make());
        #[cfg(crdt_client_only)]
        {
            drop(make);
            unreachable!("a browser client has no such value")
        }
    }
}

impl<T> Deref for Native<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        #[cfg(not(crdt_client_only))]
        return &self.0;
        #[cfg(crdt_client_only)]
        match self.0.0 {}
    }
}

impl<T> DerefMut for Native<T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        #[cfg(not(crdt_client_only))]
        return &mut self.0;
        #[cfg(crdt_client_only)]
        match self.0.0 {}
    }
}
