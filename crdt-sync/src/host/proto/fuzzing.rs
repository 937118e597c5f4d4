//! Property checks of private decoders, for the target `links` in `fuzz/`. Each one panics if an invariant is violated.

use std::time::Duration;

use super::deletion::tombstone::Tombstone;
use super::deletion::{HEADER_KEY, Horizon, Tombstones};
use super::multidoc::mux::{CloseReason, Mux, MuxEvent, SubstreamParams};
use crate::proto::fuzzing::NOW;

const KEEP: Duration = Duration::from_secs(3600);

/// Passes frames to a link until it rejects one. Only the engine of a running substream may receive data.
pub fn link(frames: &[&[u8]]) {
    let mut mux = Mux::new(true, true, 64);
    let mut running = Vec::new();
    for frame in frames {
        let Ok(event) = mux.handle(frame) else { return };
        match event {
            MuxEvent::Hello => {
                mux.announce_deletions(Horizon::default());
                mux.open("ours", SubstreamParams::default());
            }
            MuxEvent::Opened(name, _) if name.starts_with('-') => drop(mux.close(&name, CloseReason::Later)),
            MuxEvent::Opened(name, params) => {
                assert!(!running.contains(&name), "a document has one substream");
                if mux.begin(&name, params, name.clone()) {
                    running.push(name);
                }
            }
            MuxEvent::Frame(name, _)
            | MuxEvent::Reassembled(name, _)
            | MuxEvent::Early(name, _)
            | MuxEvent::Datagram(name, _) => {
                assert!(running.contains(&name), "data belongs to a running substream");
            }
            MuxEvent::Ended(name, engine, _) => {
                assert_eq!(engine.is_some(), running.contains(&name), "an end returns its engine");
                running.retain(|other| *other != name);
                mux.finish_close(&name, CloseReason::Idle(0));
            }
            MuxEvent::Note(note) => mux.notes.receive(note, NOW),
            MuxEvent::Tombstone(report) => {
                assert_eq!(mux.handle(&report.clone().into_frame()), Ok(MuxEvent::Tombstone(report)));
            }
            _ => {}
        }
    }
}

/// Reads the header of a table, and merges tombstones into it. The host must be able to read back every row that it
/// writes.
pub fn tombstones(head: &[u8], records: &[&[u8]]) {
    let Ok(mut table) = Tombstones::recover(vec![(HEADER_KEY, head.to_vec())], KEEP) else { return };
    let key = [1; 16];
    let purged_ms = table.purged_ms();
    for theirs in records.iter().filter_map(|bytes| Tombstone::decode(bytes).ok()) {
        assert_eq!(Tombstone::decode(&theirs.encode()).as_ref(), Ok(&theirs));
        if let Some(change) = table.update(key, |ours| ours.merge_remote(&theirs, purged_ms)) {
            assert_eq!(table.record(&key), change.record);
        }
        assert!(table.record(&key).latest() >= theirs.latest(), "a merge keeps the last deletion");
    }
    table.expire(key, Some(KEEP), NOW);
    let stamp = table.next_timestamp(NOW);
    table.update(key, |ours| ours.delete_unseen(stamp));
    let rows = |table: &Tombstones| [HEADER_KEY, key].map(|key| (key, table.row(&key).unwrap_or_default()));
    let again = Tombstones::recover(rows(&table).into(), KEEP).expect("written rows are valid");
    assert_eq!(rows(&again), rows(&table));
}
