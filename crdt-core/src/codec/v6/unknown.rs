//! Writes the texts of unknown fields as texts again, by the tree from which they were loaded.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::read::{Parser, Purpose};
use super::route::{Hop, Leaf};
use super::write::Tree;
use crate::codec::unread::KEPT;
use crate::codec::{EncodeError, Wire};
use crate::doc::Doc;
use crate::dot::Dot;
use crate::sequence::Path;
use crate::sort;
use crate::view::{Characters, runs};

/// Characters with consecutive dots, and their place.
struct Piece {
    first: Dot,
    route: Vec<Step>,
    path: Path,
    is_back: bool,
    characters: Vec<char>,
}

/// A [`Hop`] that owns its key.
enum Step {
    Field(u32),
    Key(Box<[u8]>),
    Item(Dot),
}

impl<T: Wire> Doc<T> {
    /// Encodes the document in version 6. `loaded` is a tree that was decoded before. Its characters are still valid, as
    /// far as they live (I2).
    pub(in crate::codec) fn encode_like(&self, loaded: &[u8]) -> Result<Vec<u8>, EncodeError> {
        let pieces = pieces_of(loaded);
        let mut tree = Tree::new();
        self.try_for_each_run(|(dot, entry)| {
            let span = runs::span::<T>(entry);
            let tree = tree.begin(*dot, span);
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
fn pieces_of(tree: &[u8]) -> Vec<Piece> {
    let mut pieces = Vec::new();
    // This cannot fail, because the tree was decoded before.
    let _ = Parser::parse(tree, &KEPT, Purpose::Check, &mut |route| {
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
    sort::by_key(&mut pieces, |piece| piece.first);
    pieces
}

/// Adds the character of a dot to a tree, if a piece has it.
fn add_character(pieces: &[Piece], dot: Dot, to: &mut Tree) -> Option<()> {
    let before = &pieces[..pieces.partition_point(|piece| piece.first <= dot)];
    let piece = before.last().filter(|piece| piece.first.replica == dot.replica)?;
    let character = piece.characters.get(usize::try_from(dot.seq - piece.first.seq).ok()?)?;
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
