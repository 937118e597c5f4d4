//! `OrSet`: an observed-remove set. A removal affects only the insertions that it has seen, so a concurrent one wins.
//!
//! `cargo run --example or_set`

use crdt_core::{Doc, OrSet, Replica};

fn main() {
    // Each writer has its own replica id and its own copy of the data.
    let mut ann = Replica::random();
    let mut bob = Replica::random();
    let mut tokyo = Doc::<OrSet<&str>>::new();
    let mut london = Doc::<OrSet<&str>>::new();

    // An update returns its change as a delta. After this merge, both copies have two tags.
    london.merge(tokyo.update(&mut ann, |tags| tags.extend(["draft", "urgent"])));

    // Ann removes both tags, while Bob inserts one of them again. Then they exchange their deltas.
    let from_tokyo = tokyo.update(&mut ann, |tags| tags.clear());
    let from_london = london.update(&mut bob, |tags| tags.insert("urgent"));
    tokyo.merge(from_london);
    london.merge(from_tokyo);

    println!("Tokyo has {:?}, London has {:?}", tokyo.sorted(), london.sorted());
    assert_eq!(tokyo.sorted(), [&"urgent"]);
    assert_eq!(london.sorted(), [&"urgent"]);
}
