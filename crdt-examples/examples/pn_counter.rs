//! `PnCounter`: a counter that goes up and down. Concurrent changes add up, even to a value below zero.
//!
//! `cargo run --example pn_counter`

use crdt_core::{Doc, PnCounter, Replica};

fn main() {
    // Each writer has its own replica id and its own copy of the data.
    let mut ann = Replica::random();
    let mut bob = Replica::random();
    let mut tokyo = Doc::<PnCounter>::new();
    let mut london = Doc::<PnCounter>::new();

    // An update returns its change as a delta. After this merge, both copies have 5 credits.
    london.merge(tokyo.update(&mut ann, |credits| credits.add(5)));

    // Both spend credits at the same time, and then exchange their deltas.
    let from_tokyo = tokyo.update(&mut ann, |credits| credits.sub(4));
    let from_london = london.update(&mut bob, |credits| credits.sub(3));
    tokyo.merge(from_london);
    london.merge(from_tokyo);

    // Both changes count. For a value that must not fall below zero, use `BoundedCounter`.
    println!("5 credits, 4 and 3 spent: Tokyo has {}, London has {}", tokyo.value(), london.value());
    assert_eq!((tokyo.value(), london.value()), (-2, -2));
}
