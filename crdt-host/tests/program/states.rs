//! Host states during a partition and after a process freeze.

use std::time::Duration;

use serde_json::json;

use crate::regions::cluster;
use crate::{Dir, expect, until};

#[test]
fn a_resumed_host_catches_up_before_it_reports_a_document_as_missing() {
    let dir = Dir::new();
    let [_oslo, lima, tokyo] = cluster(&dir);
    lima.signal("-STOP");
    let logins: Vec<_> = (0..20).map(|number| format!("/documents/logins/{number}")).collect();
    for login in &logins {
        tokyo.change(&format!("PUT {login}?copies=1"), "1");
    }
    // The host would not detect a shorter pause as a freeze.
    std::thread::sleep(Duration::from_secs(5));
    lima.signal("-CONT");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let (head, names) = lima.exchange("GET /documents", "", "");
            assert!(names.matches("logins/").count() == 20 || head.contains("crdt-incomplete"), "{names}");
        });
        for login in logins.iter().rev() {
            assert_eq!(lima.request(&format!("GET {login}"), ""), (200, json!(1)));
        }
    });
    until("lima has caught up", || lima.get("/status")["state"] == "complete");
    until("the log has it", || lima.log().contains("from=catching_up to=complete"));
}

#[test]
fn the_status_and_the_log_name_the_state_of_an_isolated_host() {
    let dir = Dir::new();
    let [_oslo, lima, tokyo] = cluster(&dir);
    lima.change("POST /admin/cut", "");
    until("lima is isolated", || lima.get("/status")["state"] == "isolated");
    until("the log has it", || lima.log().contains("to=isolated"));
    expect(&["status", "--url", &lima.url()], 0, "data       isolated");
    until("tokyo is complete", || tokyo.get("/status")["state"] == "complete");
}
