//! Placement changes that move documents between hosts.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::json;

use super::{Cluster, names, status_reason, wait_for_peers};
use crate::replicas::{close_code, connect};
use crate::{Host, until};

const SELL: &str = r#"[{"op": "add", "at": "/tea", "amount": -1}]"#;

fn wait_for_handover(host: &Host) {
    until("the handover", || names(host, "eu/").is_empty() && status_reason(host, "handing_over").is_none());
}

#[test]
fn a_document_stays_until_each_new_replica_host_has_stored_it() {
    const NEW: &str = "eu/ = oslo lima";
    let cluster = Cluster::new();
    let paris = cluster.start("paris", "", &[], &[]);
    for name in ["kept", "deleted", "expiring?expires=9999"] {
        paris.change(&format!("PUT /documents/eu/{name}"), "1");
    }
    let stock = "crdt-kinds: {\"/tea\": \"stock\"}\r\n";
    assert_eq!(paris.request_with("PUT /documents/eu/stock", stock, r#"{"tea": 4}"#).0, 200);
    paris.change("POST /documents/eu/stock", SELL);

    // The old replica host has no placement yet, so the new one receives nothing. The new one must not report the
    // documents as missing.
    let oslo = cluster.start("oslo", NEW, &[&paris], &[]);
    until("the report", || {
        status_reason(&oslo, "placement_differs").is_some_and(|text| text.contains("on paris;"))
    });
    until("the report", || {
        status_reason(&paris, "placement_differs").is_some_and(|text| text.contains("on oslo;"))
    });
    until("the wait", || status_reason(&oslo, "awaits_keepers").is_some_and(|text| text.contains("paris")));
    assert_eq!(oslo.request("GET /ready", "").0, 503);
    std::thread::scope(|scope| {
        for line in ["GET /documents/eu/kept", "GET /documents?prefix=eu/", "GET /changes?prefix=eu/"] {
            let oslo = &oslo;
            scope.spawn(move || assert_eq!(oslo.request(line, "").0, 503, "{line}"));
        }
    });

    drop(paris);
    let paris = cluster.start("paris", NEW, &[&oslo], &[]);
    oslo.wait_for("/documents/eu/deleted", &json!(1));
    until("the report", || {
        status_reason(&paris, "handing_over").is_some_and(|text| text.ends_with("(4), and waits for lima"))
    });
    oslo.change("DELETE /documents/eu/deleted", "");
    until("the deletion", || names(&paris, "eu/") == ["eu/expiring", "eu/kept", "eu/stock"]);

    let lima = cluster.start("lima", NEW, &[&oslo, &paris], &[]);
    wait_for_handover(&paris);
    drop((paris, oslo, lima));
    assert_eq!(names(&cluster.start("paris", NEW, &[], &[]), "eu/"), [""; 0]);
    let lima = cluster.start("lima", NEW, &[], &[]);
    assert_eq!(names(&lima, "eu/"), ["eu/expiring", "eu/kept", "eu/stock"]);
    let oslo = cluster.start("oslo", NEW, &[&lima], &[]);
    // The crash may have interrupted the join of oslo, which then cannot create a document without paris.
    until("the link", || oslo.request("PUT /documents/eu/kept?copies=1", "2").0 == 200);
    assert_eq!([0; 4].map(|_| lima.request("POST /documents/eu/stock", SELL).0), [200, 200, 200, 409]);
}

#[test]
fn hosts_that_name_each_other_drop_nothing() {
    let cluster = Cluster::new();
    let paris = cluster.start("paris", "eu/ = paris oslo", &[], &[]);
    let oslo = cluster.start("oslo", "eu/ = paris oslo", &[&paris], &[]);
    wait_for_peers(&oslo, 1);
    paris.change("PUT /documents/eu/1?copies=1", "1");
    let mut events = paris.events("/events/eu/1", "");
    assert_eq!(events.next().as_deref(), Some("1"));
    let mut client = connect(&paris, "eu/1", "");
    assert!(client.read().unwrap().is_text());

    cluster.reload("paris", &paris, "eu/ = oslo");
    assert_eq!((events.next(), close_code(&mut client)), (None, 1012));
    cluster.reload("oslo", &oslo, "eu/ = paris");
    for (host, other) in [(&paris, "oslo"), (&oslo, "paris")] {
        until("the refusal", || host.request("GET /documents/eu/1", "").0 == 503);
        until("the report", || status_reason(host, "handing_over").is_some_and(|text| text.ends_with(other)));
        assert_eq!(names(host, "eu/"), ["eu/1"]);
    }
    cluster.reload("oslo", &oslo, "eu/ = oslo");
    wait_for_handover(&paris);
    assert_eq!(oslo.get("/documents/eu/1"), 1);
}

#[test]
fn acknowledged_writes_and_escrow_rights_survive_repeated_moves() {
    const HOSTS: [&str; 4] = ["paris", "oslo", "lima", "quito"];
    const RULES: [&str; 2] = ["eu/ = paris oslo", "eu/ = lima quito"];
    let (cluster, mut hosts) = (Cluster::new(), Vec::new());
    for name in HOSTS {
        hosts.push(cluster.start(name, RULES[0], &hosts.iter().collect::<Vec<_>>(), &[]));
    }
    for host in &hosts {
        wait_for_peers(host, 3);
    }
    let stock = "crdt-kinds: {\"/tea\": \"stock\"}\r\n";
    assert_eq!(hosts[0].request_with("PUT /documents/eu/0?copies=1", stock, r#"{"tea": 100000}"#).0, 200);
    let stop_writers = AtomicBool::new(false);
    let write = |host: &Host| {
        let mut counts = [0; 3];
        for at in (0..3).cycle().take_while(|_| !stop_writers.load(Ordering::Relaxed)) {
            let (status, response) = host.request(&format!("POST /documents/eu/{at}"), SELL);
            assert!([200, 307, 503].contains(&status), "{status} {response}");
            counts[at] += i64::from(status == 200);
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        counts
    };
    let counts = std::thread::scope(|scope| {
        let writers: Vec<_> = hosts.iter().map(|host| scope.spawn(|| write(host))).collect();
        let moves = scope.spawn(|| {
            for (rules, order) in [(1, [0, 2, 1, 3]), (0, [1, 0, 3, 2]), (1, [3, 1, 0, 2])] {
                until("the writes", || names(&hosts[2 - 2 * rules], "eu/").len() == 3);
                for at in order {
                    cluster.reload(HOSTS[at], &hosts[at], RULES[rules]);
                }
                hosts[2 - 2 * rules..][..2].iter().for_each(wait_for_handover);
            }
        });
        let moved = moves.join();
        stop_writers.store(true, Ordering::Relaxed);
        moved.unwrap();
        writers.into_iter().map(|writer| writer.join().unwrap()).collect::<Vec<_>>()
    });
    let sold = |at: usize| counts.iter().map(|counts| counts[at]).sum::<i64>();
    for host in &hosts[2..] {
        for (at, start) in [100_000, 0, 0].into_iter().enumerate() {
            host.wait_for(&format!("/documents/eu/{at}"), &json!({ "tea": start - sold(at) }));
        }
    }
    let sell_remaining = json!([{ "op": "add", "at": "/tea", "amount": sold(0) - 100_000 }]).to_string();
    until("the sale of all other units", || {
        hosts[2].request("POST /documents/eu/0", &sell_remaining).0 == 200
    });
}
