//! Exporting a document that version 0.1.4 stored during an incomplete state transfer.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use crdt_sync::proto::{Batch, Snapshot};
use crdt_sync::store::{DocumentInfo, NamedBatch, RedbStore, Store};
use serde_json::json;

use super::Site;
use crate::released::{released, unzip};
use crate::{Dir, Host, program};

/// Returns the snapshot that version 0.1.4 has written in the middle of a state transfer.
fn partial_snapshot(dir: &Dir) -> Batch {
    let file = dir.0.join("fragment");
    unzip(&released("0.1.4/fragment.redb.gz"), &file);
    let stored = RedbStore::open(file).unwrap().load_document("records").unwrap();
    let mut snapshot = Snapshot::default();
    snapshot.first = true;
    snapshot.pieces = stored.state;
    snapshot.keep_from = Some(0);
    let mut batch = Batch::default();
    batch.snapshot = Some(snapshot);
    batch
}

#[test]
fn an_export_waits_while_a_document_is_partial() {
    let dir = Dir::new();
    let half = NamedBatch::new("half", DocumentInfo::default(), partial_snapshot(&dir));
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
