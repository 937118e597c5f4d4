//! Long paths, many entries at one position, and short texts.

use std::time::Duration;

use crdt_core::codec::{Limits, Wire, Writer};
use crdt_core::{Delta, Doc, EwFlag, List, Replica, ReplicaId, Text};

use super::{allocated_bytes, retained_bytes};
use crate::bounds::bytes::{delta_of, number};
use crate::timing::{assert_linear_from, time};

/// Returns a character on a path of `steps` branches. Each branch stands at the end of the previous one.
fn deep_entry(steps: usize, letter: u8) -> Vec<u8> {
    [&vec![5; steps - 1][..], &[4, letter]].concat()
}

fn decode<T: Wire>(bytes: &[u8]) -> Doc<T> {
    Doc::decode(bytes, &Limits::default()).unwrap()
}

#[test]
fn a_long_path_takes_linear_memory_and_adds_no_cost_to_other_edits() {
    let bytes = delta_of(&[deep_entry(100_000, b'x'), vec![0, b'a']]);
    let (allocated, doc) = allocated_bytes(|| decode::<Text>(&bytes));
    assert!(allocated < 400 * bytes.len(), "{allocated}");
    assert_eq!(doc.to_string(), "ax");
    let mut me = Replica::new(ReplicaId::from_u128(3));
    let mut text = doc;
    let (allocated, ()) = allocated_bytes(|| {
        (0..1_000).for_each(|at| _ = text.update(&mut me, |text| text.insert(at, "b")));
    });
    assert!(allocated < 4_000_000, "an edit before it carries none of it: {allocated}");
    assert_eq!(text.len(), 1_002);
    let _ = text.update(&mut me, |text| text.remove(..));
    assert!(text.is_empty());
}

/// Returns a text in one piece that claims to have this many characters.
fn piece(characters: u64) -> Vec<u8> {
    let mut len = Writer::default();
    len.number(characters - 1);
    // No entry, and all dots seen. One text without steps, with one piece on a new branch, from number 1 on.
    let header = [&[4, 1][..], &[7; 16], &[0, 1, 0], &len.into_bytes()].concat();
    let mut len = Writer::default();
    len.number(characters - 1);
    [&header[..], &[1, 0, 1, 1, 0, 4], &len.into_bytes(), &[0, b'a']].concat()
}

#[test]
fn a_forged_character_count_causes_no_large_allocation() {
    assert_eq!(decode::<Text>(&piece(1)).to_string(), "a");
    for claimed in [2, 200, 1 << 32, 1 << 40, 1 << 61] {
        let (allocated, read) = allocated_bytes(|| Doc::<Text>::decode(&piece(claimed), &Limits::TRUSTED));
        assert!(read.is_err() && allocated < 10_000, "{claimed} characters cost {allocated} bytes");
    }
}

/// The cost must be linear in the number of entries, not quadratic.
#[test]
fn entries_at_one_position_take_linear_time() {
    let text = |size: usize| delta_of(&vec![vec![9, 1, 2, 3, 4, 0, b'a']; size]);
    let backwards = |size: usize| delta_of(&vec![vec![8, b'a']; size]);
    let branches = |size: usize| {
        delta_of(&(0..size).map(|at| [number(at * 16 + 1), vec![0, b'a']].concat()).collect::<Vec<_>>())
    };
    assert_linear_from(1_000, "one path", |size| time_lifecycle::<Text>(&text(size), size));
    assert_linear_from(1_000, "backwards", |size| time_lifecycle::<Text>(&backwards(size), size));
    assert_linear_from(1_000, "branches", |size| time_lifecycle::<Text>(&branches(size), size));
    // Moves of one item, without the item; with it; and content of many items that were removed.
    let a_move = |stamp: usize| [&[1, 1][..], &(stamp as u64).to_be_bytes(), &[0]].concat();
    let moves = |size: usize| (1..=size).map(a_move).collect::<Vec<_>>();
    assert_linear_from(1_000, "moves", |size| time_lifecycle::<List<EwFlag>>(&delta_of(&moves(size)), size));
    assert_linear_from(1_000, "moves of an item", |size| {
        time_lifecycle::<List<EwFlag>>(&delta_of(&[vec![vec![0, 0]], moves(size - 1)].concat()), size)
    });
    let content = |size: usize| {
        delta_of(&(1..=size).map(|item| [vec![2], number(item), vec![0xc0]].concat()).collect::<Vec<_>>())
    };
    assert_linear_from(1_000, "content", |size| time_lifecycle::<List<EwFlag>>(&content(size), size));
}

/// Decodes entries, encodes them, copies them, reads them one by one, and removes them at once.
fn time_lifecycle<T: Wire + Read>(bytes: &[u8], size: usize) -> Duration {
    time(|| {
        let mut doc = decode::<T>(bytes);
        assert_eq!(doc.live_len(), size);
        assert!(decode::<T>(&doc.encode().unwrap()) == doc);
        let mut copy = Doc::<T>::default();
        copy.merge_from(&doc);
        assert!(copy == doc);
        T::read(&doc);
        assert!(doc.find_conflicts().len() <= 1);
        let removal = [&[1, 1][..], &[7; 16], &[0, 1, 0], &number(size - 1)].concat();
        doc.merge(Delta::decode(&removal, &Limits::default()).unwrap());
        assert_eq!(doc.live_len(), 0);
        assert!(doc.is_bottom());
    })
}

trait Read {
    fn read(&self);
}

impl Read for Text {
    fn read(&self) {
        assert!((0..self.len()).all(|at| self.slice(at..=at) == "a"));
    }
}

impl Read for List<EwFlag> {
    fn read(&self) {
        assert!((0..self.len()).all(|at| self.id(at).and_then(|id| self.index_of(id)) == Some(at)));
    }
}

#[test]
fn short_texts_take_little_memory() {
    assert!(size_of::<Text>() <= 8);
    let mut me = Replica::new(ReplicaId::from_u128(3));
    let (bytes, text) = retained_bytes(|| {
        let mut text = Doc::<Text>::default();
        let _ = text.update(&mut me, |text| text.push_str("buy milk"));
        Text::clone(&text)
    });
    assert!(bytes < 600, "{bytes} bytes for {text}");
}
