//! The wire format of text entries: the path of each character, then the character in UTF-8.

use alloc::boxed::Box;

use super::{IndexHint, Text, TextEntry, TextSlot};
use crate::codec::{
    DecodeError, EncodeError, Leaf, NewText, Reader, Route, Shape, Texts, Tree, Wire, Writer, decode_path,
    encode_path,
};
use crate::view::{At, Characters};

impl Wire for Text {
    const SHARES_PATHS: bool = true;

    fn shape() -> Shape {
        Shape::named("Text")
    }

    fn encode_entry(entry: &TextEntry, out: &mut Writer) -> Result<(), EncodeError> {
        encode_path(&entry.path, entry.is_back, out);
        out.raw(entry.characters.as_str(&mut [0; 4]).as_bytes());
        Ok(())
    }

    fn decode_entry(input: &mut Reader<'_>) -> Result<TextEntry, DecodeError> {
        let (path, is_back) = decode_path(input)?;
        Ok(TextEntry {
            path,
            characters: Characters::one(decode_char(input)?),
            is_back,
            index_hint: IndexHint::UNKNOWN,
        })
    }

    fn encode_part(entry: &TextEntry, to: &mut Tree) -> Result<(), EncodeError> {
        to.characters((&entry.path, entry.is_back), &entry.characters);
        Ok(())
    }

    fn decode_part(from: &mut Route<'_>) -> Result<TextEntry, DecodeError> {
        let Some(Leaf::Characters(path, is_back, characters)) = from.leaf() else {
            return from.entry::<Self>();
        };
        Ok(TextEntry {
            path: path.clone(),
            characters: characters.clone(),
            is_back: *is_back,
            index_hint: IndexHint::UNKNOWN,
        })
    }

    const HAS_TEXTS: bool = true;

    fn is_character(_slot: TextSlot) -> bool {
        true
    }

    fn texts<'a>(&'a self, to: &mut Texts<'a>) -> Result<(), EncodeError> {
        if !self.is_empty() {
            to.add(self.sequence());
        }
        Ok(())
    }

    fn put_text(
        &mut self,
        _at: &mut At<'_>,
        text: &mut NewText<'_, '_>,
        each: &mut dyn FnMut(TextSlot),
    ) -> bool {
        if self.sequence.is_some() {
            return false;
        }
        let sequence = text.take(|branch, is_back| each(TextSlot::new(branch, is_back)));
        self.sequence = sequence.map(Box::new);
        self.sequence.is_some()
    }
}

fn decode_char(input: &mut Reader<'_>) -> Result<char, DecodeError> {
    let first = *input.rest().first().ok_or(DecodeError::Truncated)?;
    let len = match first {
        0..0xc0 => 1,
        0xc0..0xe0 => 2,
        0xe0..0xf0 => 3,
        0xf0.. => 4,
    };
    let text = str::from_utf8(input.raw(len)?).ok().and_then(|text| text.chars().next());
    text.ok_or(DecodeError::Malformed { rule: "a character is in UTF-8" })
}
