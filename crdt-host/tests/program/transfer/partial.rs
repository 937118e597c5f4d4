//! The export of a document whose state transfer was cut.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use crdt_core::Json;
use crdt_sync::proto::{Batch, Config, Engine, Now, PeerId, Stored};
use crdt_sync::store::{DocumentInfo, NamedBatch, RedbStore, Store};
use serde_json::json;

use super::Site;
use crate::{Dir, Host, program};

/// Returns the snapshot of a node that has received the first chunk of a state.
fn first_chunk() -> Batch {
    let (mut config, now, peer) = (Config::new("crdt-host"), Now::default(), PeerId(0));
    config.walk_entries = 1;
    let mut donor = Engine::<Json>::new(config.clone(), [1; 32], now).unwrap();
    let mut receiver = Engine::<Json>::recover(config, [2; 32], now, &Stored::default()).unwrap();
    for key in 0..1_000 {
        donor
            .update(now, |json| json.entry(&key.to_string()).unwrap().set("x".repeat(200)).unwrap())
            .unwrap();
    }
    donor.connected(peer, "receiver", now);
    receiver.connected(peer, "donor", now);
    let has_chunk = (0..100).any(|_| {
        if let Some(frame) = receiver.poll_transmit(peer, 16_384, now) {
            donor.handle_frame(peer, &frame, now).unwrap();
        }
        if let Some(frame) = donor.poll_transmit(peer, 16_384, now) {
            receiver.handle_frame(peer, &frame, now).unwrap();
        }
        receiver.doc().size() > 0
    });
    assert!(has_chunk && receiver.is_partial());
    let mut batch = receiver.poll_persist().unwrap();
    while receiver.extend_persist(&mut batch) {}
    batch
}

#[test]
fn an_export_waits_while_a_document_is_partial() {
    let dir = Dir::new();
    let half = NamedBatch::new("half", DocumentInfo::default(), first_chunk());
    RedbStore::open(dir.0.join("documents.redb")).unwrap().commit_documents(&[half]).unwrap();
    let site = Site { host: Host::start(&dir.0, &[]), dir };
    ["a", "z"].into_iter().for_each(|name| site.put(name, &json!(1), &json!({})));
    let (warning, backup) = ("half: a state transfer is incomplete", site.dir.join("backup"));
    assert!(site.expect(&["export", "--force"], 0, warning).contains("exported 3 documents"));
    site.expect(&["backup", &backup, "--force"], 0, "");
    site.expect(&["recover", &backup, "half"], 0, warning);

    let mut export = program(&["export", "--plain", "--url", &site.host.url()]);
    let mut export = export.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut messages = BufReader::new(export.stderr.take().unwrap()).lines();
    assert!(messages.any(|line| line.unwrap().contains(warning)));
    site.host.change("DELETE /documents/half", "");
    let output = export.wait_with_output().unwrap();
    assert!(output.status.success());
    assert_eq!(output.stdout, b"{\"_id\":\"a\",\"value\":1}\n{\"_id\":\"z\",\"value\":1}\n");
}
