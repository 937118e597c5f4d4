//! Unique document creation with `?unique=true`.

use serde_json::{Value, json};

use super::{Cluster, linked};
use crate::{Dir, Host, until};

const KEY: &str = "Idempotency-Key: k\r\n";

fn claim(host: &Host, name: &str, headers: &str) -> (u16, Value) {
    host.ask_with(&format!("PUT /documents/{name}?unique=true"), headers, "null")
}

#[test]
fn a_single_host_gives_a_name_once_and_stores_it_first() {
    let dir = Dir::new();
    let start = || Host::start(&dir.0, &["--commit", "gathered", "--commit-interval", "3600"]);
    let host = start();
    let mut statuses: Vec<u16> = std::thread::scope(|scope| {
        let writers: Vec<_> = (0..4).map(|_| scope.spawn(|| claim(&host, "a", "").0)).collect();
        writers.into_iter().map(|writer| writer.join().unwrap()).collect()
    });
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 412, 412, 412]);
    assert_eq!(claim(&host, "b", KEY), (200, json!({ "stored": true, "copies": 0 })));
    drop(host);
    let host = start();
    assert_eq!(["a", "b"].map(|name| claim(&host, name, "").0), [412, 412]);
    assert_eq!(claim(&host, "b", KEY).1["repeated"], true);
    assert_eq!(host.ask_with("PUT /documents/c", KEY, "null").0, 200);
    assert_eq!(claim(&host, "c", KEY).0, 422);
    for line in [
        "PATCH /documents/d?unique=true",
        "GET /documents/d?unique=true",
        "PUT /documents/d?unique=true&at=/a",
        "PUT /documents/d?unique=true&initial=true",
        "PUT /documents/d?unique=true&commit=gathered",
    ] {
        assert_eq!(host.ask(line, "1").0, 400, "{line}");
    }
}

#[test]
fn a_deleted_or_expired_name_is_free_and_a_refusal_sets_no_deadline() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let item = json!({ "method": "PUT", "name": "a", "body": 1, "unique": true });
    let (_, answer) = host.ask("POST /batch", &json!([item, item]).to_string());
    assert_eq!([0, 1].map(|index| &answer["results"][index]["status"]), [200, 412]);
    host.change("DELETE /documents/a", "");
    assert_eq!(claim(&host, "a", "").0, 200);
    assert_eq!(host.ask("PUT /documents/a?unique=true&expires=1", "1").0, 412);
    host.change("PUT /documents/lock?unique=true&expires=2", "1");
    until("the end of the lock", || claim(&host, "lock", "").0 == 200);
    assert!(!host.exchange("GET /documents/lock", "", "").0.contains("crdt-expires"));
    assert_eq!(claim(&host, "a", "").0, 412);
}

#[test]
fn a_member_that_joins_ends_unique_names_without_a_line() {
    let cluster = Cluster::new();
    let oslo = cluster.start("oslo", "slugs/ = oslo", &[], &[]);
    assert_eq!(claim(&oslo, "users/ann", KEY).0, 200);
    let lima = cluster.start("lima", "slugs/ = oslo", &[&oslo], &[]);
    linked(&oslo, 1);
    let (status, answer) = claim(&oslo, "users/bob", "");
    assert!(status == 409 && answer["error"].as_str().unwrap().contains("`users/ = oslo`"), "{answer}");
    assert_eq!(oslo.ask("GET /documents/users/bob", "").0, 404);
    assert_eq!(claim(&oslo, "users/ann", KEY).1["repeated"], true);
    assert_eq!([&lima, &oslo].map(|host| claim(host, "slugs/1", "").0), [307, 200]);
    drop(lima);
    assert_eq!(["slugs/2", "users/bob"].map(|name| claim(&oslo, name, "").0), [200, 409]);
}

#[test]
fn a_holder_that_remains_waits_until_the_former_one_confirms() {
    let cluster = Cluster::new();
    let oslo = cluster.start("oslo", "slugs/ = oslo lima", &[], &[]);
    let lima = cluster.start("lima", "slugs/ = oslo lima", &[&oslo], &[]);
    linked(&oslo, 1);
    assert_eq!(claim(&oslo, "slugs/1", "").0, 409);
    drop(lima);
    cluster.reload("oslo", &oslo, "slugs/ = oslo");
    let (status, answer) = claim(&oslo, "slugs/1", "");
    assert!(status == 503 && answer["error"].as_str().unwrap().contains("lima"), "{answer}");
    let _lima = cluster.start("lima", "slugs/ = oslo", &[&oslo], &[]);
    until("the confirmation", || claim(&oslo, "slugs/1", "").0 == 200);
}

#[test]
fn a_name_stays_taken_when_it_moves_to_a_new_host() {
    let cluster = Cluster::new();
    let oslo = cluster.start("oslo", "slugs/ = oslo", &[], &[]);
    assert_eq!(claim(&oslo, "slugs/1", "").0, 200);
    let lima = cluster.start("lima", "slugs/ = lima", &[&oslo], &[]);
    assert_eq!(claim(&lima, "slugs/1", "").0, 503);
    cluster.reload("oslo", &oslo, "slugs/ = lima");
    until("the move", || claim(&lima, "slugs/1", "").0 != 503);
    assert_eq!(["slugs/1", "slugs/2"].map(|name| claim(&lima, name, "").0), [412, 200]);
}
