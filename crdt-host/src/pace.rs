//! Tells a slow transfer from a dead one.
//!
//! A transfer has a reserve of time. Waiting uses it up, and each byte refills a millisecond. So a transfer of any size
//! continues at 1 kB/s. The reserve never exceeds its first value, so a fast start buys no long silence.

use std::time::Duration;

use axum::body::{Body, Bytes};
use futures_util::StreamExt;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout};

/// The reserve of one transfer.
#[derive(Debug)]
pub(crate) struct Pace {
    patience: Duration,
    left: Duration,
}

impl Pace {
    /// `patience` is the longest silence.
    pub(crate) fn new(patience: Duration) -> Self {
        Self { patience, left: patience }
    }

    /// Waits for the other side. The time between two calls is free, because this side causes it.
    pub(crate) async fn wait<T>(&mut self, part: impl Future<Output = T>) -> Result<T, Elapsed> {
        let begun = Instant::now();
        let part = timeout(self.left, part).await;
        self.left = self.left.saturating_sub(begun.elapsed());
        part
    }

    pub(crate) fn count(&mut self, bytes: usize) {
        self.left = self.patience.min(self.left + time_for(bytes));
    }
}

/// Returns the time for these bytes at the lowest accepted rate.
#[must_use]
pub fn time_for(bytes: usize) -> Duration {
    Duration::from_millis(bytes as u64)
}

/// Returns the body of an answer. `patience` is the longest silence.
///
/// # Errors
/// If the body breaks off, stops, trickles, or exceeds `most` bytes.
pub async fn read_answer(body: Body, most: usize, patience: Duration) -> Result<Bytes, String> {
    let mut pace = Pace::new(patience);
    let mut parts = body.into_data_stream();
    let mut bytes = Vec::new();
    while let Some(part) = pace.wait(parts.next()).await.map_err(|_| "the answer timed out")? {
        let part = part.map_err(|error| error.to_string())?;
        if part.len() > most - bytes.len() {
            return Err(format!("the answer exceeds {most} bytes"));
        }
        pace.count(part.len());
        bytes.extend_from_slice(&part);
    }
    Ok(bytes.into())
}
