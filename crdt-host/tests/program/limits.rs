//! Limits on request size, request rate, connections and open files.

use std::future::pending;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use crdt_core::Json;
use crdt_host::access::Tokens;
use crdt_host::documents::Documents;
use crdt_host::figures::Figures;
use crdt_host::http::{App, Backups, Limits, Options, Users, serve};
use crdt_sync::certs::Ca;
use tokio::net::TcpListener;
use tungstenite::Message;

use crate::replicas::{close_code, connect};
use crate::{Dir, Host, token, until};

#[test]
fn a_request_over_a_limit_is_rejected_and_the_error_names_the_limit() {
    let dir = Dir::new();
    let limits = ["--max-request", "10000", "--max-followers", "1", "--max-documents", "2"];
    let host = Host::start(&dir.0, &limits);
    let assert_rejected = |line: &str, body: &str, status: u16, text: &str| {
        let (actual, response) = host.request(line, body);
        assert!(
            actual == status && response["error"].as_str().is_some_and(|error| error.contains(text)),
            "{response}"
        );
    };
    host.change("PUT /documents/a", "1");
    assert_rejected("PUT /documents/a", &format!("\"{}\"", "x".repeat(10_000)), 413, "10000 bytes");
    assert_rejected("PUT /documents/a", &format!("{}1{}", "[".repeat(70), "]".repeat(70)), 413, "64 levels");
    assert_rejected(
        "PUT /documents/a",
        &format!("{}1{}", "[".repeat(4000), "]".repeat(4000)),
        413,
        "64 levels",
    );
    assert_rejected("PUT /documents/a", "{", 400, "not valid");
    assert_rejected(&format!("PUT /documents/{}", "n".repeat(256)), "1", 400, "255 bytes");
    assert_rejected("PUT /documents/a%0Ab", "1", 400, "control characters");
    assert_rejected("GET /documents/a?of=/x", "", 400, "unknown field");
    assert_rejected("TRACE /documents/a", "", 405, "method");

    let first = host.send("GET /events/b", "", "");
    let mut first = BufReader::new(first).lines().map(Result::unwrap);
    assert!(first.any(|line| line == "data: null"));
    assert_rejected("GET /events/b", "", 503, "1 event streams");
    host.change("PUT /documents/b", "1");
    assert_rejected("PUT /documents/c", "1", 507, "2 documents");
    assert!(host.log().lines().any(|line| line.contains("WARN") && line.contains("507")), "{}", host.log());
    assert_eq!(host.get("/documents/a"), 1);
}

#[test]
fn the_rate_limit_applies_to_requests_and_sockets_but_not_to_probes() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--max-rate", "1"]);
    until("a refused request", || host.request("GET /documents", "").0 == 429);
    until("a refused page", || {
        let first = connect(&host, "a", "").read().unwrap();
        matches!(first, Message::Close(Some(frame)) if u16::from(frame.code) == 1013)
    });
    for _ in 0..20 {
        assert_eq!([host.request("GET /ready", "").0, host.request("GET /live", "").0], [200; 2]);
    }
}

#[test]
fn a_socket_holds_a_connection_slot_and_is_size_limited_before_authentication() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let ann = token(&tokens, "ann", &["*=write", "operator"]);
    let host = Host::start(&dir.0, &["--tokens", &tokens, "--max-connections", "4"]);
    let mut clients = [(); 3].map(|()| connect(&host, "a", &ann));
    assert!(clients.iter_mut().all(|page| page.read().unwrap().is_text()));
    let (_, metrics) = host.exchange(&format!("GET /metrics?token={ann}"), "", "");
    assert!(metrics.contains("crdt_host_http_connections{node=\"host\"} 4\n"), "{metrics}");

    let address = format!("ws://{}/replicas/a", host.http);
    let (mut socket, _) = tungstenite::client(address, TcpStream::connect(host.http).unwrap()).unwrap();
    // All four connection slots are taken, so this request waits until the socket closes.
    let mut fifth = host.send("GET /live", "", "");
    fifth.set_read_timeout(Some(std::time::Duration::from_millis(200))).unwrap();
    assert!(fifth.read(&mut [0]).is_err());
    // The header of a masked WebSocket text frame that announces 4 MiB.
    let frame_header = [&[0x81, 0xff][..], &(4_u64 << 20).to_be_bytes(), &[0; 4]].concat();
    socket.get_mut().write_all(&[frame_header, vec![b' '; 30_000]].concat()).unwrap();
    let mut response = Vec::new();
    // Ignore read errors: bytes that the host has not read can reset the connection.
    let _ = socket.get_mut().read_to_end(&mut response);
    assert!(!String::from_utf8_lossy(&response).contains("in time"), "the host waited for all 4 MiB");
}

