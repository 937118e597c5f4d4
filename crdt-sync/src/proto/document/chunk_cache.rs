//! Caches the encoded chunks of a JSON document for state transfers to empty client replicas.
//!
//! A chunk is reused only if all its entries are still live, and their paths have no further entries. The client
//! therefore gets the same entries as from an uncached transfer, and no removed value.

use std::collections::VecDeque;
use std::sync::Arc;

use crdt_core::clock::CausalContext;
use crdt_core::{Delta, Doc, Json};

use super::{Chunk, MaxChunk, TransferId};

/// The maximum number of entries in a cached chunk. One change forces the node to encode this many again.
const MAX_ENTRIES: usize = 2048;
/// Smaller chunks are not cached. Otherwise each client would add one with the changes since the previous client.
const MIN_BYTES: usize = 4 << 10;

#[derive(Default)]
pub(super) struct ChunkCache {
    /// The cached chunks, each with the dots of its entries. No dot is in two chunks.
    chunks: Vec<(CausalContext, Arc<Chunk>)>,
    /// The dots of all chunks.
    dots: CausalContext,
    /// The transfers that use the cache, and the chunks that they have not sent yet.
    transfers: Vec<(TransferId, VecDeque<Arc<Chunk>>)>,
}

impl ChunkCache {
    /// Begins a transfer with the chunks that are still valid. Returns their dots, which the rest of the transfer must
    /// skip.
    pub(super) fn begin(&mut self, id: TransferId, doc: &Doc<Json>, max_chunk: MaxChunk) -> CausalContext {
        if !self.chunks.is_empty() {
            let outdated = doc.outdated(&self.dots);
            self.chunks
                .retain(|(dots, chunk)| max_chunk.fits(chunk) && dots.intersection(&outdated).is_empty());
            self.dots = CausalContext::default();
            for (dots, _) in &self.chunks {
                self.dots.union_with(dots);
            }
        }
        self.transfers.push((id, self.chunks.iter().map(|(_, chunk)| chunk.clone()).collect()));
        self.dots.clone()
    }

    pub(super) fn end(&mut self, id: TransferId) {
        self.transfers.retain(|(other, _)| *other != id);
    }

    /// Returns the next cached chunk that the transfer has not sent yet.
    pub(super) fn next(&mut self, id: TransferId) -> Option<Chunk> {
        let (_, chunks) = self.transfers.iter_mut().find(|(other, _)| *other == id)?;
        chunks.pop_front().map(Arc::unwrap_or_clone)
    }

    /// Returns the largest number of entries for a new chunk of a transfer.
    pub(super) fn max_entries(&self, id: TransferId) -> usize {
        if self.serves(id) { MAX_ENTRIES } else { usize::MAX }
    }

    /// Caches a new chunk, unless a concurrent transfer has added one of its entries.
    pub(super) fn add(&mut self, id: TransferId, delta: &Delta<Json>, chunk: &Chunk) {
        if self.serves(id) && chunk.bytes.len() >= MIN_BYTES && delta.dead().is_empty() {
            let dots = delta.live();
            if dots.intersection(&self.dots).is_empty() {
                self.dots.union_with(&dots);
                self.chunks.push((dots, Arc::new(chunk.clone())));
            }
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.chunks.iter().map(|(_, chunk)| chunk.bytes.len()).sum()
    }

    fn serves(&self, id: TransferId) -> bool {
        self.transfers.iter().any(|(other, _)| *other == id)
    }
}
