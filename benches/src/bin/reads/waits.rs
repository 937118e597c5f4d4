//! The waits of a writer beside a long read. No hold of the lock is much longer than the longest one.

use std::hint::black_box;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::Result;
use super::catalogue::{Catalogue, Row};

const WRITE_INTERVAL: Duration = Duration::from_micros(100);
/// A short read is repeated for this long.
const MIN_DURATION: Duration = Duration::from_secs(1);

pub(super) fn print(catalogue: &Catalogue) -> Result {
    let node = &catalogue.node;
    beside(catalogue, "a pause of a second", &|| {
        thread::sleep(MIN_DURATION);
        Ok(())
    })?;
    beside(catalogue, "the first build of an index", &|| {
        black_box(node.index(|shop| &shop.products, |id, _| Some(id.clone()))?);
        Ok(())
    })?;
    beside(catalogue, "an export with its first snapshot", &|| {
        for product in node.snapshot()?.products.values() {
            black_box(Row::of(product));
        }
        Ok(())
    })
}

fn beside(catalogue: &Catalogue, what: &str, read: &dyn Fn() -> Result) -> Result {
    let is_done = AtomicBool::new(false);
    let write = || -> Result<Vec<Duration>> {
        let mut waits = Vec::new();
        while !is_done.load(Ordering::Relaxed) {
            let started = Instant::now();
            catalogue.sell()?;
            waits.push(started.elapsed());
            thread::sleep(WRITE_INTERVAL);
        }
        Ok(waits)
    };
    let (mean, waits) = thread::scope(|scope| {
        let writer = scope.spawn(write);
        let mean = repeat(read);
        is_done.store(true, Ordering::Relaxed);
        (mean, writer.join())
    });
    let mut waits = waits.map_err(|_| "the writer has panicked")??;
    waits.sort_unstable();
    let millis = |rank: usize| waits[rank].as_secs_f64() * 1e3;
    println!(
        "| a writer beside {what} ({:.1} ms): p99.9 and longest wait, ms | {:.1} and {:.1} |",
        mean?.as_secs_f64() * 1e3,
        millis(waits.len() * 999 / 1_000),
        millis(waits.len() - 1)
    );
    Ok(())
}

/// Returns the mean time of a read.
fn repeat(read: &dyn Fn() -> Result) -> Result<Duration> {
    let started = Instant::now();
    let mut count = 0;
    while started.elapsed() < MIN_DURATION {
        read()?;
        count += 1;
    }
    Ok(started.elapsed() / count)
}
