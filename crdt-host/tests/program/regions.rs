//! Clients that use several hosts.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::json;

use crate::{Dir, Host, run, until};

const READ: &str = "GET /documents/d";
const POST: &str = "POST /documents/d";
const ALL: &str = "crdt-after: all\r\n";
const SESSION: (&str, &str) = ("crdt-session", "crdt-after");
const SELL: &str = r#"[{"op": "add", "at": "/tea", "amount": -1}]"#;

fn start(dir: &Dir, name: &str, peer: Option<&Host>) -> Host {
    let peer = peer.map(|peer| vec!["--peer", &peer.peer_addr]).unwrap_or_default();
    Host::start(&dir.0.join(name), &[&["--certs", &dir.join("certs"), "--name", name], &peer[..]].concat())
}

/// Starts three hosts, and waits until they are connected. Returns them in the order oslo, lima, tokyo.
pub(crate) fn cluster(dir: &Dir) -> [Host; 3] {
    assert!(run(&["certs", "--dir", &dir.join("certs"), "tokyo", "oslo", "lima"]).status.success());
    let tokyo = start(dir, "tokyo", None);
    let hosts = [start(dir, "oslo", Some(&tokyo)), start(dir, "lima", Some(&tokyo)), tokyo];
    for host in &hosts {
        until("all are linked", || host.request("PUT /documents/linked?copies=2", "1").0 == 200);
        until("all have answered", || host.request_with(READ, ALL, "").0 == 404);
    }
    hosts
}

#[test]
fn a_session_reads_its_own_writes_on_any_host() {
    let dir = Dir::new();
    let (hosts, mut session) = (cluster(&dir), String::new());
    for round in 0..12 {
        let (writer, reader) = (&hosts[round % 3], &hosts[(round + 1) % 3]);
        let (line, value) = if round % 4 == 3 {
            ("DELETE /documents/d", json!(null))
        } else {
            ("PUT /documents/d", json!([round]))
        };
        writer.change("POST /admin/cut", "");
        session = writer.header(line, &session, &value.to_string(), SESSION);
        // The reader receives the request before the write can reach it.
        let (status, found) = std::thread::scope(|scope| {
            let read = scope.spawn(|| reader.request_with(READ, &session, ""));
            writer.change("POST /admin/heal", "");
            read.join().unwrap()
        });
        until("the reader has the write", || {
            status != 503 || reader.request_with(READ, &session, "").0 != 503
        });
        assert!(
            status == 503 || if value.is_null() { status == 404 } else { found == value },
            "{round}: {status} {found}"
        );
    }
}

