//! Plays the histories of this folder in clusters that mix the engines of a release with those of this commit.
//!
//! This file is the root of a test program. `bash .ci/full protocol` builds it, with the libraries of the release as
//! `released_core` and `released_sync`. `MIXED_SEEDS=0..1000` selects the histories.

mod adapter;
mod eviction;
mod history;
mod link;
mod model;
mod node;

/// The same adapter, compiled for the libraries of the release.
#[path = "."]
mod released {
    #[expect(clippy::duplicate_mod, reason = "each copy uses other libraries")]
    pub(super) mod adapter;

    use released_core::Json;
    use released_sync::proto;

    use super::{model, node};
}

use std::ops::Range;

use crdt_core::Json;
use crdt_sync::proto;

use self::history::Reached;

fn seeds() -> Range<u64> {
    let Ok(range) = std::env::var("MIXED_SEEDS") else { return 0..100 };
    let (first, end) = range.split_once("..").expect("MIXED_SEEDS is a range, such as 0..1000");
    first.parse().expect("a seed")..end.parse().expect("a seed")
}

#[test]
fn a_mixed_cluster_keeps_causal_order_converges_and_rejects_no_frame() {
    let versions = [adapter::start, released::adapter::start];
    let mut reached = Reached::default();
    let mut failures = Vec::new();
    for seed in seeds() {
        if let Err(reason) = history::play(seed, &versions, &mut reached) {
            failures.push(format!("seed {seed}: {reason}"));
        }
    }
    println!("{} of {} histories fail", failures.len(), seeds().count());
    assert!(failures.is_empty(), "version 0 is this commit, and 1 is the release: {failures:#?}");
    reached.assert_overtaking(versions.len());
}
