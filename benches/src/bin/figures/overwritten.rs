//! An empty node joins while its donor overwrites random keys.

use std::time::{Duration, Instant};

use crdt_benches::load::Failure;
use crdt_benches::mesh::any;
use crdt_benches::report::Figure;
use crdt_core::LwwMap;
use crdt_sync::Node;
use crdt_sync::certs::Ca;

type Map = LwwMap<u64, String>;

/// Overwrites per second.
const RATE: f64 = 3_000.0;
const LIMIT: Duration = Duration::from_secs(120);

pub(crate) async fn join(quick: bool) -> Result<Vec<Figure>, Failure> {
    let keys = if quick { 100_000 } else { 200_000 };
    let calm = join_under(keys, 0.0).await?;
    let busy = join_under(keys, RATE).await?;
    Ok(vec![
        Figure::new(format!("new node, {keys} entries of 1 kB, no writes"), calm, "s"),
        Figure::new("the same with 3,000 overwrites/s, over that", busy / calm, "").at_most(2.0),
    ])
}

/// Returns the seconds until the new node has the data of its start.
async fn join_under(keys: u64, rate: f64) -> Result<f64, Failure> {
    let ca = Ca::generate("join")?;
    let donor = Node::<Map>::builder().listen(any()).identity(ca.issue("donor")?).start().await?;
    let mut versions = vec![0; keys as usize];
    for key in 0..keys {
        donor.update(|map| map.insert(key, value(0)))?;
    }
    let (token, begun) = (donor.token()?, Instant::now());
    let new = Node::<Map>::builder().listen(any()).identity(ca.issue("new")?);
    let new = new.peers([donor.local_addr()]).start().await?;
    let waiting = new.clone();
    let joined = tokio::spawn(async move { waiting.wait_for(&token, LIMIT).await });
    let mut writes = 0u64;
    while !joined.is_finished() {
        if writes as f64 >= begun.elapsed().as_secs_f64() * rate {
            std::thread::sleep(Duration::from_millis(1));
            continue;
        }
        writes += 1;
        let key = (writes.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) % keys;
        donor.update(|map| map.insert(key, value(writes)))?;
        versions[key as usize] = writes;
    }
    let took = begun.elapsed().as_secs_f64();
    joined.await??;
    new.wait_for(&donor.token()?, LIMIT).await?;
    if !new.read(|map| (0..).zip(versions).all(|(key, version)| map.get(&key) == Some(&value(version))))? {
        return Err("the new node lost a value".into());
    }
    Ok(took)
}

fn value(version: u64) -> String {
    format!("{version:010}").repeat(100)
}
