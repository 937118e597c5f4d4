//! The documents that the benches write.

use crdt_benches::{Sample, Writer, for_every_type};
use crdt_core::OrSet;

#[test]
fn a_document_has_the_size_that_was_asked_for_and_keeps_it() {
    let mut writer = Writer::<OrSet<String>>::new(0, 1_000);
    assert_eq!(writer.doc().len(), 1_000);
    let delta = writer.rewrite();
    assert_eq!((delta.entries().len(), delta.dead().len()), (1, 1));
    assert_eq!(writer.doc().len(), 1_000);
    let _ = writer.extend(1_000, 10);
    assert_eq!(writer.doc().len(), 1_010);
}

#[test]
fn every_type_changes_with_a_write() {
    fn changes<T: Sample>() {
        let mut writer = Writer::<T>::new(0, 100);
        let before = writer.doc().clone();
        let delta = writer.rewrite();
        assert!(!delta.is_empty() && *writer.doc() != before, "{}", T::NAME);
    }
    for_every_type!(changes());
}
