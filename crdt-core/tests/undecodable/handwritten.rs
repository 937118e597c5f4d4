//! A handwritten type with tombstones that forwards `trace`, but not `mark`.

use std::time::Duration;

use crdt_core::clock::Stamp;
use crdt_core::codec::{DecodeError, EncodeError, Reader, Trace, Wire, Writer};
use crdt_core::view::{At, LocalDot, Look, Tx};
use crdt_core::{Crdt, Doc, ExpiringMap, Garbage, LwwMap, LwwRegister, OrMap};

use super::WIDE;
use crate::support::{pass, replica};

type Inner = LwwMap<u8, u8>;

#[derive(Default)]
struct Wrapper(Inner);

impl Crdt for Wrapper {
    type Entry = <Inner as Crdt>::Entry;
    type Slot = u32;
    type Scratch = <Inner as Crdt>::Scratch;
    type Editor<'a> = <Inner as Crdt>::Editor<'a>;

    fn take_in(&mut self, at: &mut At<'_>, dot: LocalDot, entry: Self::Entry) -> u32 {
        self.0.take_in(at, dot, entry)
    }

    fn take_out(&mut self, at: &mut At<'_>, dot: LocalDot, slot: u32) {
        self.0.take_out(at, dot, slot);
    }

    fn entry_at(&self, at: Look<'_>, dot: LocalDot, slot: u32) -> Self::Entry {
        self.0.entry_at(at, dot, slot)
    }

    fn siblings(&self, dot: LocalDot, slot: u32, each: &mut dyn FnMut(LocalDot)) {
        Crdt::siblings(&self.0, dot, slot, each);
    }

    fn stamp(entry: &Self::Entry) -> Option<Stamp> {
        <Inner as Crdt>::stamp(entry)
    }

    fn is_bottom(&self) -> bool {
        self.0.is_bottom()
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn edit<'a>(base: Option<&'a Self>, scratch: &'a Self::Scratch, tx: &'a Tx<'a>) -> Self::Editor<'a> {
        Inner::edit(base.map(|base| &base.0), scratch, tx)
    }

    fn reads_empty(editor: &Self::Editor<'_>) -> bool {
        editor.is_empty()
    }

    fn drain(scratch: &mut Self::Scratch, out: impl FnMut(u64, Self::Entry)) {
        Inner::drain(scratch, out);
    }

    fn tombstones(&self, each: &mut dyn FnMut(&[LocalDot])) {
        self.0.tombstones(each);
    }
}

impl Wire for Wrapper {
    fn encode_entry(entry: &Self::Entry, out: &mut Writer) -> Result<(), EncodeError> {
        Inner::encode_entry(entry, out)
    }

    fn decode_entry(input: &mut Reader<'_>) -> Result<Self::Entry, DecodeError> {
        Inner::decode_entry(input)
    }

    fn trace(input: &mut Reader<'_>, trace: &mut Trace) -> Result<(), DecodeError> {
        Inner::trace(input, trace)
    }
}

#[test]
fn its_undecodable_value_blocks_all_garbage_collection_until_it_is_removed() {
    let mut me = replica(1);
    let mut new = Doc::<OrMap<u8, LwwMap<u8, u16>>>::new();
    let mut old = Doc::<OrMap<u8, Wrapper>>::new();
    let _ = old.update(&mut replica(2), |maps| {
        maps.entry(&0).insert(1, 1);
        maps.entry(&0).remove(&1);
    });
    old.merge(pass(&new.update(&mut me, |maps| maps.entry(&0).insert(1, WIDE))));
    assert!(old.collect_tombstones(&old.context()).is_empty());
    old.merge(pass(&new.update(&mut me, |maps| maps.remove(&0))));
    assert_eq!(old.collect_tombstones(&old.context()).dead().len(), 1);
}

#[derive(Crdt)]
struct Gateway<M: Crdt> {
    logins: ExpiringMap<u8, LwwRegister<u8>>,
    settings: M,
}

#[test]
fn its_undecodable_value_ends_a_search_for_expired_keys_without_a_result() {
    let mut new = Doc::<Gateway<LwwMap<u8, u16>>>::new();
    let mut old = Doc::<Gateway<Wrapper>>::new();
    let _ = old.update(&mut replica(1), |gateway| gateway.logins.insert(7, Duration::from_secs(1)).set(1));
    let _ = old.update(&mut replica(2), |gateway| gateway.logins.get(&7).unwrap().set(2));
    let mut garbage = Garbage::from(old.context());
    garbage.horizon = Stamp::MAX;

    // The first page has the deadline, but not the value.
    assert!(!old.search_expired(&mut garbage, 1));
    old.merge(pass(&new.update(&mut replica(3), |gateway| gateway.settings.insert(1, WIDE))));
    assert!(old.search_expired(&mut garbage, 1));
    assert!(old.collect_next(&mut garbage, 100).is_empty());
}
