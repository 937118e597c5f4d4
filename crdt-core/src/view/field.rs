//! The way from a document's value to one of its fields.

use alloc::boxed::Box;
use core::any::Any;
use core::fmt;

use super::{Container, Crdt};

/// Leads from a `T` to a field of the type `F`, through any number of structs. It also tells which entries are the field's.
#[doc(hidden)]
pub struct Field<T: Crdt, F: Crdt> {
    view: Box<ViewOf<T, F>>,
    slot: Box<SlotOf<T::Slot, F::Slot>>,
}

type ViewOf<T, F> = dyn Fn(&T) -> &F + Send + Sync;
type SlotOf<T, F> = dyn Fn(T) -> Option<F> + Send + Sync;

impl<T: Crdt, F: Crdt> Field<T, F> {
    /// Returns the empty way, if `field` is `value` itself.
    pub(super) fn whole(value: &T, field: &F) -> Option<Self> {
        (Container::of(value) == Container::of(field)).then(|| Self {
            view: Box::new(|value| (value as &dyn Any).downcast_ref().expect("the two types are equal")),
            slot: Box::new(|slot| (&slot as &dyn Any).downcast_ref().copied()),
        })
    }

    /// Returns the way from a struct that has the `T` as a field.
    #[must_use]
    pub fn inside<S: Crdt>(self, view: fn(&S) -> &T, slot: fn(S::Slot) -> Option<T::Slot>) -> Field<S, F> {
        let Self { view: inner_view, slot: inner_slot } = self;
        Field {
            view: Box::new(move |outer| inner_view(view(outer))),
            slot: Box::new(move |outer| inner_slot(slot(outer)?)),
        }
    }

    /// Returns the field of a value.
    #[must_use]
    pub fn of<'a>(&self, value: &'a T) -> &'a F {
        (self.view)(value)
    }

    /// Returns the field's own slot of an entry, or `None` for an entry of another field.
    pub(crate) fn slot(&self, slot: T::Slot) -> Option<F::Slot> {
        (self.slot)(slot)
    }
}

impl<T: Crdt, F: Crdt> fmt::Debug for Field<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Field").finish_non_exhaustive()
    }
}
