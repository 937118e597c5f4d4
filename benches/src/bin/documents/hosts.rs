//! Benchmarks of hosts with many documents, either all evicted or all in use.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::Path;
use std::time::{Duration, Instant};

use crdt_benches::Failure;
use crdt_core::LwwMap;
use crdt_sync::certs::Ca;
use crdt_sync::store::RedbStore;
use crdt_sync::{Host, NetConfig, Node};
use tokio::time::sleep;

use crate::machine::{Scratch, cpu_seconds, resident_bytes};

type Board = LwwMap<u64, u64>;

const FREE_PORT: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0));
const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(120);

async fn open(host: &Host, number: u64) -> Result<Node<Board>, Failure> {
    Ok(host.open(&format!("boards/{number}")).await?)
}

/// Starts a host that evicts unused documents after a second.
async fn start(ca: &Ca, directory: &Path, name: &str) -> Result<Host, Failure> {
    let mut net = NetConfig::default();
    net.rest_after = SECOND;
    let host = Host::builder().listen(FREE_PORT).identity(ca.issue(name)?).net(net).keep_all();
    Ok(host.store(RedbStore::open(directory.join(name))?).start().await?)
}

/// Waits until these hosts have evicted all documents.
async fn wait_for_eviction(hosts: &[&Host], documents: u64) -> Result<(), Failure> {
    let started_at = Instant::now();
    while hosts.iter().any(|host| host.resting() as u64 != documents) {
        if started_at.elapsed() > TIMEOUT {
            return Err("the documents do not come to rest".into());
        }
        sleep(SECOND / 20).await;
    }
    Ok(())
}

/// Links two hosts. Returns their UDP payload in kB, from the handshake until both have evicted all documents.
async fn link(a: &Host, b: &Host, documents: u64) -> Result<f64, Failure> {
    b.add_peer(a.local_addr())?;
    sleep(SECOND).await;
    wait_for_eviction(&[a, b], documents).await?;
    let traffic = b.status().traffic;
    Ok((traffic.bytes_sent + traffic.bytes_received) as f64 / 1e3)
}

/// One host has many documents. A second one copies them, and rejoins after each of two restarts.
pub(crate) async fn resting(quick: bool) -> Result<(), Failure> {
    let documents = if quick { 10_000 } else { 100_000 };
    let ca = Ca::generate("boards")?;
    let scratch = Scratch::new()?;
    let a = start(&ca, scratch.path(), "a").await?;
    for number in 0..documents {
        open(&a, number).await?.update(|board| board.insert(0, number))?;
    }
    wait_for_eviction(&[&a], documents).await?;
    let b = start(&ca, scratch.path(), "b").await?;
    let started_at = Instant::now();
    link(&a, &b, documents).await?;
    let copied = started_at.elapsed().as_secs_f64();
    b.shutdown().await;

    let started_at = Instant::now();
    let b = start(&ca, scratch.path(), "b").await?;
    let started = started_at.elapsed().as_secs_f64();
    let equal = link(&a, &b, documents).await?;
    let before = cpu_seconds()?;
    sleep(10 * SECOND).await;
    let idle = (cpu_seconds()? - before) * 10.0;
    b.shutdown().await;

    for number in 0..100 {
        open(&a, number).await?.update(|board| board.insert(1, 1))?;
    }
    wait_for_eviction(&[&a], documents).await?;
    let b = start(&ca, scratch.path(), "b").await?;
    let changed = link(&a, &b, documents).await?;
    a.shutdown().await;
    for number in 0..documents {
        let shown =
            open(&b, number).await?.read(|board| (board.get(&0).copied(), board.get(&1).is_some()))?;
        if shown != (Some(number), number < 100) {
            return Err(format!("document {number} has lost a value").into());
        }
    }
    println!("a new host has all {documents} documents: {copied:.1} s");
    println!("start of a host: {started:.2} s");
    println!("processor of two idle hosts: {idle:.1} %");
    println!("a new link with its TLS handshake: {equal:.0} kB");
    println!("more for 100 changed documents: {:.0} kB", changed - equal);
    Ok(())
}

/// Three hosts have all documents open, and each document gets one write a second.
pub(crate) async fn busy(quick: bool) -> Result<(), Failure> {
    const ROUNDS: u32 = 20;
    let documents = if quick { 1_000 } else { 10_000 };
    let ca = Ca::generate("boards")?;
    let before = resident_bytes()?;
    let mut hosts = Vec::<Host>::new();
    let mut boards = Vec::new();
    for name in ["a", "b", "c"] {
        let host = Host::builder()
            .listen(FREE_PORT)
            .identity(ca.issue(name)?)
            .peers(hosts.iter().map(Host::local_addr))
            .start()
            .await?;
        let mut opened = Vec::new();
        for number in 0..documents {
            opened.push(open(&host, number).await?);
        }
        boards.push(opened);
        hosts.push(host);
    }
    sleep(2 * SECOND).await;
    let started_at = Instant::now();
    let cpu_before = cpu_seconds()?;
    for round in 0..ROUNDS {
        sleep((round * SECOND).saturating_sub(started_at.elapsed())).await;
        for number in 0..documents {
            boards[number as usize % 3][number as usize]
                .update(|board| board.insert(round.into(), number))?;
        }
    }
    for (number, board) in boards.iter().flat_map(|opened| (0..).zip(opened)) {
        board.wait_for(&boards[number as usize % 3][number as usize].token()?, TIMEOUT).await?;
        if !board.read(|board| (0..ROUNDS.into()).all(|key: u64| board.get(&key) == Some(&number)))? {
            return Err(format!("document {number} has lost a value").into());
        }
    }
    let writes = documents as f64 * f64::from(ROUNDS);
    let rate = writes / started_at.elapsed().max(ROUNDS * SECOND).as_secs_f64();
    let each = resident_bytes()?.saturating_sub(before) as f64 / 3e3 / documents as f64;
    let micros = (cpu_seconds()? - cpu_before) / writes * 1e6;
    println!("writes to {documents} documents: {rate:.0}/s");
    println!("processor time of three hosts for one write: {micros:.0} µs");
    println!("resident memory of an open document with 20 keys: {each:.1} kB");
    Ok(())
}
