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
    idle_timeout: Duration,
    remaining: Duration,
}

impl Pace {
    /// Creates a full budget. `idle_timeout` is the longest allowed time without data.
    pub(crate) fn new(idle_timeout: Duration) -> Self {
        Self { idle_timeout, remaining: idle_timeout }
    }

    /// Waits for the remote side. Time between calls is not charged, because the local side causes it.
    pub(crate) async fn wait<T>(&mut self, part: impl Future<Output = T>) -> Result<T, Elapsed> {
        let started_at = Instant::now();
        let part = timeout(self.remaining, part).await;
        self.remaining = self.remaining.saturating_sub(started_at.elapsed());
        part
    }

    pub(crate) fn credit(&mut self, bytes: usize) {
        self.remaining = self.idle_timeout.min(self.remaining + time_for(bytes));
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
pub async fn read_answer(body: Body, max_bytes: usize, idle_timeout: Duration) -> Result<Bytes, String> {
    let mut pace = Pace::new(idle_timeout);
    let mut parts = body.into_data_stream();
    let mut bytes = Vec::new();
    while let Some(part) = pace.wait(parts.next()).await.map_err(|_| "the response timed out")? {
        let part = part.map_err(|error| error.to_string())?;
        if part.len() > max_bytes - bytes.len() {
            return Err(format!("the response exceeds {max_bytes} bytes"));
        }
        pace.credit(part.len());
        bytes.extend_from_slice(&part);
    }
    Ok(bytes.into())
}
