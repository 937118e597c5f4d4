//! `LwwRegister`: one value. Of two concurrent writes, the one with the later timestamp wins on every replica.
//!
//! `cargo run --example lww_register`

use std::thread;
use std::time::Duration;

use crdt_core::{Doc, LwwRegister, Replica};

fn main() {
    // Each writer has its own replica id and its own copy of the data.
    let mut ann = Replica::random();
    let mut bob = Replica::random();
    let mut tokyo = Doc::<LwwRegister<&str>>::new();
    let mut london = Doc::<LwwRegister<&str>>::new();

    // Bob writes a moment after Ann, but has not seen her write. An update returns its change as a delta.
    let from_tokyo = tokyo.update(&mut ann, |status| status.set("open"));
    thread::sleep(Duration::from_millis(50));
    let from_london = london.update(&mut bob, |status| status.set("closed"));
    tokyo.merge(from_london);
    london.merge(from_tokyo);

    // The losing value stays readable as a sibling until the next write.
    let siblings: Vec<_> = tokyo.siblings().collect();
    println!("Tokyo has {:?}, London has {:?}; siblings: {siblings:?}", tokyo.get(), london.get());
    assert_eq!((tokyo.get(), london.get()), (Some(&"closed"), Some(&"closed")));
    assert_eq!(siblings, [&"closed", &"open"]);
}
