//! The memory policy for named documents: when a host loads one, offers it to peers and evicts it.
//!
//! The driver and the simulator both call these functions (I17).

use std::time::Duration;

use super::mux::CloseReason;
use crate::proto::config::Config;
use crate::proto::machine::Machine;

/// The interval between two searches for idle documents.
pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_millis(200);
/// A substream of a document that no program uses ends after this time without changes.
const UNUSED_IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// The idle timeout of a document without a handle while the memory is full. It also applies to a document that was
/// opened for a single use.
pub(crate) const FULL_IDLE: Duration = Duration::from_secs(1);
/// How long an idle substream waits until both stores have the document, so that its close confirms a durable copy.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for the hello of a substream. It is long because the hello can queue behind thousands of other
/// documents, and the link detects a dead peer by itself.
const HELLO_TIMEOUT: Duration = Duration::from_secs(3600);
/// The document count at which a host stops accepting new documents from peers.
const MAX_DOCUMENTS: usize = 1_000_000;

/// Bytes of recent updates in memory for each named document.
const LOG_BYTES: usize = 1 << 20;

/// Bytes of one named document in a batch. Other documents wait while these are encoded.
const STORE_BATCH_BYTES: usize = 256 << 10;

/// Bytes of log records in the store for each named document, which a load replays. The file can need four times as
/// much, because pages can be half empty, and a transaction copies each changed page.
const STORE_LOG_BYTES: usize = 8 << 10;

/// The inputs that decide whether a host accepts a document from a peer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    pub(crate) keeps_all: bool,
    pub(crate) documents: usize,
    /// Whether the memory limit is reached.
    pub(crate) is_full: bool,
}

/// The state of a loaded document, as far as it decides on eviction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    /// The time without an access, an update or a new peer.
    pub(crate) idle: Duration,
    /// The idle time after which a document that the application has used is evicted.
    pub(crate) evict_after: Duration,
    /// Whether a program has read or written it since it was loaded.
    pub(crate) was_accessed: bool,
    /// Whether the program has opened it only for single uses, such as an import.
    pub(crate) was_used_once: bool,
    pub(crate) has_handles: bool,
    pub(crate) has_peers: bool,
    /// Whether it has peers, and they all have the same updates.
    pub(crate) is_settled: bool,
    /// Whether the stores of this host and of these peers have all updates.
    pub(crate) is_stored: bool,
    /// Whether this process has the only copy of an update, because there is no persistent store.
    pub(crate) is_only_copy: bool,
    /// Whether chunks of a state transfer wait for the rest.
    pub(crate) has_pending_chunks: bool,
    /// Whether the loaded documents have reached the memory limit.
    pub(crate) is_full: bool,
}

/// The links on which a host opens a substream after an input of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OfferScope {
    Nobody,
    /// The peers that have the document.
    Holders,
    /// All peers that may see it.
    Everybody,
}

impl Usage {
    /// Returns whether to close a substream. `is_used` tells whether a program on either side uses the document.
    pub(crate) fn closes(&self, is_used: bool) -> bool {
        let is_idle = self.idle >= self.idle_timeout()
            || !is_used && (self.is_full || self.idle >= UNUSED_IDLE_TIMEOUT);
        self.is_settled && is_idle && (self.is_stored || self.idle >= STORE_TIMEOUT)
    }

    /// Returns whether to evict the document, as soon as the store has all of it.
    pub(crate) fn evicts(&self) -> bool {
        // A document that no program has used was only compared.
        let is_recent = self.was_accessed && self.idle < self.idle_timeout();
        !self.has_handles && !self.has_peers && !is_recent && !self.is_only_copy && !self.awaits_donor()
    }

    /// Returns whether the document's substreams only wait for its [idle timeout](Self::idle_timeout).
    #[cfg(feature = "quic")]
    pub(crate) fn has_idle_peers(&self) -> bool {
        self.is_settled && self.is_stored && self.idle < self.idle_timeout()
    }

    /// Returns whether the document stays loaded for its buffered chunks. Otherwise a state transfer would never
    /// complete over a flaky link.
    pub(crate) fn awaits_donor(&self) -> bool {
        self.has_pending_chunks && !self.is_full
    }

    /// Returns how long the document may be idle before it is evicted.
    pub(crate) fn idle_timeout(&self) -> Duration {
        let evicts_early = (self.is_full || self.was_used_once) && !self.has_handles;
        if evicts_early { self.evict_after.min(FULL_IDLE) } else { self.evict_after }
    }
}

/// Decides when a program that opens a document must first evict others. It can open them faster than they become idle.
#[cfg(feature = "quic")]
#[derive(Debug, Default)]
pub(crate) struct Overflow {
    /// The bytes that the last attempt has left in memory.
    pub(crate) remaining: usize,
}

#[cfg(feature = "quic")]
impl Overflow {
    /// Returns whether to attempt an eviction. An attempt scans all loaded documents and can fail, so the next one
    /// waits until usage has grown by an eighth of the limit.
    pub(crate) fn is_due(&mut self, bytes: usize, limit: usize) -> bool {
        self.remaining = self.remaining.min(bytes);
        bytes > limit && bytes - self.remaining > limit / 8
    }

