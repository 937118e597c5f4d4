//! Texts, lists and JSON.

use crdt_core::{Dot, Json, List, Side, Text};

use super::{Sample, Shape};

impl Shape for Text {
    fn reading(&self) -> String {
        let text = self.to_string();
        assert_eq!((text.chars().count(), text.is_empty()), (self.len(), self.is_empty()));
        assert_eq!(text.encode_utf16().count(), self.len_utf16());
        for at in [0, self.len() / 2, self.len()] {
            assert_eq!(self.utf16_to_char(self.char_to_utf16(at)), Some(at));
            assert_eq!(
                [Side::Before, Side::After].map(|side| self.index_of(&self.anchor(at, side))),
                [at; 2]
            );
        }
        text
    }

    /// Inserts a word at a position that depends on `salt`.
    fn scribble(editor: &Self::Editor<'_>, salt: u8) {
        editor.insert(place(salt, editor.len()), &word(salt));
    }

    fn shows(before: Option<&Self>, after: &Self, salt: u8) -> bool {
        let mut expected: Vec<char> = before.map(|text| text.slice(..).chars().collect()).unwrap_or_default();
        let at = place(salt, expected.len());
        expected.splice(at..at, word(salt).chars());
        after.slice(..).chars().eq(expected)
    }
}

impl<V: Shape> Shape for List<V> {
    fn reading(&self) -> String {
        let ids: Vec<Dot> = self.ids().collect();
        assert_eq!((ids.len(), ids.is_empty()), (self.len(), self.is_empty()));
        assert!(ids.iter().enumerate().all(|(at, id)| self.index_of(*id) == Some(at)), "an item twice");
        let items = ids.iter().zip(self.iter()).map(|(id, item)| format!("{id:?}: {}", item.reading()));
        format!("{:?}", items.collect::<Vec<_>>())
    }

    /// Inserts an item at a position that depends on `salt`, and moves the first item to the end.
    fn scribble(editor: &Self::Editor<'_>, salt: u8) {
        let len = editor.len();
        V::scribble(&editor.insert(place(salt, len)), salt);
        editor.move_to(0, len);
    }

    fn shows(before: Option<&Self>, after: &Self, salt: u8) -> bool {
        let mut expected: Vec<Option<Dot>> = before.into_iter().flat_map(List::ids).map(Some).collect();
        let found: Vec<Option<Dot>> =
            after.ids().map(|id| Some(id).filter(|id| expected.contains(&Some(*id)))).collect();
        expected.insert(place(salt, expected.len()), None);
        expected.rotate_left(1);
        let new = found.iter().position(Option::is_none).and_then(|at| after.get(at));
        found == expected && new.is_some_and(|new| V::shows(None, new, salt))
    }
}

impl Shape for Json {
    fn reading(&self) -> String {
        format!("{:?} beside {:?}", self.value(), self.others())
    }

    /// Replaces one key by a list with a text and a counter.
    fn scribble(editor: &Self::Editor<'_>, salt: u8) {
        if editor.entry("a").is_err() {
            editor.clear();
        }
        editor.remove(&String::sample(salt));
        let write = || {
            let list = editor.entry(&String::sample(salt))?;
            list.push()?.add(1)?;
            list.push()?.entry("text")?.text()?.push_str(&word(salt));
            list.move_item(1, 0)
        };
        write().expect("the key is free");
    }

    fn shows(_before: Option<&Self>, after: &Self, salt: u8) -> bool {
        let text = after.get(&String::sample(salt)).and_then(|list| list.pointer("/0/text")?.as_text());
        text.is_some_and(|text| text.to_string() == word(salt))
    }
}

fn place(salt: u8, len: usize) -> usize {
    usize::from(salt) % (len + 1)
}

/// Returns a sample string, followed by a three-byte and a four-byte character.
fn word(salt: u8) -> String {
    format!("{}€😀", String::sample(salt))
}
