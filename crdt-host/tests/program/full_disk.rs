//! A host whose disk is full.

use std::fs;
use std::process::Command;

use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde_json::{Value, json};

use crate::{Dir, Host, expect, run_command, until};

const BUDGET_BYTES: usize = 1 << 20;
/// A loaded document takes more memory than this.
const MIN_DOCUMENT_BYTES: usize = 10 << 10;
/// These documents do not fit into the budget together.
const STORED_DOCUMENTS: usize = 80;

fn start(dir: &Dir) -> Host {
    let mut command = Command::new("sh");
    // Without this signal, a file at its size limit acts like a full disk.
    command.args(["-c", r#"trap "" XFSZ; exec "$@""#, "sh", env!("CARGO_BIN_EXE_crdt-host")]);
    command.args(["--data", &dir.join(""), "--http", "127.0.0.1:0", "--max-rate", "100000"]);
    Host::spawn(command.args(["--awake-bytes", &BUDGET_BYTES.to_string(), "--commit-interval", "0.1"]))
}

fn limit_files(host: &Host, bytes: Option<u64>) {
    let limit = Rlimit { current: bytes, maximum: None };
    prlimit(Some(Pid::from_child(&host.process)), Resource::Fsize, limit).unwrap();
}

fn put(host: &Host, number: usize) -> (u16, Value) {
    host.request(&format!("PUT /documents/new/{number}?commit=gathered"), &number.to_string())
}

fn assert_has(host: &Host, prefix: &str, count: usize) {
    for number in 0..count {
        assert_eq!(host.request(&format!("GET /documents/{prefix}/{number}"), ""), (200, json!(number)));
    }
}

#[test]
fn a_full_disk_rejects_documents_beyond_the_budget_but_no_reads_and_the_host_recovers() {
    let dir = Dir::new();
    let item = |number| json!({ "method": "PUT", "name": format!("old/{number}"), "body": number });
    start(&dir).change("POST /batch", &Value::from_iter((0..STORED_DOCUMENTS).map(item)).to_string());
    let host = start(&dir);
    // As on a full disk, the file can change but not grow. This value needs it to grow.
    let file_bytes = fs::metadata(dir.join("documents.redb")).unwrap().len();
    limit_files(&host, Some(file_bytes));
    let large = json!("x".repeat(file_bytes.try_into().unwrap()));
    host.change("PUT /documents/large?commit=gathered", &large.to_string());
    until("the failure", || put(&host, 0).0 == 202);

    let accepted =
        (1..BUDGET_BYTES / MIN_DOCUMENT_BYTES).find(|number| put(&host, *number).0 != 202).unwrap();
    let (status, response) = put(&host, accepted);
    assert!(accepted > 10 && status == 503, "{accepted}: {status} {response}");
    assert_eq!(put(&host, 0).0, 202, "a loaded document needs no more room");
    assert_has(&host, "old", STORED_DOCUMENTS);
    assert_has(&host, "new", accepted);
    assert_eq!(host.request(&format!("GET /documents/new/{accepted}"), "").0, 404);

    limit_files(&host, None);
    until("the recovery", || put(&host, accepted).0 == 200);
    host.change("PUT /documents/last", "1");
    drop(host);
    let host = start(&dir);
    assert_eq!(host.get("/documents/large"), large);
    assert_has(&host, "new", accepted + 1);
    assert_has(&host, "old", STORED_DOCUMENTS);
}

#[test]
fn a_compaction_without_space_names_the_need_and_the_incomplete_erasure() {
    let dir = Dir::new();
    let compact = ["compact", "--data", &dir.join("")];
    let large = json!("x".repeat(500_000));
    let host = start(&dir);
    host.change("PUT /documents/large", &large.to_string());
    assert!(host.stop());
    // Afterwards, the file has no room for a second copy.
    expect(&compact, 0, "before");
    let file_bytes = fs::metadata(dir.join("documents.redb")).unwrap().len();

    // The unit of the limit is 512 bytes.
    let script = format!(r#"trap "" XFSZ; ulimit -f {}; exec "$@""#, file_bytes / 512);
    let (code, text) = run_command(
        Command::new("sh").args(["-c", &script, "sh", env!("CARGO_BIN_EXE_crdt-host")]).args(compact),
    );
    let need = format!("needs up to {}.0 MB of free space", file_bytes.div_ceil(1_000_000));
    assert!(code == 1 && text.contains("the erasure is incomplete") && text.contains(&need), "{text}");
    expect(&compact, 0, "before");
    assert_eq!(start(&dir).get("/documents/large"), large);
}
