//! Measures the CPU time of a request for an evicted document, on three hosts together and on a single one.
//!
//! - One host, and then a cluster of three, stores 50,000 counters, or 1,000 with `--quick`. All documents are then
//!   evicted.
//! - A client reads a tenth of the counters once each on the first host, and later increments another tenth, at 500
//!   requests per second.
//! - Each result is the total CPU time of all hosts per request, until the documents are evicted again.
//! - At the end, every host must have every increment.

use std::io::{Error, Result};
use std::path::Path;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until};

use crate::client::Client;
use crate::server::Server;

const CLIENTS: usize = 10;
/// The pause between two requests of a client. Together, the clients send 500 in a second.
const PAUSE: Duration = Duration::from_millis(20);
/// The time in which all hosts must have all documents, and have moved them out of memory.
const REST: Duration = Duration::from_secs(600);

/// Seconds of processor time for one request, summed over all hosts.
pub(crate) struct Costs {
    pub(crate) read: f64,
    pub(crate) addition: f64,
}

#[derive(Clone, Copy)]
enum Request {
    Read,
    Addition,
}

/// Starts `count` hosts with this many counters. A tenth of them gets one read, and another tenth one addition.
pub(crate) async fn measure(program: &Path, folder: &Path, count: usize, documents: usize) -> Result<Costs> {
    let hosts = Server::cluster(program, folder, count).await?;
    let mut writer = hosts[0].connect().await?;
    for keys in Vec::from_iter(0..documents).chunks(100) {
        writer.add(keys).await?;
    }
    wait_for_rest(&hosts, documents).await?;
    let tenth = |first: usize| Vec::from_iter((first..documents).step_by(10));
    let read = cost(&hosts, documents, Request::Read, &tenth(0)).await?;
    let addition = cost(&hosts, documents, Request::Addition, &tenth(1)).await?;
    for host in &hosts {
        let mut reader = host.connect().await?;
        for key in tenth(1) {
            check(&mut reader, key, 2).await?;
        }
    }
    Ok(Costs { read, addition })
}

/// Sends one request for each key to the first host. The time counts until the documents rest again on all hosts.
async fn cost(hosts: &[Server], documents: usize, request: Request, keys: &[usize]) -> Result<f64> {
    let before = processor_time(hosts)?;
    let mut clients = JoinSet::new();
    for part in keys.chunks(keys.len().div_ceil(CLIENTS)) {
        clients.spawn(send(hosts[0].connect().await?, request, part.to_vec()));
    }
    while let Some(done) = clients.join_next().await {
        done??;
    }
    wait_for_rest(hosts, documents).await?;
    Ok((processor_time(hosts)? - before) / keys.len() as f64)
}

/// Returns the processor time of all hosts together, in seconds.
fn processor_time(hosts: &[Server]) -> Result<f64> {
    hosts.iter().map(Server::processor_time).sum()
}

async fn send(mut client: Client, request: Request, keys: Vec<usize>) -> Result<()> {
    let mut due = tokio::time::Instant::now();
    for key in keys {
        match request {
            Request::Read => check(&mut client, key, 1).await?,
            Request::Addition => client.add(&[key]).await?,
        }
        due += PAUSE;
        sleep_until(due).await;
    }
    Ok(())
}

async fn check(client: &mut Client, key: usize, expected: u64) -> Result<()> {
    match client.read(key).await? {
        found if found == expected => Ok(()),
        found => Err(Error::other(format!("counter {key} is {found} instead of {expected}"))),
    }
}

async fn wait_for_rest(hosts: &[Server], documents: usize) -> Result<()> {
    let begun = Instant::now();
    for host in hosts {
        loop {
            let mut client = host.connect().await?;
            let stored = client.metric("crdt_sync_documents").await?;
            if stored == documents as u64 && client.metric("crdt_sync_documents_loaded").await? == 0 {
                break;
            }
            if begun.elapsed() > REST {
                return Err(Error::other("the documents of a host do not come to rest"));
            }
            // Each look costs the host time too.
            sleep(Duration::from_secs(5)).await;
        }
    }
    Ok(())
}
