//! `LwwMap`: a map with a last-writer-wins value for each key. Writes to different keys do not conflict.
//!
//! `cargo run --example lww_map`

use std::thread;
use std::time::Duration;

use crdt_core::{Doc, LwwMap, Replica};

fn main() {
    // Each writer has its own replica id and its own copy of the data.
    let mut ann = Replica::random();
    let mut bob = Replica::random();
    let mut tokyo = Doc::<LwwMap<&str, &str>>::new();
    let mut london = Doc::<LwwMap<&str, &str>>::new();

    // Bob writes a moment after Ann, but has not seen her write. An update returns its change as a delta.
    let from_tokyo = tokyo.update(&mut ann, |map| map.extend([("language", "ja"), ("theme", "dark")]));
    thread::sleep(Duration::from_millis(50));
    let from_london = london.update(&mut bob, |map| map.insert("language", "en"));
    tokyo.merge(from_london);
    london.merge(from_tokyo);

    // The later write wins the language, and Ann's theme stays.
    println!("Tokyo has {:?}, London has {:?}", tokyo.sorted(), london.sorted());
    assert_eq!(tokyo.sorted(), [(&"language", &"en"), (&"theme", &"dark")]);
    assert_eq!(london.sorted(), tokyo.sorted());
}
