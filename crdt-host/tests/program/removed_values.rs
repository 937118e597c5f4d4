//! Backups and compacted stores have no removed values, and all the rest.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::{Dir, Host, expect, header};

const REMOVED: [&str; 6] =
    ["old-passport", "old-address", "old-item", "old-typing", "old-account", "old-session"];
const KEPT: [&str; 4] = ["new-address", "kept-item", "kept-typing", "new-account"];
const PAYMENT: &str = r#"[{"op": "add", "at": "/paid", "amount": 5}]"#;
const KEY: &str = "Idempotency-Key: order-1\r\n";

fn sale(units: i64) -> String {
    json!([{ "op": "add", "at": "/seats", "amount": -units }]).to_string()
}

fn write_history(host: &Host) {
    let user = json!({
        "passport": "old-passport", "email": "old-address", "list": ["old-item", "kept-item"], "seats": 10
    });
    let stock = "crdt-kinds: {\"/seats\": \"stock\"}\r\n";
    assert_eq!(host.request_with("PUT /documents/user?expires=3600", stock, &user.to_string()).0, 200);
    assert_eq!(host.request_with("POST /documents/user", KEY, PAYMENT).0, 200);
    for operation in [
        json!({ "op": "text", "at": "/note", "insert": "old-typing" }),
        json!({ "op": "text", "at": "/note", "insert": "kept-typing" }),
        json!({ "op": "text", "at": "/note", "index": 0, "remove": 10 }),
        json!({ "op": "remove", "at": "/passport" }),
        json!({ "op": "remove", "at": "/list/0" }),
        json!({ "op": "set", "at": "/email", "value": "new-address" }),
        json!({ "op": "add", "at": "/seats", "amount": -3 }),
    ] {
        host.change("POST /documents/user", &json!([operation]).to_string());
    }
    for name in ["account", "session"] {
        host.change(&format!("PUT /documents/{name}"), &format!("\"old-{name}\""));
        host.change(&format!("DELETE /documents/{name}"), "");
    }
    host.change("PUT /documents/account", r#""new-account""#);
}

/// Returns the value of the user with its kinds, and its expiry time.
fn read_user(host: &Host) -> (Value, String) {
    let (head, body) = host.exchange("GET /documents/user?kinds=true", "", "");
    (body.parse().unwrap(), header(&head, "crdt-expires").unwrap().to_owned())
}

/// Returns the raw bytes of a file, or of all files in a directory.
fn raw_text(path: &Path) -> String {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| raw_text(&entry.unwrap().path())).collect(),
        Err(_) => String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned(),
    }
}

#[track_caller]
fn assert_has_only_kept_values(path: &str) {
    let text = raw_text(path.as_ref());
    let found: Vec<_> = REMOVED.into_iter().chain(KEPT).filter(|value| text.contains(value)).collect();
    assert_eq!(found, KEPT, "{path}");
}

#[test]
fn backups_and_a_compacted_store_lose_removed_values_and_keep_stock_keys_and_expiry() {
    let dir = Dir::new();
    let [data, running, stopped] = ["data", "running", "stopped"].map(|name| dir.join(name));
    let host = Host::start(data.as_ref(), &[]);
    write_history(&host);
    let user = read_user(&host);
    let value = json!({ "email": "new-address", "list": ["kept-item"], "note": "kept-typing", "paid": 5, "seats": 7 });
    assert_eq!([&user.0["value"], &user.0["kinds"]["/seats"]], [&value, &json!("stock")]);
    let check = |host: &Host| {
        assert_eq!(host.request_with("POST /documents/user", KEY, PAYMENT).1["repeated"], true);
        assert_eq!(read_user(host), user);
        assert_eq!(host.get("/documents"), json!(["account", "user"]));
        assert_eq!(host.request("POST /documents/user", &sale(8)).0, 409);
    };
    expect(&["backup", "--url", &host.url(), &running], 0, "2 documents,");
    assert!(host.stop());
    expect(&["backup", "--data", &data, &stopped], 0, "2 documents,");
    for backup in [running, stopped] {
        assert_has_only_kept_values(&backup);
        let restored = format!("{backup}-restored");
        expect(&["restore", "--data", &restored, &backup], 0, "2 documents,");
        check(&Host::start(restored.as_ref(), &[]));
    }

    assert!(raw_text(data.as_ref()).contains(REMOVED[0]), "the compaction has something to remove");
    expect(&["compact", "--data", &data], 0, "before");
    assert_has_only_kept_values(&data);
    let host = Host::start(data.as_ref(), &[]);
    check(&host);
    assert_eq!([7, 1].map(|units| host.request("POST /documents/user", &sale(units)).0), [200, 409]);
}
