//! A process of `gossip-node`, driven by its input and read by its output.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use crdt_examples::process;

/// The timeout for convergence, which takes less than a second on an idle machine.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Process {
    name: &'static str,
    address: SocketAddr,
    child: process::Process,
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
        let mut command = Command::new(program);
        command.args(["--name", name, "--listen", "127.0.0.1:0"]);
        command.arg("--data").arg(dir.join("data"));
        command.arg("--ca").arg(dir.join("ca.pem"));
        command.arg("--cert").arg(dir.join(format!("{name}.pem")));
        command.arg("--key").arg(dir.join(format!("{name}.key")));
        for seed in seeds {
            command.args(["--peer", &seed.to_string()]);
        }
        let child = process::Process::spawn(&mut command).map_err(failed)?;
        let first = child.receive_line(TIMEOUT).map_err(failed)?;
        // The line is "NAME listens on ADDRESS; type help".
        let address = first
            .split([' ', ';'])
            .nth(3)
            .and_then(|address| address.parse().ok())
            .ok_or_else(|| format!("{name} printed no address: {first}"))?;
        Ok(Self { name, address, child })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends one command to the node's standard input.
    pub(crate) fn send_command(&mut self, line: &str) -> Result<(), String> {
        self.child.send_line(line).map_err(|error| format!("{} takes no input: {error}", self.name))
    }

    /// Waits until the node shows exactly these facts.
    pub(crate) fn wait_for(&mut self, expected: &BTreeSet<String>) -> Result<(), String> {
        let begin = Instant::now();
        loop {
            let shown = self.read_facts()?;
            if shown == *expected {
                return Ok(());
            }
            if begin.elapsed() > TIMEOUT {
                let lacking: Vec<_> = expected.difference(&shown).collect();
                let wrong: Vec<_> = shown.difference(expected).collect();
                return Err(format!("{} lacks {lacking:?} and has {wrong:?} too much", self.name));
            }
            thread::sleep(Duration::from_millis(50));
        }
    }

    /// Returns the visible content of the node. The line with the fingerprint ends the response.
    fn read_facts(&mut self) -> Result<BTreeSet<String>, String> {
        self.send_command("show")?;
        self.send_command("status")?;
        let mut facts = BTreeSet::new();
        let mut ended = false;
        while !ended {
            let line = self
                .child
                .receive_line(TIMEOUT)
                .map_err(|_| format!("{} does not answer, or has ended", self.name))?;
            ended = line.starts_with("  fingerprint ");
            if let Some(fact) = line.strip_prefix("  cart ") {
                facts.insert(format!("cart {fact}"));
            }
        }
        Ok(facts)
    }

    /// Shuts the node down gracefully.
    pub(crate) fn quit(mut self) -> Result<(), String> {
        self.send_command("quit")?;
        let ended = self.child.wait().map_err(|error| format!("{}: {error}", self.name))?;
        if ended.success() { Ok(()) } else { Err(format!("{} ended with {ended}", self.name)) }
    }
}
