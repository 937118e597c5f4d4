//! End-to-end tests of `gossip-node` processes.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::released::{KILLED, STOPPED, copy};

const TIMEOUT: Duration = Duration::from_secs(60);

fn gossip_node() -> Command {
    Command::new(env!("CARGO_BIN_EXE_gossip-node"))
}

/// Creates a temporary directory with certificates for the nodes a and b.
fn certificates() -> TempDir {
    let dir = tempfile::tempdir().expect("a temporary folder");
    let made = gossip_node().args(["certs", "a", "b", "--dir"]).arg(dir.path()).output().expect("it runs");
    assert!(made.status.success(), "{made:?}");
    dir
}

/// A node with its terminal.
struct Terminal {
    name: String,
    node: Child,
    stdin: Option<ChildStdin>,
    lines: Receiver<String>,
}

impl Terminal {
    fn start(dir: &Path, name: &str, peer: Option<&str>) -> Self {
        Self::start_with(dir, name, &peer.map_or(vec![], |peer| vec!["--peer", peer]))
    }

    fn start_with(dir: &Path, name: &str, extra_args: &[&str]) -> Self {
        Self::start_from(dir, name, extra_args, Stdio::piped())
    }

    fn start_from(dir: &Path, name: &str, extra_args: &[&str], input: Stdio) -> Self {
        let file = |file: &str| dir.join(file).into_os_string();
        let mut command = gossip_node();
        command.args(["--name", name]);
        if !extra_args.contains(&"--listen") {
            command.args(["--listen", "127.0.0.1:0"]);
        }
        command.arg("--ca").arg(file("ca.pem"));
        command.arg("--cert").arg(file(&format!("{name}.pem")));
        command.arg("--key").arg(file(&format!("{name}.key")));
        command.args(extra_args);
        let mut node = command.stdin(input).stdout(Stdio::piped()).spawn().expect("it starts");
        let (keys, output) = (node.stdin.take(), node.stdout.take().expect("piped"));
        let (sender, lines) = sync_channel(1024);
        std::thread::spawn(move || {
            BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Self { name: name.to_owned(), node, stdin: keys, lines }
    }

    fn enter(&mut self, line: &str) {
        writeln!(self.stdin.as_mut().expect("piped"), "{line}").expect("it reads");
    }

    /// Returns the listen address from the node's first output line.
    fn address(&self) -> String {
        let listens = self.expect_line(&format!("{} listens on ", self.name));
        listens.split([' ', ';']).nth(3).expect("an address").to_owned()
    }

    /// Sends a signal, as `docker stop` and systemd do.
    #[cfg(unix)]
    fn signal(&self, name: &str) {
        let sent = Command::new("kill").args(["-s", name, &self.node.id().to_string()]).status();
        assert!(sent.expect("there is kill").success());
    }

    /// Returns whether the process is still running after half a second.
    fn is_still_running(&mut self) -> bool {
        std::thread::sleep(Duration::from_millis(500));
        self.node.try_wait().expect("it is ours").is_none()
    }

    /// Waits for an output line with this prefix, and returns it.
    fn expect_line(&self, prefix: &str) -> String {
        let mut before = Vec::new();
        while let Ok(line) = self.lines.recv_timeout(TIMEOUT) {
            if line.starts_with(prefix) {
                return line;
            }
            before.push(line);
        }
        unreachable!("no line begins with {prefix:?}: {before:?}")
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.node.kill();
        let _ = self.node.wait();
    }
}

#[test]
fn input_of_one_node_is_printed_by_the_other() {
    let temporary = certificates();
    let dir = temporary.path();
    let mut a = Terminal::start(dir, "a", None);
    let listens = a.expect_line("a listens on ");
    let address = listens.split([' ', ';']).nth(3).expect("an address");
    let mut b = Terminal::start(dir, "b", Some(address));
    a.expect_line("* b is here");
    b.expect_line("* a is here");

    a.enter("add alice green apple");
    a.expect_line("+ cart alice: green apple");
    b.expect_line("+ cart alice: green apple");
    b.enter("remove alice green apple");
    a.expect_line("- cart alice: green apple");

    // Both nodes increment during a partition. After it heals, both show the sum.
    b.enter("cut");
    a.expect_line("* b is gone");
    a.enter("count 10");
    b.enter("count 5");
    a.expect_line("+ likes 10");
    b.expect_line("+ likes 5");
    b.enter("heal");
    a.expect_line("+ likes 15");
    b.expect_line("+ likes 15");

    a.enter("status");
    b.enter("status");
    assert_eq!(a.expect_line("  fingerprint"), b.expect_line("  fingerprint"));
    a.enter("dance");
    a.expect_line("unknown command \"dance\"");
    b.enter("retire a");
    b.expect_line("* a stays: ");
    a.enter("quit");
    b.expect_line("* a is gone");
    assert!(a.node.wait().expect("it ends").success());
    b.enter("retire a");
    b.expect_line("* all nodes refuse a from now on");
}

#[test]
fn a_node_recovers_from_its_data_directory() {
    let temporary = certificates();
    let dir = temporary.path();
    let data = dir.join("made/by/it");
    let start = || Terminal::start_with(dir, "a", &["--data", data.to_str().expect("a path of ours")]);
    let mut a = start();
    a.enter("add alice green apple");
    a.expect_line("+ cart alice: green apple");
    a.enter("quit");
    assert!(a.node.wait().expect("it ends").success());
    let mut a = start();
    a.enter("show");
    a.expect_line("  cart alice: green apple");
}

#[test]
fn the_doctor_names_the_differences_between_two_databases() {
    let temporary = certificates();
    let dir = temporary.path();
    let start = |name: &str, more: &[&str]| {
        let mut args = vec!["--data", dir.to_str().expect("a path of ours")];
        args.extend(more);
        Terminal::start_with(dir, name, &args)
    };
    let mut a = start("a", &[]);
    let listens = a.expect_line("a listens on ");
    let mut b = start("b", &["--peer", listens.split([' ', ';']).nth(3).expect("an address")]);
    // A node prints only the changes after its first line.
    b.address();
    a.enter("add alice apple");
    b.expect_line("+ cart alice: apple");
    b.enter("cut");
    a.expect_line("* b is gone");
    a.enter("remove alice apple");
    a.expect_line("- cart alice: apple");
    b.enter("add bob pear");
    b.expect_line("+ cart bob: pear");
    for node in [&mut a, &mut b] {
        node.enter("quit");
        assert!(node.node.wait().expect("it ends").success());
    }

    let doctor = |one: &str, other: &str| {
        let files = [one, other].map(|name| dir.join(name));
        gossip_node().arg("doctor").args(files).output().expect("it runs")
    };
    let output = doctor("a.redb", "b.redb");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    let line = |begin: &str| text.lines().find(|line| line.starts_with(begin)).unwrap_or_default().to_owned();
    assert!(
        line("\"apple\" in the cart of \"alice\"").ends_with("is in b; a has replaced or removed it"),
        "{text}"
    );
    assert!(line("\"pear\" in the cart of \"bob\"").ends_with("is in b; a has not received it"), "{text}");
    for only in ["only a has update ", "only b has update "] {
        assert_eq!(text.lines().filter(|line| line.starts_with(only)).count(), 1, "{text}");
    }
    let same = doctor("a.redb", "a.redb");
    assert!(String::from_utf8_lossy(&same.stdout).ends_with("Both show the same.\n"), "{same:?}");
    assert!(one_line(&doctor("a.redb", "c.redb")).contains("no such file"));
}

#[test]
fn diff_names_the_documents_that_differ_and_changes_no_file() {
    let dir = tempfile::tempdir().expect("a temporary folder");
    let [stopped, killed] = [STOPPED, KILLED].map(|name| copy(name, dir.path()));
    let content = || [&stopped, &killed].map(|file| fs::read(file).expect("the file exists"));
    let diff = |one: &Path, other: &Path| {
        let output = gossip_node().arg("diff").args([one, other]).output().expect("it runs");
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        String::from_utf8(output.stdout).expect("UTF-8")
    };
    let before = content();
    assert_eq!(
        diff(&stopped, &killed),
        "document \"late\": only in the second file\n\
         document \"städte/zürich\": updates only in the first file: 0, only in the second: 1\n"
    );
    assert_eq!(diff(&killed, &killed), "Both show the same.\n");
    assert!(content() == before, "a file has changed");
}

#[test]
fn the_end_of_its_input_ends_a_node() {
    let temporary = certificates();
    let dir = temporary.path();
    let mut a = Terminal::start(dir, "a", None);
    a.expect_line("a listens on ");
    a.stdin = None;
    assert!(a.node.wait().expect("it ends").success());
}

#[cfg(unix)]
#[test]
fn a_shutdown_signal_loses_no_confirmed_write() {
    let temporary = certificates();
    let dir = temporary.path();
    for signal in ["TERM", "INT"] {
        let mut b = Terminal::start(dir, "b", None);
        let mut a = Terminal::start(dir, "a", Some(&b.address()));
        a.expect_line("* b is here");
        for number in 0..500 {
            a.enter(&format!("add cart item{number}"));
        }
        a.expect_line("+ cart cart: item499");
        a.signal(signal);
        assert!(a.node.wait().expect("it ends").success(), "SIG{signal}");
        b.expect_line("* a is gone");
        b.enter("show");
        // The earlier change notifications have a different prefix, so only the output of `show` counts.
        let shown = (0..500).filter(|_| b.expect_line("  cart cart: item").contains("item")).count();
        assert_eq!(shown, 500, "SIG{signal}");
    }
}

#[cfg(unix)]
#[test]
fn a_service_runs_until_a_signal_even_if_its_input_ends() {
    let temporary = certificates();
    let dir = temporary.path();
    let mut without = Terminal::start_from(dir, "a", &[], Stdio::null());
    let mut closed = Terminal::start_with(dir, "b", &["--service"]);
    closed.stdin = None;
    for node in [&mut without, &mut closed] {
        node.address();
        assert!(node.is_still_running(), "it ended with its input");
    }
    // SIGHUP reloads the certificate. If the file is missing, the node keeps the old one.
    closed.signal("HUP");
    closed.expect_line("* new certificate");
    fs::remove_file(dir.join("b.pem")).expect("made");
    closed.signal("HUP");
    closed.expect_line("* the certificate stays: cannot read ");
    for node in [&mut without, &mut closed] {
        node.signal("TERM");
        assert!(node.node.wait().expect("it ends").success());
    }
}

/// Sends a request and returns the status and the whole response.
fn send_request(address: &str, request: &str) -> (u16, String) {
    let mut connection = TcpStream::connect(address).expect("it answers there");
    connection.set_read_timeout(Some(TIMEOUT)).expect("a time");
    connection.write_all(request.as_bytes()).expect("it reads");
    let mut response = String::new();
    connection.read_to_string(&mut response).expect("it answers in time");
    let status = response.split(' ').nth(1).and_then(|status| status.parse().ok());
    (status.unwrap_or_else(|| unreachable!("no status: {response:?}")), response)
}

fn get(address: &str, path: &str) -> (u16, String) {
    let (status, response) =
        send_request(address, &format!("GET {path} HTTP/1.1\r\nHost: {address}\r\n\r\n"));
    let (_, body) = response.split_once("\r\n\r\n").expect("an empty line");
    (status, body.to_owned())
}

/// Polls `path` until the response is as expected, and returns its body.
fn get_until(address: &str, path: &str, is_right: impl Fn(u16, &str) -> bool) -> String {
    let started_at = Instant::now();
    loop {
        let (status, body) = get(address, path);
        if is_right(status, &body) {
            return body;
        }
        assert!(started_at.elapsed() < TIMEOUT, "{path}: {status} {body}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn http_endpoints_report_readiness_liveness_status_and_metrics() {
    let temporary = certificates();
    let dir = temporary.path();
    let silent = UdpSocket::bind("127.0.0.1:0").expect("a port");
    let unreachable_peer = silent.local_addr().expect("bound").to_string();
    let mut a = Terminal::start_with(dir, "a", &["--http", "127.0.0.1:0", "--peer", &unreachable_peer]);
    let banner = a.expect_line("a answers on http://");
    let http = banner.trim_start_matches("a answers on http://");
    // The node is new and has received nothing from its peer.
    let joining = get_until(http, "/ready", |status, _| status == 503);
    assert!(
        joining.starts_with("not ready\nerror joining: ") && joining.contains("warning isolated: "),
        "{joining}"
    );
    assert_eq!(get(http, "/live"), (200, "alive\n".to_owned()));
    // The peer runs for a moment, and the node stays ready without it.
    drop(silent);
    let b = Terminal::start_with(dir, "b", &["--listen", &unreachable_peer]);
    get_until(http, "/ready", |status, _| status == 200);
    drop(b);
    let alone = get_until(http, "/ready", |status, body| status == 200 && body.contains("isolated"));
    assert!(alone.starts_with("ready\nwarning isolated: no peer has been linked for "), "{alone}");

    a.enter("add alice apple");
    a.expect_line("+ cart alice: apple");
    let (_, status) = get(http, "/status");
    let status: serde_json::Value = serde_json::from_str(&status).expect("it is JSON");
    assert_eq!(
        (&status["name"], &status["ready"], &status["updates"]),
        (&"a".into(), &true.into(), &1.into())
    );
    assert_eq!(
        (&status["reasons"][0]["name"], &status["peers"][0]["configured"]),
        (&"isolated".into(), &unreachable_peer.into())
    );
    assert!(status["certificate_ends"].as_u64() > Some(1_700_000_000), "{status}");
    let metrics = get_until(http, "/metrics", |_, text| {
        text.contains("\ncrdt_sync_updates_written_total{node=\"a\"} 1\n")
    });
    check_metrics(&metrics);
}

/// Checks the Prometheus text format: each metric appears once, with its help, its type and then its samples.
fn check_metrics(text: &str) {
    let mut seen = BTreeSet::new();
    // The format allows empty lines.
    let mut lines = text.lines().filter(|line| !line.is_empty()).peekable();
    while let Some(help) = lines.next() {
        let (name, words) = help.strip_prefix("# HELP ").and_then(|help| help.split_once(' ')).expect(help);
        assert!(!words.is_empty() && seen.insert(name), "{help}");
        let kind = lines.next().and_then(|line| line.strip_prefix(&format!("# TYPE {name} "))).expect(name);
        assert_eq!(kind == "counter", name.ends_with("_total"), "{name}");
        while let Some(line) = lines.next_if(|line| !line.starts_with('#')) {
            let (key, value) = line.rsplit_once(' ').expect(line);
            assert!(key.starts_with(&format!("{name}{{")) && key.ends_with('}'), "{line}");
            assert!(value.parse::<f64>().is_ok(), "{line}");
        }
    }
    assert!(text.ends_with('\n') && seen.len() > 40, "{}", seen.len());
}

#[test]
fn an_invalid_http_request_gets_a_cheap_error() {
    let temporary = certificates();
    let dir = temporary.path();
    let a = Terminal::start_with(dir, "a", &["--http", "127.0.0.1:0"]);
    let banner = a.expect_line("a answers on http://");
    let http = banner.trim_start_matches("a answers on http://");
    assert_eq!(get(http, "/nothing").0, 404);
    assert_eq!(get(http, "/").0, 200);
    let posted = send_request(http, "POST /ready HTTP/1.1\r\nContent-Length: 4\r\n\r\nstop");
    assert!(posted.0 == 405 && posted.1.contains("\r\nAllow: GET, HEAD\r\n"), "{posted:?}");
    let head = send_request(http, "HEAD /ready HTTP/1.0\r\n\r\n");
    assert!(
        head.0 == 200 && head.1.ends_with("\r\n\r\n") && head.1.contains("Content-Length: 6"),
        "{head:?}"
    );
    assert_eq!((get(http, "/ready?verbose=1").0, get(http, "/ready/").0), (200, 404));
    for wrong in ["hello", "GET /ready", "GET  /ready HTTP/1.1", "GET /ready HTTP/2.0"] {
        assert_eq!(send_request(http, &format!("{wrong}\r\n\r\n")).0, 400, "{wrong}");
    }
    assert_eq!(send_request(http, &format!("GET / HTTP/1.1\r\nX: {}", "x".repeat(20_000))).0, 431);
    // Idle connections time out, so they cannot block other clients forever.
    let silent: Vec<_> = (0..40).map(|_| TcpStream::connect(http).expect("it listens")).collect();
    assert_eq!(get(http, "/ready"), (200, "ready\n".to_owned()));
    drop(silent);

    let taken = Terminal::start_with(dir, "b", &["--http", http]);
    assert_eq!(
        taken.lines.recv_timeout(TIMEOUT).ok(),
        None,
        "it says on standard error that the port is taken"
    );
}

/// A node opens a TCP listener only if HTTP is enabled.
#[cfg(target_os = "linux")]
#[test]
fn nothing_listens_for_http_unless_it_is_asked_to() {
    let temporary = certificates();
    let dir = temporary.path();
    let listening = |node: &Terminal| {
        let process = PathBuf::from(format!("/proc/{}", node.node.id()));
        let sockets = fs::read_dir(process.join("fd")).expect("it runs").filter_map(|file| {
            fs::read_link(file.ok()?.path())
                .ok()?
                .to_str()?
                .strip_prefix("socket:[")
                .map(|socket| socket.replace(']', ""))
        });
        let sockets: BTreeSet<String> = sockets.collect();
        let table = fs::read_to_string(process.join("net/tcp")).expect("it runs");
        let fields = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        fields.filter(|line| line[3] == "0A" && sockets.contains(line[9])).count()
    };
    let (a, b) =
        (Terminal::start(dir, "a", None), Terminal::start_with(dir, "b", &["--http", "127.0.0.1:0"]));
    a.address();
    b.expect_line("b answers on ");
    assert_eq!((listening(&a), listening(&b)), (0, 1));
}

#[test]
fn certificates_are_private_and_never_overwritten() {
    let temporary = certificates();
    let dir = temporary.path();
    let authority = fs::read(dir.join("ca.pem")).expect("made");
    #[cfg(unix)]
    for key in ["ca.key", "a.key", "b.key"] {
        use std::os::unix::fs::PermissionsExt;
        let mode = fs::metadata(dir.join(key)).expect("made").permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{key}");
    }
    let certs = |name: &str| gossip_node().args(["certs", name, "--dir"]).arg(dir).output().expect("it runs");
    assert!(certs("c").status.success());
    assert_eq!(fs::read(dir.join("ca.pem")).expect("still there"), authority);
    let files = || ["a.pem", "a.key"].map(|file| fs::read(dir.join(file)).expect("made"));
    let before = files();
    assert!(certs("a").status.success());
    assert_eq!(files(), before);
}

#[test]
fn wrong_arguments_and_files_give_one_line_and_an_exit_status() {
    let temporary = certificates();
    let dir = temporary.path();
    let [ca, cert, key] = ["ca.pem", "a.pem", "a.key"].map(|file| dir.join(file).display().to_string());
    let node = |name: &str, cert: &str| {
        let args = ["--name", name, "--listen", "127.0.0.1:0", "--ca", &ca, "--cert", cert, "--key", &key];
        args.map(str::to_owned).to_vec()
    };
    for (args, status, named) in [
        (vec![], 2, "--name is missing"),
        (vec!["--lsten".to_owned()], 2, "--lsten"),
        (node("b", &cert), 1, "is the certificate of a, not of b"),
        (node("a", "no-such-file"), 1, "cannot read no-such-file"),
        (node("a", &key), 1, "not a certificate in PEM format"),
        (
            [node("a", &cert), vec!["--allow".to_owned(), "10.0.0.0/40".to_owned()]].concat(),
            1,
            "invalid network",
        ),
    ] {
        let output = gossip_node().args(&args).stdin(Stdio::null()).output().expect("it runs");
        assert_eq!(output.status.code(), Some(status), "{args:?}: {output:?}");
        assert!(one_line(&output).contains(named), "{args:?}: {output:?}");
    }
}

/// Returns the program's only line on standard error.
fn one_line(output: &Output) -> String {
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(text.lines().count() == 1 && text.starts_with("gossip-node: "), "{text:?}");
    text
}
