//! Backup, restore and compaction.

use std::fs;
use std::net::UdpSocket;

use serde_json::json;

use crate::{Dir, Host, expect, until};

/// Starts the member `name` in the data directory `data`. It keeps tombstones for one second.
fn start_member(dir: &Dir, (name, data): (&str, &str), extra_args: &[&str]) -> Host {
    let certs = dir.join("certs");
    if !dir.0.join("certs").exists() {
        expect(&["certs", "--dir", &certs, "tokyo", "oslo", "lima"], 0, "");
    }
    let options = ["--certs", &certs, "--name", name, "--keep-tombstones", "1", "--max-rate", "100000"];
    Host::start(&dir.0.join(data), &[&options, extra_args].concat())
}

/// Starts two members that have the document `a`.
fn start_pair(dir: &Dir) -> (Host, Host) {
    let tokyo = start_member(dir, ("tokyo", "tokyo"), &[]);
    let oslo = start_member(dir, ("oslo", "oslo"), &["--peer", &tokyo.peer_addr]);
    until("a copy", || tokyo.request("PUT /documents/a?copies=1", "1").0 == 200);
    until("both are ready", || [&tokyo, &oslo].iter().all(|host| host.request("GET /ready", "").0 == 200));
    (tokyo, oslo)
}

#[test]
fn a_backup_reports_an_unreachable_member_and_needs_force_on_a_joining_host() {
    let dir = Dir::new();
    let [complete, incomplete, empty] = ["whole", "lacking", "empty"].map(|name| dir.join(name));
    let (tokyo, oslo) = start_pair(&dir);
    expect(&["backup", "--url", &tokyo.url(), &complete], 0, "1 document,");
    let stopped_peer = oslo.peer_addr.clone();
    assert!(oslo.stop());
    expect(&["backup", "--url", &tokyo.url(), &incomplete], 3, "no answer from oslo");
    expect(&["restore", "--data", &dir.join("restored"), &incomplete], 0, "1 document,");

    drop(tokyo);
    let joining = start_member(&dir, ("tokyo", "new disk"), &["--must-join", "--peer", &stopped_peer]);
    expect(&["backup", "--url", &joining.url(), &empty], 1, "could lack data");
    assert!(!dir.0.join("empty").exists());
    let statuses = ["", "?force=maybe", "?forced=true"]
        .map(|query| joining.request(&format!("GET /backup{query}"), "").0);
    assert_eq!(statuses, [503, 400, 400]);
    expect(&["backup", "--url", &joining.url(), "--force", &empty], 3, "a forced backup can lack");
    assert!(dir.0.join("empty").exists());
}

