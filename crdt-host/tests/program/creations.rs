//! The owner of a name decides its creation, whichever host gets the request.

use std::collections::BTreeSet;
use std::sync::Barrier;
use std::thread;

use serde_json::{Value, json};

use crate::regions::cluster;
use crate::{Dir, Host, expect, header, run, token, until};

const CREATE: &str = "If-None-Match: *\r\n";

fn create(host: &Host, name: &str, headers: &str, value: &Value) -> (u16, Value) {
    host.request_with(&format!("PUT /documents/{name}"), &format!("{CREATE}{headers}"), &value.to_string())
}

fn start(dir: &Dir, name: &str, options: &[&str]) -> Host {
    Host::start(&dir.0.join(name), &[&["--certs", &dir.join("certs"), "--name", name], options].concat())
}

/// Returns the `crdt-expires` header of a document.
fn expiry(host: &Host, name: &str) -> Option<String> {
    let (head, _) = host.exchange(&format!("GET /documents/{name}"), "", "");
    header(&head, "crdt-expires").map(str::to_owned)
}

/// Lets one visitor on each host create a cart with an item, or else append that item. Checks that all items arrive.
fn race(hosts: &[Host], name: &str) {
    let visit = |item: usize| {
        let (status, body) = create(&hosts[item], name, "", &json!([item]));
        if status == 412 {
            let append = json!([{"op": "insert", "at": "/-", "value": item}]);
            hosts[item].change(&format!("POST /documents/{name}"), &append.to_string());
        }
        assert!(status == 200 || status == 412, "{name} on host {item}: {body}");
        status == 200
    };
    let creators: Vec<usize> = thread::scope(|scope| {
        let visitors: Vec<_> =
            (0..hosts.len()).map(|item| scope.spawn(move || visit(item).then_some(item))).collect();
        visitors.into_iter().filter_map(|visitor| visitor.join().unwrap()).collect()
    });
    assert_eq!(creators.len(), 1, "{name}");
    until("all items", || {
        hosts[0].get(&format!("/documents/{name}")).as_array().map(Vec::len) == Some(hosts.len())
    });
    let items: Vec<usize> = serde_json::from_value(hosts[0].get(&format!("/documents/{name}"))).unwrap();
    assert_eq!((items[0], BTreeSet::from_iter(items).len()), (creators[0], hosts.len()));
}

#[test]
fn one_of_three_concurrent_creations_succeeds_and_a_deletion_frees_the_name() {
    let dir = Dir::new();
    let hosts = cluster(&dir);
    for round in 0..9 {
        let (name, [deleter, creator]) =
            (format!("carts/{round}"), [0, 1].map(|at| &hosts[(round + at) % 3]));
        race(&hosts, &name);
        let session =
            deleter.header(&format!("DELETE /documents/{name}"), "", "", ("crdt-session", "crdt-after"));
        assert_eq!(create(creator, &name, &session, &json!("again")).0, 200);
        assert_eq!(creator.get(&format!("/documents/{name}")), "again");
    }
}

#[test]
fn the_loser_of_a_race_finds_the_document() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--commit", "gathered"]);
    let start = Barrier::new(4);
    let misses_document = |number: &usize| {
        start.wait();
        let (head, _) = host.exchange(&format!("PUT /documents/{number}"), CREATE, "1");
        // A session token without a writer has seven characters.
        header(&head, "crdt-session").is_none_or(|token| token.len() == 7)
    };
    let misses = thread::scope(|scope| {
        let visitors = [(); 4].map(|()| scope.spawn(|| (0..100).filter(misses_document).count()));
        visitors.map(|visitor| visitor.join().unwrap())
    });
    assert_eq!(misses, [0; 4]);
}

#[test]
fn a_relay_passes_a_creation_to_an_owner_without_a_link() {
    let dir = Dir::new();
    assert!(run(&["certs", "--dir", &dir.join("certs"), "hub", "oslo", "lima"]).status.success());
    let hub = start(&dir, "hub", &["--only-peers"]);
    let [oslo, lima] =
        ["oslo", "lima"].map(|name| start(&dir, name, &["--only-peers", "--peer", &hub.peer_addr]));
    let hosts = [oslo, hub, lima];
    for host in &hosts {
        until("all members", || host.get("/status")["members"].as_array().is_some_and(|all| all.len() == 2));
    }
    (0..9).for_each(|round| race(&hosts, &format!("carts/{round}")));
}

