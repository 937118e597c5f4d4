//! One host of the test. It writes until it receives a stop command, and reports every durable write.

use std::io::{BufRead, stdin, stdout};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::exit;
use std::thread;
use std::time::{Duration, Instant};

use crdt_core::{BoundedCounter, Crdt, OrSet};
use crdt_examples::process::write_message;
use crdt_sync::store::RedbStore;
use crdt_sync::{Host, Identity, Node, WaitError};
use serde::{Deserialize, Serialize};
use tokio::runtime;
use tokio::sync::mpsc::{Receiver, channel};

/// Seats in each document.
pub(crate) const SEATS: u64 = 6;
/// How many documents a host writes at once.
const BATCH: u64 = 50;
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Crdt)]
struct Show {
    notes: OrSet<u64>,
    seats: BoundedCounter,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Order {
    Start(Start),
    /// Create all documents.
    Fill,
    /// Write and sell continuously.
    Work,
    Stop,
    /// Report all documents.
    Show,
    /// Sell the remaining seats of these documents.
    SellOut(Vec<u64>),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Start {
    pub(crate) ca: String,
    pub(crate) cert: String,
    pub(crate) key: String,
    pub(crate) data: PathBuf,
    pub(crate) listen: SocketAddr,
    pub(crate) peers: Vec<SocketAddr>,
    pub(crate) documents: u64,
    /// The first note of this incarnation. No other incarnation writes the same notes.
    pub(crate) first: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Report {
    /// The host is up, with this memory in kB.
    Ready {
        after: Duration,
        memory: u64,
        evicted: usize,
    },
    /// Durable writes: the notes, each with its document, and the documents in which a seat was sold.
    Wrote {
        notes: Vec<(u64, u64)>,
        sold: Vec<u64>,
    },
    /// The notes and the free seats of one document.
    Document {
        number: u64,
        notes: Vec<u64>,
        seats: u64,
    },
    Done {
        memory: u64,
    },
}

pub(crate) fn serve() -> Result<(), String> {
    let (sender, orders) = channel(1);
    thread::spawn(move || {
        for line in stdin().lock().lines().map_while(Result::ok) {
            let Ok(order) = serde_json::from_str::<Order>(&line) else { exit(1) };
            if sender.blocking_send(order).is_err() {
                return;
            }
        }
        exit(0)
    });
    let runtime = runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.map_err(error_text)?.block_on(run_commands(orders))
}

async fn run_commands(mut orders: Receiver<Order>) -> Result<(), String> {
    let Some(Order::Start(start)) = orders.recv().await else { return Err("no order to start".to_owned()) };
    let started_at = Instant::now();
    let identity = Identity::from_pem(&start.ca, &start.cert, &start.key).map_err(error_text)?;
    let store = RedbStore::open(&start.data).map_err(error_text)?;
    let host = Host::builder()
        .listen(start.listen)
        .identity(identity)
        .peers(&start.peers)
        .keep_all()
        .store(store)
        .start()
        .await
        .map_err(error_text)?;
    report(&Report::Ready { after: started_at.elapsed(), memory: memory(), evicted: host.resting() })?;
    let mut next = start.first;
    while let Some(mut order) = orders.recv().await {
        if matches!(order, Order::Work) {
            while orders.is_empty() {
                next = write_batch(&host, start.documents, next).await?;
            }
            order = orders.recv().await.unwrap_or(Order::Stop);
        }
        match order {
            Order::Fill => fill(&host, start.documents).await?,
            Order::Show => show(&host, start.documents).await?,
            Order::SellOut(documents) => sell_out(&host, &documents).await?,
            Order::Start(_) | Order::Work | Order::Stop => {}
        }
        report(&Report::Done { memory: memory() })?;
    }
    Ok(())
}

async fn open(host: &Host, number: u64) -> Result<Node<Show>, String> {
    host.open(&format!("shows/{number}")).await.map_err(error_text)
}

async fn fill(host: &Host, documents: u64) -> Result<(), String> {
    let mut last = None;
    for number in 0..documents {
        let show = open(host, number).await?;
        show.update(|show| show.seats.add(SEATS)).map_err(error_text)?;
        last = Some(show);
    }
    match last {
        Some(last) => wait_durable(&last).await,
        None => Ok(()),
    }
}

/// Waits until the document's updates are durable.
async fn wait_durable(show: &Node<Show>) -> Result<(), String> {
    let token = show.token().map_err(error_text)?;
    loop {
        match show.durable(&token, TIMEOUT).await {
            Err(WaitError::NotDurable { .. }) => {}
            other => return other.map_err(error_text),
        }
    }
}

/// Writes to some documents, and sells a seat in each. Returns the next note.
async fn write_batch(host: &Host, documents: u64, first: u64) -> Result<u64, String> {
    let mut shows = Vec::new();
    let mut notes = Vec::new();
    let mut sold = Vec::new();
    for note in first..first + BATCH {
        // Each incarnation visits the documents in a different order.
        let number = note.wrapping_mul(0x9e37_79b9_7f4a_7c15) % documents;
        let show = open(host, number).await?;
        show.update(|show| show.notes.insert(note)).map_err(error_text)?;
        notes.push((number, note));
        if note % 4 == 0 && show.try_update(|show| show.seats.sub(1)).is_ok() {
            sold.push(number);
        }
        shows.push(show);
    }
    for show in &shows {
        wait_durable(show).await?;
    }
    report(&Report::Wrote { notes, sold })?;
    Ok(first + BATCH)
}

async fn show(host: &Host, documents: u64) -> Result<(), String> {
    for number in 0..documents {
        let show = open(host, number).await?;
        let (mut notes, seats) = show
            .read(|show| (show.notes.iter().copied().collect::<Vec<_>>(), show.seats.value() as u64))
            .map_err(error_text)?;
        notes.sort_unstable();
        report(&Report::Document { number, notes, seats })?;
    }
    Ok(())
}

/// Sells seats until no sale has succeeded for five seconds. Other hosts sell from the same documents.
async fn sell_out(host: &Host, documents: &[u64]) -> Result<(), String> {
    let mut shows = Vec::new();
    for number in documents {
        shows.push((*number, open(host, *number).await?));
    }
    let mut last = Instant::now();
    while last.elapsed() < Duration::from_secs(5) {
        let mut sold = Vec::new();
        for (number, show) in &shows {
            if show.try_update(|show| show.seats.sub(1)).is_ok() {
                sold.push(*number);
            }
        }
        if !sold.is_empty() {
            last = Instant::now();
            report(&Report::Wrote { notes: Vec::new(), sold })?;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

/// Returns the memory of this process in kB, on Linux.
fn memory() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap_or_default();
    line.trim().trim_end_matches(" kB").parse().unwrap_or_default()
}

fn report(report: &Report) -> Result<(), String> {
    write_message(&mut stdout().lock(), report).map_err(error_text)
}

fn error_text(error: impl ToString) -> String {
    error.to_string()
}
