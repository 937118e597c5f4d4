//! Enforces a minimum data rate, to distinguish a slow transfer from a stalled one.
//!
//! Each transfer has a time budget. Waiting spends it, and each byte adds a millisecond, so a transfer of any size can
//! continue at 1 kB/s. The budget is capped at the idle timeout, so a fast start cannot pay for a long stall.

use std::time::Duration;

use axum::body::{Body, Bytes};
use futures_util::StreamExt;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout};

/// The time budget of one transfer.
#[derive(Debug)]
pub(crate) struct Pace {
    patience: Duration,
    left: Duration,
}

impl Pace {
    /// Creates a full budget. `idle_timeout` is the longest allowed time without data.
    pub(crate) fn new(patience: Duration) -> Self {
        Self { patience, left: patience }
    }

    /// Waits for the remote side. Time between calls is not charged, because the local side causes it.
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

/// Reads a response body. `idle_timeout` is the longest allowed time without data.
///
/// # Errors
/// If the body is interrupted, stalls, arrives too slowly, or exceeds `max_bytes`.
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
