//! End-to-end tests that run the `crdt-host` binary and use it over HTTP.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

mod access;
mod away;
mod backups;
mod batches;
mod changes;
mod commands;
mod conditions;
mod creations;
mod documents;
mod encodings;
mod events;
#[cfg(target_os = "linux")]
mod full_disk;
mod hosts;
mod http2;
mod idempotency;
mod kinds;
mod layering;
mod limits;
mod memory;
mod monitoring;
mod names;
mod overviews;
mod pages;
mod passes;
mod patches;
mod patterns;
mod placement;
mod places;
mod queries;
mod quorum;
mod quotas;
mod regions;
mod rejections;
mod relay;
mod released;
#[cfg(feature = "yjs")]
mod removed_text;
mod removed_values;
mod replicas;
mod responses;
mod returns;
mod routes;
mod rules;
mod secret;
mod sessions;
mod sign_in;
mod sizes;
mod slow_links;
mod states;
mod status;
mod stop;
mod transfer;

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::{NamedTempFile, TempDir};

/// A temporary directory, removed on drop.
struct Dir(PathBuf, #[expect(dead_code, reason = "it removes the directory")] TempDir);

impl Dir {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self(dir.path().to_owned(), dir)
    }

    fn join(&self, name: &str) -> String {
        self.0.join(name).to_str().unwrap().to_owned()
    }
}

/// Polls until `condition` holds. The timeout is generous, because it only ends a test that has failed.
fn until(description: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !condition() {
        assert!(Instant::now() < deadline, "waited in vain for {description}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Runs a command. Returns its exit code, and its stdout followed by its stderr.
fn run_command(command: &mut Command) -> (i32, String) {
    let Output { status, stdout, stderr } = command.output().unwrap();
    (status.code().unwrap(), String::from_utf8([stdout, stderr].concat()).unwrap())
}

/// Runs the program, and checks its exit code and a part of its output.
#[track_caller]
fn expect(arguments: &[&str], code: i32, text: &str) -> String {
    let (actual, output) = run_command(&mut program(arguments));
    assert!(actual == code && output.contains(text), "{arguments:?}: {actual}, {output}");
    output
}

fn program(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_crdt-host"));
    command.args(arguments).stdin(Stdio::null()).env_remove("RUST_LOG").env("CRDT_HOST_STOP_NOTICE", "0");
    command
}

fn run(arguments: &[&str]) -> Output {
    program(arguments).output().unwrap()
}

/// Adds a token with these permissions to `file`, and returns the token.
fn token(file: &str, name: &str, rights: &[&str]) -> String {
    let output = run(&[&["token", "--tokens", file, name], rights].concat());
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// Returns the value of the response header `name`, which must be lowercase.
fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

/// A running `crdt-host` process. Dropping it kills the process, which simulates a crash.
struct Host {
    process: Child,
    http: SocketAddr,
    /// The address on which the host accepts peer connections.
    peer_addr: String,
    log: NamedTempFile,
}

impl Host {
    /// Starts a host on free ports of this machine.
    fn start(data: &Path, extra_args: &[&str]) -> Self {
        let data = data.to_str().unwrap();
        Self::spawn(&mut program(&[&["--data", data, "--http", "127.0.0.1:0"], extra_args].concat()))
    }

    fn spawn(command: &mut Command) -> Self {
        let log = NamedTempFile::new().unwrap();
        let mut process = command.stdout(Stdio::piped()).stderr(log.reopen().unwrap()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert!(!line.is_empty(), "{}", fs::read_to_string(&log).unwrap());
        let (_, addresses) = line.trim().split_once("://").unwrap();
        let (http, links) = addresses.split_once(" and links on ").unwrap();
        Self { process, http: http.parse().unwrap(), peer_addr: links.to_owned(), log }
    }

    fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    fn url(&self) -> String {
        format!("http://{}", self.http)
    }

    /// Sends a request and returns the open connection.
    fn send(&self, line: &str, headers: &str, body: &str) -> TcpStream {
        self.send_bytes(line, headers, body.as_bytes())
    }

    fn send_bytes(&self, line: &str, headers: &str, body: &[u8]) -> TcpStream {
        let mut stream = TcpStream::connect(self.http).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(120))).unwrap();
        let host =
            if headers.contains("Host: ") { String::new() } else { format!("Host: {}\r\n", self.http) };
        let skip_content_type = body.is_empty() || headers.contains("Content-Type: ");
        let content_type = if skip_content_type { "" } else { "Content-Type: application/json\r\n" };
        let len = body.len();
        let head = format!(
            "{line} HTTP/1.1\r\n{host}{headers}{content_type}Content-Length: {len}\r\nConnection: close\r\n\r\n"
        );
        // Ignore write errors: the host can reject a large request before it has read all of it.
        let _ = stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(body));
        stream
    }

    /// Sends a request. Returns the response's status line with the headers, and its body.
    fn exchange(&self, line: &str, headers: &str, body: &str) -> (String, String) {
        let mut response = Vec::new();
        // If the host rejects the request early, its unread bytes can reset the connection.
        let read_result = self.send(line, headers, body).read_to_end(&mut response);
        let response = String::from_utf8(response).unwrap();
        assert!(response.contains("\r\n\r\n"), "{line}: {response:?}, and then {read_result:?}");
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        (head.to_owned(), body.to_owned())
    }

    /// Sends a request with extra headers. Returns the status and the JSON body. Any other body becomes a JSON string.
    fn request_with(&self, line: &str, headers: &str, body: &str) -> (u16, Value) {
        let (head, body) = self.exchange(line, headers, body);
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        (status, serde_json::from_str(&body).unwrap_or(Value::String(body)))
    }

    fn request(&self, line: &str, body: &str) -> (u16, Value) {
        self.request_with(line, "", body)
    }

    /// Sends a request. Returns the response header `name`, renamed to `as_name`, as a header line for the next
    /// request.
    fn header(&self, line: &str, headers: &str, body: &str, (name, as_name): (&str, &str)) -> String {
        let (head, body) = self.exchange(line, headers, body);
        let value = head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        assert!(value.is_some(), "{line}: no {name} in {head} {body}");
        format!("{as_name}: {}\r\n", value.unwrap())
    }

    /// Sends a write request, and asserts status 200.
    fn change(&self, line: &str, body: &str) {
        let (status, response) = self.request(line, body);
        assert_eq!(status, 200, "{line}: {response}");
    }

    /// Returns the JSON at `path`, or null if the status is not 200.
    fn get(&self, path: &str) -> Value {
        let (status, value) = self.request(&format!("GET {path}"), "");
        if status == 200 { value } else { Value::Null }
    }

    /// Returns the data of all events, until the stream ends.
    fn events(&self, path: &str, token: &str) -> impl Iterator<Item = String> + use<> {
        let stream = self.send(&format!("GET {path}"), &format!("Authorization: Bearer {token}\r\n"), "");
        let lines = BufReader::new(stream).lines().map(Result::unwrap);
        lines.filter_map(|line| line.strip_prefix("data: ").map(str::to_owned))
    }

    /// Waits until a document has this value.
    fn wait_for(&self, path: &str, value: &Value) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while self.get(path) != *value {
            assert!(Instant::now() < deadline, "{path} is {} and not {value}", self.get(path));
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn signal(&self, signal: &str) {
        let id = self.process.id().to_string();
        assert!(Command::new("kill").args([signal, &id]).status().unwrap().success());
    }

    /// Stops the host with SIGTERM. Returns whether it shut down gracefully.
    fn stop(mut self) -> bool {
        self.signal("-TERM");
        self.process.wait().unwrap().success()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
