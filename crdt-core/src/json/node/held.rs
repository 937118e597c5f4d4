//! The register of a node.

use super::atom::Atom;
#[cfg(feature = "codec")]
use crate::codec::{DecodeError, EncodeError, Reader, Trace, Wire, Writer};
use crate::register::{Latest, Stamped};
use crate::view::{LocalDot, Place, PlaceEditor, take_back_through, view_through};

type Written = Place<Stamped<Atom>, Latest>;

/// The plain value or the kind of a node. It is an [`LwwRegister`](crate::LwwRegister) without conflicts between
/// equal values. So two replicas can create one map at the same time.
#[derive(Clone, Default, Debug)]
pub struct Held {
    pub(in crate::json) inner: Written,
}

impl Held {
    fn is_empty(&self) -> bool {
        self.inner.is_empty()
    }

    /// A guest can write many equal values, and a merge asks this for each. Among many, it compares only that of `dot`.
    fn is_contested(&self, dot: LocalDot) -> bool {
        let first = self.inner.first().map(|first| &first.value);
        let differs = |other: &Stamped<Atom>| Some(&other.value) != first;
        if self.inner.len() > 64 {
            self.inner.get(dot).is_some_and(differs)
        } else {
            self.inner.iter().any(differs)
        }
    }
}

view_through!([] Held, HeldEditor<>, Written; {
    fn contest(&self, dot: LocalDot, slot: ()) -> Option<LocalDot> {
        if self.is_contested(dot) { self.inner.contest(dot, slot) } else { None }
    }

    take_back_through!(Written);
});

/// Changes a [`Held`] value.
#[derive(Clone, Copy, Debug)]
pub struct HeldEditor<'a> {
    pub(in crate::json) inner: PlaceEditor<'a, Stamped<Atom>, Latest>,
}

// Only this editor is `Copy`. For the entries of users, that would change how their closures capture it.
impl Copy for PlaceEditor<'_, Stamped<Atom>, Latest> {}

impl Clone for PlaceEditor<'_, Stamped<Atom>, Latest> {
    fn clone(&self) -> Self {
        *self
    }
}

impl HeldEditor<'_> {
    pub(in crate::json) fn is_empty(&self) -> bool {
        self.inner.is_empty()
    }
}

#[cfg(feature = "codec")]
impl Wire for Held {
    fn shape() -> crate::codec::Shape {
        crate::codec::Shape::named("JsonValue")
    }

    fn encode_entry(entry: &Stamped<Atom>, out: &mut Writer) -> Result<(), EncodeError> {
        Written::encode_entry(entry, out)
    }

    fn decode_entry(input: &mut Reader<'_>) -> Result<Stamped<Atom>, DecodeError> {
        Written::decode_entry(input)
    }

    fn trace(input: &mut Reader<'_>, trace: &mut Trace) -> Result<(), DecodeError> {
        Written::trace(input, trace)
    }
}