#[test]
fn writes_during_a_partition_merge_and_preserve_intent() {
    let dir = Dir::new();
    let hosts = cluster(&dir);
    hosts[0].change("PUT /documents/d?copies=2", r#"{"tasks": [{"id": 1, "done": false}], "views": 0}"#);
    hosts[0].change("POST /admin/cut", "");
    let pay =
        r#"[{"op": "add", "at": "/views", "amount": 7}, {"op": "insert", "at": "/log/-", "value": "paid"}]"#;
    let mut sessions = String::new();
    for (host, task) in hosts.iter().zip([
        r#"{"op": "remove", "at": "/tasks/id=1"}"#,
        r#"{"op": "set", "at": "/tasks/id=1/done", "value": true}"#,
    ]) {
        assert_eq!(host.request_with(POST, "Idempotency-Key: k\r\n", pay).0, 200);
        sessions += &host.header(POST, "", &format!("[{task}]"), SESSION);
        let first = host.request_with(
            "PUT /documents/new?initial=true",
            "crdt-kinds: {\"/note\": \"text\"}\r\n",
            r#"{"note": "Hi."}"#,
        );
        assert_eq!(first.1["created"], true);
        host.change("POST /documents/new", r#"[{"op": "text", "at": "/note", "insert": "!"}]"#);
    }
    hosts[0].change("POST /admin/heal", "");
    until("the hosts have met", || hosts[2].request_with(READ, &sessions, "").0 == 200);
    assert_eq!(hosts[2].get("/documents/d"), json!({ "tasks": [], "views": 7, "log": ["paid"] }));
    let conflict = json!({ "at": "/tasks/-", "value": { "done": true }, "reason": "removed" });
    assert_eq!(hosts[2].get("/documents/d?conflicts=true"), json!([conflict]));
    until("all have answered", || hosts[2].request_with("GET /documents/new", ALL, "").0 == 200);
    assert_eq!(hosts[2].get("/documents/new"), json!({ "note": "Hi.!!" }));
    assert_eq!(hosts[2].request("PUT /documents/new?initial=true", "1").1["created"], false);
}

#[test]
fn five_units_are_sold_once_in_three_regions() {
    let dir = Dir::new();
    let hosts = cluster(&dir);
    let stocked = hosts[0].request_with(
        "PUT /documents/d?copies=2",
        "crdt-kinds: {\"/tea\": \"stock\"}\r\n",
        r#"{"tea": 5}"#,
    );
    assert_eq!(stocked.0, 200);
    let mut statuses: Vec<u16> = std::thread::scope(|scope| {
        let buyers: Vec<_> =
            hosts.iter().cycle().take(12).map(|host| scope.spawn(|| host.request(POST, SELL).0)).collect();
        buyers.into_iter().map(|buyer| buyer.join().unwrap()).collect()
    });
    statuses.sort_unstable();
    assert_eq!(statuses, [vec![200; 5], vec![409; 7]].concat());
    assert_eq!(hosts[1].request_with(READ, ALL, "").1, json!({ "tea": 0 }));
}

#[test]
fn a_host_keeps_its_escrow_rights_across_a_crash() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    host.change("PUT /documents/d", "{}");
    assert_eq!(
        host.request_with("PATCH /documents/d", "crdt-kinds: {\"/tea\": \"stock\"}\r\n", r#"{"tea": 2}"#).0,
        200
    );
    drop(host);
    let statuses = [0; 3].map(|_| Host::start(&dir.0, &[]).request(POST, SELL).0);
    assert_eq!(statuses, [200, 200, 409]);
}

/// Runs `step` on each host while all are partitioned. Then heals the partition and waits for convergence, without
/// reading the document.
fn concurrently(hosts: &[Host], mut step: impl FnMut(&Host)) {
    for host in hosts {
        host.change("POST /admin/cut", "");
    }
    for host in hosts {
        step(host);
    }
    for host in hosts {
        host.change("POST /admin/heal", "");
    }
    for host in hosts {
        until("all have answered", || host.request_with("GET /documents", ALL, "").0 == 200);
    }
}

/// Returns the number of state transfers that these hosts have received.
fn state_transfers(hosts: &[Host]) -> u64 {
    let received_by = |host: &Host| {
        let (_, metrics) = host.exchange("GET /metrics", "", "");
        let line = metrics.lines().find(|line| line.starts_with("crdt_sync_walks_received_total")).unwrap();
        line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()
    };
    hosts.iter().map(received_by).sum()
}

/// Returns the writers in the header line of a session token. The deletion mark before them changes with the time.
fn writers(session: &str) -> Vec<u8> {
    let token = BASE64_URL_SAFE_NO_PAD.decode(session["crdt-after:".len()..].trim()).unwrap();
    token[5 + usize::from(token[4])..].to_vec()
}

#[test]
fn concurrent_reads_cause_no_chain_of_writes() {
    check_concurrent_reads(|_| {});
}

#[test]
fn concurrent_reads_of_a_reused_name_cause_no_chain_of_writes() {
    check_concurrent_reads(|host| {
        host.change("PUT /documents/d?copies=6", "1");
        until("the deletion", || host.request("DELETE /documents/d?copies=6", "").0 == 200);
    });
}

/// Seven hosts write one document, and then only read it. `prepare` runs before the document is created.
fn check_concurrent_reads(prepare: impl Fn(&Host)) {
    let dir = Dir::new();
    let names = ["a", "b", "c", "d", "e", "f", "g"];
    assert!(run(&[&["certs", "--dir", &dir.join("certs")], &names[..]].concat()).status.success());
    let mut hosts = Vec::new();
    for name in names {
        hosts.push(start(&dir, name, hosts.first()));
    }
    for host in &hosts {
        until("all are linked", || host.request("PUT /documents/linked?copies=6", "1").0 == 200);
    }
    prepare(&hosts[0]);
    hosts[0].change("PUT /documents/d?copies=6", r#"{"old": 1}"#);
    // A session token names the last update of a host that raised the floor, so any further raise changes the token.
    let token = |host: &Host| host.header(READ, "", "", SESSION);
    let read_all = || hosts.iter().map(token).collect::<Vec<_>>();
    let mut sold = 0;
    let tokens = loop {
        concurrently(&hosts, |host| host.change(POST, SELL));
        sold += 7;
        let before = state_transfers(&hosts);
        let mut tokens = Vec::new();
        concurrently(&hosts, |host| tokens.push(token(host)));
        // After the partition, a host can catch up by state transfer. It then sees no individual updates, so it may
        // raise the floor again.
        let later = read_all();
        if later.iter().zip(&tokens).all(|(later, token)| writers(later) == writers(token)) {
            break tokens;
        }
        until("the state transfer that explains a raise", || state_transfers(&hosts) > before);
        assert!(sold < 210, "each round has caused a further raise: {later:?}");
    };

    // A change after a floor raise is part of the session, even if it is a removal and leaves no entry.
    hosts[6].change("POST /admin/cut", "");
    hosts[1].change("DELETE /documents/d?at=/old", "");
    hosts[0].wait_for("/documents/d", &json!({ "tea": -sold }));
    assert_eq!(hosts[6].request_with(READ, &tokens[0], "").0, 200);
    assert_eq!(hosts[6].request_with(READ, &(token(&hosts[0]) + "Prefer: wait=1\r\n"), "").0, 503);
}
