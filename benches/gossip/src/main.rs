//! Compares clusters of 60 processes on loopback, on Linux. `benches/README.md` has the method.

mod member;

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};
use std::{env, fs};

use crdt_sync::Identity;
use crdt_sync::certs::Ca;

type Failure = Box<dyn std::error::Error>;

const NODES: usize = 60;
const WRITERS: usize = 5;
const WRITES: usize = 20;
const JOINED: &str = "joined";
const SECOND: Duration = Duration::from_secs(1);
const KINDS: [&str; 4] = ["ours, few links", "ours, full mesh", "chitchat, 1 s", "chitchat, 0.2 s"];

fn main() -> Result<(), Failure> {
    match &env::args().skip(1).collect::<Vec<_>>()[..] {
        [] => {
            let certificates = env::temp_dir().join(format!("crdt-gossip-{}", std::process::id()));
            let compared = compare(&certificates);
            let _ = fs::remove_dir_all(certificates);
            compared
        }
        [word] if word == "--version" => {
            println!("{} {}", env!("CARGO_BIN_NAME"), env!("CARGO_PKG_VERSION"));
            Ok(())
        }
        [kind, certificates, name, listen, seed] => serve(kind, certificates, name, listen.parse()?, seed),
        _ => Err("this program takes no arguments".into()),
    }
}

/// Runs one member. `kind` is an index into [`KINDS`].
#[tokio::main(flavor = "current_thread")]
async fn serve(
    kind: &str,
    certificates: &str,
    name: &str,
    listen: SocketAddr,
    seed: &str,
) -> Result<(), Failure> {
    match kind {
        "0" | "1" => member::ours(Identity::load(certificates, name)?, listen, seed, kind == "0").await,
        "2" => member::chitchat(name, listen, seed, SECOND).await,
        _ => member::chitchat(name, listen, seed, SECOND / 5).await,
    }
}

fn compare(certificates: &Path) -> Result<(), Failure> {
    let ca = Ca::open(certificates, "gossip")?;
    for node in 0..NODES {
        ca.issue(&format!("node-{node}"))?.save(certificates)?;
    }
    println!("| | all know all | update on all, median | slowest | bytes for it | idle | memory |");
    println!("|:---|---:|---:|---:|---:|---:|---:|");
    for (kind, name) in KINDS.iter().enumerate() {
        let begun = Instant::now();
        let mut cluster = Cluster::start(kind, certificates)?;
        cluster.expect(JOINED)?;
        let joined = begun.elapsed().as_secs_f64();
        sleep(20 * SECOND);
        let before = sent()?;
        sleep(15 * SECOND);
        let idle = (sent()? - before) / 15.0;
        let before = sent()?;
        let mut times = (0..WRITES).map(|write| cluster.write(write)).collect::<Result<Vec<_>, _>>()?;
        let bytes = (sent()? - before) / WRITES as f64;
        times.sort();
        let [median, slowest] = [WRITES / 2, WRITES - 1].map(|at| times[at].as_millis());
        let memory = cluster.memory()?;
        println!(
            "| {name} | {joined:.1} s | {median} ms | {slowest} ms | {bytes:.1} kB | {idle:.2} kB/s | {memory:.1} MB |"
        );
    }
    Ok(())
}

/// Returns the kilobytes that went over loopback, for each node.
fn sent() -> Result<f64, Failure> {
    let devices = fs::read_to_string("/proc/net/dev")?;
    Ok(number_after(&devices, "lo:")? / 1e3 / NODES as f64)
}

fn number_after(lines: &str, label: &str) -> Result<f64, Failure> {
    let number = lines.lines().find_map(|line| line.trim().strip_prefix(label)?.split_whitespace().next());
    Ok(number.ok_or(format!("the system reports no {label}"))?.parse()?)
}

struct Cluster {
    members: Vec<Child>,
    lines: Receiver<String>,
}

impl Cluster {
    /// Starts all members. They know only the first one.
    fn start(kind: usize, certificates: &Path) -> Result<Self, Failure> {
        let sockets = (0..NODES).map(|_| UdpSocket::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
        let addresses =
            sockets.into_iter().map(|socket| socket.local_addr()).collect::<Result<Vec<_>, _>>()?;
        let (sender, lines) = channel();
        let mut cluster = Self { members: Vec::new(), lines };
        for (node, listen) in addresses.iter().enumerate() {
            let mut command = Command::new(env::current_exe()?);
            command.arg(kind.to_string()).arg(certificates);
            command.args([format!("node-{node}"), listen.to_string(), addresses[0].to_string()]);
            let mut member = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
            let output = BufReader::new(member.stdout.take().ok_or("no pipe")?);
            let sender = sender.clone();
            spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
            cluster.members.push(member);
        }
        Ok(cluster)
    }

    /// Waits until all members have printed this line.
    fn expect(&self, expected: &str) -> Result<(), Failure> {
        for count in 0..NODES {
            let line = self.lines.recv_timeout(60 * SECOND).unwrap_or_default();
            if line != expected {
                return Err(format!("{count} members printed {expected:?}, and the next one {line:?}").into());
            }
        }
        Ok(())
    }

    /// Writes one key. Returns the time until all members have it.
    fn write(&mut self, number: usize) -> Result<Duration, Failure> {
        let begun = Instant::now();
        writeln!(self.members[1 + number % WRITERS].stdin.as_mut().ok_or("no pipe")?, "{number}")?;
        self.expect(&number.to_string())?;
        let took = begun.elapsed();
        sleep((SECOND / 2).saturating_sub(took));
        Ok(took)
    }

    /// Returns the mean resident memory of a member in MB, without the code that all share.
    fn memory(&self) -> Result<f64, Failure> {
        let mut sum = 0.0;
        for member in &self.members {
            sum += number_after(&fs::read_to_string(format!("/proc/{}/status", member.id()))?, "RssAnon:")?;
        }
        Ok(sum * 1_024.0 / 1e6 / NODES as f64)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in &mut self.members {
            let _ = member.kill();
            let _ = member.wait();
        }
    }
}
