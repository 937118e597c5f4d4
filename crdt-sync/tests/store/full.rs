//! A full disk, with the errors of the operating system.
//!
//! A child process writes into its own file system of four megabytes, if a process may mount one here. In any
//! case, it also writes under a limit on the size of its files.
#![cfg(unix)]

use std::path::Path;
use std::process::Command;

use crdt_core::OrSet;
use crdt_sync::proto::{Config, Engine, Now};
use crdt_sync::store::{RedbStore, Store, StoreError, StoreFault};

/// The environment variable with the directory in which the child process writes.
const CHILD_DIR_VAR: &str = "CRDT_SYNC_FULL_CHILD";
const TEST: &str = "store::full::a_full_disk_refuses_and_nothing_acknowledged_is_lost";

type Set = Engine<OrSet<String>>;

fn config() -> Config {
    let mut config = Config::new("full");
    // No snapshot may free space.
    config.store_log_bytes = 1 << 30;
    config
}

fn open(path: &Path) -> Result<(RedbStore, Set), StoreError> {
    let mut store = RedbStore::open(path)?;
    let stored = store.load()?;
    let engine = Set::recover(config(), [7; 32], Now::default(), &stored).expect("what was written");
    Ok((store, engine))
}

fn write(engine: &mut Set, element: u64) {
    let element = format!("{element:06} {}", "x".repeat(40_000));
    engine.update(Now::default(), |set| set.insert(element)).expect("a small write");
}

fn persist(engine: &mut Set, store: &mut RedbStore) -> Result<(), StoreError> {
    while let Some(batch) = engine.poll_persist() {
        if let Err(error) = store.commit(&batch) {
            engine.persist_failed(Now::default());
            return Err(error);
        }
        engine.persisted(Now::default());
    }
    Ok(())
}

/// Writes until the disk is full. Prints the number of acknowledged elements, and whether more were
/// acknowledged after space became free.
fn child(dir: &Path) {
    let (path, filler) = (dir.join("full.redb"), dir.join("filler"));
    let (mut store, mut engine) = open(&path).expect("there is room for a store");
    let (mut next, mut refused) = (0, None);
    while refused.is_none() && next < 1_000 {
        write(&mut engine, next);
        refused = persist(&mut engine, &mut store).err();
        next += u64::from(refused.is_none());
    }
    let refused = refused.expect("it is full in the end");
    assert!(matches!(refused.fault, StoreFault::Disk { .. }), "{refused}");
    assert_eq!(engine.doc().len() as u64, next + 1, "what is not durable can be read all the same");
    assert!(persist(&mut engine, &mut store).is_err(), "it still is full");
    println!("acknowledged {next}");
    if filler.exists() {
        std::fs::remove_file(filler).expect("it was there");
        persist(&mut engine, &mut store).expect("there is room again, and nobody started anything anew");
        drop(store);
        let (_, engine) = open(&path).expect("it is whole");
        assert_eq!(engine.doc().len() as u64, next + 1);
        println!("recovered");
    }
}

/// Runs the child through a shell that prepares its environment. Returns the output, or `None` if the shell
/// could not do so.
fn run_child(shell: &mut Command, dir: &Path) -> Option<String> {
    let test = std::env::current_exe().expect("the test itself can be run");
    let output =
        shell.arg(test).args(["--exact", TEST, "--nocapture"]).env(CHILD_DIR_VAR, dir).output().ok()?;
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() || !stdout.contains("running 1 test"), "{stdout}{stderr}");
    output.status.success().then_some(stdout)
}

fn acknowledged(stdout: &str) -> u64 {
    let number = stdout.lines().find_map(|line| line.split("acknowledged ").nth(1));
    number.expect("the child says so").parse().expect("a number")
}

/// Runs the child in a private 4 MB tmpfs, of which 1 MB is already used.
fn run_in_small_tmpfs(dir: &Path) -> Option<String> {
    let script =
        r#"mount -t tmpfs -o size=4m tmpfs "$0" && head -c 1000000 /dev/zero >"$0/filler" && exec "$@""#;
    let mut shell = Command::new("unshare");
    shell.args(["--user", "--map-root-user", "--mount", "sh", "-c", script]).arg(dir);
    run_child(&mut shell, dir)
}

/// Limits each file to 8,192 blocks of 512 or 1,024 bytes, depending on the shell.
fn run_with_file_size_limit(dir: &Path) -> String {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"trap "" XFSZ; ulimit -f 8192 && exec "$@""#, "sh"]);
    run_child(&mut shell, dir).expect("every shell can do this")
}

#[test]
fn a_full_disk_refuses_and_nothing_acknowledged_is_lost() {
    if let Ok(dir) = std::env::var(CHILD_DIR_VAR) {
        return child(dir.as_ref());
    }
    let folder = tempfile::tempdir().expect("there is a place for temporary files");
    let dir = folder.path();
    if let Some(stdout) = run_in_small_tmpfs(dir) {
        assert!(acknowledged(&stdout) > 10 && stdout.contains("recovered"), "{stdout}");
    }
    let acknowledged = acknowledged(&run_with_file_size_limit(dir));
    let (mut store, mut engine) = open(&dir.join("full.redb")).expect("it is whole");
    let lost = (0..acknowledged)
        .find(|n| !engine.doc().iter().any(|element| element.starts_with(&format!("{n:06}"))));
    assert!(acknowledged > 10 && lost.is_none(), "{lost:?} of {acknowledged}");
    write(&mut engine, acknowledged + 1);
    persist(&mut engine, &mut store).expect("without a limit");
}
