//! Anchors: stable positions in a text.

use alloc::vec::Vec;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Text, check_index};
use crate::dot::{Dot, ReplicaId};
use crate::sequence::{Element, LocalPosition, Nodes, Path, Step};

/// The neighbouring character that an [`Anchor`] is attached to.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Side {
    /// The anchor stays before the character that follows it. Text that is inserted at the anchor comes before it.
    Before,
    /// The anchor stays after the character that precedes it. Text that is inserted at the anchor comes after it.
    After,
}

/// A position between two characters that is stable under concurrent edits: for a caret, a selection or a comment.
///
/// An anchor is plain data. It can be stored and sent, and means the same at every replica that has the character it is
/// attached to. If that character is removed, the anchor stays where the character was. If an undo restores the
/// character, the anchor follows it.
///
/// ```
/// use crdt_core::{Doc, Replica, Side, Text};
///
/// let (mut me, mut text) = (Replica::random(), Doc::<Text>::default());
/// let _ = text.update(&mut me, |text| text.push_str("the cat"));
/// let caret = text.anchor(4, Side::After);
/// let _ = text.update(&mut me, |text| text.insert(0, "Feed "));
/// assert_eq!(text.index_of(&caret), 9);
/// let _ = text.update(&mut me, |text| text.remove(5..9));
/// assert_eq!(text.index_of(&caret), 5);
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[doc(alias = "relative position")]
pub struct Anchor {
    /// The attached character. `None` is the start of the text with `Side::After`, and its end with `Side::Before`.
    element: Option<Element>,
    side: Side,
}

impl Side {
    /// Returns the index of the character that an anchor at `at` attaches to.
    pub(super) fn index(self, at: usize, len: usize) -> Option<usize> {
        match self {
            Self::Before => (at < len).then_some(at),
            Self::After => at.checked_sub(1),
        }
    }
}

impl Anchor {
    pub(super) fn new(nodes: Nodes<'_>, pos: Option<LocalPosition>, side: Side) -> Self {
        Self { element: pos.map(|spot| Element::new(nodes, spot)), side }
    }

    /// Returns the anchor's index in a text of this length. `find` returns the number of characters before an element,
    /// and whether the element exists.
    pub(super) fn resolve(&self, len: usize, find: impl FnOnce(&Element) -> (usize, bool)) -> usize {
        match (&self.element, self.side) {
            (None, Side::Before) => len,
            (None, Side::After) => 0,
            (Some(element), Side::Before) => find(element).0,
            (Some(element), Side::After) => {
                let (before, exists) = find(element);
                before + usize::from(exists)
            }
        }
    }
}

impl Text {
    /// Returns a stable position at this index. It stays with one of its neighbours when other text changes.
    ///
    /// At the start of the text, [`Side::After`] stays at the start. At the end, [`Side::Before`] stays at the end.
    ///
    /// # Panics
    /// If the index exceeds the length.
    #[must_use]
    #[track_caller]
    pub fn anchor(&self, at: usize, side: Side) -> Anchor {
        check_index(at, self.len());
        let sequence = self.sequence();
        let pos = side.index(at, self.len()).map(|index| sequence.order.at(index));
        Anchor::new(sequence.nodes(), pos, side)
    }

    /// Returns the current index of an anchor.
    #[must_use]
    pub fn index_of(&self, anchor: &Anchor) -> usize {
        anchor.resolve(self.len(), |element| self.sequence().find_anchor(element))
    }
}

/// The serialized anchor: the side, then the replica, key and path of the element.
type AnchorRepr = (Side, Option<(ReplicaId, i64, Vec<(i64, i32, u32)>)>);

impl Serialize for Anchor {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let step = |step: Step| (step.after, step.rank, step.owner);
        let element = self.element.as_ref();
        let element = element.map(|at| (at.replica, at.key, at.path.steps().map(step).collect()));
        let repr: AnchorRepr = (self.side, element);
        repr.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Anchor {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (side, element) = AnchorRepr::deserialize(deserializer)?;
        let element = element.map(|(replica, key, steps)| {
            let steps: Vec<_> =
                steps.into_iter().map(|(after, rank, owner)| Step { after, rank, owner }).collect();
            match Path::from_steps(&steps) {
                Some(path) if (1..=Dot::MAX_SEQ).contains(&key.unsigned_abs()) => {
                    Ok(Element { path, replica, key })
                }
                _ => Err(D::Error::custom(
                    "invalid text anchor: the id of its character is malformed; \
                     create a new anchor, and store it unchanged",
                )),
            }
        });
        Ok(Self { element: element.transpose()?, side })
    }
}
