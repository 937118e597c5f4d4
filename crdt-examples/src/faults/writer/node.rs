//! One node of a test. It writes continuously, and reports each write and each acknowledgement.

use std::io::{BufRead, stdin, stdout};
use std::process::exit;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use crdt_core::{Crdt, LwwRegister, OrSet};
use crdt_sync::store::RedbStore;
use crdt_sync::{Config, Identity, NetConfig, Node, Token, WaitError};
use tokio::runtime;
use tokio::sync::{mpsc, watch};

use super::messages::{Order, Place, Said, Start, Update, View};
use crate::process::write_message;

/// The replicated document.
#[derive(Crdt)]
struct Notes {
    elements: OrSet<u64>,
    /// Makes updates longer. It has no other meaning.
    ballast: LwwRegister<String>,
}

/// The time limit of one wait. Waits are repeated.
const WAIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs a node until its input ends. Then the process exits, so no node outlives the test.
///
/// # Errors
/// If the node does not start, or fails later.
#[inline] // Only the programs that call it compile a node of `Notes`. The demo does not.
pub fn serve() -> Result<(), String> {
    let (sender, orders) = mpsc::channel(1);
    thread::spawn(move || {
        for line in stdin().lock().lines().map_while(Result::ok) {
            let Ok(order) = serde_json::from_str::<Order>(&line) else { exit(1) };
            if sender.blocking_send(order).is_err() {
                return;
            }
        }
        exit(0)
    });
    let runtime =
        runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().map_err(error_text)?;
    runtime.block_on(run_commands(orders))
}

async fn run_commands(mut orders: mpsc::Receiver<Order>) -> Result<(), String> {
    let Some(Order::Start(start)) = orders.recv().await else { return Err("no order to start".to_owned()) };
    let node = start_node(&start).await?;
    send(&Said::Started(node.local_addr()))?;
    let stopped = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn(write(node.clone(), start.first, start.place, Arc::clone(&stopped)));
    let mut writer = Some(writer);
    while let Some(order) = orders.recv().await {
        match order {
            Order::Start(_) => return Err("started already".to_owned()),
            Order::Await(token) => {
                retry_wait(|| node.wait_for(&token, WAIT_TIMEOUT)).await?;
                retry_wait(|| node.durable(&token, WAIT_TIMEOUT)).await?;
                send(&Said::Reached)?;
            }
            Order::Stop => {
                stopped.store(true, Ordering::Relaxed);
                if let Some(writer) = writer.take() {
                    writer.await.map_err(error_text)??;
                }
                send(&Said::Stopped)?;
            }
            Order::Show => send(&view(&node)?)?,
        }
    }
    Ok(())
}

async fn start_node(start: &Start) -> Result<Node<Notes>, String> {
    let identity = Identity::from_pem(&start.ca, &start.cert, &start.key).map_err(error_text)?;
    let place = &start.place;
    let store = RedbStore::options().journal(place.has_journal).open(&place.data).map_err(error_text)?;
    let mut config = Config::new(identity.cluster());
    // With such small limits, kills interrupt snapshots, and rejoining nodes need state transfers.
    config.max_update_bytes = 4_096;
    config.log_bytes = 16_384;
    config.store_log_bytes = 32_768;
    let mut net = NetConfig::default();
    net.dial_backoff_min = Duration::from_millis(20);
    net.dial_backoff_max = Duration::from_millis(100);
    net.idle_timeout = Duration::from_secs(2);
    net.keep_alive = Duration::from_millis(500);
    // Compression would shrink the padding, which must produce large packets.
    net.compression = place.ballast == 0;
    let node = Node::builder().listen(place.listen).identity(identity).peers(&place.peers);
    node.config(config).net(net).store(store).start().await.map_err(error_text)
}

/// Writes until `stopped` is set, then waits until all updates are acknowledged.
async fn write(node: Node<Notes>, first: u64, place: Place, stopped: Arc<AtomicBool>) -> Result<(), String> {
    let (sender, written) = watch::channel((0, node.token().map_err(error_text)?));
    let durable = tokio::spawn(report(node.clone(), written.clone(), 0));
    let replicated = tokio::spawn(report(node.clone(), written, 2));
    for count in 1.. {
        if stopped.load(Ordering::Relaxed) {
            break;
        }
        let added = first + count;
        // Every third write also removes an older element of this incarnation.
        let removed = if count > 30 && count % 3 == 0 { Some(added - 30) } else { None };
        if let Some(removed) = removed {
            // This report comes first, because a kill can come between a write and its report.
            send(&Said::Removes(removed))?;
        }
        let edit = node.update(|notes| {
            if place.ballast > 0 {
                notes.ballast.set("x".repeat(place.ballast));
            }
            notes.elements.insert(added);
            removed.is_none_or(|gone| notes.elements.remove(&gone))
        });
        let written = edit.map_err(error_text)?;
        let number = written.update.ok_or("a write without a number")?;
        let removed = if written.value { removed } else { None };
        let replica = format!("{:032x}", number.replica.as_u128());
        let seq = number.seq;
        send(&Said::Wrote(Update { replica, seq, added, removed }))?;
        // An error means that both reporters have failed. They return the reason.
        let _ = sender.send((count, written.token));
        tokio::time::sleep(place.pause).await;
    }
    drop(sender);
    durable.await.map_err(error_text)??;
    replicated.await.map_err(error_text)?
}

/// Reports the number of updates in the node's own store, or in the stores of `copies` other nodes.
async fn report(
    node: Node<Notes>,
    mut written: watch::Receiver<(u64, Token)>,
    copies: usize,
) -> Result<(), String> {
    while written.changed().await.is_ok() {
        let (count, token) = written.borrow_and_update().clone();
        if copies == 0 {
            retry_wait(|| node.durable(&token, WAIT_TIMEOUT)).await?;
            send(&Said::Durable(count))?;
        } else {
            retry_wait(|| node.replicated(&token, copies, WAIT_TIMEOUT)).await?;
            send(&Said::Replicated(count))?;
        }
    }
    Ok(())
}

/// Repeats a wait until it succeeds, because other nodes can be down.
async fn retry_wait<F: Future<Output = Result<(), WaitError>>>(wait: impl Fn() -> F) -> Result<(), String> {
    loop {
        match wait().await {
            Err(
                WaitError::Timeout { .. } | WaitError::NotDurable { .. } | WaitError::NotReplicated { .. },
            ) => {}
            other => return other.map_err(error_text),
        }
    }
}

#[inline] // As for `serve`.
fn view(node: &Node<Notes>) -> Result<Said, String> {
    let fingerprint = node.fingerprint().map_err(error_text)?;
    let elements = node.read(|notes| notes.elements.iter().copied().collect()).map_err(error_text)?;
    let connections = node.status().map_err(error_text)?.connections;
    Ok(Said::View(View { fingerprint, elements, links: connections.open, made: connections.made }))
}

fn send(message: &Said) -> Result<(), String> {
    write_message(&mut stdout().lock(), message).map_err(error_text)
}

fn error_text(error: impl ToString) -> String {
    error.to_string()
}
