//! Atomic creation of a store file, despite a power failure, a kill, or a race with another process.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Barrier;
use std::time::Duration;

use crdt_sync::proto::{Batch, Stored};
use crdt_sync::sim::SimRng;
use crdt_sync::store::{RedbStore, Store, StoreFault};
use rand::{RngExt, SeedableRng};
use redb::Database;

use crate::store::disk::Disk;
use crate::store::file::path;

/// The environment variable with the directory in which the child process creates files.
const CHILD_DIR_VAR: &str = "CRDT_SYNC_MAKING_CHILD";

fn temp_path(path: &Path) -> PathBuf {
    PathBuf::from(format!("{}.making", path.display()))
}

/// Checks that a new store opens and accepts a batch, and that no temporary file is left.
fn assert_usable(path: &Path) {
    let mut store = RedbStore::open(path).expect("it is made anew");
    assert_eq!(store.load(), Ok(Stored::default()));
    store.commit(&Batch::default()).expect("it is where it should be");
    assert!(!temp_path(path).exists());
    drop(store);
    fs::remove_file(path).expect("it is there");
}

/// Returns the content of a database whose creation was interrupted by a power failure after this many
/// operations. Returns `None` if the creation needs fewer operations.
fn torn_database(operations: u64, rng: &mut SimRng) -> Option<Vec<u8>> {
    let disk = Disk::default();
    disk.fail_after(operations);
    let is_interrupted = Database::builder().create_with_backend(disk.clone()).is_err();
    is_interrupted.then(|| disk.after_power_failure(rng).bytes())
}

/// The store is built in a temporary file. Until that file is complete, the final path has an empty file or none.
#[test]
fn creation_restarts_after_a_power_failure() {
    let path = path("cut.redb");
    let mut rng = SimRng::seed_from_u64(1);
    let mut remnants: Vec<Vec<u8>> =
        (0..).map_while(|operations| torn_database(operations, &mut rng)).collect();
    assert!(remnants.len() > 3, "{}", remnants.len());
    drop(Database::create(&path).unwrap());
    remnants.push(fs::read(&path).unwrap());
    fs::remove_file(&path).unwrap();
    let fails_in_place = |remnant: &&Vec<u8>| {
        fs::write(&path, remnant).unwrap();
        RedbStore::open(&path).is_err()
    };
    assert!(
        remnants.iter().filter(fails_in_place).count() > 1,
        "nobody could tell it from anything else there"
    );
    for (left, has_empty_file) in remnants.iter().flat_map(|remnant| [(remnant, true), (remnant, false)]) {
        fs::remove_file(&path).ok();
        if has_empty_file {
            fs::write(&path, []).unwrap();
        }
        fs::write(temp_path(&path), left).unwrap();
        assert_usable(&path);
    }
}

/// Creates one file after another, and prints their number.
fn child(dir: &Path) {
    for n in 0.. {
        drop(RedbStore::open(dir.join(format!("{n}.redb"))).expect("a good disk"));
        println!("made {n}");
    }
}

/// Kills a child process while it creates files. Returns an upper bound on the number of files.
#[expect(clippy::disallowed_methods, reason = "a child is killed in real time")]
fn kill_one(dir: &Path, after: Duration) -> u64 {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "store::making::a_killed_process_leaves_a_file_that_opens", "--nocapture"])
        .env(CHILD_DIR_VAR, dir)
        .stdout(Stdio::piped())
        .spawn()
        .expect("the test itself can be run");
    let mut lines = BufReader::new(child.stdout.take().expect("it is piped")).lines().map_while(Result::ok);
    let parse_index = |line: String| line.split("made ").nth(1)?.parse::<u64>().ok();
    lines.by_ref().find_map(parse_index).expect("it makes some");
    std::thread::sleep(after);
    child.kill().expect("it runs");
    child.wait().expect("it is ours");
    lines.filter_map(parse_index).last().unwrap_or(0) + 2
}

#[test]
fn a_killed_process_leaves_a_file_that_opens() {
    if let Ok(dir) = std::env::var(CHILD_DIR_VAR) {
        return child(dir.as_ref());
    }
    let mut rng = SimRng::seed_from_u64(2);
    for kill in 0..12 {
        let dir = path(&format!("killed-{kill}"));
        fs::create_dir(&dir).unwrap();
        let file_count = kill_one(&dir, Duration::from_micros(rng.random_range(0..10_000)));
        (0..file_count).for_each(|n| assert_usable(&dir.join(format!("{n}.redb"))));
        assert!(fs::read_dir(&dir).unwrap().next().is_none(), "nothing is left of the one that was cut");
        fs::remove_dir(dir).unwrap();
    }
}

/// Any thread may win the race. The others must get `InUse`.
#[test]
fn one_of_several_processes_that_create_a_file_gets_it() {
    let path = path("race.redb");
    for round in 0..20 {
        let (start, end) = (Barrier::new(4), Barrier::new(4));
        let racer = || {
            start.wait();
            let opened = RedbStore::open(&path);
            end.wait();
            match opened {
                Ok(mut store) => store.commit(&Batch::default()).map(|()| true).expect("it is in its place"),
                Err(error) if error.fault == StoreFault::InUse => false,
                Err(error) => panic!("round {round}: {error}"),
            }
        };
        let winners = std::thread::scope(|scope| {
            let racers = [(); 4].map(|()| scope.spawn(racer));
            racers.into_iter().filter_map(|racer| racer.join().expect("no panic").then_some(())).count()
        });
        assert_eq!(winners, 1, "round {round}");
        assert_reopens(&path);
    }
}

fn assert_reopens(path: &Path) {
    let mut store = RedbStore::open(path).expect("the file of the winner");
    assert_eq!(store.load(), Ok(Stored::default()));
    drop(store);
    fs::remove_file(path).unwrap();
}

/// An operator can prepare an empty file or a link for the store. It determines the location and the
/// permissions.
#[test]
fn creation_follows_symlinks_and_keeps_the_permissions_of_an_empty_file() {
    let (link, target) = (path("link.redb"), path("target.redb"));
    symlink(&target, &link).unwrap();
    drop(RedbStore::open(&link).expect("there is nothing yet"));
    assert!(link.symlink_metadata().unwrap().is_symlink() && target.metadata().unwrap().len() > 0);
    fs::write(&target, []).unwrap();
    fs::set_permissions(&target, PermissionsExt::from_mode(0o600)).unwrap();
    drop(RedbStore::open(&link).expect("an empty file"));
    assert_eq!(target.metadata().unwrap().permissions().mode() & 0o777, 0o600);
}
