//! The command `status`.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use crate::{Dir, Host, expect, program, run_command, token, until};

fn status(host: &Host) -> String {
    run_command(&mut program(&["status", "--url", &host.url()])).1
}

/// Returns the name, the state and the lag in documents of each row of the table of members.
fn rows(host: &Host) -> Vec<String> {
    let text = status(host).replace("no link", "unlinked").replace("missing", "unlinked");
    let rows = text.lines().skip_while(|line| !line.starts_with("MEMBER")).skip(1);
    let words =
        rows.take_while(|line| !line.is_empty()).map(|line| line.split_whitespace().collect::<Vec<_>>());
    words.map(|words| format!("{} {} {}", words[0], words[1], words[3])).collect()
}

#[test]
fn each_member_has_one_row_and_lag_and_conflicts_survive_a_restart() {
    let dir = Dir::new();
    let certs = dir.join("certs");
    expect(&["certs", "--dir", &certs, "tokyo", "oslo"], 0, "");
    let start = |name: &str, more: &[&str]| {
        Host::start(&dir.0.join(name), &[&["--certs", &certs, "--name", name], more].concat())
    };
    let (tokyo, oslo) = (start("tokyo", &[]), start("oslo", &[]));
    tokyo.change("PUT /documents/a", "1");
    oslo.change("PUT /documents/a", "2");
    oslo.change(&format!("POST /admin/add-peer/{}", tokyo.peer_addr), "");
    until("the conflict", || status(&tokyo).contains("conflicts  1 open"));
    assert!(status(&tokyo).contains("; only overwritten values count\n"));
    // Add a member that has already connected, using another notation of its address.
    tokyo.change(
        &format!("POST /admin/add-peer/{}", oslo.peer_addr.replace("127.0.0.1", "[::ffff:127.0.0.1]")),
        "",
    );
    until("one row", || rows(&tokyo) == ["oslo linked 0"]);
    assert!(status(&tokyo).ends_with("no problems\n"), "{}", status(&tokyo));

    let address = oslo.peer_addr.clone();
    assert!(oslo.stop());
    tokyo.change("PUT /documents/b", "1");
    assert!(tokyo.stop());
    let tokyo = start("tokyo", &["--peer", &address]);
    assert_eq!(rows(&tokyo), ["oslo unlinked 1"]);
    until("the conflict in the store", || status(&tokyo).contains("conflicts  1 open, 0 seen"));
}

#[test]
fn a_failed_reload_is_a_problem_until_the_next_one_succeeds() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let secret = token(&tokens, "ann", &["operator"]);
    let host = Host::start(&dir.0, &["--tokens", &tokens]);
    let valid = fs::read_to_string(&tokens).unwrap();
    for (text, problem) in
        [("ann", "warning reload_failed: the host still uses the old tokens"), (&valid, "no problems")]
    {
        fs::write(&tokens, text).unwrap();
        host.signal("-HUP");
        until(problem, || {
            expect(&["status", "--url", &host.url(), "--token", &secret], 0, "").contains(problem)
        });
    }
}

#[test]
fn a_running_join_shows_its_progress() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let mut report = host.get("/status");
    assert!(report["documents_missing"] == 0 && report["documents_expected"] == 0);
    assert!(!status(&host).contains("received"));

    // A join on loopback ends too soon, so a mock gives the numbers.
    (report["documents_missing"], report["documents_expected"]) = (880.into(), 1_500.into());
    let mock = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", mock.local_addr().unwrap());
    std::thread::spawn(move || {
        let ((mut stream, _), body) = (mock.accept().unwrap(), report.to_string());
        BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
        write!(stream, "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len()).unwrap();
    });
    let text = expect(&["status", "--url", &url], 0, "");
    assert!(text.contains(", received 620 of 1500 documents\n"), "{text}");
}
