//! Graceful shutdown.

use std::io::{Read, Write};
use std::net::TcpStream;

use crate::replicas::{close_code, connect};
use crate::{Dir, Host, expect, until};

#[test]
fn a_host_announces_its_shutdown_and_does_not_wait_for_a_slow_client() {
    let dir = Dir::new();
    let mut host = Host::start(&dir.0, &["--stop-notice", "3600"]);
    let mut slow = TcpStream::connect(host.http).unwrap();
    let head = "PUT /documents/a HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 9\r\n";
    slow.write_all(format!("{head}Expect: 100-continue\r\n\r\n").as_bytes()).unwrap();
    slow.read_exact(&mut [0; 25]).unwrap();
    let mut client = connect(&host, "a", "");
    assert!(client.read().unwrap().is_text());
    host.signal("-TERM");
    until("the notice", || host.request("GET /ready", "").0 == 503);
    assert_eq!(host.request("GET /live", "").0, 200);
    host.change("PUT /documents/a", "1");
    expect(&["status", "--url", &host.url()], 1, "error stopping: the node is about to stop");
    assert!(host.exchange("GET /metrics", "", "").1.contains("crdt_sync_ready{node=\"host\"} 0\n"));
    host.signal("-TERM");
    assert_eq!(close_code(&mut client), 1012, "the page connects to another host");
    assert!(host.process.wait().unwrap().success());
    assert!(host.log().contains("some requests did not end in time"), "{}", host.log());
    assert!(host.log().contains("documents are only on this disk documents=1"), "{}", host.log());
    assert_eq!(Host::start(&dir.0, &[]).get("/documents/a"), 1);
}
