//! Unique document creation with `?unique=true`.

use serde_json::{Value, json};

use super::{Cluster, wait_for_peers};
use crate::{Dir, Host, until};

const KEY: &str = "Idempotency-Key: k\r\n";

fn create_unique(host: &Host, name: &str, headers: &str) -> (u16, Value) {
    host.request_with(&format!("PUT /documents/{name}?unique=true"), headers, "null")
}

#[test]
fn a_single_host_grants_a_name_once_and_stores_it_before_responding() {
    let dir = Dir::new();
    let start = || Host::start(&dir.0, &["--commit", "gathered", "--commit-interval", "3600"]);
    let host = start();
    let mut statuses: Vec<u16> = std::thread::scope(|scope| {
        let writers: Vec<_> = (0..4).map(|_| scope.spawn(|| create_unique(&host, "a", "").0)).collect();
        writers.into_iter().map(|writer| writer.join().unwrap()).collect()
    });
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 412, 412, 412]);
    assert_eq!(create_unique(&host, "b", KEY), (200, json!({ "stored": true, "copies": 0 })));
    drop(host);
    let host = start();
    assert_eq!(["a", "b"].map(|name| create_unique(&host, name, "").0), [412, 412]);
    assert_eq!(create_unique(&host, "b", KEY).1["repeated"], true);
    assert_eq!(host.request_with("PUT /documents/c", KEY, "null").0, 200);
    assert_eq!(create_unique(&host, "c", KEY).0, 422);
    for line in [
        "PATCH /documents/d?unique=true",
        "GET /documents/d?unique=true",
        "PUT /documents/d?unique=true&at=/a",
        "PUT /documents/d?unique=true&initial=true",
        "PUT /documents/d?unique=true&commit=gathered",
    ] {
        assert_eq!(host.request(line, "1").0, 400, "{line}");
    }
}

#[test]
fn a_deleted_or_expired_name_is_free_and_a_rejected_request_sets_no_expiry() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let item = json!({ "method": "PUT", "name": "a", "body": 1, "unique": true });
    let (_, response) = host.request("POST /batch", &json!([item, item]).to_string());
    assert_eq!([0, 1].map(|index| &response["results"][index]["status"]), [200, 412]);
    host.change("DELETE /documents/a", "");
    assert_eq!(create_unique(&host, "a", "").0, 200);
    assert_eq!(host.request("PUT /documents/a?unique=true&expires=1", "1").0, 412);
    host.change("PUT /documents/lock?unique=true&expires=2", "1");
    until("the end of the lock", || create_unique(&host, "lock", "").0 == 200);
    assert!(!host.exchange("GET /documents/lock", "", "").0.contains("crdt-expires"));
    assert_eq!(create_unique(&host, "a", "").0, 412);
}

#[test]
fn unique_names_need_a_placement_rule_once_a_second_member_joins() {
    let cluster = Cluster::new();
    let oslo = cluster.start("oslo", "slugs/ = oslo", &[], &[]);
    assert_eq!(create_unique(&oslo, "users/ann", KEY).0, 200);
    let lima = cluster.start("lima", "slugs/ = oslo", &[&oslo], &[]);
    wait_for_peers(&oslo, 1);
    let (status, response) = create_unique(&oslo, "users/bob", "");
    assert!(status == 409 && response["error"].as_str().unwrap().contains("`users/ = oslo`"), "{response}");
    assert_eq!(oslo.request("GET /documents/users/bob", "").0, 404);
    assert_eq!(create_unique(&oslo, "users/ann", KEY).1["repeated"], true);
    assert_eq!([&lima, &oslo].map(|host| create_unique(host, "slugs/1", "").0), [307, 200]);
    drop(lima);
    assert_eq!(["slugs/2", "users/bob"].map(|name| create_unique(&oslo, name, "").0), [200, 409]);
}

#[test]
fn the_remaining_replica_host_waits_until_the_former_one_confirms() {
    let cluster = Cluster::new();
    let oslo = cluster.start("oslo", "slugs/ = oslo lima", &[], &[]);
    let lima = cluster.start("lima", "slugs/ = oslo lima", &[&oslo], &[]);
    wait_for_peers(&oslo, 1);
    assert_eq!(create_unique(&oslo, "slugs/1", "").0, 409);
    drop(lima);
    cluster.reload("oslo", &oslo, "slugs/ = oslo");
    let (status, response) = create_unique(&oslo, "slugs/1", "");
    assert!(status == 503 && response["error"].as_str().unwrap().contains("lima"), "{response}");
    let _lima = cluster.start("lima", "slugs/ = oslo", &[&oslo], &[]);
    until("the confirmation", || create_unique(&oslo, "slugs/1", "").0 == 200);
}

#[test]
fn a_name_stays_taken_when_it_moves_to_a_new_host() {
    let cluster = Cluster::new();
    let oslo = cluster.start("oslo", "slugs/ = oslo", &[], &[]);
    assert_eq!(create_unique(&oslo, "slugs/1", "").0, 200);
    let lima = cluster.start("lima", "slugs/ = lima", &[&oslo], &[]);
    assert_eq!(create_unique(&lima, "slugs/1", "").0, 503);
    cluster.reload("oslo", &oslo, "slugs/ = lima");
    until("the move", || create_unique(&lima, "slugs/1", "").0 != 503);
    assert_eq!(["slugs/1", "slugs/2"].map(|name| create_unique(&lima, name, "").0), [412, 200]);
}
