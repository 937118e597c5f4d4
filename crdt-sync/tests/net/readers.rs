//! Replication and exits while the application holds the lock of a document.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use crdt_core::Doc;
use crdt_sync::Node;
use crdt_sync::certs::Ca;
use tokio::runtime::{Builder, Runtime};

use crate::net::support::{LIMIT, Set, add, builder};

fn runtime(name: &str) -> Runtime {
    Builder::new_multi_thread().worker_threads(2).thread_name(name).enable_all().build().unwrap()
}

/// Returns a connected reader and writer, each on its own runtime.
fn pair(reader_runtime: &Runtime, writer_runtime: &Runtime) -> (Node<Set>, Node<Set>) {
    let ca = Ca::generate("test").unwrap();
    let reader = reader_runtime.block_on(builder(&ca, "reader").start()).unwrap();
    let writer =
        writer_runtime.block_on(builder(&ca, "writer").peers([reader.local_addr()]).start()).unwrap();
    writer_runtime.block_on(reader.wait_for(&add(&writer, "first"), LIMIT)).unwrap();
    (reader, writer)
}

/// Counts the reads between which data arrives, so that a busy machine does not change the result.
#[test]
fn a_link_applies_its_backlog_without_waiting_for_a_reader_after_each_frame() {
    const WRITES: usize = 100;
    let runtimes = [runtime("reader"), runtime("writer")];
    let (reader, writer) = pair(&runtimes[0], &runtimes[1]);
    let write_backlog = |_: &_| {
        for number in 0..WRITES {
            // Each value fills a frame.
            add(&writer, &format!("{number:20000}"));
        }
        thread::sleep(Duration::from_millis(500));
    };
    let lengths = Mutex::new(BTreeSet::new());
    let read_until_complete = || {
        let read = |set: &Doc<Set>| {
            lengths.lock().unwrap().insert(set.len());
            thread::sleep(Duration::from_millis(45));
            set.len()
        };
        assert!((0..10 * WRITES).any(|_| reader.read(read) == Ok(WRITES + 1)));
    };
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(read_until_complete);
        }
        reader.read(write_backlog).unwrap();
    });
    let lengths = lengths.into_inner().unwrap();
    assert!(lengths.len() < WRITES / 3, "{lengths:?}");
}

#[test]
fn no_task_panics_if_the_runtime_ends_during_a_slow_read() {
    const THREAD: &str = "exits-during-read";
    static PANICS: AtomicUsize = AtomicUsize::new(0);
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        PANICS.fetch_add(usize::from(thread::current().name() == Some(THREAD)), Ordering::Relaxed);
        report(info);
    }));
    let writer_runtime = runtime("writer");
    for _ in 0..4 {
        let exiting = runtime(THREAD);
        let (reader, writer) = pair(&exiting, &writer_runtime);
        let slow = reader.clone();
        exiting.spawn_blocking(move || slow.read(|_| thread::sleep(Duration::from_millis(1_500))));
        // The periodic tasks wake within a second, and wait for the lock too.
        for number in 0..12 {
            add(&writer, &number.to_string());
            thread::sleep(Duration::from_millis(100));
        }
        drop(exiting);
    }
    assert_eq!(PANICS.load(Ordering::Relaxed), 0);
}
