//! A majority serves the same calls beside a bad member as beside a dead one, and a minority confirms no stale write.
//! All hosts use `--only-peers`.

use std::process::Command;

use serde_json::{Value, json};

use crate::relay::{Relay, Throttled};
use crate::{Dir, Host, expect, program, until};

/// The wait is twice the grace period of a link, and ends before the link of a crashed peer does.
const PREFER: &str = "Prefer: host=linked, wait=6\r\n";
const VIEW: &str = r#"[{"op": "add", "at": "/views", "amount": 1}]"#;
const CREDIT: &str = "/documents/account?at=/credit";
/// This many bytes suffice for a comparison, but not for an upload.
const COMPARISON_BYTES: i64 = 60_000;

/// Tokyo and Oslo, and the relays through which Lima dials them.
struct Majority {
    hosts: [Host; 2],
    relays: [Relay; 2],
    dir: Dir,
}

impl Majority {
    /// Also returns Lima.
    fn start() -> (Self, Host) {
        let dir = with_certificates();
        let tokyo = Host::spawn(&mut command(&dir, "tokyo", &[]));
        let oslo = Host::spawn(&mut command(&dir, "oslo", &[&tokyo.peer_addr]));
        let hosts = [tokyo, oslo];
        let relays = hosts.each_ref().map(|host| Relay::to(host, Throttled::Dialler));
        let majority = Self { hosts, relays, dir };
        let lima = Host::spawn(&mut majority.lima());
        let [tokyo, oslo] = &majority.hosts;
        open_account(&[tokyo, oslo, &lima]);
        (majority, lima)
    }

    fn lima(&self) -> Command {
        command(&self.dir, "lima", &self.relays.each_ref().map(|relay| relay.address.as_str()))
    }

    /// Lets Lima send this many bytes to each host.
    fn allow(&self, bytes: i64) {
        for relay in &self.relays {
            relay.allow(bytes);
        }
    }

    fn rejoin_with_upload(&self, lima: &Host) {
        lima.change("POST /admin/cut", "");
        upload(lima);
        self.allow(COMPARISON_BYTES);
        lima.change("POST /admin/heal", "");
        self.hosts.iter().for_each(await_difference);
    }

    fn check_calls(&self) {
        for (number, host) in self.hosts.iter().enumerate() {
            // Each name is owned by the other host of the majority.
            let login = format!("/documents/logins/{}", [2, 0][number]);
            for (line, condition, body, expected) in [
                ("POST /documents/account?copies=1".to_owned(), "If-Match: *\r\n", VIEW, 200),
                (format!("GET {login}"), "", "", 404),
                (format!("PUT {login}?expires=3600"), "If-None-Match: *\r\n", "1", 200),
                (format!("DELETE {login}"), "", "", 200),
                ("DELETE /documents/never".to_owned(), "", "", 200),
            ] {
                let (status, response) = host.request_with(&line, &format!("{condition}{PREFER}"), body);
                assert_eq!(status, expected, "{line}: {response}");
            }
            assert_eq!(host.get("/documents/account?at=/views"), number + 1);
        }
    }
}

fn with_certificates() -> Dir {
    let dir = Dir::new();
    expect(&["certs", "--dir", &dir.join("certs"), "tokyo", "oslo", "lima", "quito"], 0, "");
    dir
}

fn command(dir: &Dir, name: &str, peers: &[&str]) -> Command {
    let mut command = program(&["--data", &dir.join(name), "--http", "127.0.0.1:0", "--only-peers"]);
    command.args(["--certs", &dir.join("certs"), "--name", name]);
    for peer in peers {
        command.args(["--peer", peer]);
    }
    command
}

