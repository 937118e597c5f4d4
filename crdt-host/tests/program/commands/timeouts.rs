//! Commands whose host is frozen, slow or hard to find.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::thread;
use std::time::{Duration, Instant};

use crate::{Dir, expect};

/// Longer than a command waits for a frozen host.
const SLOW_RESPONSE: Duration = Duration::from_secs(16);

/// The cases only wait, so they run at once.
#[test]
fn a_command_ends_soon_and_names_the_cause_unless_its_host_is_only_slow() {
    let dir = Dir::new();
    let [backup, rows, ca] = ["backup", "rows", "ca.pem"].map(|name| dir.join(name));
    fs::write(&rows, "id\na").unwrap();
    expect(&["certs", "--dir", &dir.join(""), "tokyo"], 0, "");
    let commands: [&[&str]; 6] = [
        &["status"],
        &["heal"],
        &["export"],
        &["backup", &backup],
        &["import", &rows],
        &["recover", &backup, "*"],
    ];
    let secure = ["status", "--url-ca", &ca];
    let started_at = Instant::now();
    thread::scope(|scope| {
        for command in commands {
            scope.spawn(move || check_frozen_host(command, "http", "15s"));
        }
        scope.spawn(|| check_frozen_host(&secure, "https", "10s"));
        scope.spawn(check_slow_host);
        #[cfg(all(target_os = "linux", target_env = "gnu"))]
        scope.spawn(check_slow_resolver);
    });
    assert!(started_at.elapsed() < Duration::from_secs(60), "{:?}", started_at.elapsed());
}

fn check_frozen_host(command: &[&str], scheme: &str, time: &str) {
    // The system accepts connections for a frozen process too.
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("{scheme}://{}", frozen.local_addr().unwrap());
    let cause = format!("sent no response in {time}; check whether the host is frozen");
    let text = expect(&[command, &["--url", &url]].concat(), 1, &cause);
    assert!(!text.contains("--url"), "{text}");
}

fn check_slow_host() {
    let mock = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", mock.local_addr().unwrap());
    thread::spawn(move || {
        for mut stream in mock.incoming().map(Result::unwrap) {
            let head: String = BufReader::new(&stream)
                .lines()
                .map(Result::unwrap)
                .take_while(|line| !line.is_empty())
                .collect();
            if head.starts_with("POST /admin/") {
                thread::sleep(SLOW_RESPONSE);
            }
            stream.write_all(b"HTTP/1.0 200 \r\n\r\n{\"result\": \"done at last\"}").unwrap();
        }
    });
    expect(&["reclaim", "--gone-for-good", "--url", &url], 0, "done at last");
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn check_slow_resolver() {
    let dir = Dir::new();
    let library = dir.join("slow_resolver.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/program/slow_resolver.c");
    let compiled =
        std::process::Command::new("cc").args(["-shared", "-fPIC", "-o", &library, source]).status();
    assert!(compiled.unwrap().success());
    let mut status = crate::program(&["status", "--url", "http://localhost:0"]);
    let (code, text) = crate::run_command(status.env("LD_PRELOAD", library));
    let cause = "the DNS lookup timed out after 10s; set the host's address with --url";
    assert!(code == 1 && text.contains(cause), "{text}");
}