#[test]
fn one_user_cannot_take_all_subscriber_slots() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let [ann, bob] = ["ann", "bob"].map(|name| token(&tokens, name, &["*=write"]));
    let host = Host::start(&dir.0, &["--tokens", &tokens, "--max-followers", "2"]);
    let mut first = connect(&host, "a", &bob);
    assert!(first.read().unwrap().is_text());
    assert_eq!(close_code(&mut connect(&host, "a", &bob)), 1013);
    assert_eq!(host.request(&format!("GET /events/a?token={bob}"), "").0, 503);
    assert_eq!(host.events("/events/a", &ann).next().unwrap(), "null");
}

#[test]
fn the_default_rate_limit_exempts_unlimited_users() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let line = format!("POST /batch?token={}", token(&tokens, "app", &["*=read", "unlimited"]));
    let host = Host::start(&dir.0, &["--tokens", &tokens]);
    let reads = format!("[{}]", vec![r#"{"method":"GET","name":"a"}"#; 1000].join(","));
    // An ordinary user's burst allowance covers only 20 such batches.
    for _ in 0..40 {
        assert_eq!(host.request(&line, &reads).0, 200);
    }
}

/// With a rate of 0, the result does not depend on the speed of the machine.
#[tokio::test(flavor = "multi_thread")]
async fn a_rate_limit_that_exempts_unlimited_users_still_applies_to_others() {
    let dir = Dir::new();
    let (tokens, any) = (dir.join("tokens"), SocketAddr::from(([127, 0, 0, 1], 0)));
    for (name, rights, status) in [("ann", &["*=read"][..], "429"), ("app", &["*=read", "unlimited"], "200")]
    {
        let token = token(&tokens, name, rights);
        let users = Users::Local(Tokens::load(tokens.as_ref()).unwrap().user(&token).unwrap());
        let identity = Ca::generate("shop").unwrap().issue("tokyo").unwrap();
        let host = crdt_sync::Host::builder().identity(identity).listen(any).keep_all_as::<Json>();
        let documents = Documents::new(host.start().await.unwrap(), 10);
        let (limits, backups) = (Limits { rate: 0, ..Limits::default() }, Backups::new(&dir.0));
        let app = App::new(documents, users, Vec::new(), None, backups, limits, Figures::default());
        let mut options = Options::default();
        options.limits_all_rates = false;
        let listener = TcpListener::bind(any).await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener, Arc::new(app.with_options(options)), None, pending()));
        let mut link = TcpStream::connect(address).unwrap();
        write!(link, "GET /documents HTTP/1.1\r\nhost: {address}\r\n\r\n").unwrap();
        let line = BufReader::new(link).lines().next().unwrap().unwrap();
        assert_eq!(line.split(' ').nth(1), Some(status), "{name}");
    }
}

/// Starts a host from a shell that first runs the command `ulimit`, to limit its open files.
fn start_with_ulimit(dir: &Dir, ulimit: &str) -> Host {
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", &format!("{ulimit} && exec \"$@\""), "sh", env!("CARGO_BIN_EXE_crdt-host")]);
    Host::spawn(shell.args(["--data", &dir.join("data"), "--http", "127.0.0.1:0"]))
}

#[test]
fn a_low_soft_limit_of_open_files_rejects_no_connection() {
    let dir = Dir::new();
    let host = start_with_ulimit(&dir, "ulimit -S -n 64");
    let mut streams: Vec<_> = (0..80).map(|_| host.send("GET /events/a", "", "")).collect();
    for stream in &mut streams {
        let mut status = [0; 12];
        stream.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");
    }
}

#[test]
fn a_low_hard_limit_of_open_files_leaves_room_for_requests() {
    let dir = Dir::new();
    let host = start_with_ulimit(&dir, "ulimit -n 100");
    let _streams: Vec<_> = (0..110).map(|_| host.send("GET /events/a", "", "")).collect();
    assert_eq!(host.request("GET /live", "").0, 200);
    assert!(host.log().contains("too few open files"));
}

/// Linux only, because other systems limit the listen backlog to 128 by default.
#[cfg(target_os = "linux")]
#[test]
fn a_frozen_host_queues_a_burst_of_connections() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    host.signal("-STOP");
    // A closed connection stays in the queue. The timeout only ends a run that has failed.
    for _ in 0..500 {
        TcpStream::connect_timeout(&host.http, std::time::Duration::from_secs(30)).unwrap();
    }
}
