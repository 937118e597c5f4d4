//! Invalid and misleading bytes for every type.

use std::fmt::{Debug, Write};

use crdt_core::codec::{Checks, DecodeError, Limits, Wire, cross_schema};
use crdt_core::{Delta, Doc, Dot};

use super::allocated_bytes;
use super::samples::{Visit, visit_all};

/// Returns replacements and insertions for a byte: boundary values, `MessagePack` headers with huge lengths, numbers of
/// 64 and 128 bits, and deeply nested values.
fn corruptions() -> Vec<Vec<u8>> {
    let bytes = [0, 1, 2, 0x7f, 0x80, 0xc0, 0xc1, 0xc3, 0xe0, 0xff].map(|byte| vec![byte]);
    let headers = [0xc6, 0xc9, 0xdb, 0xdd, 0xdf].map(|head| vec![head, 0xff, 0xff, 0xff, 0xff]);
    let numbers = [9, 10, 18, 19].map(|ones| [vec![0xff; ones], vec![1]].concat());
    let counts = [vec![0xff, 0x0f], vec![0xff, 0xff, 0x03]];
    let deep = [0x91, 0x81].map(|nest| vec![nest; 3_000]);
    bytes.into_iter().chain(headers).chain(numbers).chain(counts).chain(deep).collect()
}

struct Hostile;

impl Visit for Hostile {
    fn visit<T: Wire + Debug>(&mut self, name: &str, one: &Delta<T>) {
        let compact = cross_schema::encode_within(one, true, usize::MAX, Checks::Strict).unwrap().unwrap();
        let whole = Doc::from(one.clone()).encode_content().unwrap();
        // Only documents with texts have a separate format.
        let whole = Some(whole).filter(|whole| whole[0] == 4);
        // Several entries with paths are a tree.
        let two = Delta::<T>::decode(&duplicate_entry(&compact), &Limits::default()).expect(name);
        let tree = Some(two.encode().unwrap()).filter(|tree| tree[0] == 6);
        for valid in
            [one.encode().unwrap(), duplicate_entry(&compact), compact].into_iter().chain(whole).chain(tree)
        {
            let decoded = Delta::<T>::decode(&valid, &Limits::default()).expect(name);
            assert!(decoded.context().is_superset(&one.context()), "{name}");
            for at in 0..valid.len() {
                assert!(Delta::<T>::decode(&valid[..at], &Limits::default()).is_err(), "{name} cut at {at}");
                for corruption in corruptions() {
                    assert_decodes_safely::<T>(name, &[&valid[..at], &corruption, &valid[at + 1..]].concat());
                    assert_decodes_safely::<T>(name, &[&valid[..at], &corruption, &valid[at..]].concat());
                }
            }
        }
    }
}

/// Returns version 3 of a delta with this entry under two dots. The second dot comes first.
fn duplicate_entry(compact: &[u8]) -> Vec<u8> {
    // The version, one id, one live run of length one, no removed run, then the entry, which shares nothing.
    let (header, entry) = compact.split_at(22);
    let bytes = &entry[2..];
    let shared = bytes.len().min(63);
    let again = [&[shared as u8 * 2 + 1][..], &bytes[shared..]].concat();
    [&[3], &header[1..20], &[1, 0], &[1], entry, &[0], &again].concat()
}

/// The decoder must reject the bytes or return a valid delta. It must not use more memory than their length
/// allows.
fn assert_decodes_safely<T: Wire + Debug>(name: &str, bytes: &[u8]) {
    let limits = Limits { max_entries: 1 << 12, max_replicas: 1 << 6, ..Limits::default() };
    let (allocated, decoded) = allocated_bytes(|| Delta::<T>::decode(bytes, &limits));
    let bound = (256 + 4 * size_of::<(Dot, T::Entry)>()) * (bytes.len() + 16);
    assert!(allocated <= bound, "{name}: {allocated} bytes of memory for {} of input", bytes.len());
    let (allocated, read) = allocated_bytes(|| Doc::<T>::decode(bytes, &limits));
    assert!(allocated <= bound, "{name}: {allocated} bytes of memory for {} of input", bytes.len());
    let Ok(delta) = decoded else { return assert!(read.is_err(), "{name}: {bytes:?}") };
    if let Err(DecodeError::OtherType { .. }) = read {
        return assert!(delta.unreadable_len() > 0, "{name}: {bytes:?}");
    }
    let mut doc = Doc::<T>::default();
    doc.merge(delta.clone());
    assert_eq!(read.as_ref(), Ok(&doc), "{name}: {bytes:?}");
    assert_eq!(doc.live_len(), delta.entries().len() + delta.unreadable_len(), "{name}: {bytes:?}");
    assert_eq!(doc.unreadable().len(), delta.unreadable_len(), "{name}: {bytes:?}");
    let mut printed = String::new();
    write!(printed, "{doc:?} {:?} {:?}", doc.stats(), doc.find_conflicts().len()).unwrap();
    assert_eq!(
        Doc::<T>::decode(&doc.encode_content().unwrap(), &limits).as_ref(),
        Ok(&doc),
        "{name}: {bytes:?}"
    );
}

#[test]
fn corrupt_bytes_are_rejected_or_harmless_for_every_type() {
    visit_all(&mut Hostile);
    super::text::samples::visit_all(&mut Hostile);
}
