//! The scenes in memory. Each scene ends with a comparison of all nodes with a plain map.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::time::{sleep, timeout};

use crate::engine::Engine;
use crate::job::Measured;
use crate::usage::{cpu_time, memory};
use crate::workload::{self, Content, Pair};

/// The most pairs in one transaction while a node gets its initial content.
const FILL: usize = 1_000;
/// Bytes count for this long after the last node has the data, to include acknowledgements and late copies.
const SETTLE: Duration = Duration::from_millis(300);
/// The pause between two writes whose latency is measured.
const PAUSE: Duration = Duration::from_millis(1);

pub(crate) async fn writes<E: Engine>(
    pairs: &[Pair],
    together: usize,
    held: bool,
    limit: Duration,
) -> Measured {
    let nodes = trio::<E>().await?;
    let writer = &nodes[0];
    let bytes = bytes_sent(&nodes)?;
    let resident = memory("VmRSS:")?;
    writer.hold(held);
    let cpu = cpu_time()?;
    let begun = Instant::now();
    let mut count = 0;
    let mut earlier = (count, writer.mark()?);
    for transaction in pairs.chunks(together) {
        writer.write(transaction).await?;
        count += transaction.len();
        if count - earlier.0 >= E::LEAD / 2 {
            reach(&nodes[1..], &earlier.1).await?;
            earlier = (count, writer.mark()?);
        }
        if begun.elapsed() > limit {
            break;
        }
    }
    writer.hold(false);
    reach(&nodes[1..], &writer.mark()?).await?;
    let seconds = begun.elapsed().as_secs_f64();
    let cpu = cpu_time()? - cpu;
    sleep(SETTLE).await;
    let bytes = bytes_sent(&nodes)? - bytes;
    let growth = memory("VmHWM:")? - resident;
    check(&nodes, [&greeting(), &pairs[..count]]).await?;
    let keys = count as f64;
    Ok(vec![
        ("keys", keys),
        ("rate", keys / seconds),
        ("bytes", bytes / keys),
        ("cpu", cpu.as_secs_f64() * 1e6 / keys),
        ("memory", growth / keys / nodes.len() as f64),
    ])
}

pub(crate) async fn latency<E: Engine>(pairs: &[Pair], limit: Duration) -> Measured {
    let nodes = trio::<E>().await?;
    let end = Instant::now() + limit;
    let mut times = Vec::new();
    for pair in pairs.chunks(1) {
        sleep(PAUSE).await;
        let begun = Instant::now();
        nodes[0].write(pair).await?;
        reach(&nodes[1..], &nodes[0].mark()?).await?;
        times.push(begun.elapsed());
        if begun > end {
            break;
        }
    }
    check(&nodes, [&greeting(), &pairs[..times.len()]]).await?;
    times.sort();
    let percentile = |percent: usize| times[(times.len() * percent).div_ceil(100) - 1].as_secs_f64() * 1e3;
    Ok(vec![("keys", times.len() as f64), ("median", percentile(50)), ("p99", percentile(99))])
}

pub(crate) async fn difference<E: Engine>(
    pairs: &[Pair],
    together: usize,
    short_log: bool,
    limit: Duration,
) -> Measured {
    // If a history has few transactions, `automerge` sends all of it instead of many new ones.
    let nodes = duo::<E>(pairs, together.min(FILL), short_log).await?;
    nodes[1].preload(pairs).await?;
    nodes[1].link(&nodes[0]).await?;
    nodes[1].reach(&nodes[0].mark()?).await?;
    sleep(SETTLE).await;
    nodes[1].unlink(&nodes[0]).await?;
    sleep(SETTLE).await;
    let changes = workload::changes(pairs);
    for (node, half) in nodes.iter().zip(changes.chunks(changes.len().div_ceil(2))) {
        for transaction in half.chunks(together) {
            node.write(transaction).await?;
        }
    }
    let transfers = [nodes[0].state_transfers()?, nodes[1].state_transfers()?];
    let figures = meet(&nodes, [pairs, &changes], limit).await?;
    for (node, before) in nodes.iter().zip(transfers) {
        let as_planned = before.is_none() || (node.state_transfers()? > before) == short_log;
        ensure!(as_planned, "a state transfer must occur exactly if the log is short");
    }
    Ok(figures)
}

pub(crate) async fn join<E: Engine>(pairs: &[Pair], limit: Duration) -> Measured {
    meet(&duo::<E>(pairs, FILL, false).await?, [pairs, &[]], limit).await
}

/// Links two nodes, and measures until each has the writes of the other.
async fn meet<E: Engine>(nodes: &[E; 2], written: [&[Pair]; 2], limit: Duration) -> Measured {
    let marks = [nodes[0].mark()?, nodes[1].mark()?];
    let bytes = bytes_sent(nodes)?;
    let cpu = cpu_time()?;
    let begun = Instant::now();
    let exchange = async {
        nodes[1].link(&nodes[0]).await?;
        nodes[1].reach(&marks[0]).await?;
        nodes[0].reach(&marks[1]).await
    };
    let finished = timeout(limit, exchange).await.ok().transpose()?.is_some();
    let mut figures = vec![("keys", written[0].len() as f64), ("ms", begun.elapsed().as_secs_f64() * 1e3)];
    figures.push(("cpu", (cpu_time()? - cpu).as_secs_f64() * 1e6 / written[0].len() as f64));
    sleep(SETTLE).await;
    figures.push(("kB", (bytes_sent(nodes)? - bytes) / 1e3));
    if finished {
        check(nodes, written).await?;
    } else {
        figures.push(("unfinished", 1.0));
    }
    Ok(figures)
}

/// Starts a writer and two peers. One write has passed their links.
async fn trio<E: Engine>() -> Result<[E; 3]> {
    let cluster = E::cluster(false)?;
    let nodes =
        [E::start(&cluster, "a").await?, E::start(&cluster, "b").await?, E::start(&cluster, "c").await?];
    nodes[0].write(&greeting()).await?;
    for peer in &nodes[1..] {
        peer.link(&nodes[0]).await?;
        peer.reach(&nodes[0].mark()?).await?;
    }
    sleep(SETTLE).await;
    Ok(nodes)
}

/// Starts a node with these pairs and an empty node, without a link.
async fn duo<E: Engine>(pairs: &[Pair], together: usize, short_log: bool) -> Result<[E; 2]> {
    let cluster = E::cluster(short_log)?;
    let full = E::start(&cluster, "a").await?;
    for transaction in pairs.chunks(together) {
        full.write(transaction).await?;
    }
    Ok([full, E::start(&cluster, "b").await?])
}

fn greeting() -> [Pair; 1] {
    [("hello".to_owned(), "world".to_owned())]
}

async fn reach<E: Engine>(nodes: &[E], mark: &E::Mark) -> Result<()> {
    for node in nodes {
        node.reach(mark).await?;
    }
    Ok(())
}

/// Fails unless each node shows the same as a plain map after these writes.
async fn check<E: Engine>(nodes: &[E], written: [&[Pair]; 2]) -> Result<()> {
    let oracle: Content = written.into_iter().flatten().cloned().collect();
    for (index, node) in nodes.iter().enumerate() {
        ensure!(node.content().await? == oracle, "node {index} differs from the plain map");
    }
    Ok(())
}

fn bytes_sent<E: Engine>(nodes: &[E]) -> Result<f64> {
    nodes.iter().map(|node| Ok(node.bytes_sent()? as f64)).sum()
}