    /// Selects the least recently used documents to evict, until an eighth of the limit is free. Each candidate has its
    /// idle time and its size in bytes.
    pub(crate) fn victims<K: Ord>(
        candidates: Vec<(Duration, K, usize)>,
        mut bytes: usize,
        limit: usize,
    ) -> Vec<K> {
        let mut candidates = std::collections::BinaryHeap::from(candidates);
        let mut victims = Vec::new();
        while bytes > limit - limit / 8
            && let Some((_, key, size)) = candidates.pop()
        {
            bytes = bytes.saturating_sub(size);
            victims.push(key);
        }
        victims
    }
}

impl OfferScope {
    /// Chooses the scope from the engine's state:
    ///
    /// - `has_changes`: a peer without a substream lacks a change.
    /// - `seeks_members`: the engine waits for linked members.
    /// - `lacks_peers`: a write lacked escrow rights, which idle hosts grant on a new substream.
    pub(crate) fn new(has_changes: bool, seeks_members: bool, lacks_peers: bool) -> Self {
        match (lacks_peers, has_changes || seeks_members) {
            (true, _) => Self::Everybody,
            (false, true) => Self::Holders,
            (false, false) => Self::Nobody,
        }
    }
}

/// Returns whether a document needs substreams with all peers as soon as the application opens it. An empty or partial
/// document needs their data, and a bounded counter needs their rights before the first decrement.
pub(crate) fn needs_peers_at_once(engine: &Machine) -> bool {
    engine.vector().is_empty()
        || engine.has_rights()
        || engine.has_old_fragment()
        || engine.has_pending_chunks()
}

/// Returns whether a peer must wait for memory. The application can keep the memory full indefinitely, so the documents
/// that only peers use always get an eighth of the limit.
#[cfg(feature = "quic")]
pub(crate) fn is_full_for_peers(used: usize, limit: usize, only_for_peers: impl FnOnce() -> usize) -> bool {
    used > limit && only_for_peers() > limit / 8
}

/// Decides whether to load a document for a peer. `is_known` tells whether the store has it.
///
/// # Errors
/// Returns the close reason to send to the peer.
pub(crate) fn admit(is_known: bool, capacity: Capacity) -> Result<(), CloseReason<'static>> {
    if !is_known && !capacity.keeps_all {
        return Err(CloseReason::Absent);
    }
    if capacity.is_full || !is_known && capacity.documents >= MAX_DOCUMENTS {
        return Err(CloseReason::Later);
    }
    Ok(())
}

/// Returns the configuration of a named document.
pub(crate) fn named_config(config: &Config) -> Config {
    let config = config.clone();
    let log_bytes = config.log_bytes.min(LOG_BYTES);
    Config {
        // The document of the empty name keeps the member list. An engine without a name keeps none.
        name: String::new(),
        // The links and the members belong to the host.
        few_links: false,
        evict_after: None,
        // Deletions of named documents refer to replica ids.
        reuse_replica_ids: false,
        // Substreams lose no frames, and their ends compare the documents too. Thousands of them are open at once.
        exchange_every: config.exchange_every.saturating_mul(4).min(config.exchange_every_idle),
        hello_timeout: HELLO_TIMEOUT,
        log_bytes,
        store_log_bytes: config.store_log_bytes.min(STORE_LOG_BYTES),
        store_batch_bytes: config.store_batch_bytes.min(STORE_BATCH_BYTES),
        ..config
    }
}

#[cfg(test)]
mod tests {
    use crdt_core::OrSet;

    use super::*;
    use crate::proto::{Engine, Now, PeerError, PeerId};

    #[test]
    fn a_document_for_a_single_use_leaves_early_unless_it_is_open() {
        let usual = Usage {
            idle: FULL_IDLE,
            evict_after: 30 * FULL_IDLE,
            was_accessed: true,
            was_used_once: false,
            has_handles: false,
            has_peers: false,
            is_settled: true,
            is_stored: true,
            is_only_copy: false,
            has_pending_chunks: false,
            is_full: false,
        };
        let once = Usage { was_used_once: true, ..usual };
        assert!(!usual.evicts() && !usual.closes(true));
        assert!(once.evicts() && once.closes(true));
        assert!(!Usage { has_handles: true, ..once }.closes(true));
        assert!(!Usage { is_only_copy: true, ..once }.evicts());
    }

    #[test]
    fn only_the_hello_of_a_named_document_may_wait_for_minutes() {
        let refused = |config| {
            let mut engine = Engine::<OrSet<u8>>::new(config, [1; 32], Now::default()).unwrap();
            engine.connected(PeerId(0), "busy", Now::default());
            engine.handle_timeout(Now { mono: Duration::from_secs(600), ..Now::default() });
            engine.poll_refused()
        };
        let config = Config::new("c");
        assert_eq!(refused(named_config(&config)), None);
        assert_eq!(refused(config), Some((PeerId(0), PeerError::HelloTimeout)));
    }
}