fn open_account(hosts: &[&Host]) {
    hosts[0].change("PUT /documents/account", r#"{"credit": 1}"#);
    for host in hosts {
        host.wait_for(CREDIT, &json!(1));
        until("a complete host", || host.get("/status")["state"] == "complete");
    }
}

/// Raises the credit to 100, in a change that does not compress.
fn upload(host: &Host) {
    let note = String::from_iter((0..5_000).map(|_| crdt_sync::Identity::new_secret()));
    host.change("PUT /documents/account", &json!({ "credit": 100, "note": note }).to_string());
}

fn await_difference(host: &Host) {
    until("the comparison", || host.get("/status")["documents_missing"].as_u64() > Some(0));
}

#[test]
fn a_majority_serves_beside_a_member_that_stays_down() {
    let (majority, lima) = Majority::start();
    assert!(lima.stop());
    majority.check_calls();
}

#[test]
fn a_majority_serves_beside_a_member_that_crashes_during_its_catch_up() {
    let (majority, lima) = Majority::start();
    majority.rejoin_with_upload(&lima);
    drop(lima);
    majority.check_calls();
}

#[test]
fn a_majority_serves_beside_a_slow_upload_unless_a_session_needs_it() {
    let (majority, lima) = Majority::start();
    majority.rejoin_with_upload(&lima);
    let read = format!("GET {CREDIT}");
    let session = lima.header(&read, PREFER, "", ("crdt-session", "crdt-after"));
    majority.check_calls();
    let tokyo = &majority.hosts[0];
    for after in [session.as_str(), "crdt-after: all\r\n"] {
        let headers = format!("{after}If-Match: *\r\nPrefer: wait=0.2\r\n");
        assert_eq!(tokyo.request_with("POST /documents/account", &headers, VIEW).0, 503, "{after}");
    }
    majority.allow(i64::MAX);
    tokyo.wait_for(CREDIT, &json!(100));
    lima.wait_for("/documents/account?at=/views", &json!(2));
}

#[cfg(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64"))]
#[test]
fn a_majority_serves_beside_a_member_that_restarts_with_a_hung_disk() {
    let (majority, lima) = Majority::start();
    let library = majority.dir.join("hung_disk.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/program/hung_disk.c");
    assert!(
        Command::new("cc").args(["-shared", "-fPIC", "-o", &library, source]).status().unwrap().success()
    );
    assert!(lima.stop());
    majority.hosts[0].change(&format!("PUT {CREDIT}&copies=1"), "100");

    majority.allow(0);
    let flag = majority.dir.join("hung");
    let lima = Host::spawn(majority.lima().env("LD_PRELOAD", library).env("HUNG_DISK", &flag));
    std::fs::write(&flag, "").unwrap();
    // The commit of this write holds the store, so Lima cannot load its copy of the account.
    let _write = lima.send("PUT /documents/log", "", "1");
    until("a hung flush", || !std::fs::read(&flag).unwrap().is_empty());
    majority.allow(i64::MAX);
    majority.hosts.iter().for_each(await_difference);
    majority.check_calls();
}

#[test]
fn half_of_a_chain_is_no_majority() {
    let dir = with_certificates();
    let tokyo = Host::spawn(&mut command(&dir, "tokyo", &[]));
    let oslo = Host::spawn(&mut command(&dir, "oslo", &[&tokyo.peer_addr]));
    let relay = Relay::to(&oslo, Throttled::Dialler);
    let lima = Host::spawn(&mut command(&dir, "lima", &[&relay.address]));
    let quito = Host::spawn(&mut command(&dir, "quito", &[&lima.peer_addr]));
    open_account(&[&quito, &lima, &oslo, &tokyo]);
    lima.change("POST /admin/cut", "");
    upload(&lima);
    relay.allow(COMPARISON_BYTES);
    lima.change("POST /admin/heal", "");
    await_difference(&oslo);

    let headers = "If-Match: *\r\nPrefer: host=linked, wait=4\r\n";
    let (status, response) = oslo.request_with("POST /documents/account", headers, VIEW);
    assert_eq!((status, &response["isolated"]), (503, &Value::Null), "{response}");
}
