//! The disks of simulated nodes.

use crdt_core::codec::Wire;
use rand::RngExt;

use super::{Cluster, ScheduledEvent};
use crate::proto::{Batch, Config, Engine, Now, RecoverError};
use crate::sim::network::random_duration;
use crate::sim::rng::RngStream;
use crate::store::{DiskFault, FaultyStore, Store, inherit};

/// Recovers an engine from a disk as the driver does, including the membership list and the escrow rights of earlier
/// incarnations.
pub(super) fn recover<T: Wire>(
    config: Config,
    seed: [u8; 32],
    now: Now,
    disk: &mut FaultyStore,
) -> Result<Engine<T>, RecoverError> {
    let mut engine = Engine::recover(config, seed, now, &disk.content())?;
    engine.recall(&disk.members().unwrap_or_default())?;
    // If the disk fails, the node starts without these rights.
    let _ = inherit(engine.machine(), disk, ("", false), now);
    Ok(engine)
}

impl<T: Wire> Cluster<T> {
    /// Returns a handle to the disk of a node, or `None` if nodes have no disks. The handle can make the disk
    /// fail.
    #[must_use]
    pub fn disk(&self, node: usize) -> Option<&FaultyStore> {
        self.nodes.get(node)?.disk.as_ref()
    }

    /// Replaces the disk of a node that is down. The new disk can be an older copy of the same one
    /// ([`FaultyStore::as_of`]), a copy of another node's disk, or empty. Returns `false` and changes nothing if the
    /// node is running.
    pub fn replace_disk(&mut self, node: usize, disk: FaultyStore) -> bool {
        let Some(state) = self.nodes.get_mut(node) else { return false };
        if state.engine.is_some() || state.disk.is_none() {
            return false;
        }
        state.disk = Some(disk);
        self.trace.record(self.now, node, b'r', &[]);
        true
    }

    /// Undoes the last writes to the disk of a node that is down. This simulates a restored backup, or a disk
    /// that loses acknowledged data. Has no effect on a node that is running or has no disk.
    pub fn restore(&mut self, node: usize, commits: usize) {
        if let Some(older) = self.disk(node).map(|disk| disk.as_of(commits)) {
            self.replace_disk(node, older);
        }
    }

    /// Makes the disk of a node fail, or work again. The engine retries failed writes.
    pub fn fail_disk(&mut self, node: usize, fault: Option<DiskFault>) {
        if let Some(disk) = self.disk(node) {
            disk.fail(fault);
        }
    }

    /// Starts to write the next batch of the engine, if there is one.
    pub(super) fn persist(&mut self, node: usize, engine: &mut Engine<T>) {
        if let Some(latency) = self.config.disk
            && let Some(batch) = engine.poll_persist()
        {
            let at = self.now + random_duration(latency, &mut self.rng(RngStream::Disk, (node, node)));
            self.schedule(at, ScheduledEvent::Stored { node, batch });
        }
    }

    /// Commits a batch to the disk, and passes the result to the engine.
    pub(super) fn finish_write(&mut self, node: usize, batch: &Batch) {
        let now = self.node_time(node);
        let state = &mut self.nodes[node];
        let Some(disk) = &mut state.disk else { return };
        let Some(engine) = &mut state.engine else { return };
        match disk.commit(batch) {
            Ok(()) => engine.persisted(now),
            Err(_) => engine.persist_failed(now),
        }
        self.trace.record(self.now, node, b'p', &(batch.records.len() as u64).to_le_bytes());
        self.pump(node);
    }

    /// Interrupts the disk write of a crashed node. The batch is either committed or lost, at random.
    pub(super) fn interrupt_write(&mut self, node: usize) {
        let key = self.queue.iter().find_map(|(key, event)| match event {
            ScheduledEvent::Stored { node: writer, .. } if *writer == node => Some(*key),
            _ => None,
        });
        let Some(ScheduledEvent::Stored { batch, .. }) = key.and_then(|key| self.queue.remove(&key)) else {
            return;
        };
        let is_committed = self.rng(RngStream::Crash, (node, node)).random_bool(0.5);
        if is_committed && let Some(disk) = &mut self.nodes[node].disk {
            // A failing disk stores nothing.
            let _ = disk.commit(&batch);
        }
    }
}
