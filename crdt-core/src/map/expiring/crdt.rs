//! Implements [`Crdt`] for the expiring map. Its map of records stores the entries.

use core::hash::Hash;

use super::{Expiring, ExpiringMap, ExpiringMapEditor, ExpiringSlot};
use crate::clock::Stamp;
use crate::dot::{Dot, ReplicaId};
use crate::map::OrMap;
use crate::view::{
    At, Characters, Crdt, Flaw, Lifetime, LocalDot, Look, Positioned, Reset, Rights, Scan, Standing, Tx,
    Vetting,
};

type Records<K, V> = OrMap<K, Expiring<V>>;

impl<K: Hash + Eq + Clone + 'static, V: Reset> Crdt for ExpiringMap<K, V> {
    type Entry = <Records<K, V> as Crdt>::Entry;
    type Slot = <Records<K, V> as Crdt>::Slot;
    type Scratch = <Records<K, V> as Crdt>::Scratch;
    type Editor<'a> = ExpiringMapEditor<'a, K, V>;

    const HAS_COUNTER: bool = V::HAS_COUNTER;
    const HAS_LWW_MAP: bool = V::HAS_LWW_MAP;
    const GAINS_RIGHTS: bool = V::GAINS_RIGHTS;
    const NEEDS_ORDER: bool = V::NEEDS_ORDER;
    const CAN_HIDE_WRITES: bool = V::CAN_HIDE_WRITES;
    const HAS_RUNS: bool = V::HAS_RUNS;
    // An edit needs the clock for its deadlines, even if the values have no timestamps.
    const HAS_STAMPS: bool = true;
    const HAS_EXPIRY: bool = true;
    const COLLECTION_DEPTH: u32 = V::COLLECTION_DEPTH + 1;

    fn lifetimes<'a>(&'a self, (slot, inner): Self::Slot, each: &mut dyn FnMut(&'a Lifetime)) {
        let (_, record) = self.records.values.get(slot);
        each(&record.lifetime);
        if let ExpiringSlot::Value(inner) = inner {
            record.value.lifetimes(inner, each);
        }
    }

    fn edit<'a>(base: Option<&'a Self>, scratch: &'a Self::Scratch, tx: &'a Tx<'a>) -> Self::Editor<'a> {
        ExpiringMapEditor { records: Records::edit(base.map(|base| &base.records), scratch, tx) }
    }

    // A view has no clock, so an expired key counts as content until it is collected.
    fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    fn discard(editor: &Self::Editor<'_>) {
        <Self as Reset>::reset(editor);
    }

    fn reads_empty(editor: &Self::Editor<'_>) -> bool {
        editor.records.is_empty()
    }

    // The other methods only forward the call.

    fn take_in(&mut self, at: &mut At<'_>, dot: LocalDot, entry: Self::Entry) -> Self::Slot {
        self.records.take_in(at, dot, entry)
    }

    fn take_in_copy(&mut self, at: &mut At<'_>, dot: LocalDot, entry: &Self::Entry) -> Self::Slot {
        self.records.take_in_copy(at, dot, entry)
    }

    fn take_out(&mut self, at: &mut At<'_>, dot: LocalDot, slot: Self::Slot) {
        self.records.take_out(at, dot, slot);
    }

    fn entry_at(&self, at: Look<'_>, dot: LocalDot, slot: Self::Slot) -> Self::Entry {
        self.records.entry_at(at, dot, slot)
    }

    fn siblings(&self, dot: LocalDot, slot: Self::Slot, each: &mut dyn FnMut(LocalDot)) {
        self.records.siblings(dot, slot, each);
    }

    fn stamp(entry: &Self::Entry) -> Option<Stamp> {
        Records::<K, V>::stamp(entry)
    }

    fn is_bottom(&self) -> bool {
        self.records.is_bottom()
    }

    fn drain(scratch: &mut Self::Scratch, out: impl FnMut(u64, Self::Entry)) {
        Records::<K, V>::drain(scratch, out);
    }

    fn drain_as(scratch: &mut Self::Scratch, in_runs: bool, out: impl FnMut(u64, Self::Entry)) {
        Records::<K, V>::drain_as(scratch, in_runs, out);
    }

    fn is_same_slot(slot: Self::Slot, other_slot: Self::Slot) -> bool {
        Records::<K, V>::is_same_slot(slot, other_slot)
    }

    fn joins(entry: &Self::Entry, next: &Self::Entry) -> bool {
        Records::<K, V>::joins(entry, next)
    }

    fn take_in_run(
        &mut self,
        at: &mut At<'_>,
        first: LocalDot,
        run: &mut dyn Iterator<Item = &Self::Entry>,
    ) -> Self::Slot {
        self.records.take_in_run(at, first, run)
    }

    fn take_out_run(&mut self, at: &mut At<'_>, first: LocalDot, count: u64, slot: Self::Slot) {
        self.records.take_out_run(at, first, count, slot);
    }

    fn run_at(
        &self,
        at: Look<'_>,
        first: LocalDot,
        count: u64,
        slot: Self::Slot,
        each: &mut dyn FnMut(Self::Entry),
    ) {
        self.records.run_at(at, first, count, slot, each);
    }

    fn run_entry(&self, at: Look<'_>, first: LocalDot, count: u64, slot: Self::Slot) -> Option<Self::Entry> {
        self.records.run_entry(at, first, count, slot)
    }

    fn positioned(entry: &Self::Entry) -> Option<Positioned<'_>> {
        Records::<K, V>::positioned(entry)
    }

    fn characters_mut(entry: &mut Self::Entry) -> Option<&mut Characters> {
        Records::<K, V>::characters_mut(entry)
    }

    fn has_rights(&self) -> bool {
        self.records.has_rights()
    }

    fn rights(editor: &Self::Editor<'_>, at: &Self::Entry, with: &mut dyn FnMut(&dyn Rights)) {
        Records::rights(&editor.records, at, with);
    }

    fn rights_of(&self, holder: ReplicaId, each: &mut dyn FnMut(Self::Entry)) {
        self.records.rights_of(holder, each);
    }

    fn rights_drawn(scratch: &Self::Scratch, each: &mut dyn FnMut(Self::Entry, u64)) {
        Records::<K, V>::rights_drawn(scratch, each);
    }

    fn standing(view: Option<&Self>, entry: &Self::Entry, dot: Dot) -> Standing {
        Records::standing(view.map(|view| &view.records), entry, dot)
    }

    fn vet(view: Option<&Self>, entry: &Self::Entry, dot: Dot, of: Vetting<'_>) -> Result<(), Flaw> {
        Records::vet(view.map(|view| &view.records), entry, dot, of)
    }

    fn drop_expired_value(editor: &Self::Editor<'_>, entry: &Self::Entry, dot: Dot) {
        Records::drop_expired_value(&editor.records, entry, dot);
    }

    fn heap_bytes(&self) -> usize {
        self.records.heap_bytes()
    }

    fn contest(&self, dot: LocalDot, slot: Self::Slot) -> Option<LocalDot> {
        self.records.contest(dot, slot)
    }

    fn tombstones(&self, each: &mut dyn FnMut(&[LocalDot])) {
        self.records.tombstones(each);
    }

    fn scan_tombstones(&self, scan: &mut Scan, each: &mut dyn FnMut(&[LocalDot])) {
        self.records.scan_tombstones(scan, each);
    }
}

/// The removal of an enclosing key [removes](ExpiringMapEditor::remove) each key, so it also wins against an extension.
impl<K: Hash + Eq + Clone + 'static, V: Reset> Reset for ExpiringMap<K, V> {
    fn reset(editor: &Self::Editor<'_>) {
        editor.clear();
    }
}
