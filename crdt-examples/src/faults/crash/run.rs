//! Kills nodes, replaces their stores, and checks the result.

use std::fmt;
use std::fs;
use std::io::{IsTerminal, stderr};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crdt_examples::faults::writer::{Cluster, Place, Said, Sums};

use super::args::Plan;

const NAMES: [&str; 3] = ["tokyo", "london", "sao-paulo"];
/// The time limit for a node to catch up after its store was replaced.
const PATIENCE: Duration = Duration::from_secs(60);
const WRITES_BEFORE_A_KILL: usize = 10;
/// The interval between two writes of a node.
const PAUSE: Duration = Duration::from_millis(1);

/// Three nodes and their stores.
struct Run {
    cluster: Cluster,
    dir: PathBuf,
    /// The address of each node, after its first start.
    addresses: [Option<SocketAddr>; 3],
    /// Whether each node has a backup of its store.
    copied: [bool; 3],
    dice: u64,
}

/// The result of a run.
pub(crate) struct Report {
    kills: u64,
    restores: u64,
    clones: u64,
    shown: usize,
    sums: Sums,
    took: Duration,
}

/// Runs the plan and checks the result.
pub(crate) fn execute(plan: &Plan) -> Result<Report, String> {
    let dir = std::env::temp_dir().join(format!("crdt-crash-test-{}", std::process::id()));
    fs::create_dir_all(&dir).map_err(|error| format!("cannot make {}: {error}", dir.display()))?;
    let report = Run::new(&dir, plan.seed).and_then(|mut run| run.execute(plan));
    match &report {
        Ok(_) => fs::remove_dir_all(&dir).map_err(text)?,
        Err(_) => eprintln!("crash-test: the databases are in {}", dir.display()),
    }
    report
}

impl Run {
    fn new(dir: &Path, seed: u64) -> Result<Self, String> {
        let cluster = Cluster::new(&NAMES)?;
        let dir = dir.to_owned();
        let mut run = Self { cluster, dir, addresses: [None; 3], copied: [false; 3], dice: seed | 1 << 63 };
        for node in 0..3 {
            run.start(node)?;
        }
        Ok(run)
    }

    /// Waits for new durable writes. On a slow machine, a kill would otherwise put nothing at risk.
    fn await_writes(&mut self) -> Result<(), String> {
        let begun = Instant::now();
        let before = self.cluster.record().sums().durable;
        while self.cluster.record().sums().durable < before + WRITES_BEFORE_A_KILL {
            if begun.elapsed() > PATIENCE {
                return Err(format!("the nodes acknowledged no durable writes for {PATIENCE:?}"));
            }
            sleep(PAUSE);
            self.cluster.listen()?;
        }
        Ok(())
    }

    fn execute(&mut self, plan: &Plan) -> Result<Report, String> {
        let begun = Instant::now();
        let mut restores = 0;
        let mut clones = 0;
        for kill in 0..plan.kills {
            self.await_writes()?;
            sleep(Duration::from_millis(20 + self.draw(180)));
            self.cluster.listen()?;
            let node = self.draw(3) as usize;
            self.cluster.kill(node)?;
            // The replacements are spread evenly over the kills.
            let due = (kill + 1) * plan.restores / plan.kills > restores + clones;
            let from = if restores <= clones { node } else { (node + 1) % 3 };
            if due && self.copied[from] {
                self.replace(node, from)?;
                if from == node { restores += 1 } else { clones += 1 }
            } else {
                self.keep_copy(node)?;
                self.start(node)?;
            }
            self.show(kill + 1, plan.kills, restores + clones);
        }
        let shown = self.cluster.settle()?;
        let sums = self.cluster.record().sums();
        Ok(Report { kills: plan.kills, restores, clones, shown, sums, took: begun.elapsed() })
    }

    fn start(&mut self, node: usize) -> Result<(), String> {
        let own = self.addresses[node];
        let peers =
            self.addresses.iter().flatten().copied().filter(|address| Some(*address) != own).collect();
        let listen = own.unwrap_or(SocketAddr::from(([127, 0, 0, 1], 0)));
        let place = Place { listen, peers, data: self.database(node), pause: PAUSE, ballast: 0 };
        self.cluster.start(node, place, &[])?;
        // Only the first start must be complete. Later starts keep the address, and a kill can hit them.
        if own.is_none()
            && let Said::Started(address) = self.cluster.next(node)?
        {
            self.addresses[node] = Some(address);
        }
        Ok(())
    }

    /// Replaces the store of `node`, which is down, by a copy of a node's store. Waits until the node has
    /// caught up. The other two nodes have all updates that both acknowledged.
    fn replace(&mut self, node: usize, from: usize) -> Result<(), String> {
        fs::copy(self.copy(from), self.database(node)).map_err(text)?;
        self.cluster.forget_own(node);
        self.start(node)?;
        let all = self.cluster.record().acknowledged();
        self.cluster.hold(&[node], &all, PATIENCE).map(drop)
    }

    /// Backs up the store of a node that is down. An existing backup is refreshed only one time in four, so that
    /// backups are stale.
    fn keep_copy(&mut self, node: usize) -> Result<(), String> {
        if (self.draw(4) == 0 || !self.copied[node]) && self.database(node).exists() {
            fs::copy(self.database(node), self.copy(node)).map_err(text)?;
            self.copied[node] = true;
        }
        Ok(())
    }

    fn database(&self, node: usize) -> PathBuf {
        self.dir.join(format!("{}.redb", NAMES[node]))
    }

    fn copy(&self, node: usize) -> PathBuf {
        self.dir.join(format!("{}.copy", NAMES[node]))
    }

    /// Returns a number below `limit` (xorshift, Marsaglia 2003).
    fn draw(&mut self, limit: u64) -> u64 {
        self.dice ^= self.dice << 13;
        self.dice ^= self.dice >> 7;
        self.dice ^= self.dice << 17;
        (self.dice >> 16) % limit
    }

    fn show(&self, done: u64, all: u64, replaced: u64) {
        if stderr().is_terminal() {
            let width = 30;
            let bar = "#".repeat((done * width / all) as usize);
            let acknowledged = self.cluster.record().sums().durable;
            eprint!(
                "\r\x1b[K[{bar:.<30}] {done} of {all} kills, {replaced} databases replaced, {acknowledged} updates acknowledged"
            );
            if done == all {
                eprintln!();
            }
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Sums { written, durable, replicated } = self.sums;
        writeln!(f, "{} kills in {:.0} s", self.kills, self.took.as_secs_f64())?;
        writeln!(f, "  databases put back from a copy   {}", self.restores)?;
        writeln!(f, "  databases of another node        {}", self.clones)?;
        writeln!(f, "  updates written                  {written}")?;
        writeln!(f, "  acknowledged as durable          {durable}")?;
        writeln!(f, "  acknowledged on all three        {replicated}")?;
        writeln!(f, "  elements that all three show     {}", self.shown)?;
        writeln!(f, "Nothing acknowledged is lost, nothing removed is back, no number was given twice.")
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
