//! Recovery from a store, and the requests of a machine to its store.

use std::borrow::Cow;

use crdt_core::{Dot, OrSet, ReplicaId};

use super::*;
use crate::proto::config::Config;
use crate::proto::document::Typed;
use crate::proto::error::RecoverError;
use crate::proto::peer_id::PeerId;
use crate::proto::persist::Stored;
use crate::proto::state::{LeadingGap, Loaded};

fn machine(seed: u8) -> Machine<Typed<OrSet<u8>>> {
    Machine::new(Config::new("c"), [seed; 32], Now::default()).unwrap()
}

/// Returns a node that has written each element in an update of its own, and its up-to-date store.
fn with_stored_elements(elements: impl Iterator<Item = u8>) -> (Machine<Typed<OrSet<u8>>>, Stored) {
    let now = Now::default();
    let mut stored = Stored::default();
    let mut writer = machine(1);
    writer.erased_mut().recover(now, &stored).unwrap();
    for element in elements {
        let _ = writer.update(now, None, |set| set.insert(element)).unwrap();
        while let Some(batch) = writer.erased_mut().poll_persist() {
            stored.apply(&batch);
            writer.erased_mut().persisted(now);
        }
    }
    (writer, stored)
}

/// Returns a store whose snapshot has the element 0. It has lost the record of 1, and kept that of 2.
fn store_with_leading_gap() -> Stored {
    let (_, mut stored) = with_stored_elements(0..3);
    stored.records.retain(|record| record.index == 2);
    stored
}

#[test]
fn a_node_rejects_a_gap_after_the_snapshot() {
    let result = machine(2).erased_mut().recover_from(Now::default(), store_with_leading_gap());
    let reason = "log records are missing after the snapshot".to_owned();
    assert_eq!(result, Err(RecoverError::Corrupt { reason }));
}

#[test]
fn a_browser_keeps_the_edits_behind_a_gap_after_the_snapshot() {
    let mut reader = machine(2);
    reader.erased_mut().recover(Now::default(), &store_with_leading_gap()).unwrap();
    assert_eq!([0, 1, 2].map(|element| reader.doc().contains(&element)), [true, false, true]);
}

/// Otherwise a start would hold all records in the log at once.
#[test]
fn records_that_exceed_the_log_leave_it_during_the_recovery() {
    let (_, stored) = with_stored_elements((0..2_000).map(|count| count as u8));
    let pieces = &mut stored.state.iter().map(Cow::from);
    let records = &mut stored.records.iter().cloned();
    let leading_gap = LeadingGap::Reject;
    let content = Loaded { pieces, records, early: usize::MAX, min_delivered_bytes: usize::MAX, leading_gap };
    let mut reader = machine(2);
    let reader = reader.erased_mut();
    reader.state.recover(content, Now::default(), &reader.config).unwrap();
    let log = reader.state.log();
    assert!(stored.records.len() > 1_024);
    assert_eq!(log.end() - log.unmerged_start(), stored.records.len() as u64 % 1_024);
}

#[test]
fn a_node_needs_its_store_only_for_new_data_and_at_once_only_for_a_waiting_caller() {
    let now = Now::default();
    let (mut writer, _) = with_stored_elements(0..1);
    assert_eq!(writer.erased().wants_store(), None);
    let token = writer.update(now, None, |set| set.insert(1)).unwrap().token;
    assert_eq!(writer.erased().wants_store(), Some(false));
    let unreceived = CausalContext::from_iter([Dot::new(ReplicaId::from_u128(7), 1)]);
    writer.erased_mut().handle_flush_request(&unreceived);
    assert_eq!(writer.erased().wants_store(), Some(false));
    writer.erased_mut().flush_store(&token, now);
    assert_eq!(writer.erased().wants_store(), Some(true));
}

/// A host would otherwise advertise the hash of data that its store lacks.
#[test]
fn a_batch_has_the_state_hash_only_if_it_completes_the_store() {
    let (mut writer, _) = with_stored_elements(0..1);
    let _ = writer.update(Now::default(), None, |set| set.insert(1)).unwrap();
    assert!(writer.erased_mut().poll_persist().is_some());
    assert_eq!(writer.erased().hash_in_flight(), Some(writer.erased().state_hash()));
    let _ = writer.update(Now::default(), None, |set| set.insert(2)).unwrap();
    assert_eq!(writer.erased().hash_in_flight(), None);
}

/// Returns a named document with an empty store.
fn named() -> Machine<Typed<OrSet<u8>>> {
    let now = Now::default();
    let mut document = Machine::named(Config::new("c"), [1; 32], now, false).unwrap();
    document.erased_mut().recover(now, &Stored::default()).unwrap();
    document.erased_mut().keep_roster("a", &[], false, now).unwrap();
    document
}

#[test]
fn a_small_new_document_is_stored_once_as_records_behind_an_empty_snapshot() {
    let mut document = named();
    for element in 0..2 {
        let _ = document.update(Now::default(), None, |set| set.insert(element)).unwrap();
    }
    let batch = document.erased_mut().poll_persist().unwrap();
    assert_eq!((batch.snapshot.unwrap().pieces.len(), batch.records.len()), (1, 2), "only the header");
}

/// The document sends no frame until then.
#[test]
fn new_replica_ids_are_stored_at_once_if_a_peer_is_connected() {
    let mut document = named();
    let document = document.erased_mut();
    document.roster.register_ids(&[ReplicaId::from_u128(7)], &document.config);
    document.await_id_registration();
    assert_eq!(document.wants_store(), Some(false));
    document.connected(PeerId(1), "b", Now::default());
    assert_eq!(document.wants_store(), Some(true));
}
