//! The concurrent creations of release 0.2.0, before and after their repair. `make.mjs` beside the files describes them.

use serde_json::{Value, json};

use super::ALONE;
use super::directories::restore;
use super::v0_1_4::{cluster, start};
use crate::{Host, header, until};

const DEADLINE: &str = include_str!("0.2.0/deadline.txt");

/// Returns the values that `oslo` and `lima` have created.
fn values() -> [Value; 2] {
    [json!({"password": "ann", "emails": ["a"]}), json!({"password": "eve", "phone": 1})]
}

fn deadline(host: &Host, name: &str) -> Option<String> {
    let (head, _) = host.exchange(&format!("GET /documents/{name}"), "", "");
    header(&head, "crdt-expires").map(str::to_owned)
}

/// Waits until each document has the value and the deadline of its winner, and the loser as its only conflict.
fn wait_for_winners(host: &Host) {
    let [of_oslo, of_lima] = values();
    for (name, winner, loser, expected) in [
        ("permanent", &of_oslo, &of_lima, None),
        ("pending", &of_lima, &of_oslo, None),
        ("expiring", &of_oslo, &of_lima, Some(DEADLINE)),
    ] {
        let conflicts = json!([{"at": "", "value": loser, "reason": "overwritten"}]);
        host.wait_for(&format!("/documents/{name}?conflicts=true"), &conflicts);
        host.wait_for(&format!("/documents/{name}"), winner);
        until("the deadline of the winner", || deadline(host, name).as_deref() == expected);
    }
}

#[test]
fn stored_creations_are_repaired_when_their_hosts_meet() {
    let dir = cluster("0.2.0", ["oslo", "lima"]);
    let oslo = start(&dir, "oslo", &[]);
    assert_eq!(oslo.get("/documents/pending"), values()[0]);
    assert!(deadline(&oslo, "pending").is_some());

    let lima = start(&dir, "lima", &["--peer", &oslo.peer_addr]);
    wait_for_winners(&oslo);
    wait_for_winners(&lima);
}

#[test]
fn a_backup_has_the_winners_and_the_conflicts_of_repaired_creations() {
    let dir = restore("0.2.0");
    let host = Host::start(&dir.0, &[&ALONE[..], &["--name", "oslo"]].concat());
    assert_eq!(host.request("POST /admin/retire/lima", "").0, 200);
    wait_for_winners(&host);
}
