//! A process of the service, and an HTTP client for it.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) const ANY_PORT: &str = "127.0.0.1:0";
pub(super) const SECRET: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

pub(super) struct Pod {
    process: Child,
    log: Receiver<String>,
    pub(super) http: String,
    pub(super) udp: String,
}

#[derive(Debug)]
pub(super) struct Reply {
    pub(super) status: u16,
    /// The name and value in `Set-Cookie`.
    pub(super) cookie: Option<String>,
    pub(super) body: String,
}

impl Pod {
    /// Starts a process with only these variables. Returns its output if it exits instead.
    pub(super) fn try_start(variables: &[(&str, &str)]) -> Result<Self, String> {
        let (output, writer) = std::io::pipe().expect("a pipe");
        let process = Command::new(env!("CARGO_BIN_EXE_shop-service"))
            .env_clear()
            .envs(variables.iter().copied())
            .stdin(Stdio::null())
            .stdout(writer.try_clone().expect("a second handle"))
            .stderr(writer)
            .spawn()
            .expect("the program starts");
        let (sender, log) = sync_channel(10_000);
        std::thread::spawn(move || {
            BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        let mut pod = Self { process, log, http: String::new(), udp: String::new() };
        pod.http = pod.find_log("listening http=")?;
        pod.udp = pod.find_log(" address=")?;
        Ok(pod)
    }

    /// Waits for a log line with this text, and returns the rest of the line.
    pub(super) fn expect_log(&self, text: &str) -> String {
        self.find_log(text).unwrap_or_else(|log| unreachable!("no {text:?} in:\n{log}"))
    }

    pub(super) fn wait_ready(&self) {
        until("the pod is ready", || self.get("/ready").status == 200);
    }

    /// Returns whether the process has exited with an error.
    pub(super) fn has_failed(&mut self) -> bool {
        self.process.try_wait().expect("the process is ours").is_some_and(|status| !status.success())
    }

    /// Returns whether `/ready` responds with 503 and this text. The process may exit during the request.
    pub(super) fn is_unready_as(&self, text: &str) -> bool {
        let mut response = String::new();
        let exchange = TcpStream::connect(&self.http).and_then(|mut stream| {
            stream.set_read_timeout(Some(TIMEOUT))?;
            stream.write_all(b"GET /ready HTTP/1.0\r\n\r\n")?;
            stream.read_to_string(&mut response)
        });
        exchange.is_ok() && response.get(9..12) == Some("503") && response.contains(text)
    }

    pub(super) fn terminate(&self) {
        let sent = Command::new("kill").args(["-s", "TERM", &self.process.id().to_string()]).status();
        assert!(sent.expect("there is kill").success());
    }

    /// Shuts the pod down gracefully, and returns the logged result.
    pub(super) fn stop(mut self) -> String {
        self.terminate();
        let result = self.expect_log("shop_service: stopped, ");
        assert!(self.process.wait().expect("the process is ours").success());
        result
    }

    pub(super) fn get(&self, path: &str) -> Reply {
        self.send(&format!("GET {path}"), b"", "")
    }

    /// Sends a request such as `PUT /banner`, and reads the whole response.
    pub(super) fn send(&self, request: &str, cookies: &[u8], body: &str) -> Reply {
        Reply::read(self.open(request, cookies, body))
    }

    pub(super) fn open(&self, request: &str, cookies: &[u8], body: &str) -> TcpStream {
        open(&self.http, request, cookies, body)
    }

    fn find_log(&self, text: &str) -> Result<String, String> {
        let deadline = Instant::now() + TIMEOUT;
        let mut earlier = String::new();
        while let Ok(line) = self.log.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            if let Some((_, rest)) = line.split_once(text) {
                return Ok(rest.to_owned());
            }
            earlier += &line;
            earlier.push('\n');
        }
        Err(earlier)
    }
}

/// A drop is a crash.
impl Drop for Pod {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Reply {
    pub(super) fn read(mut stream: TcpStream) -> Self {
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");
        let (head, body) = response.split_once("\r\n\r\n").expect("a head");
        let cookie = head.lines().find_map(|line| line.strip_prefix("set-cookie: ")?.split(';').next());
        Self {
            status: head[9..12].parse().expect("a status"),
            cookie: cookie.map(str::to_owned),
            body: body.to_owned(),
        }
    }

    pub(super) fn json(&self) -> Value {
        assert_eq!(self.status, 200, "{self:?}");
        serde_json::from_str(&self.body).expect("JSON")
    }

    pub(super) fn deletes_cookie(&self) -> bool {
        self.cookie.as_deref() == Some("shop_token=")
    }
}

pub(super) fn open(address: &str, request: &str, cookies: &[u8], body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).expect("the pod listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a valid timeout");
    let length = body.len();
    let head = format!("{request} HTTP/1.0\r\ncontent-type: application/json\r\ncontent-length: {length}");
    let message = [head.as_bytes(), b"\r\ncookie: ", cookies, b"\r\n\r\n", body.as_bytes()].concat();
    stream.write_all(&message).expect("the pod reads");
    stream
}

pub(super) fn until(claim: &str, mut holds: impl FnMut() -> bool) {
    let started = Instant::now();
    while !holds() {
        assert!(started.elapsed() < TIMEOUT, "timed out waiting until {claim}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
