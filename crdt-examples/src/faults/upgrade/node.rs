//! A process of `gossip-node`, driven by its input and read by its output.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

/// How long nodes may take to agree. They need less than a second on an idle machine.
const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) struct Process {
    name: &'static str,
    address: SocketAddr,
    child: Child,
    input: Option<ChildStdin>,
    lines: Receiver<String>,
}

impl Process {
    /// Starts a node with the certificates and the data in this folder.
    pub(crate) fn start(
        program: &Path,
        dir: &Path,
        name: &'static str,
        seeds: &[SocketAddr],
    ) -> Result<Self, String> {
        let failed = |error: std::io::Error| format!("{name} did not start: {error}");
        let address =
            UdpSocket::bind("127.0.0.1:0").and_then(|socket| socket.local_addr()).map_err(failed)?;
        let mut command = Command::new(program);
        command.args(["--name", name, "--listen", &address.to_string()]);
        command.arg("--data").arg(dir.join("data"));
        command.arg("--ca").arg(dir.join("ca.pem"));
        command.arg("--cert").arg(dir.join(format!("{name}.pem")));
        command.arg("--key").arg(dir.join(format!("{name}.key")));
        for seed in seeds {
            command.args(["--peer", &seed.to_string()]);
        }
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(failed)?;
        let input = child.stdin.take();
        let output = child.stdout.take().ok_or_else(|| format!("{name} has no output"))?;
        let (sender, lines) = channel();
        thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    return;
                }
            }
        });
        Ok(Self { name, address, child, input, lines })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Types a line.
    pub(crate) fn order(&mut self, line: &str) -> Result<(), String> {
        let input = self.input.as_mut().ok_or_else(|| format!("{} was told to quit", self.name))?;
        writeln!(input, "{line}").map_err(|error| format!("{} takes no input: {error}", self.name))
    }

    /// Waits until the node shows exactly these facts.
    pub(crate) fn wait_for(&mut self, expected: &BTreeSet<String>) -> Result<(), String> {
        let begin = Instant::now();
        loop {
            let shown = self.shown()?;
            if shown == *expected {
                return Ok(());
            }
            if begin.elapsed() > PATIENCE {
                let lacking: Vec<_> = expected.difference(&shown).collect();
                let wrong: Vec<_> = shown.difference(expected).collect();
                return Err(format!("{} lacks {lacking:?} and has {wrong:?} too much", self.name));
            }
            thread::sleep(Duration::from_millis(50));
        }
    }

    /// Returns the visible content of the node. The line with the fingerprint ends the answer.
    fn shown(&mut self) -> Result<BTreeSet<String>, String> {
        self.order("show")?;
        self.order("status")?;
        let mut facts = BTreeSet::new();
        let mut ended = false;
        while !ended {
            let line = self.lines.recv_timeout(PATIENCE);
            let line = line.map_err(|_| format!("{} does not answer, or has ended", self.name))?;
            ended = line.starts_with("  fingerprint ");
            if let Some(fact) = line.strip_prefix("  cart ") {
                facts.insert(format!("cart {fact}"));
            }
        }
        Ok(facts)
    }

    /// Lets the node stop in order.
    pub(crate) fn quit(mut self) -> Result<(), String> {
        self.order("quit")?;
        let ended = self.child.wait().map_err(|error| format!("{}: {error}", self.name))?;
        if ended.success() { Ok(()) } else { Err(format!("{} ended with {ended}", self.name)) }
    }
}

/// No process is left behind, however the test ends.
impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