#[test]
fn a_keyed_retry_gets_the_first_result_on_any_host() {
    let dir = Dir::new();
    let hosts = cluster(&dir);
    for name in ["a", "b", "c", "d"] {
        let line = format!("{name}?expires=600&return=/0");
        let responses =
            hosts.each_ref().map(|host| create(host, &line, "Idempotency-Key: k\r\n", &json!(["paid"])));
        let summaries = responses.map(|(status, body)| json!([status, body["repeated"], body["value"]]));
        assert_eq!(json!(summaries), json!([[200, null, "paid"], [200, true, "paid"], [200, true, "paid"]]));
        assert_eq!(create(&hosts[2], name, "Idempotency-Key: other\r\n", &json!(["paid"])).0, 412);
        until("the expiry time", || expiry(&hosts[0], name).is_some());
    }
}

#[test]
fn a_batch_keeps_its_order_beside_many_owners() {
    let dir = Dir::new();
    let [oslo, lima, _tokyo] = cluster(&dir);
    let items = (0..12).flat_map(|number| {
        let name = format!("carts/{number}");
        let creation = json!({"method": "PUT", "name": name, "headers": {"if-none-match": "*"}, "body": [1]});
        let append =
            json!({"method": "POST", "name": name, "body": [{"op": "insert", "at": "/-", "value": 2}]});
        let read = json!({"method": "GET", "name": name});
        if number % 2 == 0 { [creation, append, read] } else { [read, creation, append] }
    });
    let batch = Value::from_iter(items).to_string();
    let (status, response) = oslo.request_with("POST /batch", "Idempotency-Key: k\r\n", &batch);
    assert_eq!(status, 200, "{response}");
    for results in response["results"].as_array().unwrap().chunks(6) {
        assert_eq!((&results[2]["body"], &results[3]["status"]), (&json!([1, 2]), &json!(404)));
    }
    assert_eq!(lima.request_with("POST /batch", "Idempotency-Key: k\r\n", &batch).0, 200);
    (0..12).for_each(|number| oslo.wait_for(&format!("/documents/carts/{number}"), &json!([1, 2])));
}

