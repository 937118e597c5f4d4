//! The costs of operations on a whole map of small keys and values, in one document.

use std::time::Duration;

use cpu_time::ThreadTime;
use crdt_core::clock::Stamp;
use crdt_core::{Crdt, Doc, ExpiringLwwMap, ExpiringMap, Garbage, LwwRegister, OrMap, Replica};

use crate::{Result, ensure};

const TTL: Duration = Duration::from_secs(3600);
/// A node has the same limits.
const PAGE_DOTS: usize = 8_192;
const BATCH_DOTS: usize = 2_048;

type Logins = ExpiringMap<u64, LwwRegister<u64>>;

pub(crate) fn print(keys: u64) -> Result {
    let merging = heap_of_freeing::<Logins>(keys, |map, key| map.insert(key, TTL).set(key))?;
    let plain = heap_of_freeing::<ExpiringLwwMap<u64, u64>>(keys, |map, key| map.insert(key, key, TTL))?;
    println!("| {keys} small keys | multiple |\n|---|---:|");
    println!("| peak heap while all keys of an `ExpiringMap` are freed, of the full map's | {merging:.2} |");
    println!("| the same for an `ExpiringLwwMap` | {plain:.2} |");
    println!("| CPU time of `ExpiringMap::retain`, of that of an `OrMap` | {:.2} |\n", time_of_retain(keys)?);
    Ok(())
}

fn filled<T: Crdt>(keys: u64, insert: impl Fn(T::Editor<'_>, u64)) -> Doc<T> {
    let (mut doc, mut me) = (Doc::<T>::new(), Replica::random());
    for key in 0..keys {
        let _ = doc.update(&mut me, |map| insert(map, key));
    }
    doc
}

fn heap_of_freeing<T: Crdt>(keys: u64, insert: impl Fn(T::Editor<'_>, u64)) -> Result<f64> {
    let mut doc = Doc::new();
    let full = allocation_counter::measure(|| doc = filled::<T>(keys, insert)).bytes_current;
    let mut garbage = Garbage::from(doc.context());
    garbage.horizon = Stamp::MAX;
    let freeing = allocation_counter::measure(|| {
        loop {
            while !doc.search_expired(&mut garbage, PAGE_DOTS) {}
            if !doc.merge(doc.collect_next(&mut garbage, BATCH_DOTS)) {
                break;
            }
        }
    });
    ensure(doc.live_len() == 0, "a key is not freed")?;
    Ok(1.0 + freeing.bytes_max as f64 / full as f64)
}

/// Each round removes one key from each map.
fn time_of_retain(keys: u64) -> Result<f64> {
    const ROUNDS: u64 = 9;
    let mut expiring = filled::<Logins>(keys, |map, key| map.insert(key, TTL).set(key));
    let mut plain = filled::<OrMap<u64, LwwRegister<u64>>>(keys, |map, key| map.entry(&key).set(key));
    let (mut me, mut best) = (Replica::random(), [Duration::MAX; 2]);
    for user in 0..ROUNDS {
        let started_at = ThreadTime::now();
        let _ = expiring.update(&mut me, |map| map.retain(|_, value| value.get() != Some(user)));
        best[0] = best[0].min(started_at.elapsed());
        let started_at = ThreadTime::now();
        let _ = plain.update(&mut me, |map| map.retain(|_, value| value.get() != Some(user)));
        best[1] = best[1].min(started_at.elapsed());
    }
    let left = [expiring.at(me.now()).len(), plain.len()];
    ensure(left == [(keys - ROUNDS) as usize; 2], "`retain` has missed a key")?;
    Ok(best[0].as_secs_f64() / best[1].as_secs_f64())
}
