//! The drop of the last handle delivers all writes, wherever it happens. The nodes have the default settings.

use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use crdt_sync::proto::Blocker;
use crdt_sync::store::{FaultyStore, RedbStore};
use crdt_sync::{Builder, Identity, NetConfig, Node};
use tokio::runtime::Runtime;
use tokio::task::LocalSet;

use crate::net::support::{LIMIT, Set, add, block_on, has, loopback, noise, runtime, until};

const WRITES: usize = 3;

fn plain(name: &str) -> Builder<Set> {
    let identity = Identity::from_secret("test", name, &"5e".repeat(32)).unwrap();
    Node::builder().listen(loopback()).identity(identity)
}

fn server() -> Node<Set> {
    block_on(plain("server").start()).unwrap()
}

async fn join(tool: Builder<Set>, server: &Node<Set>) -> Node<Set> {
    let tool = tool.peers([server.local_addr()]).start().await.unwrap();
    tool.wait_ready(LIMIT).await.unwrap();
    tool
}

/// Writes more than the first packets of a connection can carry.
fn write(node: &Node<Set>) {
    for number in 0..WRITES {
        add(node, &format!("{} {}", node.name(), noise(number, 10_000)));
    }
}

fn len(node: &Node<Set>) -> usize {
    node.read(|set| set.len()).unwrap()
}

type Exit = fn(Runtime, Node<Set>);

/// The ways in which a program ends with its last handle.
const EXITS: [(&str, Exit); 9] = [
    ("main", |runtime, node| runtime.block_on(async { drop(node) })),
    ("after-the-runtime", |runtime, node| drop((runtime, node))),
    ("thread", |_, node| thread::spawn(|| drop(node)).join().unwrap()),
    ("task", |runtime, node| runtime.block_on(runtime.spawn(async { drop(node) })).unwrap()),
    ("blocking-task", |runtime, node| runtime.block_on(runtime.spawn_blocking(|| drop(node))).unwrap()),
    ("background-task", |runtime, node| {
        runtime.spawn(async move {
            std::future::pending::<()>().await;
            drop(node);
        });
    }),
    ("local-task", |runtime, node| {
        let local = LocalSet::new();
        local.block_on(&runtime, local.spawn_local(async { drop(node) })).unwrap();
    }),
    ("closure-of-watch", |runtime, node| {
        let mut watch = node.watch();
        runtime.block_on(watch.next(|_, _| drop(node))).unwrap();
    }),
    ("closure-of-value-watch", |_, node| {
        let watch = node.clone().watch_value(move |_| node.name().len()).unwrap();
        drop(watch);
    }),
];

#[test]
fn each_kind_of_exit_delivers_all_writes_and_departs() {
    for has_workers in [false, true] {
        let server = server();
        for (done, (name, exit)) in EXITS.into_iter().enumerate() {
            let runtime = runtime(has_workers);
            let tool = runtime.block_on(join(plain(name), &server));
            let address = tool.local_addr();
            write(&tool);
            exit(runtime, tool);
            assert_eq!(len(&server), (done + 1) * WRITES, "{name}, with workers: {has_workers}");
            drop(UdpSocket::bind(address).expect("the port is free"));
        }
        block_on(join(plain("aborted"), &server)).abort();
        let away = [Blocker::Away { name: "aborted".to_owned() }];
        let is_blocked = || server.status().unwrap().engine.blockers == away;
        runtime(false).block_on(until("only the aborted node blocks garbage collection", is_blocked));
    }
}

#[test]
#[cfg(feature = "host")]
fn a_drop_delivers_the_writes_of_named_documents() {
    let server = server();
    let named = block_on(server.host().open::<Set>("named")).unwrap();
    runtime(false).block_on(async {
        let tool = join(plain("tool"), &server).await;
        write(&tool.host().open("named").await.unwrap());
    });
    assert_eq!(len(&named), WRITES);
}

#[test]
fn a_drop_finishes_a_cancelled_shutdown() {
    let server = server();
    let tool = block_on(join(plain("tool"), &server));
    write(&tool);
    runtime(false).block_on(async {
        tokio::select! {
            biased;
            _ = tool.shutdown() => {}
            () = async {} => {}
        }
    });
    drop(tool);
    assert_eq!(len(&server), WRITES);
}

#[test]
fn a_drop_in_the_closure_of_a_peer_delivers_after_that_closure() {
    let server = server();
    let tool = block_on(join(plain("tool"), &server));
    let edit = server.update(|_| {
        write(&tool);
        drop(tool);
    });
    edit.unwrap();
    assert_eq!(len(&server), WRITES);
}

