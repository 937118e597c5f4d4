//! The document that the nodes replicate, and its edits.
//!
//! Every added value is unique, so the model can identify each addition. A removed value never returns.

use std::collections::BTreeSet;

use crdt_core::{Crdt, LwwRegister, OrMap, OrSet, PnCounter};

/// All keys are below this number. There are few, so that edits often conflict.
const KEYS: u8 = 3;

/// A struct with one field of each kind: removable elements, a replaced value and a sum.
#[derive(Clone, Crdt, Debug)]
pub struct Board {
    /// Sets that are removed with their keys.
    #[crdt(tag = 1)]
    pub notes: OrMap<u8, OrSet<u16>>,
    /// A title: a unique number and padding. The last write wins, and concurrent writes remain as siblings.
    #[crdt(tag = 2)]
    pub title: LwwRegister<String>,
    /// A sum.
    #[crdt(tag = 3)]
    pub score: PnCounter,
}

/// One change.
#[derive(Clone, Copy, Debug)]
pub enum Edit {
    /// Adds a note.
    Note(u8),
    /// Removes one note, if there is one.
    Tear(u8),
    /// Removes all notes of a key.
    Clear(u8),
    /// Replaces the title.
    Title,
    /// Replaces the title by one that fills most of the log.
    Banner,
    /// Removes the title.
    Untitle,
    /// Adds to the sum.
    Score(i8),
}

impl From<u8> for Edit {
    fn from(byte: u8) -> Self {
        let key = byte / 16 % KEYS;
        match byte % 16 {
            0..=4 => Self::Note(key),
            5..=6 => Self::Tear(key),
            7..=8 => Self::Clear(key),
            9..=10 => Self::Title,
            11 => Self::Banner,
            12 => Self::Untitle,
            _ => Self::Score((byte / 16).cast_signed() - 6),
        }
    }
}

/// A visible value that was added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mark {
    Note(u8, u16),
    Title(u16),
}

impl Mark {
    /// Whether an addition of one and a removal of the other affect the same key.
    pub(super) fn meets(self, other: Self) -> bool {
        match (self, other) {
            (Self::Note(a, _), Self::Note(b, _)) => a == b,
            (Self::Title(_), Self::Title(_)) => true,
            _ => false,
        }
    }
}

/// The effect of an update.
#[derive(Clone, Debug, Default)]
pub(super) struct Act {
    pub(super) added: Option<Mark>,
    pub(super) taken: BTreeSet<Mark>,
    pub(super) amount: i128,
}

impl Act {
    /// Returns the effect of an edit on a board with these values. `name` identifies the new value.
    pub(super) fn of(edit: Edit, shown: &BTreeSet<Mark>, name: u16) -> Self {
        let of = |kind: Mark| shown.iter().copied().filter(move |mark| mark.meets(kind));
        let note = |key| Mark::Note(key, name);
        let title = Mark::Title(name);
        match edit {
            Edit::Note(key) => Self { added: Some(note(key)), ..Self::default() },
            Edit::Tear(key) => Self { taken: of(note(key)).take(1).collect(), ..Self::default() },
            Edit::Clear(key) => Self { taken: of(note(key)).collect(), ..Self::default() },
            Edit::Title | Edit::Banner => {
                Self { added: Some(title), taken: of(title).collect(), ..Self::default() }
            }
            Edit::Untitle => Self { taken: of(title).collect(), ..Self::default() },
            Edit::Score(amount) => Self { amount: amount.into(), ..Self::default() },
        }
    }

    pub(super) fn is_nothing(&self) -> bool {
        self.added.is_none() && self.taken.is_empty() && self.amount == 0
    }

    /// Executes the edit. It removes elements by name if the type allows it, and otherwise with their key.
    pub(super) fn perform(&self, edit: Edit, board: &BoardEditor<'_>, name: u16) {
        match edit {
            Edit::Note(key) => board.notes.entry(&key).insert(name),
            Edit::Tear(key) => {
                if let Some(Mark::Note(_, note)) = self.taken.first() {
                    assert!(board.notes.entry(&key).remove(note));
                }
            }
            Edit::Clear(key) => assert_eq!(board.notes.remove(&key), !self.taken.is_empty()),
            Edit::Title => board.title.set(title(name, 0)),
            Edit::Banner => board.title.set(title(name, 600)),
            Edit::Untitle => board.title.clear(),
            Edit::Score(amount) if amount < 0 => board.score.sub(amount.unsigned_abs().into()),
            Edit::Score(amount) => board.score.add(amount.unsigned_abs().into()),
        }
    }
}

fn title(name: u16, filling: usize) -> String {
    format!("{name}{}", "!".repeat(filling))
}

/// Returns all visible values except the sum.
pub(super) fn marks(board: &Board) -> BTreeSet<Mark> {
    let name = |title: &String| Mark::Title(title.trim_end_matches('!').parse().expect("a name"));
    let mut marks: BTreeSet<Mark> = board.title.siblings().map(name).collect();
    assert_eq!(board.title.get(), board.title.siblings().next(), "the winner comes first");
    for key in 0..KEYS {
        let notes = board.notes.get(&key).into_iter().flat_map(OrSet::iter);
        marks.extend(notes.map(|note| Mark::Note(key, *note)));
    }
    marks
}
