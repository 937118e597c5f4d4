//! `GCounter`: a counter that only grows. Concurrent increments add up.
//!
//! `cargo run --example g_counter`

use crdt_core::{Doc, GCounter, Replica};

fn main() {
    // Each writer has its own replica id and its own copy of the data.
    let mut ann = Replica::random();
    let mut bob = Replica::random();
    let mut tokyo = Doc::<GCounter>::new();
    let mut london = Doc::<GCounter>::new();

    // Both count page views at the same time. An update returns its change as a delta.
    let from_tokyo = tokyo.update(&mut ann, |views| views.add(3));
    let from_london = london.update(&mut bob, |views| views.add(2));

    // They exchange the deltas. A delta that arrives twice counts once.
    tokyo.merge(from_london);
    london.merge(from_tokyo.clone());
    london.merge(from_tokyo);

    println!("3 views and 2 views: Tokyo has {}, London has {}", tokyo.value(), london.value());
    assert_eq!((tokyo.value(), london.value()), (5, 5));
}
