//! The two forms of a block in the index. A block with few dots is stored as a short list.
//!
//! Such blocks are common: a busy counter uses up the dots between the elements of a set. With its bitmaps and its hash, a
//! block would then take more memory than its element.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::iter::from_fn;

use super::blocks::Block;
use crate::clock::Bits;

/// A list of more dots saves little, and makes each change of the block dearer.
const MAX_SPARSE_DOTS: usize = 4;

/// A block that is not the last one of its replica.
#[derive(Clone, Debug)]
pub(super) enum StoredBlock<S> {
    Dense(Box<Block<S>>),
    /// The offset and the slot of each dot, ascending. Its hash is always in the replica's sum.
    Sparse(Box<[(u8, S)]>),
}

/// A block in either form.
#[derive(Clone, Copy)]
pub(super) enum BlockRef<'a, S> {
    Dense(&'a Block<S>),
    Sparse(&'a [(u8, S)]),
}

impl<S: Copy> StoredBlock<S> {
    /// Stores a block whose hash is in the sum.
    pub(super) fn new(block: Block<S>) -> Self {
        sparse_form(&block).unwrap_or_else(|| Self::Dense(Box::new(block)))
    }

    /// Changes to the smaller form. The hash of the block must be in the sum.
    pub(super) fn pack(&mut self) {
        if let Self::Dense(block) = self
            && let Some(sparse) = sparse_form(block)
        {
            *self = sparse;
        }
    }

    /// Returns the block in the form that can change. `hash` computes the hash of its bits.
    #[inline]
    pub(super) fn unpack(&mut self, hash: &dyn Fn(Bits) -> u128) -> &mut Block<S> {
        if let Self::Sparse(dots) = self {
            *self = Self::Dense(dense_form(dots, hash));
        }
        let Self::Dense(block) = self else { unreachable!("the block has become dense") };
        block
    }

    pub(super) fn as_ref(&self) -> BlockRef<'_, S> {
        match self {
            Self::Dense(block) => BlockRef::Dense(block),
            Self::Sparse(dots) => BlockRef::Sparse(dots),
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::Dense(block) => size_of::<Block<S>>() + block.heap_bytes(),
            Self::Sparse(dots) => size_of_val(&**dots),
        }
    }
}

fn sparse_form<S: Copy>(block: &Block<S>) -> Option<StoredBlock<S>> {
    let slots = block.all_slots(block.bits).filter(|slots| slots.len() <= MAX_SPARSE_DOTS)?;
    let mut dots = Vec::with_capacity(slots.len());
    dots.extend(block.bits.iter().zip(slots).map(|(bit, slot)| (bit as u8, *slot)));
    Some(StoredBlock::Sparse(dots.into()))
}

#[inline(never)]
fn dense_form<S: Copy>(dots: &[(u8, S)], hash: &dyn Fn(Bits) -> u128) -> Box<Block<S>> {
    let mut block = Box::new(Block::with_capacity(dots.len()));
    for &(bit, slot) in dots {
        block.add(bit.into(), slot, |_, _| false);
    }
    block.hash = hash(block.bits);
    block
}

impl<'a, S: Copy> BlockRef<'a, S> {
    /// Returns the live dots.
    #[inline]
    pub(super) fn bits(self) -> Bits {
        match self {
            Self::Dense(block) => block.bits,
            Self::Sparse(dots) => {
                let mut bits = Bits::default();
                dots.iter().for_each(|(bit, _)| bits.set((*bit).into()));
                bits
            }
        }
    }

    /// Returns the hash that the block last had in the sum. `hash` computes the hash of its bits.
    pub(super) fn hash(self, hash: impl FnOnce(Bits) -> u128) -> u128 {
        if let Self::Dense(block) = self { block.hash } else { hash(self.bits()) }
    }

    /// Returns the slot of a readable live dot.
    #[inline]
    pub(super) fn get(self, bit: u64) -> Option<S> {
        match self {
            Self::Dense(block) => block.get(bit),
            Self::Sparse(dots) => {
                dots.iter().find(|(other, _)| u64::from(*other) == bit).map(|(_, slot)| *slot)
            }
        }
    }

    /// Returns the readable dots among `dots` with their slots, ascending.
    pub(super) fn slots(self, dots: Bits) -> impl Iterator<Item = (u64, S)> + 'a {
        // Fast path: the whole block is requested and each dot has its own slot, so no rank lookup is needed.
        let all_slots = if let Self::Dense(block) = self { block.all_slots(dots) } else { None };
        dots.iter().enumerate().filter_map(move |(index, bit)| {
            let slot = all_slots.map_or_else(|| self.get(bit), |slots| slots.get(index).copied());
            Some((bit, slot?))
        })
    }

    /// Returns the readable dots among `dots` as ascending runs of `(first dot, length, slot)`.
    pub(super) fn runs(self, dots: Bits) -> impl Iterator<Item = (u64, u64, S)> + 'a {
        let (mut runs, sparse) = match self {
            Self::Dense(block) => (Some(block.runs(dots)), &[][..]),
            Self::Sparse(sparse) => (None, sparse),
        };
        let mut singles = sparse.iter().filter(move |(bit, _)| dots.contains((*bit).into()));
        from_fn(move || match &mut runs {
            Some(runs) => runs.next(),
            None => singles.next().map(|&(bit, slot)| (bit.into(), 1, slot)),
        })
    }
}
