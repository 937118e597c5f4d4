//! Maintains each peer's backlog, even while the peer is unreachable.
//!
//! Backlogs are not updated on the write path. Instead, the periodic sweep for idle documents counts each loaded
//! document's new updates.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::MutexGuard;

use crate::host::proto::multidoc::backlog::{Backlog, TotalLag};
use crate::host::proto::multidoc::mux::CloseReason;
use crate::host::proto::multidoc::policy;
use crate::net::document::loaded::Loaded;
use crate::net::env;
use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::net::seam::HostLayer;
use crate::proto::PeerId;
use crate::proto::machine::Machine;
use crate::proto::membership::roster::lags::StoredLag;

/// The maximum number of disconnected peers whose backlog is kept. Each backlog can have one entry per document.
const MAX_OFFLINE_BACKLOGS: usize = 16;

impl Hub {
    /// Adds the new updates of a named document to all backlogs.
    pub(crate) fn track(&self, document: &Loaded) {
        drop(self.track_locked(document));
    }

    /// Like `track`, but returns a guard that keeps other threads from tracking the document.
    fn track_locked<'a>(&self, document: &'a Loaded) -> MutexGuard<'a, u64> {
        let mut tracked = document.named.tracked_updates.lock();
        let name = document.name.as_str();
        let now = self.started.elapsed();
        let updates = document.read(|engine| engine.vector().len());
        let new_updates = updates.saturating_sub(std::mem::replace(&mut *tracked, updates));
        self.each_link(|link| {
            let peer = link.named.mux().engine(name).map(|substream| substream.peer);
            let measured = peer.and_then(|peer| document.read(|engine| engine.sync_status(peer, now)));
            if let Some(peer) = peer {
                self.track_store(link, document, peer);
            }
            policy::track(&mut self.link_context(link), name, new_updates, measured);
        });
        if new_updates > 0 {
            for (_, backlog) in
                self.host.offline_backlogs.lock().iter_mut().filter(|(peer, _)| self.may_see(peer, name))
            {
                backlog.record_updates(self.key_of(name), new_updates, now);
            }
        }
        tracked
    }

    /// Records whether a peer has stored a document. During shutdown, only the updates up to the shutdown token count.
    pub(crate) fn track_store(&self, link: &Link, document: &Loaded, peer: PeerId) {
        let is_stored = document.read(|engine| {
            if self.is_stopped() {
                engine
                    .has_stored(peer, document.named.shutdown_token.get_or_init(|| engine.token()).updates())
            } else {
                engine.has_stored(peer, engine.vector())
            }
        });
        if let Some(is_stored) = is_stored {
            link.named.backlog.lock().set_stored(self.key_of(&document.name), is_stored);
        }
    }

    /// Notes that a peer has a document with this state hash.
    pub(crate) fn confirm(&self, link: &Link, name: &str, state: u64) {
        let document = self.find(name);
        // Hold the guard, so that a change after the check below is tracked after the confirmation.
        let _tracked = document.as_ref().map(|document| self.track_locked(document));
        if let Some(document) = &document {
            document.record_match(state);
        }
        if document.as_ref().is_none_or(|document| document.read(Machine::state_hash) == state) {
            link.named.backlog.lock().mark_equal(&self.key_of(name), self.started.elapsed());
        }
    }

    /// Closes the substreams and clears the backlog entries of a document that this host no longer has.
    pub(crate) fn stop_replicating(&self, name: &str) {
        let key = self.key_of(name);
        let now = self.started.elapsed();
        self.each_link(|link| {
            link.named.close(name, CloseReason::Absent);
            link.named.backlog.lock().forget(&key, now);
        });
        for backlog in self.host.offline_backlogs.lock().values_mut() {
            backlog.forget(&key, now);
        }
    }

    /// Gives a new link the backlog of its peer.
    pub(crate) fn resume_backlog(&self, link: &Link) {
        let backlog = self.host.offline_backlogs.lock().remove(&link.name);
        if let Some(mut backlog) = backlog {
            backlog.restart();
            *link.named.backlog.lock() = backlog;
        }
    }

    /// Retains the backlog of a disconnected peer that keeps all documents. Skipped with `few_links`, where links to
    /// healthy peers close routinely.
    pub(crate) fn keep_backlog(&self, link: &Link) {
        // A link can end before the hello. The backlog is then that of an earlier link.
        let has_lag = link.named.backlog.lock().total(Duration::ZERO).documents > 0;
        let keeps_all = link.named.mux().peer_keeps_all().unwrap_or(has_lag);
        if !keeps_all || self.few_links || self.is_linked(Some(&link.name), None) {
            return;
        }
        let backlog = std::mem::take(&mut *link.named.backlog.lock());
        let mut offline = self.host.offline_backlogs.lock();
        if offline.len() >= MAX_OFFLINE_BACKLOGS {
            offline.pop_first();
        }
        offline.insert(link.name.clone(), backlog);
    }

    /// Restores each peer's replication lag from the store.
    pub(crate) fn restore_lags(&self) {
        if self.few_links {
            return;
        }
        let stored = self.read(Machine::stored_lags);
        let now_ms = env::wall_ms();
        let backlogs = stored.into_iter().take(MAX_OFFLINE_BACKLOGS).map(|(name, lag)| {
            let documents = usize::try_from(lag.documents).unwrap_or(usize::MAX);
            let age = (documents > 0).then(|| Duration::from_millis(now_ms.saturating_sub(lag.since_ms)));
            (name, Backlog::from_stored_lag(TotalLag { documents, updates: lag.documents, age }))
        });
        *self.host.offline_backlogs.lock() = backlogs.collect();
    }

    /// Persists the replication lag of each peer that keeps all documents. A connected peer is about to catch up, so
    /// its lag is recorded as zero except at shutdown.
    pub(crate) fn store_lags(&self) {
        if self.few_links || !self.store_handle.is_configured {
            return;
        }
        let mut lags = self.lags();
        self.each_link(|link| {
            if link.named.mux().peer_keeps_all() != Some(true) {
                lags.remove(&link.name);
            } else if !self.is_stopped() {
                lags.insert(link.name.clone(), TotalLag::default());
            }
        });
        if lags.is_empty() {
            return;
        }
        self.input(|engine, now| {
            for (name, lag) in lags {
                let age_ms = u64::try_from(lag.age.unwrap_or_default().as_millis()).unwrap_or(u64::MAX);
                let since_ms = now.wall_ms.saturating_sub(age_ms);
                engine.note_lag(&name, StoredLag { documents: lag.documents as u64, since_ms });
            }
        });
    }

    /// Returns the lag of each peer in named documents, by name.
    pub(crate) fn lags(&self) -> BTreeMap<String, TotalLag> {
        let now = self.started.elapsed();
        let retired = self.read(Machine::retired);
        let mut offline = self.host.offline_backlogs.lock();
        offline.retain(|name, _| !retired.contains(name));
        let mut lags: BTreeMap<_, _> =
            offline.iter().map(|(name, backlog)| (name.clone(), backlog.total(now))).collect();
        drop(offline);
        self.each_link(|link| _ = lags.insert(link.name.clone(), link.named.backlog.lock().total(now)));
        lags
    }
}
