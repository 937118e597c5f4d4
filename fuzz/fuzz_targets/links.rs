//! Fuzzes the data that hosts exchange and store about each other. The first part of an input selects the decoder.
#![no_main]

use std::time::Duration;

use crdt_sync::host::fuzzing;
use crdt_sync::proto::{self, Now, PeerId};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let (kind, parts) = crdt_fuzz::bytes::parts(input);
    match (kind, &parts[..]) {
        (b"link", frames) => fuzzing::link(frames),
        (b"tombstones", [head, records @ ..]) => fuzzing::tombstones(head, records),
        (b"roster", [bytes]) => proto::fuzzing::roster(bytes),
        (b"early", [frame]) => proto::fuzzing::early(frame),
        (b"presence", [fields]) => crdt_sync::fuzz_presence(fields),
        (b"member", frames) => member(frames),
        _ => {}
    }
});

/// Sends frames to a node that, unlike the one in the target `frames`, has a name and a store. The node therefore
/// decodes member lists and rosters.
fn member(frames: &[&[u8]]) {
    let mut node = crdt_fuzz::frames::member("node");
    let mut now = Now::default();
    node.connected(PeerId(0), "peer", now);
    for frame in frames {
        if node.handle_frame(PeerId(0), frame, now).is_err() {
            return;
        }
        now = now.after(Duration::from_millis(300));
        node.handle_timeout(now);
        assert!((0..1_000).any(|_| node.poll_transmit(PeerId(0), 8192, now).is_none()), "the answers end");
        if let Some(batch) = node.poll_persist() {
            node.persisted(now);
            if let Some(members) = batch.members {
                assert_eq!(crdt_fuzz::frames::member("node").recall(&members), Ok(()));
            }
        }
    }
}
