//! Repeated saves of one document, which check each value only once.

use std::cell::Cell;
use std::net::IpAddr;

use crdt_core::codec::Limits;
use crdt_core::{Doc, LwwMap};
use serde::{Deserialize, Deserializer, Serialize};

use crate::support::replica;

const KEYS: u8 = 20;

thread_local! {
    static READS: Cell<usize> = const { Cell::new(0) };
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Value {
    Number(#[serde(deserialize_with = "counted")] u8),
    /// `Some(None)` comes back as `None`.
    Lossy(Option<Option<u8>>),
    /// Only its human-readable form comes back.
    Login(Login),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Login {
    From(IpAddr),
}

fn counted<'de, D: Deserializer<'de>>(from: D) -> Result<u8, D::Error> {
    READS.set(READS.get() + 1);
    u8::deserialize(from)
}

fn numbers() -> Doc<LwwMap<u8, Value>> {
    let mut doc = Doc::<LwwMap<u8, Value>>::new();
    let _ = doc.update(&mut replica(1), |map| map.extend((0..KEYS).map(|key| (key, Value::Number(key)))));
    doc
}

/// Saves a document, and returns the number of values that it read back. A clone has checked nothing yet.
fn save(doc: &Doc<LwwMap<u8, Value>>) -> usize {
    let expected = doc.clone().encode().expect("all values survive");
    assert_eq!(
        *Doc::<LwwMap<u8, Value>>::decode(&expected, &Limits::default()).expect("a save is valid"),
        **doc
    );
    READS.set(0);
    assert_eq!(doc.encode().expect("all values survive"), expected);
    READS.get()
}

#[test]
fn a_save_reads_back_only_the_values_that_are_new() {
    let mut doc = numbers();
    assert_eq!([save(&doc), save(&doc)], [usize::from(KEYS), 0]);
    let _ = doc.update(&mut replica(2), |map| map.insert(3, Value::Number(7)));
    assert_eq!([save(&doc), save(&doc)], [1, 0]);
}

#[test]
fn a_lossy_value_fails_each_save_even_if_it_arrives_behind_a_checked_one() {
    let (mut doc, mut other, mut writer) = (numbers(), numbers(), replica(2));
    let lossy = other.update(&mut writer, |map| map.insert(100, Value::Lossy(Some(None))));
    doc.merge(other.update(&mut writer, |map| map.insert(101, Value::Number(1))));
    save(&doc);
    doc.merge(lossy);
    assert!(doc.encode().is_err() && doc.encode().is_err());
}

#[test]
fn a_value_keeps_its_human_readable_form_in_each_save() {
    let mut doc = numbers();
    save(&doc);
    let login = Value::Login(Login::From(IpAddr::from([192, 0, 2, 1])));
    let _ = doc.update(&mut replica(2), |map| map.insert(100, login));
    assert_eq!([save(&doc), save(&doc)], [0, 0]);
}
