//! The data directories, backups and token files of hosts. `make.mjs` in `directories` and in `0.1.1` describes them.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::{ALONE, released, unzip};
use crate::{Dir, Host, expect, header, until};

const VERSIONS: [&str; 5] = ["0.1.2", "0.1.6", "0.1.8", "0.1.9", "0.2.0"];

fn board(visits: u64) -> Value {
    let cards = json!([{"id": 2, "name": "sow"}, {"id": 1, "name": "dig"}]);
    json!({"title": "Garden", "cards": cards, "visits": visits, "note": "Hello wörld 🌱"})
}

/// Unpacks the data directory of the killed host.
fn unpack(version: &str) -> Dir {
    let dir = Dir::new();
    let folder = released(&format!("directories/{version}"));
    for name in ["documents.redb", "documents.redb.journal"] {
        unzip(&folder.join(format!("{name}.gz")), &dir.0.join(name));
    }
    for name in ["revoked.txt", "usage.json"] {
        fs::copy(folder.join(name), dir.0.join(name)).unwrap();
    }
    dir
}

pub(super) fn restore(folder: &str) -> Dir {
    let dir = Dir::new();
    let download = Dir::new();
    unzip(&released(folder).join("backup.gz"), &download.0.join("backup"));
    expect(&["restore", "--data", &dir.join(""), &download.join("backup")], 0, "");
    dir
}

fn start(dir: &Dir, more: &[&str]) -> Host {
    Host::start(&dir.0, &[&ALONE[..], &["--name", "oslo"], more].concat())
}

/// Returns the header with the token of this user.
fn bearer(folder: &Path, user: &str) -> String {
    let users: Value = serde_json::from_slice(&fs::read(folder.join("users.json")).unwrap()).unwrap();
    format!("Authorization: Bearer {}\r\n", users[user].as_str().unwrap())
}

/// Checks the data that both the backup and the store have. It retires the absent member.
fn assert_has_early_data(host: &Host, version: &str) {
    assert_eq!(host.request("POST /admin/retire/nobody", "").0, 409, "{version}");
    assert_eq!(host.request("POST /admin/retire/lima", "").0, 200, "{version}: lima is a member");
    until("readiness", || host.request("GET /ready", "").0 == 200);

    let shelf = json!({"pens": 7, "size": {"w": 1.5, "h": 2}});
    let kinds = json!({"/pens": "stock", "/size": "whole"});
    assert_eq!(host.get("/documents/shelf?kinds=true"), json!({"value": shelf, "kinds": kinds}), "{version}");
    assert!(host.get("/documents/users/ann/essay") == json!({"text": "x".repeat(7000)}), "{version}");

    let (_, absent) = host.request("POST /changes/absent", r#"["deleted", "never"]"#);
    assert_eq!(
        [&absent["deleted"], &absent["unknown"]],
        [&json!(["deleted"]), &json!(["never"])],
        "{version}"
    );

    let (head, value) = host.exchange("GET /documents/session", "", "");
    let deadline: u64 = header(&head, "crdt-expires").unwrap().parse().unwrap();
    assert!(deadline.abs_diff(value.trim().parse().unwrap()) <= 5, "{version}: {deadline}, {value}");
}

#[test]
fn the_directory_of_a_killed_host_has_all_writes_and_the_revoked_name() {
    for version in VERSIONS {
        let dir = unpack(version);
        let host = start(&dir, &[]);
        assert_has_early_data(&host, version);
        let names = json!(["boards/42", "late", "session", "shelf", "ticks", "users/ann/essay"]);
        assert_eq!(host.get("/documents"), names, "{version}");
        assert_eq!(host.get("/documents/boards/42"), board(117), "{version}");
        assert_eq!(host.get("/documents/ticks"), json!({"n": 20}), "{version}");
        assert_eq!(host.get("/documents/late"), json!({"written": "before the kill"}), "{version}");
        assert_eq!(host.get("/status")["revoked"], json!(["thief"]), "{version}");
    }
}

#[test]
fn a_backup_restores_documents_tombstones_deadlines_and_members() {
    for version in VERSIONS {
        let dir = restore(&format!("directories/{version}"));
        let host = start(&dir, &[]);
        assert_has_early_data(&host, version);
        let names = json!(["boards/42", "session", "shelf", "users/ann/essay"]);
        assert_eq!(host.get("/documents"), names, "{version}");
        assert_eq!(host.get("/documents/boards/42"), board(17), "{version}");
    }
}

#[test]
fn the_stored_usage_counts_for_the_user_of_a_stored_token() {
    for version in VERSIONS {
        let dir = unpack(version);
        let folder = released(&format!("directories/{version}"));
        let tokens = folder.join("permissions.txt");
        let limits = ["--max-user-documents", "2", "--max-user-bytes", "10000"];
        let host = start(&dir, &[&limits[..], &["--tokens", tokens.to_str().unwrap()]].concat());
        let retired = host.request_with("POST /admin/retire/lima", &bearer(&folder, "root"), "");
        assert_eq!(retired.0, 200, "{version}");

        let put = |name: &str, len: usize| {
            let body = json!({"text": "x".repeat(len)}).to_string();
            host.request_with(&format!("PUT /documents/users/ann/{name}"), &bearer(&folder, "ann"), &body)
        };
        assert_eq!(put("second", 10).0, 200, "{version}");
        for (name, len, limit) in
            [("second", 4000, "--max-user-bytes"), ("third", 10, "--max-user-documents")]
        {
            let (status, error) = put(name, len);
            assert!(status == 403 && error.to_string().contains(limit), "{version}: {error}");
        }
    }
}

#[test]
fn an_older_query_database_is_reused_and_catches_up() {
    for version in &VERSIONS[1..] {
        let dir = unpack(version);
        unzip(&released(&format!("directories/{version}/queries.sqlite.gz")), &dir.0.join("queries.sqlite"));
        let host = start(&dir, &[]);
        assert_eq!(host.request("POST /admin/retire/lima", "").0, 200, "{version}");
        until("readiness", || host.request("GET /ready", "").0 == 200);
        let (_, result) = host.request("POST /query", r#"{"prefix": "boards/", "sum": ["visits"]}"#);
        assert_eq!(result["sum"], json!({"visits": 117}), "{version}: {result}");
        assert!(!host.log().contains("making a new copy"), "{version}: {}", host.log());
    }
}

#[test]
fn the_backup_of_0_1_1_restores_and_its_tokens_keep_their_permissions() {
    let dir = restore("0.1.1");
    let folder = released("0.1.1");
    let host = Host::start(&dir.0, &["--tokens", folder.join("permissions.txt").to_str().unwrap()]);
    let ask = |user: &str, line: &str, body: &str| host.request_with(line, &bearer(&folder, user), body);
    let city = "GET /documents/st%C3%A4dte/z%C3%BCrich";

    assert_eq!(ask("root", "GET /documents", ""), (200, json!(["boards/42", "städte/zürich"])));
    assert_eq!(ask("root", city, ""), (200, json!([1, -2.5, null, "three"])));
    assert_eq!(ask("root", "GET /status", "").0, 200);
    assert_eq!(ask("ann", "GET /documents/boards/42", ""), (200, board(17)));
    assert_eq!(ask("ann", "PUT /documents/users/ann/a", "1").0, 200);
    assert_eq!(ask("ann", city, "").0, 404);
    assert_eq!(ask("ann", "GET /status", "").0, 403);
    assert_eq!(ask("ann", "PUT /documents/boards/42", "1").0, 403);
}
