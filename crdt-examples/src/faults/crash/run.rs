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
const TIMEOUT: Duration = Duration::from_secs(60);
const WRITES_BEFORE_A_KILL: usize = 10;
/// The interval between two writes of a node.
const WRITE_INTERVAL: Duration = Duration::from_millis(1);

/// Three nodes and their stores.
struct Run {
    cluster: Cluster,
    dir: PathBuf,
    /// The address of each node, after its first start.
    addresses: [Option<SocketAddr>; 3],
    /// Whether each node has a backup of its store.
    has_backup: [bool; 3],
    has_journal: bool,
    rng_state: u64,
}

/// The result of a run.
pub(crate) struct Report {
    kills: u64,
    restores: u64,
    clones: u64,
    /// The kills that left a journal.
    journals: u64,
    elements: usize,
    sums: Sums,
    duration: Duration,
}

/// Runs the plan and checks the result.
pub(crate) fn execute(plan: &Plan) -> Result<Report, String> {
    let dir = std::env::temp_dir().join(format!("crdt-crash-test-{}", std::process::id()));
    fs::create_dir_all(&dir).map_err(|error| format!("cannot make {}: {error}", dir.display()))?;
    let report = Run::new(&dir, plan).and_then(|mut run| run.execute(plan));
    match &report {
        Ok(_) => fs::remove_dir_all(&dir).map_err(error_text)?,
        Err(_) => eprintln!("crash-test: the databases are in {}", dir.display()),
    }
    report
}

impl Run {
    fn new(dir: &Path, &Plan { seed, has_journal, .. }: &Plan) -> Result<Self, String> {
        let cluster = Cluster::new(&NAMES)?;
        let dir = dir.to_owned();
        let mut run = Self {
            cluster,
            dir,
            addresses: [None; 3],
            has_backup: [false; 3],
            has_journal,
            rng_state: seed | 1 << 63,
        };
        for node in 0..3 {
            run.start(node)?;
        }
        Ok(run)
    }

    /// Waits for new durable writes. On a slow machine, a kill would otherwise put nothing at risk.
    fn await_writes(&mut self) -> Result<(), String> {
        let started_at = Instant::now();
        let before = self.cluster.record().sums().durable;
        while self.cluster.record().sums().durable < before + WRITES_BEFORE_A_KILL {
            if started_at.elapsed() > TIMEOUT {
                return Err(format!("the nodes acknowledged no durable writes for {TIMEOUT:?}"));
            }
            sleep(WRITE_INTERVAL);
            self.cluster.listen()?;
        }
        Ok(())
    }

    fn execute(&mut self, plan: &Plan) -> Result<Report, String> {
        let started_at = Instant::now();
        let mut restores = 0;
        let mut clones = 0;
        let mut journals = 0;
        for kill in 0..plan.kills {
            self.await_writes()?;
            sleep(Duration::from_millis(20 + self.random_below(180)));
            self.cluster.listen()?;
            let node = self.random_below(3) as usize;
            self.cluster.kill(node)?;
            journals += u64::from(journal_path(&self.database(node)).exists());
            // The replacements are spread evenly over the kills.
            let due = (kill + 1) * plan.restores / plan.kills > restores + clones;
            let from = if restores <= clones { node } else { (node + 1) % 3 };
            if due && self.has_backup[from] {
                self.replace(node, from)?;
                if from == node { restores += 1 } else { clones += 1 }
            } else {
                self.maybe_back_up(node)?;
                self.start(node)?;
            }
            self.show_progress(kill + 1, plan.kills, restores + clones);
        }
        let shown = self.cluster.settle()?;
        let sums = self.cluster.record().sums();
        Ok(Report {
            kills: plan.kills,
            restores,
            clones,
            journals,
            elements: shown,
            sums,
            duration: started_at.elapsed(),
        })
    }

    fn start(&mut self, node: usize) -> Result<(), String> {
        let known_address = self.addresses[node];
        let peers = self
            .addresses
            .iter()
            .flatten()
            .copied()
            .filter(|address| Some(*address) != known_address)
            .collect();
        let listen = known_address.unwrap_or(SocketAddr::from(([127, 0, 0, 1], 0)));
        let place = Place {
            listen,
            peers,
            data: self.database(node),
            has_journal: self.has_journal,
            pause: WRITE_INTERVAL,
            ballast: 0,
        };
        self.cluster.start(node, place, &[])?;
        // Only the first start must be complete. Later starts keep the address, and a kill can hit them.
        if known_address.is_none()
            && let Said::Started(address) = self.cluster.next(node)?
        {
            self.addresses[node] = Some(address);
        }
        Ok(())
    }

    /// Replaces the store of `node`, which is down, by a copy of a node's store. Waits until the node has
    /// caught up. The other two nodes have all updates that both acknowledged.
    fn replace(&mut self, node: usize, from: usize) -> Result<(), String> {
        copy_store(&self.backup_path(from), &self.database(node))?;
        self.cluster.forget_own(node);
        self.start(node)?;
        let all = self.cluster.record().acknowledged();
        self.cluster.hold(&[node], &all, TIMEOUT).map(drop)
    }

    /// Backs up the store of a node that is down. An existing backup is refreshed only one time in four, so that
    /// backups are stale.
    fn maybe_back_up(&mut self, node: usize) -> Result<(), String> {
        if (self.random_below(4) == 0 || !self.has_backup[node]) && self.database(node).exists() {
            copy_store(&self.database(node), &self.backup_path(node))?;
            self.has_backup[node] = true;
        }
        Ok(())
    }

    fn database(&self, node: usize) -> PathBuf {
        self.dir.join(format!("{}.redb", NAMES[node]))
    }

    fn backup_path(&self, node: usize) -> PathBuf {
        self.dir.join(format!("{}.copy", NAMES[node]))
    }

    /// Returns a number below `limit` (xorshift, Marsaglia 2003).
    fn random_below(&mut self, limit: u64) -> u64 {
        self.rng_state ^= self.rng_state << 13;
        self.rng_state ^= self.rng_state >> 7;
        self.rng_state ^= self.rng_state << 17;
        (self.rng_state >> 16) % limit
    }

    fn show_progress(&self, done: u64, all: u64, replaced: u64) {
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
        writeln!(f, "{} kills in {:.0} s", self.kills, self.duration.as_secs_f64())?;
        writeln!(f, "  databases put back from a copy   {}", self.restores)?;
        writeln!(f, "  databases of another node        {}", self.clones)?;
        writeln!(f, "  kills that left a journal        {}", self.journals)?;
        writeln!(f, "  updates written                  {written}")?;
        writeln!(f, "  acknowledged as durable          {durable}")?;
        writeln!(f, "  acknowledged on all three        {replicated}")?;
        writeln!(f, "  elements that all three show     {}", self.elements)?;
        writeln!(f, "Nothing acknowledged is lost, nothing removed is back, no number was given twice.")
    }
}

fn journal_path(database: &Path) -> PathBuf {
    let mut path = database.as_os_str().to_owned();
    path.push(".journal");
    path.into()
}

/// Copies a database with its journal. A database ignores a journal that it does not refer to, so an old one may stay.
fn copy_store(from: &Path, to: &Path) -> Result<(), String> {
    fs::copy(from, to).map_err(error_text)?;
    if journal_path(from).exists() {
        fs::copy(journal_path(from), journal_path(to)).map_err(error_text)?;
    }
    Ok(())
}

fn error_text(error: impl ToString) -> String {
    error.to_string()
}
