//! Keeps the texts in unknown fields compact when an older build saves a document.
//!
//! A build holds such a text as one opaque entry per character, and cannot tell these from other unknown
//! entries. The ordinary encoder would write each one separately. So the document retains the bytes that it was
//! loaded from, and this module looks up the characters there by dot.
//!
//! Invariant: only the document decides which dots are live. The loaded bytes supply the content of a dot, which
//! cannot be stale because entries are immutable (I2).
//!
//! For example, the loaded bytes have "hello" as one piece, A1 to A5. Later merges remove A3 and add A6. The
//! output has the pieces "he" (A1, A2) and "lo" (A4, A5), and A6 as an opaque entry.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::read::{Parser, Purpose};
use super::route::{Hop, Leaf};
use super::write::Tree;
use crate::codec::unread::NO_LIMITS;
use crate::codec::{Checks, EncodeError, Wire};
use crate::doc::Doc;
use crate::dot::Dot;
use crate::sequence::Path;
use crate::sort;
use crate::view::{Characters, runs};

/// Characters with consecutive dots. `route` locates their text, and `path` their branch in that text.
struct Piece {
    first: Dot,
    route: Vec<Step>,
    path: Path,
    /// Whether their keys are negative, so that the text shows them in descending order of dots.
    is_back: bool,
    /// In the order of their dots, so the offset of a dot from `first` is an index.
    characters: Vec<char>,
}

/// A [`Hop`] that owns its key.
enum Step {
    Field(u32),
    Key(Box<[u8]>),
    Item(Dot),
}

impl<T: Wire> Doc<T> {
    /// Encodes the document in version 6, with the characters that occur in `loaded` as pieces. `loaded` must
    /// have passed `decode_v6`. The document must have live entries, and none that is unreadable or partly
    /// read.
    pub(in crate::codec) fn encode_with_source(&self, loaded: &[u8]) -> Result<Vec<u8>, EncodeError> {
        let pieces = collect_pieces(loaded);
        let mut tree = Tree::new(Checks::Strict);
        self.try_for_each_run(|(dot, entry)| {
            let span = runs::span::<T>(entry);
            let tree = tree.begin(*dot, span);
            // An opaque entry has one dot, so a longer run belongs to a known text. A single known character
            // may match too, which is harmless: both branches encode the same entry.
            if span == 1 && add_character(&pieces, *dot, tree).is_some() {
                Ok(())
            } else {
                T::encode_part(entry, tree)
            }
        })?;
        Ok(tree.finish(&self.dots().1))
    }
}

/// Returns the pieces of all texts in a tree, ascending by dot.
fn collect_pieces(tree: &[u8]) -> Vec<Piece> {
    let mut pieces = Vec::new();
    // This cannot fail. `Doc::decode_v6` retains the bytes only after the same parser has accepted them, `NO_LIMITS`
    // lifts every limit, and the callback returns no error. A missing piece would only cost space, because
    // `encode_with_source` falls back to the opaque entry.
    let parsed = Parser::parse(tree, &NO_LIMITS, Purpose::Check, &mut |route| {
        let Leaf::Characters(path, is_back, characters) = route.leaf else { return Ok(()) };
        let steps = route.steps.iter().map(|hop| match *hop {
            Hop::Field(tag) => Step::Field(tag),
            Hop::Key(key) => Step::Key(key.into()),
            Hop::Item(item) => Step::Item(item),
        });
        let path = path.clone();
        let characters = characters.text().chars().collect();
        pieces.push(Piece { first: route.dot, route: steps.collect(), path, is_back: *is_back, characters });
        Ok(())
    });
    debug_assert!(parsed.is_ok(), "a tree that was decoded before must parse again");
    // The tree is ordered by route, but `add_character` needs a binary search by dot.
    sort::by_key(&mut pieces, |piece| piece.first);
    pieces
}

/// Adds the character of a dot to a tree, which joins adjacent characters into pieces again. Returns `None`
/// if no piece contains the dot.
fn add_character(pieces: &[Piece], dot: Dot, to: &mut Tree) -> Option<()> {
    // Pieces do not overlap, so only the last one that starts at or before the dot can contain it.
    let before = &pieces[..pieces.partition_point(|piece| piece.first <= dot)];
    let piece = before.last().filter(|piece| piece.first.replica == dot.replica)?;
    let character = piece.characters.get(usize::try_from(dot.seq - piece.first.seq).ok()?)?;
    // No lookup may fail from here on. After `None`, the caller expects the route to be still at the root.
    for step in &piece.route {
        match step {
            Step::Field(tag) => _ = to.field(*tag),
            Step::Key(key) => to.raw_key(key),
            Step::Item(item) => to.item(*item),
        }
    }
    to.characters((&piece.path, piece.is_back), &Characters::one(*character));
    Some(())
}
