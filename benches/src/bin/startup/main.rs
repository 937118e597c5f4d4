//! Measures the startup of a `crdt-host` with many documents, on Linux.
//!
//! `cargo run --release -p crdt-benches --bin startup -- target/release/crdt-host 1000000`
//!
//! The program creates the documents over HTTP, and restarts the host twice: after SIGTERM and after SIGKILL. It reads a
//! thousand documents after each start, and fails if one differs.

use std::error::Error;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::thread;
use std::time::{Duration, Instant};

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

const CONNECTIONS: usize = 8;
/// The number of requests that a connection sends before it reads their responses.
const PIPELINE_DEPTH: usize = 64;
const TIMEOUT: Duration = Duration::from_secs(600);

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let (Some(program), Some(Ok(documents @ 1..)), None) =
        (args.first(), args.get(1).map(|count| count.parse()), args.get(2))
    else {
        eprintln!("usage: startup PATH/crdt-host DOCUMENTS");
        return ExitCode::from(2);
    };
    let data = std::env::temp_dir().join(format!("crdt-startup-{}", std::process::id()));
    let done = fs::create_dir(&data).map_err(Into::into).and_then(|()| {
        let measured = measure(program, &data, documents);
        fs::remove_dir_all(&data)?;
        measured
    });
    if let Err(error) = done {
        eprintln!("startup: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn measure(program: &str, data: &Path, documents: usize) -> Outcome<()> {
    println!(
        "| {documents} documents | seconds | processor seconds | resident MB | peak MB | files MB |\n\
         |---|---:|---:|---:|---:|---:|"
    );
    let mut host = Host::start(program, data, documents)?;
    host.report("empty", data)?;
    let address = host.address.as_str();
    thread::scope(|scope| {
        let writers: Vec<_> =
            (0..CONNECTIONS).map(|first| scope.spawn(move || create(address, first, documents))).collect();
        for writer in writers {
            writer.join().map_err(|_| "a writer panicked")??;
        }
        Outcome::Ok(())
    })?;
    host.report("creation", data)?;
    for signal in ["TERM", "KILL"] {
        Command::new("kill").args(["-s", signal, &host.process.id().to_string()]).status()?;
        host.process.wait()?;
        host = Host::start(program, data, documents)?;
        host.report(&format!("start after SIG{signal}"), data)?;
        let mut client = Client::connect(&host.address)?;
        for number in (0..documents).rev().step_by(documents.div_ceil(1000)) {
            if client.request("GET", &path(number), "")? != (200, value(number)) {
                return Err(format!("{} differs after the restart", path(number)).into());
            }
        }
        // The file is in use when the next signal comes.
        client.request("PUT", &path(0), "{}")?;
        client.request("PUT", &path(0), &value(0))?;
    }
    Ok(())
}

fn create(address: &str, first: usize, documents: usize) -> Outcome<()> {
    let mut client = Client::connect(address)?;
    let numbers: Vec<usize> = (first..documents).step_by(CONNECTIONS).collect();
    for batch in numbers.chunks(PIPELINE_DEPTH) {
        let mut requests = String::new();
        for &number in batch {
            requests += &encode("PUT", &format!("{}?commit=gathered", path(number)), &value(number));
        }
        client.send(&requests)?;
        for &number in batch {
            let (status, answer) = client.read_response()?;
            if !matches!(status, 200 | 202) {
                return Err(format!("PUT {} gave {status}: {answer}", path(number)).into());
            }
        }
    }
    Ok(())
}

/// Reads a memory size from the text of `/proc/PID/status`, which counts in units of 1,024 bytes.
fn megabytes(status: &str, key: &str) -> Outcome<u64> {
    let value = status.lines().find_map(|line| line.strip_prefix(key)?.split_whitespace().next());
    Ok(value.ok_or("the status has no memory")?.parse::<u64>()? * 1024 / 1_000_000)
}

fn encode(method: &str, target: &str, body: &str) -> String {
    format!(
        "{method} {target} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n\
         content-length: {}\r\n\r\n{body}",
        body.len()
    )
}

fn path(number: usize) -> String {
    format!("/documents/carts/{number:07}")
}

/// Returns about 60 bytes of JSON, with sorted keys as in a response.
fn value(number: usize) -> String {
    format!(r#"{{"number":{number},"open":true,"owner":"user{number}@example.org"}}"#)
}

/// A running host. Dropping it kills the process.
struct Host {
    process: Child,
    address: String,
    started_at: Instant,
}

impl Host {
    /// Starts a host, and waits until it is ready. The host evicts idle documents after a second.
    fn start(program: &str, data: &Path, documents: usize) -> Outcome<Self> {
        let mut command = Command::new(program);
        command.args(["--http", "127.0.0.1:0", "--max-rate", "1000000", "--rest-after", "1"]);
        command.args(["--max-documents", &documents.to_string()]).arg("--data").arg(data);
        command.env("RUST_LOG", "error").stdout(Stdio::piped());
        let begun = Instant::now();
        let process = command.spawn().map_err(|error| format!("cannot start {program}: {error}"))?;
        let mut host = Self { process, address: String::new(), started_at: begun };
        let mut line = String::new();
        BufReader::new(host.process.stdout.as_mut().ok_or("the host has no output")?).read_line(&mut line)?;
        let address = line.split_whitespace().find_map(|word| word.strip_prefix("http://"));
        address.ok_or("the host did not start")?.clone_into(&mut host.address);
        let mut client = Client::connect(&host.address)?;
        while client.request("GET", "/ready", "")?.0 != 200 {
            if begun.elapsed() > TIMEOUT {
                return Err("the host does not become ready".into());
            }
            thread::sleep(Duration::from_millis(10));
        }
        Ok(host)
    }

    /// Prints a row with the resource usage since the start of the process.
    fn report(&self, row: &str, data: &Path) -> Outcome<()> {
        let seconds = self.started_at.elapsed().as_secs_f64();
        let status = fs::read_to_string(format!("/proc/{}/status", self.process.id()))?;
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.process.id()))?;
        // The fields 14 and 15 count hundredths of a second. The second field is a name in parentheses.
        let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
        let used = fields.skip(11).take(2).map(str::parse::<f64>).sum::<Result<f64, _>>()? / 100.0;
        let files = fs::read_dir(data)?.map(|file| Ok(file?.metadata()?.len())).sum::<Outcome<u64>>()?;
        let resident = megabytes(&status, "VmRSS:")?;
        let peak = megabytes(&status, "VmHWM:")?;
        println!("| {row} | {seconds:.2} | {used:.2} | {resident} | {peak} | {} |", files / 1_000_000);
        Ok(())
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// One connection with HTTP/1.1.
struct Client(BufReader<TcpStream>);

impl Client {
    fn connect(address: &str) -> Outcome<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Self(BufReader::new(stream)))
    }

    fn request(&mut self, method: &str, target: &str, body: &str) -> Outcome<(u16, String)> {
        self.send(&encode(method, target, body))?;
        self.read_response()
    }

    fn send(&mut self, requests: &str) -> Outcome<()> {
        Ok(self.0.get_mut().write_all(requests.as_bytes())?)
    }

    /// Returns the status and the body of the next response.
    fn read_response(&mut self) -> Outcome<(u16, String)> {
        let mut headers = String::new();
        while self.0.read_line(&mut headers)? > "\r\n".len() {}
        let status = headers.split(' ').nth(1).ok_or("the host closed the connection")?.parse()?;
        let length = headers.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.ok_or("the answer has no length")?.parse()?];
        self.0.read_exact(&mut body)?;
        Ok((status, String::from_utf8(body)?.trim_end().to_owned()))
    }
}
