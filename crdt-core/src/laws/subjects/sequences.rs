//! Edit generators and `Subject` implementations for texts and lists.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use proptest::prelude::*;

use crate::laws::{Case, Subject};
use crate::list::{List, ListEditor};
use crate::text::{Text, TextEditor};
use crate::view::Reset;

/// An edit of a [`Text`]. Its index and length are reduced to fit the current text.
#[derive(Clone, Debug)]
pub struct TextEdit {
    /// The index of the edit.
    pub at: usize,
    /// The number of characters to remove there.
    pub remove: usize,
    /// The text to insert there.
    pub insert: String,
}

/// Returns the hard cases of sequences. Two entries never have the same position.
fn hard_cases() -> Vec<Case> {
    use Case::{ConcurrentRemovals, DeathInWalk, Duplicated, Gap, Grouped, RemovalOnly, Reordered, Walk};
    Vec::from([Reordered, Duplicated, Grouped, Gap, RemovalOnly, ConcurrentRemovals, Walk, DeathInWalk])
}

impl Subject for Text {
    type Crdt = Self;
    type Edit = TextEdit;
    type Shown = String;

    fn edits() -> BoxedStrategy<TextEdit> {
        let text = prop_oneof![3 => "[a-c]{1,3}", 1 => Just("é😀".to_string()), 2 => Just(String::new())];
        let edit = (0..12usize, 0..3usize, text);
        edit.prop_map(|(at, remove, insert)| TextEdit { at, remove, insert }).boxed()
    }

    fn apply(editor: &TextEditor<'_>, TextEdit { at, remove, insert }: &TextEdit) {
        let len = editor.len();
        let at = at % (len + 1);
        editor.replace(at..len.min(at + remove), insert);
    }

    fn show(value: &Self) -> String {
        value.to_string()
    }

    fn facts(value: &Self) -> BTreeSet<String> {
        value.chars_at(0).map(|character| character.to_string()).collect()
    }

    fn hard_cases() -> Vec<Case> {
        hard_cases()
    }
}

/// An edit of a [`List`]. Its indices are taken modulo the number of valid positions.
#[derive(Clone, Debug)]
pub enum ListEdit<E> {
    /// `insert(at)`, and an edit of the new item.
    Insert(usize, Option<E>),
    /// An edit of `entry(at)`.
    Entry(usize, E),
    /// `move_to(from, to)`
    Move(usize, usize),
    /// `remove(at)`
    Remove(usize),
}

impl<S: Subject<Crdt: Reset>> Subject for List<S> {
    type Crdt = List<S::Crdt>;
    type Edit = ListEdit<S::Edit>;
    type Shown = Vec<S::Shown>;

    fn edits() -> BoxedStrategy<Self::Edit> {
        // Mostly edit the first items, so that edits conflict.
        let at = || prop_oneof![3 => 0..2usize, 1 => 0..12usize];
        let edits = prop_oneof![
            3 => (at(), prop::option::of(S::edits())).prop_map(|(at, edit)| ListEdit::Insert(at, edit)),
            3 => (at(), S::edits()).prop_map(|(at, edit)| ListEdit::Entry(at, edit)),
            6 => (at(), at()).prop_map(|(from, to)| ListEdit::Move(from, to)),
            2 => at().prop_map(ListEdit::Remove),
        ];
        edits.boxed()
    }

    fn apply(editor: &ListEditor<'_, S::Crdt>, edit: &Self::Edit) {
        let len = editor.len();
        match edit {
            ListEdit::Insert(at, edit) => {
                let item = editor.insert(at % (len + 1));
                if let Some(edit) = edit {
                    S::apply(&item, edit);
                }
            }
            _ if len == 0 => {}
            ListEdit::Entry(at, edit) => S::apply(&editor.entry(at % len), edit),
            ListEdit::Move(from, to) => {
                let item = editor.id(from % len);
                editor.move_to(from % len, to % len);
                assert_eq!(editor.id(to % len), item, "an item is where it was moved to");
            }
            ListEdit::Remove(at) => {
                editor.remove(at % len);
                assert_eq!(editor.len(), len - 1, "a removal is visible to its writer");
            }
        }
    }

    fn show(value: &Self::Crdt) -> Self::Shown {
        let shown: Vec<_> = value.iter().map(S::show).collect();
        assert_eq!((value.len(), value.is_empty()), (shown.len(), shown.is_empty()), "length and items");
        for (at, item) in value.ids().enumerate() {
            assert_eq!(
                (value.id(at), value.index_of(item)),
                (Some(item), Some(at)),
                "an item is at its index"
            );
        }
        shown
    }

    fn facts(value: &Self::Crdt) -> BTreeSet<String> {
        value.ids().map(|item| format!("{item:?}")).collect()
    }

    fn hard_cases() -> Vec<Case> {
        use Case::{Duplicated, Gap, Grouped, RemovalOnly, Reordered, Walk};
        Vec::from([Reordered, Duplicated, Grouped, Gap, RemovalOnly, Walk])
    }
}
