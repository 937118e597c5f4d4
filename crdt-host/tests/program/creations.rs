//! Partitioned hosts that create one name.

use serde_json::{Value, json};

use crate::regions::cluster;
use crate::{Dir, Host, until};

const CREATE: &str = "If-None-Match: *\r\n";

/// Returns the `crdt-expires` header of a document.
fn expiry(host: &Host, name: &str) -> Option<String> {
    let (head, _) = host.exchange(&format!("GET /documents/{name}"), "", "");
    head.lines().find(|line| line.starts_with("crdt-expires")).map(str::to_owned)
}

#[test]
fn one_creation_wins_as_a_whole_with_its_expiry() {
    let dir = Dir::new();
    let [_oslo, lima, tokyo] = cluster(&dir);
    let values = [json!({ "password": "ann", "emails": ["a"] }), json!({ "password": "eve", "phone": 1 })];
    // Each case has the name, the query and the headers of both requests, and the index of the winner.
    let cases = [
        ("permanent", [("", CREATE), ("?expires=600", CREATE)], 0),
        ("pending", [("?expires=600", CREATE), ("", CREATE)], 1),
        ("both", [("?expires=600", CREATE), ("?expires=900", CREATE)], 0),
        ("put", [("", ""), ("?expires=600", CREATE)], 0),
    ];
    let hosts = [&tokyo, &lima];
    lima.change("POST /admin/cut", "");
    for (side, host) in hosts.iter().enumerate() {
        for (name, requests, _) in cases {
            let (query, headers) = requests[side];
            let line = format!("PUT /documents/{name}{query}");
            assert_eq!(host.request_with(&line, headers, &values[side].to_string()).0, 200);
        }
        // Creations within a few milliseconds keep the later expiry time.
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
    let expiries = cases.map(|(name, _, winner)| expiry(hosts[winner], name));
    assert_eq!(expiries.each_ref().map(Option::is_some), [false, false, true, false]);
    lima.change("POST /admin/heal", "");
    for ((name, _, winner), expected) in cases.into_iter().zip(expiries) {
        let conflicts: Value = json!([{ "at": "", "value": values[1 - winner], "reason": "overwritten" }]);
        for host in hosts {
            host.wait_for(&format!("/documents/{name}?conflicts=true"), &conflicts);
            host.wait_for(&format!("/documents/{name}"), &values[winner]);
            until("the expiry of the winner", || expiry(host, name) == expected);
        }
    }
}
