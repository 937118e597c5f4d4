//! The calls that wait for an update to be applied. Each sleeps until one update that it lacks arrives.
//!
//! Such calls pile up during a partition. If every input woke them all, each write would pay for each of them.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use crdt_core::Dot;
use crdt_core::clock::CausalContext;
use parking_lot::Mutex;
use tokio::sync::watch;

/// A channel for each awaited update. Dropping its sender wakes the waiters.
#[derive(Debug, Default)]
pub(in crate::net) struct UpdateWaiters(Mutex<BTreeMap<Dot, watch::Sender<()>>>);

/// The registration of one call, until it is dropped.
pub(in crate::net) struct UpdateWaiter<'a> {
    waiters: &'a UpdateWaiters,
    update: Dot,
    woken: Option<watch::Receiver<()>>,
}

impl UpdateWaiters {
    /// Registers a wait for an update that the engine lacks. Hold the engine's lock, or the update could arrive in between.
    pub(in crate::net) fn register(&self, update: Dot) -> UpdateWaiter<'_> {
        let woken = self.0.lock().entry(update).or_default().subscribe();
        UpdateWaiter { waiters: self, update, woken: Some(woken) }
    }

    /// Wakes the waiters of these updates. It takes one step for each awaited writer.
    pub(in crate::net) fn wake(&self, applied: &CausalContext) {
        let mut awaited = self.0.lock();
        let mut next = awaited.keys().next().copied();
        while let Some(Dot { replica, .. }) = next {
            for (first, last) in applied.get(replica).into_iter().flat_map(|seqs| seqs.iter()) {
                let run = Dot::new(replica, first)..=Dot::new(replica, last);
                while let Some((&update, _)) = awaited.range(run.clone()).next() {
                    awaited.remove(&update);
                }
            }
            let later_writers = (Excluded(Dot::new(replica, u64::MAX)), Unbounded);
            next = awaited.range(later_writers).next().map(|(update, _)| *update);
        }
    }

    pub(in crate::net) fn wake_all(&self) {
        self.0.lock().clear();
    }
}

impl UpdateWaiter<'_> {
    pub(in crate::net) async fn woken(&mut self) {
        if let Some(woken) = &mut self.woken {
            // Nothing is ever sent, so this returns when the sender is gone.
            let _ = woken.changed().await;
        }
    }
}

/// A lost update never arrives, so the last waiter removes its channel.
impl Drop for UpdateWaiter<'_> {
    fn drop(&mut self) {
        let mut awaited = self.waiters.0.lock();
        self.woken = None;
        if awaited.get(&self.update).is_some_and(watch::Sender::is_closed) {
            awaited.remove(&self.update);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use crdt_core::ReplicaId;
    use rand::rngs::ChaCha12Rng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn is_woken(waiter: &mut UpdateWaiter<'_>) -> bool {
        pin!(waiter.woken()).poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn a_waiter_wakes_if_and_only_if_its_update_is_applied() {
        for seed in 0..200 {
            let mut rng = ChaCha12Rng::seed_from_u64(seed);
            let waiters = UpdateWaiters::default();
            let (mut applied, mut waiting) = (Vec::new(), Vec::new());
            for _ in 0..100 {
                let update = Dot::new(ReplicaId::from_u128(rng.random_range(0..4)), rng.random_range(1..12));
                match rng.random_range(0..5) {
                    0 => applied.push(update),
                    1 if !waiting.is_empty() => drop(waiting.swap_remove(rng.random_range(0..waiting.len()))),
                    _ if !applied.contains(&update) => waiting.push(waiters.register(update)),
                    _ => {}
                }
                waiters.wake(&applied.iter().copied().collect());
                waiting.retain_mut(|waiter| {
                    assert_eq!(is_woken(waiter), applied.contains(&waiter.update), "seed {seed}");
                    !applied.contains(&waiter.update)
                });
            }
            drop(waiting);
            assert!(waiters.0.lock().is_empty(), "seed {seed} leaves a channel");
        }
    }
}
