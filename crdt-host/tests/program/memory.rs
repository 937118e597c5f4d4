//! The memory budget for in-flight requests.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::json;

use crate::{Dir, Host, header, token, until};

/// Starts a host, and returns it with an `Authorization` header for each user.
fn start<const N: usize>(dir: &Dir, names: [&str; N], extra_args: &[&str]) -> (Host, [String; N]) {
    let tokens = dir.join("tokens");
    let users = names.map(|name| format!("Authorization: Bearer {}\r\n", token(&tokens, name, &["*=write"])));
    let options = ["--tokens", &tokens, "--commit", "gathered", "--max-rate", "100000"];
    (Host::start(&dir.0, &[&options[..], extra_args].concat()), users)
}

/// Returns the status of a response. Asserts that a 429 or 503 names the budget and has `Retry-After`.
fn status((head, body): (String, String)) -> u16 {
    let status = head[9..12].parse().unwrap();
    if matches!(status, 429 | 503) {
        assert!(body.contains("memory budget") && header(&head, "retry-after") == Some("1"), "{head} {body}");
    }
    status
}

/// Sends a body without its last `missing` bytes.
fn stalled_upload(host: &Host, user: &str, len: usize, missing: usize) -> TcpStream {
    let mut stream = TcpStream::connect(host.http).unwrap();
    let head = format!(
        "PUT /documents/slow HTTP/1.1\r\nHost: localhost\r\n{user}Content-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n",
        len + missing
    );
    stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(&vec![b' '; len])).unwrap();
    stream
}

#[test]
fn slow_uploads_fill_the_budget_of_their_user_and_then_that_of_the_host() {
    let dir = Dir::new();
    let (host, [ann, bob, eve, joe, new]) = start(&dir, ["ann", "bob", "eve", "joe", "new"], &[]);
    let body = json!("x".repeat(100_000)).to_string();
    let put = |user: &str| status(host.exchange("PUT /documents/a", user, &body));
    let fill = |user: &str, count| {
        (0..count).map(|_| stalled_upload(&host, user, (1 << 20) - 1, 1)).collect::<Vec<_>>()
    };
    let mut uploads = vec![fill(&ann, 64)];
    until("the refusal of the user", || {
        // Add another upload: the host may have rejected one while the previous `put` held the last of the budget.
        uploads.push(fill(&ann, 1));
        put(&ann) == 429
    });
    assert_eq!((put(&bob), host.request_with("PUT /documents/tiny", &ann, "1").0), (200, 200));

    let mut others = vec![fill(&bob, 64), fill(&eve, 64), fill(&joe, 15)];
    until("the refusal of the host", || {
        others.push(fill(&joe, 1));
        put(&joe) == 503
    });
    assert_eq!(put(&new), 200);
    drop((uploads, others));
    until("the free budget", || put(&ann) == 200 && put(&joe) == 200);
}

#[test]
fn responses_count_against_the_budget_until_the_client_reads_them() {
    let dir = Dir::new();
    let (host, [ann, bob]) = start(&dir, ["ann", "bob"], &["--max-request", "300000000"]);
    assert_eq!(host.request_with("PUT /documents/a", &ann, &format!("\"{}\"", "x".repeat(8 << 20))).0, 200);
    let begin = |line: &str, user: &str| {
        let (mut stream, mut first) = (host.send(line, user, ""), [0; 12]);
        stream.read_exact(&mut first).unwrap();
        (first.ends_with(b"200"), stream)
    };
    // This leaves 20 MiB of the budget, plus at most the size of the socket buffers.
    let mut upload = stalled_upload(&host, &ann, 236 << 20, 1 << 20);
    // Keep sending, because the host aborts an idle upload after 30 seconds.
    std::thread::spawn(move || {
        while upload.write_all(&[b' '; 2000]).is_ok() {
            std::thread::sleep(std::time::Duration::from_secs(1));
        }
    });
    let downloads = (0..6).map(|_| begin("GET /documents/a", &ann)).take_while(|(is_sent, _)| *is_sent);
    let downloads: Vec<_> = downloads.collect();
    assert!((2..6).contains(&downloads.len()), "{}", downloads.len());
    assert_eq!(status(host.exchange("GET /changes?values=true", &ann, "")), 429);
    assert!(begin("GET /documents/a", &bob).0 && begin("GET /documents", &ann).0);
    drop(downloads);
    until("the free budget", || begin("GET /documents/a", &ann).0);
}

#[test]
#[cfg(target_os = "linux")]
fn parallel_changes_that_multiply_their_size_stay_below_a_cap() {
    let dir = Dir::new();
    let (host, [ann, bob]) = start(&dir, ["ann", "bob"], &[]);
    let mut patch = vec![json!({ "op": "add", "path": "", "value": vec![0; 500] })];
    patch.resize(41, json!({ "op": "copy", "from": "", "path": "/-" }));
    let (kind, name) = ("application/json-patch+json", |n: usize| format!("d{n}"));
    let send = |n| {
        if n % 2 == 0 {
            let headers = format!("{ann}Content-Type: {kind}\r\n");
            return status(host.exchange(
                &format!("PATCH /documents/{}", name(n)),
                &headers,
                &json!(patch).to_string(),
            ));
        }
        let change =
            json!({ "method": "PATCH", "name": name(n), "headers": { "content-type": kind }, "body": patch });
        let (_, response) = host.request_with("POST /batch", &ann, &json!([change]).to_string());
        response["results"][0]["status"].as_u64().unwrap().try_into().unwrap()
    };
    std::thread::scope(|scope| {
        let requests: Vec<_> = (0..16).map(|n| scope.spawn(move || send(n))).collect();
        while !requests.iter().all(|request| request.is_finished()) {
            assert_eq!(host.request_with("PUT /documents/b", &bob, &json!(vec![0; 100]).to_string()).0, 200);
            let report = std::fs::read_to_string(format!("/proc/{}/status", host.process.id())).unwrap();
            let peak = report.split("VmHWM:").nth(1).unwrap().split_whitespace().next().unwrap();
            if peak.parse::<usize>().unwrap() > 600 << 10 {
                host.signal("-KILL");
                panic!("the host has taken {peak} KiB");
            }
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
        let statuses: Vec<u16> = requests.into_iter().map(|request| request.join().unwrap()).collect();
        assert!(statuses.iter().all(|status| matches!(status, 413 | 429)), "{statuses:?}");
    });
}
