//! The parts of a Yjs document, which a reader can fetch as JSON, soon lose their removed text.

use std::io::{Read, Write};
use std::net::SocketAddr;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

use crate::slow_links::{connect, tick, with_host};
use crate::{Dir, Host, run, until};

/// Writer 1 types eleven characters.
const TYPING: &str = "\x01\x01\x01\0\x04\x01\x01t\x0bhunter2kept\0";
/// Removes the first seven of them.
const ERASURE: &str = "\0\x01\x01\x01\0\x07";

/// Returns whether the stored parts have the removed text, and whether they have the rest.
fn traces(document: &Value) -> [bool; 2] {
    let parts = document.as_object().unwrap().values();
    let bytes: Vec<u8> =
        parts.flat_map(|part| BASE64_STANDARD.decode(part.as_str().unwrap()).unwrap()).collect();
    ["hunter2", "kept"].map(|text| String::from_utf8_lossy(&bytes).contains(text))
}

#[test]
fn a_restart_drops_removed_text_although_nobody_opens_the_document() {
    let dir = Dir::new();
    let options = ["--yjs", "pages/", "--yjs-keep-removed", "exact:pages/history"];
    let host = Host::start(&dir.0, &options);
    for name in ["history", "plain"] {
        host.change(&format!("POST /yjs/pages/{name}"), TYPING);
        assert_eq!(traces(&host.get(&format!("/documents/pages/{name}"))), [true, true]);
        host.change(&format!("POST /yjs/pages/{name}"), ERASURE);
    }
    drop(host);
    let host = Host::start(&dir.0, &options);
    until("the purge", || traces(&host.get("/documents/pages/plain")) == [false, true]);
    assert_eq!(traces(&host.get("/documents/pages/history")), [true, true]);
}

#[test]
fn a_peer_drops_removed_text_if_the_host_of_the_writer_crashes() {
    let dir = Dir::new();
    let certs = dir.join("certs");
    assert!(run(&["certs", "--dir", &certs, "tokyo", "oslo"]).status.success());
    let start = |name: &str, peer: &[&str]| {
        let options = ["--certs", &certs, "--name", name, "--yjs", "pages/"];
        Host::start(&dir.0.join(name), &[&options, peer].concat())
    };
    let tokyo = start("tokyo", &[]);
    let oslo = start("oslo", &["--peer", &tokyo.peer_addr]);
    until("both are linked", || tokyo.request("PUT /documents/linked?copies=1", "1").0 == 200);
    tokyo.change("POST /yjs/pages/1?copies=1", TYPING);
    tokyo.change("POST /yjs/pages/1?copies=1", ERASURE);
    drop(tokyo);
    assert_eq!(traces(&oslo.get("/documents/pages/1")), [true, true]);
    until("the purge", || traces(&oslo.get("/documents/pages/1")) == [false, true]);
}

/// Sends a request to a host in this process. Returns the JSON of its successful response.
fn exchange(host: SocketAddr, line: &str, body: &str) -> Value {
    let mut link = connect(host);
    let headers = format!("host: {host}\r\ncontent-length: {}\r\nconnection: close", body.len());
    write!(link, "{line} HTTP/1.1\r\n{headers}\r\n\r\n{body}").unwrap();
    let mut response = String::new();
    link.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    response.split_once("\r\n\r\n").unwrap().1.parse().unwrap()
}

#[tokio::test(start_paused = true)]
async fn removed_text_is_gone_within_a_minute_although_a_tab_stays_open() {
    with_host(|host| {
        let traces = || traces(&exchange(host, "GET /documents/pages/1", ""));
        let (mut tab, _) = tungstenite::client(format!("ws://{host}/yjs/pages/1"), connect(host)).unwrap();
        let mut stay_open = |seconds| {
            for _ in 0..seconds {
                tab.send(vec![0, 0, 1, 0].into()).unwrap();
                assert!(!tab.read().unwrap().is_close());
                tick();
            }
        };
        exchange(host, "POST /yjs/pages/1", TYPING);
        // The first purge finds nothing, so the removal needs a later one.
        stay_open(35);
        assert_eq!(traces(), [true, true]);
        exchange(host, "POST /yjs/pages/1", ERASURE);
        stay_open(59);
        assert_eq!(traces(), [false, true]);
    })
    .await;
}
