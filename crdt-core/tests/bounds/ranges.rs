//! Repeated ranges in a peer's requests or responses must cost no more than a single one.

use std::time::Duration;

use crdt_core::codec::{Limits, Writer};
use crdt_core::transfer::Span;
use crdt_core::{Doc, OrSet, Past};

use crate::timing::{assert_linear, time};

/// Creates a document with one live and one removed dot in each of `blocks` blocks.
fn sparse(blocks: usize) -> Doc<OrSet<u8>> {
    let mut bytes = Writer::default();
    bytes.raw(&[&[1, 1], &[7; 16][..]].concat());
    for first in [255u64, 1] {
        bytes.number(blocks as u64);
        for gap in [first - 1].into_iter().chain(vec![254; blocks - 1]) {
            bytes.number(gap);
            bytes.number(0u8);
        }
    }
    bytes.raw(&vec![42; blocks]);
    Doc::decode(&bytes.into_bytes(), &Limits::default()).unwrap()
}

fn time_range_comparison(blocks: usize) -> Duration {
    let doc = sparse(blocks);
    let past = Past::new(doc.context(), 1);
    let all = vec![Span { first: 0, blocks: u64::MAX, hash: 1 }; blocks];
    let mut transfer = doc.walk(&doc.context(), 0);
    assert!(!transfer.compare(1, 2).is_empty());
    time(|| {
        let responses = past.answer(&doc, &all, 2, usize::MAX);
        let requests = transfer.narrow(&all, 2, usize::MAX);
        assert_eq!((responses.len(), requests.len()), (2, 2));
    })
}

#[test]
fn overlapping_ranges_visit_each_block_once() {
    assert_linear("everything, as often as there are blocks", |size| time_range_comparison(size / 5));
}
