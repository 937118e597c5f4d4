//! The scene on a disk. It ends by reopening the store and comparing it with a plain map.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::task::JoinSet;

use crate::engine::Durable;
use crate::job::Measured;
use crate::usage::{bytes_written, cpu_time, fsyncs};
use crate::workload::{Content, Pair};

/// The number of unmeasured writes at the start. A journal begins only after several commits in quick succession.
const WARM_UP: usize = 50;

pub(crate) async fn writes<D: Durable>(
    pairs: &[Pair],
    writers: usize,
    has_journal: bool,
    limit: Duration,
) -> Measured {
    // The folder for temporary files is often in memory, where an fsync does nothing.
    let folder = std::env::current_exe()?.with_file_name(format!("store-{}", std::process::id()));
    fs::create_dir(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let figures = measure::<D>(&folder, pairs, writers, has_journal, limit).await;
    fs::remove_dir_all(&folder)?;
    figures
}

async fn measure<D: Durable>(
    folder: &Path,
    pairs: &[Pair],
    writers: usize,
    has_journal: bool,
    limit: Duration,
) -> Measured {
    let store = Arc::new(D::open(folder, has_journal).await?);
    let mut oracle = Content::new();
    for number in 0..WARM_UP {
        let (key, value) = (format!("warm-up:{number}"), number.to_string());
        store.write((key.clone(), value.clone())).await?;
        oracle.insert(key, value);
    }

    let shares: Vec<Vec<Pair>> = pairs.chunks(pairs.len().div_ceil(writers)).map(<[Pair]>::to_vec).collect();
    let bytes = bytes_written()?;
    let syncs = fsyncs();
    let cpu = cpu_time()?;
    let begun = Instant::now();
    let tasks: JoinSet<_> =
        shares.into_iter().map(|share| write_each(store.clone(), share, begun + limit)).collect();
    let written = tasks.join_all().await;
    let seconds = begun.elapsed().as_secs_f64();
    let cpu = cpu_time()? - cpu;
    let syncs = fsyncs() - syncs;
    let bytes = bytes_written()? - bytes;
    ensure!(syncs > 0, "the program has counted no fsync");

    for share in written {
        oracle.extend(share?);
    }
    store.close().await?;
    let reopened = D::open(folder, has_journal).await?;
    ensure!(reopened.content()? == oracle, "the store differs from the plain map");
    reopened.close().await?;
    let keys = (oracle.len() - WARM_UP) as f64;
    Ok(vec![
        ("keys", keys),
        ("rate", keys / seconds),
        ("cpu", cpu.as_secs_f64() * 1e6 / keys),
        ("fsyncs", syncs as f64 / keys),
        ("bytes", bytes / keys),
    ])
}

/// Writes the pairs one by one until `end`, and returns the written ones.
async fn write_each<D: Durable>(store: Arc<D>, mut pairs: Vec<Pair>, end: Instant) -> Result<Vec<Pair>> {
    let mut count = 0;
    while count < pairs.len() && Instant::now() < end {
        store.write(pairs[count].clone()).await?;
        count += 1;
    }
    pairs.truncate(count);
    Ok(pairs)
}
