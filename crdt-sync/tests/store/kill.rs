//! Crash recovery of a process that is killed repeatedly while it writes.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use crdt_core::OrSet;
use crdt_sync::proto::{Config, Engine, Now};
use crdt_sync::store::{RedbStore, Store};

use crate::store::file::path;

/// Environment variables for the child: its store file, and the first element that it writes.
const STORE_PATH_VAR: &str = "CRDT_SYNC_KILLED_CHILD";
const FIRST_ELEMENT_VAR: &str = "CRDT_SYNC_KILLED_FROM";
/// The environment variable with the number of kills. Raise the number for a soak test.
const KILLS_VAR: &str = "CRDT_SYNC_KILLS";

fn config() -> Config {
    let mut config = Config::new("killed");
    config.max_update_bytes = 1024;
    // The node writes snapshots all the time, so that some kills interrupt one.
    (config.log_bytes, config.store_log_bytes) = (2_000, 500);
    config
}

fn recover(path: &Path, seed: u8) -> (RedbStore, Engine<OrSet<u64>>) {
    let mut store = RedbStore::open(path).expect("it opens after every kill");
    let stored = store.load().expect("it is whole");
    let engine = Engine::recover(config(), [seed; 32], Now::default(), &stored).expect("it is a state");
    (store, engine)
}

/// Writes forever, and prints the durable elements.
fn child(path: &Path, mut next: u64) {
    let (mut store, mut engine) = recover(path, next as u8);
    let mut out = std::io::stdout().lock();
    loop {
        for _ in 0..=next % 3 {
            engine.update(Now::default(), |set| set.insert(next)).expect("a small write");
            next += 1;
        }
        while let Some(batch) = engine.poll_persist() {
            store.commit(&batch).expect("a good disk");
            engine.persisted(Now::default());
        }
        if writeln!(out, "durable {next}").and_then(|()| out.flush()).is_err() {
            return;
        }
    }
}

/// Lets a child write from `next` on, and kills it after this many acknowledgements. Returns the element up
/// to which everything was acknowledged.
fn kill_one(path: &Path, next: u64, acks: usize) -> u64 {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "store::kill::a_killed_process_finds_everything_acknowledged", "--nocapture"])
        .env(STORE_PATH_VAR, path)
        .env(FIRST_ELEMENT_VAR, next.to_string())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the test itself can be run");
    let lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
    let durable = lines.map_while(Result::ok).filter_map(|line| line.strip_prefix("durable ")?.parse().ok());
    let last = durable.take(acks).last().expect("it writes");
    child.kill().expect("it runs");
    child.wait().expect("it is ours");
    last
}

#[test]
fn a_killed_process_finds_everything_acknowledged() {
    if let (Ok(path), Ok(from)) = (std::env::var(STORE_PATH_VAR), std::env::var(FIRST_ELEMENT_VAR)) {
        return child(path.as_ref(), from.parse().expect("a number"));
    }
    let kills: u64 = std::env::var(KILLS_VAR).map_or(12, |kills| kills.parse().expect("a number"));
    let path = path("killed.redb");
    let (mut from, mut acknowledged) = (0, Vec::new());
    for kill in 0..kills {
        let acked_end = kill_one(&path, from, 1 + kill as usize % 9);
        acknowledged.extend(from..acked_end);
        let (_, engine) = recover(&path, 0);
        let lost = acknowledged.iter().find(|element| !engine.doc().contains(element));
        assert_eq!(lost, None, "after kill {kill}");
        // Elements that were written but not acknowledged may exist.
        from = engine.doc().iter().max().map_or(0, |last| last + 1).max(acked_end);
    }
    assert!(acknowledged.len() as u64 >= kills);
}
