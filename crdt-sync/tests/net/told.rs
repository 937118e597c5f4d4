//! The log messages of a node.

use std::fmt::{Debug, Write};
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crdt_core::clock::Clock;
use crdt_core::{Doc, LwwMap, Replica, ReplicaId};
use crdt_sync::certs::Ca;
use crdt_sync::proto::Config;
use crdt_sync::store::{DiskFault, FaultyStore};
use crdt_sync::{Builder, Identity, Node};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::net::proxy::{Conditions, IDEAL, Proxy};
use crate::net::support::{LIMIT, Set, add, fast_net, has, loopback, pace, peers, short_idle_net, until};

/// Log lines with the fields of their spans.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Lines>>);

#[derive(Default)]
struct Lines {
    events: Vec<String>,
    spans: Vec<String>,
    entered: Vec<usize>,
}

struct Fields<'a>(&'a mut String);

impl Visit for Fields<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let name = if field.name() == "message" { String::new() } else { format!("{}=", field.name()) };
        write!(self.0, " {name}{value:?}").expect("a string takes everything");
    }
}

impl Log {
    fn lines(&self) -> MutexGuard<'_, Lines> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until at least `times` lines contain all of these words.
    async fn wait_for(&self, times: usize, words: &[&str]) {
        until(&format!("{words:?}"), || self.count(words) >= times).await;
    }

    /// Returns the number of lines that contain all of these words.
    fn count(&self, words: &[&str]) -> usize {
        let has_all = |line: &&String| words.iter().all(|word| line.contains(word));
        self.lines().events.iter().filter(has_all).count()
    }
}

impl Subscriber for Log {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("crdt_sync") && *metadata.level() <= Level::INFO
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        let mut fields = String::new();
        span.record(&mut Fields(&mut fields));
        let mut lines = self.lines();
        lines.spans.push(fields);
        Id::from_u64(lines.spans.len() as u64)
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = event.metadata().level().to_string();
        event.record(&mut Fields(&mut line));
        // The harness shows these lines if the test fails.
        println!("{line}");
        let mut lines = self.lines();
        let spans: Vec<String> = lines.entered.iter().map(|span| lines.spans[*span].clone()).collect();
        lines.events.push(line + &spans.concat());
    }

    fn enter(&self, span: &Id) {
        self.lines().entered.push(span.into_u64() as usize - 1);
    }

    fn exit(&self, span: &Id) {
        let mut lines = self.lines();
        let last = lines.entered.iter().rposition(|entered| *entered as u64 + 1 == span.into_u64());
        last.map(|at| lines.entered.remove(at));
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
}

/// Configures a node with a very short update log, so that a new peer needs a state transfer.
fn builder(identity: Identity, seeds: &[SocketAddr]) -> Builder<Set> {
    let mut config = Config::new(identity.cluster());
    (config.max_update_bytes, config.log_bytes) = (1_024, 1_500);
    Node::builder().listen(loopback()).identity(identity).peers(seeds).net(fast_net()).config(config)
}

/// Runs on one thread, because the subscriber is set for one thread.
#[tokio::test(start_paused = true)]
async fn the_log_has_the_documented_events() {
    pace();
    let log = Log::default();
    let _listening = tracing::subscriber::set_default(log.clone());
    // With a single subscriber, events that first occur on a thread without one would stay disabled
    // everywhere.
    let _other = tracing::Dispatch::new(log.clone());
    let (ca, other, disk) =
        (Ca::generate("test").unwrap(), Ca::generate("test").unwrap(), FaultyStore::default());
    let a = builder(ca.issue("a").unwrap(), &[]).store(disk.clone()).start().await.unwrap();
    assert_eq!(log.count(&["INFO started", "node=a", &a.local_addr().to_string()]), 1);
    disk.fail(Some(DiskFault::Full));
    for element in 0..100 {
        add(&a, &element.to_string());
    }
    log.wait_for(1, &["ERROR store failing, writes are not durable", "no space left", "node=a"]).await;
    disk.fail(None);
    log.wait_for(1, &["INFO the store works again", "node=a"]).await;

    let b = builder(ca.issue("b").unwrap(), &[a.local_addr()]).start().await.unwrap();
    until("b has everything", || has(&b, "0") && peers(&a) == 1).await;
    assert_eq!(log.count(&["INFO peer up", "peer=b", "node=a"]), 1);
    for (name, side) in [("a", "Donor"), ("b", "Receiver")] {
        let node = format!("node={name}");
        assert_eq!(log.count(&["INFO state transfer started", side, &node]), 1);
        log.wait_for(1, &["INFO state transfer finished", side, "Complete", &node]).await;
    }
    a.freeze().unwrap();
    a.thaw().await.unwrap();
    assert_eq!((log.count(&["INFO frozen", "node=a"]), log.count(&["INFO thawed", "node=a"])), (1, 1));
    a.revoke("b");
    log.wait_for(1, &["WARN refused", "peer=b", "node=a", "Revoked"]).await;
    log.wait_for(1, &["WARN refused", "peer=a", "node=b"]).await;
    log.wait_for(1, &["INFO peer down", "peer=b", "node=a"]).await;

    let started_at = tokio::time::Instant::now();
    let before = a.status().unwrap().connections.incoming_failed;
    let stranger = builder(other.issue("x").unwrap(), &[a.local_addr()]).start().await.unwrap();
    let failed_handshakes = || a.status().unwrap().connections.incoming_failed - before;
    until("the stranger came often", || failed_handshakes() >= 6).await;
    let (told, seconds) =
        (log.count(&["WARN incoming handshake failed", "node=a"]), started_at.elapsed().as_secs() as usize);
    assert!(told >= 1 && told <= 2 + seconds, "{told} lines in {seconds} s");
    assert_eq!(log.count(&["WARN peer unreachable, retrying", "node=x"]), 1, "it is the same each time");
    stranger.shutdown().await;
    assert_eq!(log.count(&["INFO stopped", "node=x"]), 1);
    assert_eq!(log.count(&["peer up", "node=x"]), 0);
}

