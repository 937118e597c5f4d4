//! Ranges of blocks with their hashes. Two nodes use them to compare their states.

use crdt_core::transfer::Span;

use super::FrameError;
use crate::proto::config::Config;
use crate::proto::wire::{Reader, Writer};

/// The maximum size in bytes of one range: two numbers and the hash.
const MAX_SPAN_BYTES: usize = 10 + 10 + 8;

/// Returns how many ranges a request may have before ranges are no longer divided. A response has at most one more
/// range for each range of the request, and it must fit into a frame.
pub(crate) fn max_spans(config: &Config) -> usize {
    // The version and the kind, then the id, the index and the count.
    let header_len = 2 + 3 * 10;
    config.max_frame.saturating_sub(header_len) / (2 * MAX_SPAN_BYTES)
}

/// Writes ranges in ascending order, each with its distance from the previous one.
pub(super) fn encode(spans: &[Span], writer: &mut Writer) {
    writer.count(spans.len());
    let mut end = 0;
    for span in spans {
        writer.number(span.first.saturating_sub(end));
        writer.number(span.blocks.saturating_sub(1));
        writer.raw(&span.hash.to_le_bytes());
        end = span.first.saturating_add(span.blocks);
    }
}

/// Reads ranges. The allocation is limited by the size of the input. No range is empty and ranges do not
/// overlap, so a comparison reads each block at most once.
pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Vec<Span>, FrameError> {
    let mut spans = Vec::new();
    let mut end = 0u64;
    for _ in 0..reader.number()? {
        let first = end.checked_add(reader.number()?).ok_or(FrameError::Order)?;
        let blocks = reader.number()?.checked_add(1).ok_or(FrameError::Order)?;
        let hash = u64::from_le_bytes(reader.array()?);
        end = first.checked_add(blocks).ok_or(FrameError::Order)?;
        spans.push(Span { first, blocks, hash });
    }
    Ok(spans)
}
