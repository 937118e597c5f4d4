//! A box that keeps its destructor out of the code of its owners.

use alloc::boxed::Box;
use core::mem::ManuallyDrop;
use core::ops::{Deref, DerefMut};

/// A box for rarely used data, whose destructor is never inlined. This reduces code size, because the compiler copies
/// the drop glue of a plain `Box` into that of each owner, in each codegen unit.
#[derive(Clone)]
pub(crate) struct ColdBox<T>(ManuallyDrop<Option<Box<T>>>);

const VALUE_PRESENT: &str = "a box has its value until it is dropped";

impl<T> ColdBox<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(ManuallyDrop::new(Some(Box::new(value))))
    }

    pub(crate) fn into_inner(mut self) -> T {
        *self.0.take().expect(VALUE_PRESENT)
    }
}

impl<T> Deref for ColdBox<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_ref().expect(VALUE_PRESENT)
    }
}

impl<T> DerefMut for ColdBox<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.as_mut().expect(VALUE_PRESENT)
    }
}

impl<T> Drop for ColdBox<T> {
    #[inline(never)]
    fn drop(&mut self) {
        *self.0 = None;
    }
}
