//! DELETE and expiry, on one host and on several.

use std::fs;
use std::io::Read;
use std::time::{Duration, Instant};

use crdt_sync::Identity;
use crdt_sync::proto::{Batch, Stored};
use crdt_sync::store::{Store, StoreError};
use serde_json::{Value, json};

use crate::{Dir, Host, expect, run, until};

#[test]
fn only_documents_with_a_value_are_listed_and_counted() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--max-documents", "1"]);
    for cart in 0..5 {
        host.change(&format!("PUT /documents/carts/{cart}"), "1");
        assert_eq!(host.request("PUT /documents/more", "1").0, 507);
        let response = host.request(&format!("DELETE /documents/carts/{cart}"), "");
        assert_eq!(response, (200, json!({ "stored": true, "copies": 0 })));
        assert_eq!(host.request(&format!("GET /documents/carts/{cart}"), "").0, 404);
    }
    host.change("PUT /documents/emptied", "1");
    host.change("POST /documents/emptied", r#"[{"op": "remove", "at": ""}]"#);
    assert_eq!(host.get("/documents"), json!([]));
    host.change("PUT /documents/last", "1");
    assert_eq!(host.request("PUT /documents/emptied", "1").0, 507);
    drop(host);
    Host::start(&dir.0, &[]).wait_for("/documents", &json!(["last"]));
}

#[test]
fn an_event_stream_sends_null_and_continues_with_the_next_document() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    host.change("PUT /documents/cart", "1");
    let mut events = host.events("/events/cart", "");
    assert_eq!(events.next().unwrap(), "1");
    for (line, body, event) in [
        ("DELETE /documents/cart", "", "null"),
        ("PUT /documents/cart", "2", "2"),
        ("POST /documents/cart?expires=1", "[]", "null"),
    ] {
        host.change(line, body);
        assert_eq!(events.next().unwrap(), event);
    }
}

#[test]
fn a_deleted_document_is_absent_from_new_backups_and_the_file_shrinks() {
    let dir = Dir::new();
    let data = dir.0.join("data");
    let host = Host::start(&data, &[]);
    let card = json!({ "mail": "someone@example.org", "picture": "x".repeat(200_000) }).to_string();
    for person in 0..20 {
        host.change(&format!("PUT /documents/people/{person}"), &card);
    }
    let size = || fs::metadata(data.join("documents.redb")).unwrap().len();
    assert!(size() > 4_000_000);
    for person in 0..20 {
        host.change(&format!("DELETE /documents/people/{person}?commit=gathered"), "");
    }
    let mut response = Vec::new();
    host.send("GET /backup", "", "").read_to_end(&mut response).unwrap();
    let text = String::from_utf8_lossy(&response);
    assert!(text.contains("crdt-sync backup") && !text.contains("someone") && !text.contains("people"));
    until("the file has shrunk", || size() < 2_000_000);
    host.change("PUT /documents/people/0", "1");
}

fn start(dir: &Dir, name: &str, extra_args: &[&str]) -> Host {
    Host::start(&dir.0.join(name), &[&["--certs", &dir.join("certs"), "--name", name], extra_args].concat())
}

fn start_pair(dir: &Dir) -> (Host, Host) {
    assert!(run(&["certs", "--dir", &dir.join("certs"), "tokyo", "oslo", "lima"]).status.success());
    let tokyo = start(dir, "tokyo", &[]);
    let oslo = start(dir, "oslo", &["--peer", &tokyo.peer_addr]);
    (tokyo, oslo)
}

/// A custom store that implements only the required methods, and so keeps no tombstones.
struct WithoutTombstones(Stored);

impl Store for WithoutTombstones {
    fn place(&self) -> String {
        "memory".to_owned()
    }