/// The subscriber is thread-local, and the nodes run on other threads.
#[tokio::test]
async fn a_drop_without_a_reachable_peer_logs_the_number_of_undelivered_writes() {
    let log = Log::default();
    let _listening = tracing::subscriber::set_default(log.clone());
    let _other = tracing::Dispatch::new(log.clone());
    let ca = Ca::generate("test").unwrap();
    let a = builder(ca.issue("a").unwrap(), &[]).start().await.unwrap();
    for (name, is_cut_off) in [("b", false), ("c", true)] {
        let node = builder(ca.issue(name).unwrap(), &[a.local_addr()]).start().await.unwrap();
        until("they are linked", || peers(&node) == 1).await;
        if is_cut_off {
            node.cut(None);
            until("the link ends", || peers(&node) == 0).await;
        }
        for element in ["x", "y", "z"] {
            add(&node, element);
        }
    }
    assert_eq!(log.count(&["undelivered writes"]), 1);
    assert_eq!(log.count(&["WARN node dropped with undelivered writes", "node=c", "writes=3 "]), 1);
    assert_eq!(log.count(&["INFO stopped"]), 2);
}

#[tokio::test(start_paused = true)]
async fn a_node_logs_an_error_if_another_process_has_written_under_its_id() {
    pace();
    let log = Log::default();
    let _listening = tracing::subscriber::set_default(log.clone());
    let _other = tracing::Dispatch::new(log.clone());
    let ca = Ca::generate("test").unwrap();
    let a = builder(ca.issue("a").unwrap(), &[]).start().await.unwrap();
    let b = builder(ca.issue("b").unwrap(), &[a.local_addr()]).start().await.unwrap();
    add(&a, "own");
    let mut twin = Replica::new(a.status().unwrap().engine.replica.unwrap());
    b.import(Doc::<Set>::new().update(&mut twin, |set| set.extend(["x".to_owned(), "y".to_owned()])))
        .unwrap();
    log.wait_for(1, &["ERROR replica id reused, replicas may have diverged", "node=a"]).await;
    add(&a, "later");
    until("the write under a new id", || has(&b, "later")).await;
    assert_eq!(log.count(&["ERROR"]), 1);
}

#[tokio::test(start_paused = true)]
async fn a_wrong_clock_and_a_rejected_peer_warn_once_however_often_they_recur() {
    struct FarFuture;

    impl Clock for FarFuture {
        fn now_millis(&mut self) -> u64 {
            4_000_000_000_000
        }
    }

    pace();
    let log = Log::default();
    let _listening = tracing::subscriber::set_default(log.clone());
    let _other = tracing::Dispatch::new(log.clone());
    let ca = Ca::generate("test").unwrap();
    let node = |name| Node::<LwwMap<u8, u8>>::builder().listen(loopback()).identity(ca.issue(name).unwrap());
    let a = node("a").start().await.unwrap();
    let b = node("b").peers([a.local_addr()]).start().await.unwrap();
    let mut ahead = Replica::with_clock(ReplicaId::random(), FarFuture);
    let mut doc = Doc::<LwwMap<u8, u8>>::new();
    for key in 0..20 {
        a.import(doc.update(&mut ahead, |map| map.insert(key, key))).unwrap();
        b.wait_for(&a.token().unwrap(), LIMIT).await.unwrap();
    }
    assert_eq!(b.status().unwrap().engine.counters.drifts, 20);
    assert_eq!(log.count(&["WARN timestamp ahead", "node=b"]), 1);
    assert_eq!(log.count(&["WARN timestamp ahead", "node=b", "count=1"]), 1);

    let c = node("c").peer(a.local_addr(), "not-a").net(fast_net()).start().await.unwrap();
    until("many rejections", || c.status().unwrap().connections.refused >= 6).await;
    assert_eq!(log.count(&["WARN refused", "node=c"]), 1);
}