#[test]
fn a_backup_older_than_the_tombstone_retention_must_be_restored_as_new() {
    let dir = Dir::new();
    let [backup, old, new] = ["backup", "old", "new"].map(|name| dir.join(name));
    let (tokyo, oslo) = start_pair(&dir);
    oslo.change("PUT /documents/eu/kept?copies=1", "2");
    expect(&["backup", "--url", &oslo.url(), &backup], 0, "2 documents,");
    tokyo.change("DELETE /documents/a?copies=1", "");
    until("the purge", || tokyo.request("POST /changes/absent", r#"["a"]"#).1["unknown"] == json!(["a"]));
    drop(oslo);

    expect(&["restore", "--data", &old, &backup], 0, "2 documents,");
    let rejected = start_member(&dir, ("oslo", "old"), &["--peer", &tokyo.peer_addr]);
    until("the refusal", || {
        rejected.exchange("GET /metrics", "", "").1.contains("store_refused{node=\"oslo\"} 1")
    });
    expect(&["backup", "--url", &rejected.url(), &dir.join("again")], 1, "--as-new");
    let (status, response) = rejected.request("PUT /documents/lost", "1");
    assert!(status == 503 && response.to_string().contains("its store is outdated"), "{status} {response}");
    drop(rejected);

    expect(&["restore", "--data", &new, "eu/", &backup], 2, "need --as-new");
    expect(&["restore", "--data", &new, "--as-new", "eu/", "am/", &backup], 1, "begins with \"am/\"");
    let text = expect(&["restore", "--data", &new, "--as-new", "eu/", &backup], 0, "1 document,");
    assert!(text.contains("deleted after this backup can return"), "{text}");
    let oslo = start_member(&dir, ("oslo", "new"), &["--peer", &tokyo.peer_addr]);
    until("a copy", || oslo.request("PUT /documents/late?copies=1", "3").0 == 200);
    tokyo.wait_for("/documents", &json!(["eu/kept", "late"]));
}

#[test]
fn the_backup_of_a_retired_member_must_be_restored_as_new() {
    let dir = Dir::new();
    let [backup, old, new] = ["backup", "old", "new"].map(|name| dir.join(name));
    let (tokyo, oslo) = start_pair(&dir);
    expect(&["cut", "--url", &oslo.url()], 0, "");
    oslo.change("PUT /documents/only", "2");
    expect(&["backup", "--url", &oslo.url(), &backup], 3, "2 documents,");
    drop(oslo);
    until("the retirement", || tokyo.request("POST /admin/retire/oslo", "").0 == 200);

    expect(&["restore", "--data", &old, &backup], 0, "");
    let rejected = start_member(&dir, ("lima", "old"), &["--peer", &tokyo.peer_addr]);
    until("the advice", || rejected.get("/status").to_string().contains("restore --as-new"));
    drop(rejected);
    expect(&["restore", "--data", &new, "--as-new", &backup], 0, "2 documents,");
    let lima = start_member(&dir, ("lima", "new"), &["--peer", &tokyo.peer_addr]);
    tokyo.wait_for("/documents/only", &json!(2));
    until("it is ready", || lima.request("GET /ready", "").0 == 200);
    lima.change("PUT /documents/a?copies=1", "3");
}

#[test]
fn a_store_that_is_restored_as_new_waits_for_its_listed_peers() {
    let dir = Dir::new();
    let backup = dir.join("backup");
    let (tokyo, _oslo) = start_pair(&dir);
    expect(&["backup", "--url", &tokyo.url(), &backup], 0, "1 document,");
    tokyo.change("PUT /documents/later", "2");
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let silent = silent.local_addr().unwrap().to_string();
    for (data, prefixes) in [("part", &["a"][..]), ("whole", &[])] {
        expect(&[&["restore", "--data", &dir.join(data), "--as-new"], prefixes, &[&backup]].concat(), 0, "");
        let lima = start_member(&dir, ("lima", data), &["--peer", &silent]);
        // Any host waits for its first dial, but only a new one reports `joining`, and goes on waiting.
        let (status, reasons) = lima.exchange("GET /ready", "", "");
        assert!(status.contains("503") && reasons.contains("error joining"), "{data}: {reasons}");
    }
    let lima = start_member(&dir, ("lima", "whole"), &["--peer", &tokyo.peer_addr]);
    until("it is ready", || lima.request("GET /ready", "").0 == 200);
    assert_eq!(lima.get("/documents/later"), json!(2));
}

#[test]
fn a_backup_of_a_wrong_folder_fails_and_makes_no_file() {
    let dir = Dir::new();
    expect(&["backup", "--data", &dir.join(""), &dir.join("copy")], 1, "there is no");
    expect(&["compact", "--data", &dir.join("")], 1, "there is no");
    assert_eq!(fs::read_dir(&dir.0).unwrap().count(), 0);
}

#[test]
fn backups_show_their_progress_change_no_store_and_are_restored() {
    let dir = Dir::new();
    let [data, live, offline, truncated] = ["data", "live", "closed", "cut"].map(|name| dir.join(name));
    let host = Host::start(data.as_ref(), &[]);
    host.change("PUT /documents/a", "1");
    let text = expect(&["backup", "--url", &host.url(), &live], 0, "(100 %)");
    assert!(text.contains("1 document,"), "{text}");
    expect(&["backup", "--url", &host.url(), &live], 1, "choose a new file name");
    expect(&["compact", "--data", &data], 1, "the host is running");
    host.change("PUT /documents/a", "2");
    drop(host);

    let store = || fs::read(dir.join("data/documents.redb")).unwrap();
    let before = store();
    expect(&["backup", "--data", &data, &offline], 0, "(100 %)");
    expect(&["doctor", "--data", &data, "--http", "127.0.0.1:0"], 0, "1 document,");
    expect(&["restore", "--data", &data, &live], 1, "exists");
    assert!(store() == before, "a command has changed the store");
    expect(&["compact", "--data", &data], 0, "before");
    assert_eq!(Host::start(data.as_ref(), &[]).get("/documents/a"), 2);

    let bytes = fs::read(&live).unwrap();
    fs::write(&truncated, &bytes[..bytes.len() - 1]).unwrap();
    for (backup, value) in [(&live, 1), (&offline, 2)] {
        let restored = format!("{backup}-restored");
        expect(&["restore", "--data", &restored, &truncated], 1, "");
        expect(&["restore", "--data", &restored, backup], 0, "(100 %)");
        assert_eq!(Host::start(restored.as_ref(), &[]).get("/documents/a"), value);
    }
}

#[test]
fn frequent_commits_survive_a_kill_and_an_idle_journal_is_removed() {
    let dir = Dir::new();
    let [data, backup, restored] = ["data", "backup", "restored"].map(|name| dir.join(name));
    let (journal, mut count) = (dir.0.join("data/documents.redb.journal"), 0);
    let mut add_until_logged = |host: &Host| {
        until("an entry of the journal", || {
            for _ in 0..10 {
                host.change("POST /documents/a", r#"[{"op": "add", "at": "/n", "amount": 1}]"#);
                count += 1;
            }
            fs::read(&journal).is_ok_and(|bytes| bytes.iter().skip(8).take(8).any(|byte| *byte != 0))
        });
        count
    };
    let options = ["--max-rate", "100000"];
    let first = add_until_logged(&Host::start(data.as_ref(), &options));
    expect(&["backup", "--data", &data, &backup], 0, "1 document,");
    expect(&["restore", "--data", &restored, &backup], 0, "1 document,");
    assert_eq!(Host::start(restored.as_ref(), &[]).get("/documents/a?at=/n"), first);
    let host = Host::start(data.as_ref(), &options);
    assert_eq!(host.get("/documents/a?at=/n"), first);
    let second = add_until_logged(&host);
    until("the end of the journal", || !journal.exists());
    drop(host);
    assert_eq!(Host::start(data.as_ref(), &[]).get("/documents/a?at=/n"), second);
}

#[test]
fn a_truncated_journal_is_reported_and_escrow_rights_are_not_spent_twice() {
    let dir = Dir::new();
    let (data, journal) = (dir.join("data"), dir.0.join("data/documents.redb.journal"));
    let start = || Host::start(data.as_ref(), &["--max-rate", "100000"]);
    let stock = "crdt-kinds: {\"/tea\": \"stock\"}\r\n";
    assert_eq!(start().request_with("PUT /documents/a", stock, r#"{"tea": 1000000}"#).0, 200);
    // Retry, because the store removes the journal after a second with few commits.
    until("a crash with a journal", || {
        let host = start();
        for _ in 0..40 {
            host.change("POST /documents/a", r#"[{"op": "add", "at": "/tea", "amount": -1}]"#);
        }
        drop(host);
        fs::read(&journal).is_ok_and(|bytes| bytes.iter().skip(8).take(8).any(|byte| *byte != 0))
    });
    fs::File::options().write(true).open(&journal).unwrap().set_len(20).unwrap();
    expect(&["doctor", "--data", &data, "--http", "127.0.0.1:0"], 1, "cut short");
    let host = start();
    assert!(host.log().contains("journal cut short"), "{}", host.log());
    let stranded = format!("{} units of stock cannot be sold", host.get("/documents/a?at=/tea"));
    until("the report", || host.get("/status")["reasons"].to_string().contains(&stranded));
}

#[test]
fn a_backup_replaces_a_stale_part_file_but_not_a_locked_one() {
    let dir = Dir::new();
    let [data, copy, part] = ["data", "copy", ".copy.part"].map(|name| dir.join(name));
    let check = |source: &str, location: &str| {
        let running = fs::File::create(&part).unwrap();
        running.lock_shared().unwrap();
        expect(&["backup", source, location, &copy], 1, "another process");
        running.unlock().unwrap();
        expect(&["backup", source, location, &copy], 0, "1 document,");
        assert!(!fs::exists(&part).unwrap());
        fs::remove_file(&copy).unwrap();
    };
    let host = Host::start(data.as_ref(), &[]);
    host.change("PUT /documents/a", "1");
    check("--url", &host.url());
    assert!(host.stop());
    check("--data", &data);
}

#[test]
fn a_drill_changes_neither_the_backup_nor_the_cluster_and_a_restored_host_dials_only_its_peers() {
    let dir = Dir::new();
    let [backup, drill_data, restored] = ["backup", "drill", "lima"].map(|name| dir.join(name));
    expect(&["certs", "--dir", &dir.join("certs"), "tokyo", "oslo", "lima"], 0, "");
    let start = |name: &str, more: &[&str]| {
        Host::start(&dir.0.join(name), &[&["--certs", &dir.join("certs"), "--name", name], more].concat())
    };
    let tokyo = start("tokyo", &[]);
    let oslo = start("oslo", &["--peer", &tokyo.peer_addr]);
    until("a copy", || tokyo.request("PUT /documents/a?copies=1", "1").0 == 200);
    // With a stock, the new store keeps the names of the members.
    let stock = "crdt-kinds: {\"/pens\": \"stock\"}\r\n";
    assert_eq!(tokyo.request_with("PUT /documents/shelf?copies=1", stock, r#"{"pens": 10}"#).0, 200);
    expect(&["backup", "--url", &tokyo.url(), &backup], 0, "2 documents,");
    tokyo.change("DELETE /documents/a?copies=1", "");
    let bytes = fs::read(&backup).unwrap();

    expect(&["restore", "--data", &drill_data, "--as-new", &backup], 0, "2 documents,");
    let drill = Host::start(drill_data.as_ref(), &[]);
    until("the drill is ready", || drill.request("GET /ready", "").0 == 200);
    drill.change("PUT /documents/test", "1");
    // A live host dials the drill, as it would if a member had had this address.
    expect(&["add-peer", "--url", &oslo.url(), &drill.peer_addr], 0, "");
    until("the rejection", || drill.log().contains("incoming handshake failed"));

    // This drill has the members and the certificate of the live cluster.
    expect(&["restore", "--data", &dir.join("rehearsal"), &backup], 0, "2 documents,");
    let rehearsal = Host::start(&dir.0.join("rehearsal"), &["--certs", &dir.join("certs"), "--name", "lima"]);
    rehearsal.change("DELETE /documents/shelf", "");

    expect(&["restore", "--data", &restored, &backup], 0, "2 documents,");
    let lima = start("lima", &["--peer", &tokyo.peer_addr]);
    until("the deletion reaches the restored host", || lima.request("GET /documents/a", "").0 == 404);

    // The drills have run for longer than the other host needed to join.
    for host in [&drill, &rehearsal] {
        let connections = &host.get("/status")["connections"];
        assert!(connections["made"] == 0 && connections["dials_failed"] == 0, "{connections}");
    }
    assert_eq!(drill.get("/documents"), json!(["a", "shelf", "test"]));
    assert_eq!(drill.get("/documents/shelf"), json!({"pens": 10}));
    assert_eq!(oslo.get("/documents"), json!(["shelf"]));
    assert!(fs::read(&backup).unwrap() == bytes, "the backup has changed");
}