    fn load(&mut self) -> Result<Stored, StoreError> {
        Ok(self.0.clone())
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        self.0.apply(batch);
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_waits_for_a_member_that_cannot_delete_and_then_writes_nothing() {
    let dir = Dir::new();
    assert!(run(&["certs", "--dir", &dir.join("certs"), "tokyo", "oslo"]).status.success());
    let tokyo = start(&dir, "tokyo", &[]);
    let cart = json!({ "items": ["tea"], "note": "gift" });
    tokyo.change("PUT /documents/cart", &cart.to_string());
    let oslo = crdt_sync::Host::builder().listen(([127, 0, 0, 1], 0).into()).peers([&tokyo.peer_addr]);
    let oslo = oslo.identity(Identity::load(dir.join("certs"), "oslo").unwrap());
    let oslo = oslo.store(WithoutTombstones(Stored::default())).start().await.unwrap();
    let sets_expiry = || tokyo.request_with("PUT /documents/probe?expires=60", "Prefer: wait=0\r\n", "1").0;
    until("oslo is a member", || sets_expiry() == 409);

    let unchanged = tokyo.header("GET /documents/cart", "", "", ("etag", "If-Match"));
    for condition in ["", &unchanged] {
        let started = Instant::now();
        let headers = format!("{condition}Prefer: wait=0.2\r\n");
        let (status, response) = tokyo.request_with("DELETE /documents/cart", &headers, "");
        let error = response["error"].as_str().unwrap_or_default();
        assert!(
            status == 409 && error.starts_with("nothing was written") && error.contains("oslo"),
            "{response}"
        );
        assert!(started.elapsed() >= Duration::from_millis(200), "it did not wait");
        assert_eq!(tokyo.get("/documents/cart"), cart);
    }
    // The removal of a part needs no tombstone.
    tokyo.change("DELETE /documents/cart?at=/note", "");

    oslo.shutdown().await;
    let _oslo = start(&dir, "oslo", &["--peer", &tokyo.peer_addr]);
    until("the deletion succeeds", || tokyo.request("DELETE /documents/cart", "").0 == 200);
    assert_eq!(tokyo.request("GET /documents/cart", "").0, 404);
}

#[test]
fn offline_edits_of_a_deleted_document_are_dropped_on_sync_with_a_restored_host() {
    let dir = Dir::new();
    let (tokyo, oslo) = start_pair(&dir);
    for name in ["cart", "gone"] {
        tokyo.change(&format!("PUT /documents/{name}?copies=1"), r#"{"old": 1}"#);
    }
    drop(oslo);
    tokyo.change("DELETE /documents/gone", "");
    tokyo.change("DELETE /documents/cart", "");
    tokyo.change("PUT /documents/cart", r#"{"new": 1}"#);
    expect(&["backup", "--url", &tokyo.url(), &dir.join("backup")], 3, "no answer from oslo");
    drop(tokyo);

    let oslo = start(&dir, "oslo", &[]);
    oslo.change("PUT /documents/cart?at=/offline", "1");
    assert_eq!(oslo.get("/documents/cart"), json!({ "old": 1, "offline": 1 }));
    expect(&["restore", "--data", &dir.join("lima"), &dir.join("backup")], 0, "(100 %)");
    let lima = start(&dir, "lima", &["--peer", &oslo.peer_addr]);
    for host in [&oslo, &lima] {
        host.wait_for("/documents/cart", &json!({ "new": 1 }));
        host.wait_for("/documents", &json!(["cart"]));
    }
    assert_eq!(
        lima.request("DELETE /documents/cart?copies=1", ""),
        (200, json!({ "stored": true, "copies": 1 }))
    );
    drop((oslo, lima));
    assert_eq!(start(&dir, "oslo", &[]).get("/documents"), json!([]));
}

#[test]
fn a_document_expires_on_all_hosts_unless_a_later_change_clears_its_expiry() {
    let dir = Dir::new();
    let (tokyo, oslo) = start_pair(&dir);
    tokyo.change("PUT /documents/kept?copies=1", "1");
    until("both can delete", || tokyo.request("PUT /documents/kept?expires=3600&copies=1", "1").0 == 200);
    let expire = || {
        [&tokyo, &oslo]
            .map(|host| host.exchange("GET /documents/kept", "", "").0.contains("\ncrdt-expires: "))
    };
    until("both have the expiry", || expire() == [true; 2]);
    oslo.change("POST /documents/kept?expires=never&copies=1", "[]");
    until("both have cleared the expiry", || expire() == [false; 2]);
    tokyo.change("PUT /documents/session?expires=3600&copies=1", r#"{"user": "ann"}"#);
    oslo.change("POST /documents/session?expires=1&copies=1", "[]");
    for host in [&tokyo, &oslo] {
        host.wait_for("/documents", &json!(["kept"]));
        assert_eq!(host.get("/documents/session"), Value::Null);
    }
    tokyo.change("PUT /documents/session?at=/theme", r#""dark""#);
    oslo.wait_for("/documents/session", &json!({ "theme": "dark" }));

    for line in
        ["PUT /documents/a?expires=0", "PUT /documents/a?expires=soon", "GET /documents/kept?expires=5"]
    {
        let (status, response) = tokyo.request(line, "1");
        assert!(status == 400 && response.to_string().contains("expires"), "{line}: {response}");
    }
    assert_eq!(tokyo.request("DELETE /documents/kept?expires=5", "").0, 400);
}

#[test]
fn an_expiry_time_survives_a_crash_and_an_evicted_document_expires() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    host.change("PUT /documents/session?expires=1", r#""secret""#);
    drop(host);
    let host = Host::start(&dir.0, &[]);
    until("no backup has it", || {
        let mut response = Vec::new();
        host.send("GET /backup", "", "").read_to_end(&mut response).unwrap();
        let text = String::from_utf8_lossy(&response);
        text.contains("crdt-sync backup") && !text.contains("secret")
    });
}

#[test]
fn concurrent_writes_and_deletions_of_one_name_all_succeed() {
    let dir = Dir::new();
    let (tokyo, oslo) = start_pair(&dir);
    tokyo.change("PUT /documents/cart?copies=1", "1");
    std::thread::scope(|scope| {
        for host in [&tokyo, &oslo] {
            scope.spawn(|| (0..40).for_each(|_| host.change("PUT /documents/cart", "1")));
            scope.spawn(|| (0..40).for_each(|_| host.change("DELETE /documents/cart", "")));
        }
    });
    // Flush both directions: a peer's ack arrives after its earlier tombstones.
    oslo.change("DELETE /documents/cart?copies=1", "");
    tokyo.change("DELETE /documents/cart?copies=1", "");
    tokyo.change("PUT /documents/cart?copies=1", "2");
    assert_eq!((tokyo.get("/documents/cart"), oslo.get("/documents/cart")), (json!(2), json!(2)));
}