#[test]
fn a_drop_on_a_thread_of_the_node_delivers_in_the_background() {
    let server = server();
    let tool = block_on(join(plain("tool"), &server));
    let slot = Arc::new(Mutex::new(None));
    let shared = slot.clone();
    let mut watch = tool.watch_value(move |set| set.contains("end").then(|| *shared.lock().unwrap() = None));
    let mut guard = slot.lock().unwrap();
    write(&tool);
    add(guard.insert(tool), "end");
    drop(guard);
    while block_on(watch.as_mut().unwrap().next()).is_some() {}
    assert_eq!(len(&server), WRITES + 1);
}

/// The mutex blocks the only worker of the application.
#[test]
fn a_drop_under_a_mutex_needs_no_task_of_the_application() {
    let server = server();
    let runtime = runtime(true);
    let slot = Arc::new(Mutex::new(Some(runtime.block_on(join(plain("tool"), &server)))));
    let mut guard = slot.lock().unwrap();
    let (has_begun, begun) = mpsc::channel();
    let shared = slot.clone();
    runtime.spawn(async move { (has_begun.send(()), shared.lock().unwrap().is_some()) });
    begun.recv().unwrap();
    write(guard.as_ref().unwrap());
    *guard = None;
    assert_eq!(len(&server), WRITES);
}

#[test]
fn a_drop_in_a_task_lets_the_other_tasks_of_its_worker_run() {
    let server = server();
    let tool = block_on(join(patient("tool"), &server));
    let runtime = runtime(true);
    // The shutdown cannot end while the server is locked.
    let task = server.update(|_| {
        write(&tool);
        let (has_run, runs) = mpsc::channel();
        let task = runtime.spawn(async move {
            tokio::spawn(async move { has_run.send(()) });
            drop(tool);
        });
        runs.recv_timeout(LIMIT / 2).expect("another task runs");
        task
    });
    runtime.block_on(task.unwrap().value).unwrap();
    assert_eq!(len(&server), WRITES);
}

/// Returns a node whose shutdown has no short time limit, so that a needless wait fails the test.
fn patient(name: &str) -> Builder<Set> {
    let mut net = NetConfig::default();
    net.drain_timeout = LIMIT;
    plain(name).net(net)
}

#[test]
fn the_last_round_of_a_value_watch_does_not_block_the_drop() {
    let (server, folder) = (server(), tempfile::tempdir().unwrap());
    let store = || RedbStore::open(folder.path().join("tool"));
    let tool = block_on(join(plain("tool").store(store().unwrap()), &server));
    let mutex = Arc::new(Mutex::new(()));
    let shared = mutex.clone();
    let mut watch = tool.watch_value(move |set| shared.lock().map(|_| set.len()).ok()).unwrap();
    let token = add(&tool, "x");
    while block_on(watch.next()) != Some(Some(1)) {}
    block_on(tool.replicated(&token, 1, LIMIT)).unwrap();
    let _guard = mutex.lock().unwrap();
    drop(tool);
    store().expect("the store is closed");
}

#[test]
fn a_thread_whose_mutex_blocks_a_value_watch_delivers_when_it_ends() {
    let (server, folder) = (server(), tempfile::tempdir().unwrap());
    let store = || RedbStore::open(folder.path().join("tool"));
    let tool = block_on(join(patient("tool").store(store().unwrap()), &server));
    let mutex = Arc::new(Mutex::new(()));
    let is_blocked = Arc::new(AtomicBool::new(false));
    let (shared, flag) = (mutex.clone(), is_blocked.clone());
    let _watch = tool.watch_value(move |set| {
        if set.contains("end") {
            flag.store(true, Ordering::SeqCst);
            drop(shared.lock());
        }
    });
    let main = thread::spawn(move || {
        let _guard = mutex.lock().unwrap();
        write(&tool);
        add(&tool, "end");
        while !is_blocked.load(Ordering::SeqCst) {
            thread::sleep(Duration::from_millis(1));
        }
        let started_at = Instant::now();
        drop(tool);
        started_at.elapsed()
    });
    assert!(main.join().unwrap() < LIMIT);
    assert!(has(&server, "end"));
    store().expect("the store is closed");
}

/// The end of the program shows only as that of its runtime, or of its thread.
#[test]
fn the_store_and_a_peer_get_the_writes_of_a_handle_that_outlives_main() {
    let server = server();
    for (done, has_runtime) in [false, true].into_iter().enumerate() {
        let disk = FaultyStore::default();
        let tool = plain(&format!("tool-{done}")).store(disk.clone());
        let main = async {
            let tool = join(tool, &server).await;
            // The store would otherwise commit the first update at once.
            tool.durable(&add(&tool, "first"), LIMIT).await.unwrap();
            write(&tool);
            tool
        };
        let kept = if has_runtime {
            runtime(true).block_on(main)
        } else {
            thread::scope(|scope| scope.spawn(|| block_on(main)).join().unwrap())
        };
        let status = kept.status().unwrap().engine;
        assert_eq!((len(&server), status.durable), (1 + (done + 1) * WRITES, Some(status.updates)));
        add(&kept, "first");
    }
}