#[tokio::test(start_paused = true)]
async fn an_outage_warns_but_a_restart_does_not_and_peer_down_tells_them_apart() {
    pace();
    let log = Log::default();
    let _listening = tracing::subscriber::set_default(log.clone());
    let _other = tracing::Dispatch::new(log.clone());
    let ca = Ca::generate("test").unwrap();
    let mut net = short_idle_net();
    net.handshake_timeout = Duration::from_secs(1);
    let a = builder(ca.issue("a").unwrap(), &[]).start().await.unwrap();
    let proxy = Proxy::start(a.local_addr(), 1).await;
    let b = builder(ca.issue("b").unwrap(), &[proxy.address]).net(net).start().await.unwrap();
    until("the link", || b.status().unwrap().is_here("a")).await;
    a.shutdown().await;
    until("two failed dials", || b.status().unwrap().connections.dials_failed >= 2).await;
    let a = builder(ca.issue("a").unwrap(), &[]).start().await.unwrap();
    proxy.redirect(a.local_addr());
    until("the next link", || b.status().unwrap().is_here("a")).await;
    assert_eq!(log.count(&["INFO peer down", "peer=a", "node=b", r#"cause="shutdown""#]), 1);
    assert_eq!(log.count(&["WARN", "node=b"]), 0);

    proxy.set_conditions(Conditions { drop_upstream: true, drop_downstream: true, ..IDEAL });
    log.wait_for(1, &["INFO peer down", "peer=a", "node=b", r#"cause="lost""#]).await;
    log.wait_for(1, &["WARN peer unreachable, retrying", "node=b", "count=1"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_dial_warns_with_its_address_unless_the_peer_was_removed() {
    pace();
    let log = Log::default();
    let _listening = tracing::subscriber::set_default(log.clone());
    let _other = tracing::Dispatch::new(log.clone());
    let silent = [(); 2].map(|()| UdpSocket::bind(loopback()).unwrap());
    let [kept, removed] = silent.each_ref().map(|socket| socket.local_addr().unwrap());
    let mut net = fast_net();
    net.handshake_timeout = Duration::from_secs(1);
    let identity = Ca::generate("test").unwrap().issue("a").unwrap();
    let a = builder(identity, &[kept, removed]).net(net).start().await.unwrap();
    silent[1].set_nonblocking(true).unwrap();
    until("the dial has begun", || silent[1].recv(&mut [0; 2_000]).is_ok()).await;
    assert!(a.remove_peer(removed));

    log.wait_for(1, &["WARN peer unreachable, retrying", &format!("peer={kept}")]).await;
    until("further dials have failed", || a.status().unwrap().connections.dials_failed >= 3).await;
    assert_eq!(log.count(&["WARN", &format!("peer={removed}")]), 0);
}

/// Returns the messages of all calls of a `tracing` macro: the last quoted text of each call.
fn messages(code: &str, name: &str) -> Vec<String> {
    let call = format!("tracing::{name}!(");
    let calls = code.split(&call).skip(1);
    let message = |rest: &str| {
        let parts: Vec<&str> = rest.split('"').collect();
        let mut depth = 0;
        for window in parts.windows(3).step_by(2) {
            let (before, text, after) = (window[0], window[1], window[2]);
            depth = (depth + before.matches('(').count()).checked_sub(before.matches(')').count())?;
            if depth == 0 && after.trim_start().starts_with(')') {
                return Some(text.to_owned());
            }
        }
        None
    };
    calls.filter_map(message).collect()
}

/// Returns the messages that the code in a folder of the repository logs at these levels.
fn messages_below(folder: &str, levels: &[&str]) -> Vec<String> {
    let mut found = Vec::new();
    let mut paths = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(folder)];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let code = std::fs::read_to_string(path).unwrap();
            found.extend(levels.iter().flat_map(|name| messages(&code, name)));
        }
    }
    found
}

fn troubleshooting() -> String {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/troubleshooting.md");
    std::fs::read_to_string(page).unwrap()
}

#[test]
fn every_log_message_is_documented() {
    let documentation = troubleshooting();
    let found = messages_below("crdt-sync/src/net", &["error", "warn", "info"]);
    for message in &found {
        assert!(documentation.contains(&format!("`{message}`")), "{message}");
    }
    assert!(found.len() > 15, "{}", found.len());
}

/// The page may shorten a long message after a word, as in `no tokens: …`.
#[test]
fn every_warning_and_error_of_the_host_is_documented() {
    let documentation = troubleshooting();
    let is_listed = |message: &String| {
        let mut shortened = message.match_indices(' ').map(|(at, _)| format!("`{} …`", &message[..at]));
        documentation.contains(&format!("`{message}`")) || shortened.any(|text| documentation.contains(&text))
    };
    let found = messages_below("crdt-host/src", &["error", "warn"]);
    let missing: Vec<_> = found.iter().filter(|message| !is_listed(message)).collect();
    assert!(missing.is_empty(), "{missing:#?}");
    assert!(found.len() > 30, "{}", found.len());
}