#[test]
fn only_the_creations_of_an_unreachable_owner_fail_and_write_nothing() {
    let dir = Dir::new();
    let [oslo, lima, tokyo] = cluster(&dir);
    (0..9).for_each(|number| assert_eq!(create(&oslo, &format!("warm/{number}"), "", &json!(0)).0, 200));
    lima.change("POST /admin/cut", "");
    let mut rejected = Vec::new();
    for name in (0..9).map(|number| format!("users/{number}")) {
        let (status, body) = create(&tokyo, &name, "Prefer: wait=2\r\n", &json!({"by": "tokyo"}));
        if status != 200 {
            let text = body["error"].as_str().unwrap();
            assert!(
                status == 503 && text.contains("lima decides") && text.contains("PUT or PATCH"),
                "{body}"
            );
            rejected.push(name);
        }
    }
    assert!((2..9).contains(&rejected.len()), "{rejected:?}");
    until("lima is away", || create(&tokyo, &rejected[0], "", &json!(1)).1["members"] == json!(["lima"]));
    let file = dir.join("rows.jsonl");
    std::fs::write(&file, (0..9).map(|id| json!({"id": id}).to_string() + "\n").collect::<String>()).unwrap();
    let output = expect(
        &["import", &file, "--id", "id", "--prefix", "rows/", "--url", &tokyo.url()],
        1,
        "lima decides",
    );
    let created = tokyo.get("/documents?prefix=rows/").as_array().unwrap().len();
    assert!(
        output.contains(&format!("{created} created, 0 existing, 0 skipped, {} failed", 9 - created)),
        "{output}"
    );
    // The expiry time of a creation applies to no permanent document that its owner lacks.
    tokyo.change(&format!("PUT /documents/{}", rejected[1]), r#"{"by": "put"}"#);
    for name in &rejected {
        assert_eq!(create(&lima, &format!("{name}?expires=600"), "", &json!({"by": "lima"})).0, 200);
    }
    lima.change("POST /admin/heal", "");
    for (at, name) in rejected.iter().enumerate() {
        for host in [&oslo, &lima] {
            host.wait_for(
                &format!("/documents/{name}"),
                &json!({"by": if at == 1 { "put" } else { "lima" }}),
            );
            until("the expiry time", || expiry(host, name).is_none() == (at == 1));
        }
    }
}

#[test]
fn initial_content_outlives_a_creation_only_without_an_expiry_of_its_own() {
    let dir = Dir::new();
    let [_oslo, lima, tokyo] = cluster(&dir);
    lima.change("POST /admin/cut", "");
    let names = (0..).map(|number| format!("rooms/{number}"));
    let is_created = |name: &String| {
        create(&tokyo, &format!("{name}?expires=2"), "Prefer: wait=1\r\n", &json!({"pin": 7})).0 == 200
    };
    let names: Vec<_> = names.filter(is_created).take(2).collect();
    for (name, query) in names.iter().zip(["&expires=2", ""]) {
        lima.change(&format!("PUT /documents/{name}?initial=true{query}"), r#"{"title": "Room"}"#);
    }
    lima.change("POST /admin/heal", "");
    for host in [&lima, &tokyo] {
        host.wait_for("/documents?prefix=rooms/", &json!([names[1]]));
        until("the permanent room", || {
            host.get(&format!("/documents/{}", names[1]))["title"] == "Room"
                && expiry(host, &names[1]).is_none()
        });
        assert_eq!(
            host.request_with(&format!("GET /documents/{}", names[0]), "crdt-after: all\r\n", "").0,
            404
        );
    }
}

#[test]
fn the_restart_of_an_owner_only_delays_its_creations() {
    let dir = Dir::new();
    let [oslo, lima, tokyo] = cluster(&dir);
    assert!(lima.stop());
    thread::scope(|scope| {
        for number in 0..9 {
            let oslo = &oslo;
            scope.spawn(move || {
                until("the creation", || {
                    let (status, body) = create(oslo, &format!("users/{number}"), "", &json!(number));
                    assert!(status == 200 || body["reason"] == "busy", "{body}");
                    status == 200
                });
            });
        }
        let lima = start(&dir, "lima", &["--peer", &tokyo.peer_addr]);
        until("all creations", || oslo.get("/documents?prefix=users/").as_array().unwrap().len() == 9);
        assert!(lima.stop());
    });
}

#[test]
fn a_forwarded_creation_keeps_the_rules_and_the_quota_of_its_user() {
    let dir = Dir::new();
    assert!(run(&["certs", "--dir", &dir.join("certs"), "oslo", "lima"]).status.success());
    let (tokens, rules) = (dir.join("tokens"), dir.join("rules.json"));
    let users = [
        ("ann", &["posts/=write", "role:author"][..]),
        ("eve", &["posts/=write"]),
        ("root", &["admin", "*=write"]),
    ];
    let [ann, eve, root] =
        users.map(|(name, rights)| format!("Authorization: Bearer {}\r\n", token(&tokens, name, rights)));
    std::fs::write(&rules, r#"{"documents": {"posts/": {"write": {"role:author": [""]}}}}"#).unwrap();
    let options = ["--tokens", &tokens, "--rules", &rules, "--max-user-documents", "6"];
    let oslo = start(&dir, "oslo", &options);
    let _lima = start(&dir, "lima", &[&options[..], &["--peer", &oslo.peer_addr]].concat());
    until("both are linked", || oslo.request_with("PUT /documents/linked?copies=1", &root, "1").0 == 200);
    for number in 0..12 {
        let [post, other] = ["posts", "other"].map(|folder| format!("{folder}/{number}"));
        assert_eq!(create(&oslo, &other, &ann, &json!({})).0, 404);
        assert_eq!(create(&oslo, &post, &eve, &json!({})).0, 403);
        assert_eq!(create(&oslo, &post, &ann, &json!({})).0, if number < 6 { 200 } else { 403 });
    }
}
