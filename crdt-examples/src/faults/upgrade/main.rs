//! Nodes of an earlier release and of this one in one cluster, through a rolling upgrade and back.
//!
//! The cluster consists of real processes of `gossip-node`: some run the released program, the others this
//! one. After each step every node must show all that was written, and nothing that was removed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use crdt_examples::cli;

use self::node::Process;

mod node;

const HELP: &str = "\
upgrade-test: do nodes of a released program and of this one work together?

usage: upgrade-test RELEASED CURRENT
       upgrade-test --version

RELEASED and CURRENT are two builds of gossip-node.
";

const NAMES: [&str; 3] = ["tokyo", "london", "sao-paulo"];
/// A version vector with this many replica ids does not fit into the hello of a current node.
const RESTARTS: usize = 260;

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().skip(1).map(PathBuf::from).collect();
    match arguments.first().and_then(|first| first.to_str()) {
        Some("--help" | "-h") => return cli::print(HELP),
        Some("--version" | "-V") => return cli::version("upgrade-test"),
        _ => {}
    }
    let [released, current] = &arguments[..] else {
        eprint!("{HELP}");
        return ExitCode::from(2);
    };
    match Cluster::start(released).and_then(|cluster| cluster.upgrade(released, current)) {
        Ok(()) => {
            println!("upgrade-test: all nodes showed the same after each step");
            ExitCode::SUCCESS
        }
        Err(reason) => {
            eprintln!("upgrade-test: {reason}");
            ExitCode::FAILURE
        }
    }
}

/// Three nodes, and their expected content.
struct Cluster {
    dir: PathBuf,
    nodes: Vec<Process>,
    expected: BTreeSet<String>,
    writes: usize,
}

impl Cluster {
    /// Makes certificates with the program, and starts a node of it for each name.
    fn start(program: &Path) -> Result<Self, String> {
        let dir = std::env::temp_dir().join(format!("upgrade-test-{}", std::process::id()));
        let made = Command::new(program)
            .arg("certs")
            .arg("--dir")
            .arg(&dir)
            .args(NAMES)
            .output()
            .map_err(|error| format!("{}: {error}", program.display()))?;
        if !made.status.success() {
            return Err(format!("no certificates: {}", String::from_utf8_lossy(&made.stderr)));
        }
        let mut cluster = Self { dir, nodes: Vec::new(), expected: BTreeSet::new(), writes: 0 };
        for name in NAMES {
            let seeds: Vec<_> = cluster.nodes.iter().map(Process::address).collect();
            cluster.nodes.push(Process::start(program, &cluster.dir, name, &seeds)?);
        }
        cluster.check("at the beginning")?;
        Ok(cluster)
    }

    /// Performs a rolling upgrade, and then rolls back the first node.
    fn upgrade(mut self, released: &Path, current: &Path) -> Result<(), String> {
        for (at, name) in NAMES.iter().enumerate() {
            self.replace(at, current)?;
            self.check(&format!("after the upgrade of {name}"))?;
        }
        self.replace(0, released)?;
        self.check(&format!("after {} went back to the release", NAMES[0]))?;
        self.restart_often(current)?;
        self.check(&format!("after {RESTARTS} starts of {}", NAMES[2]))?;
        self.replace(0, released)?;
        self.check("after a start of the release with all these replica ids")
    }

    /// Restarts the last node many times without its peers. Each incarnation writes, and so adds a replica id.
    fn restart_often(&mut self, program: &Path) -> Result<(), String> {
        for start in 0..RESTARTS {
            self.nodes.remove(2).quit()?;
            self.nodes.push(Process::start(program, &self.dir, NAMES[2], &[])?);
            self.nodes[2].send_command(&format!("add shop start-{start}"))?;
            self.expected.insert(format!("cart shop: start-{start}"));
        }
        self.replace(2, program)
    }

    /// Stops a node and starts this program on its data, while the others go on writing.
    fn replace(&mut self, index: usize, program: &Path) -> Result<(), String> {
        let old = self.nodes.remove(index);
        old.quit()?;
        self.write()?;
        let seeds: Vec<_> = self.nodes.iter().map(Process::address).collect();
        self.nodes.insert(index, Process::start(program, &self.dir, NAMES[index], &seeds)?);
        Ok(())
    }

    /// Every node that runs adds an item. One of them removes an item that all nodes have shown.
    fn write(&mut self) -> Result<(), String> {
        let shown = self.expected.first().cloned();
        for node in &mut self.nodes {
            self.writes += 1;
            let item = format!("item-{}", self.writes);
            node.send_command(&format!("add shop {item}"))?;
            self.expected.insert(format!("cart shop: {item}"));
        }
        if let (Some(fact), Some(node)) = (shown, self.nodes.last_mut()) {
            node.send_command(&format!("remove shop {}", fact.trim_start_matches("cart shop: ")))?;
            self.expected.remove(&fact);
        }
        Ok(())
    }

    /// Writes on all nodes, and waits until each of them shows everything.
    fn check(&mut self, when: &str) -> Result<(), String> {
        self.write()?;
        for node in &mut self.nodes {
            node.wait_for(&self.expected).map_err(|error| format!("{when}: {error}"))?;
        }
        println!("upgrade-test: {when}, all nodes show {} items", self.expected.len());
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.nodes.clear();
        // The folder is temporary, so a failed removal does no harm.
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}
