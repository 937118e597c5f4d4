//! The consequences of the placement for the links of a host.
//!
//! A link has one setting on each side. A host that gets another one closes its links, and the new ones compare all documents.

use std::sync::Arc;

use super::Hub;
use crate::net::link::connection::Link;
use crate::net::transport::link_error::Close;
use crate::proto::placement::{Note, Progress};
use crate::proto::{Machine, Placement};

impl Hub {
    /// Returns whether this host holds a name.
    pub(in crate::net) fn holds(&self, name: &str) -> bool {
        self.placed.holds(&self.name, name)
    }

    /// Returns whether the placement allows a substream. A former holder can open one for its handover.
    pub(in crate::net) fn exchanges(&self, link: &Link, name: &str) -> bool {
        match self.placed.holds(&link.name, name) {
            true => self.holds(name) || self.documents.contains(&self.key_of(name)),
            // A peer with another setting may have created the document, and would get all of it.
            false => self.holds(name) && self.has_same_placement(link),
        }
    }

    /// Returns whether both sides of a link have named the current setting. A peer names it before its first comparison.
    pub(in crate::net) fn has_same_placement(&self, link: &Link) -> bool {
        let (current, settings) = (self.placed.current(), link.substreams.placement.lock());
        settings.ours == current && *settings.theirs == *current
    }

    /// Tells the setting to a new peer.
    pub(in crate::net) fn announce_placement(&self, link: &Link) {
        let mut settings = link.substreams.placement.lock();
        let ours = self.placed.current();
        settings.ours = ours.clone();
        drop(settings);
        if !ours.is_empty() {
            link.substreams.mux().want(&Note::Setting(Placement::clone(&ours)).to_keys());
            self.placed.changed.notify_one();
        }
    }

    /// Tells the progress of the handover to the peers that know this setting.
    pub(in crate::net) fn announce_progress(&self, placement: &Arc<Placement>, progress: Progress) {
        self.each_link(|link| {
            let mut settings = link.substreams.placement.lock();
            if Arc::ptr_eq(&settings.ours, placement) && settings.told < progress {
                settings.told = progress;
                drop(settings);
                link.substreams.mux().want(&Note::Progress(progress).to_keys());
                link.substreams.wake.notify_one();
            }
        });
    }

    pub(in crate::net) fn note_placement(&self, link: &Link, note: Note) {
        match note {
            Note::Setting(theirs) => link.substreams.placement.lock().theirs = Arc::new(theirs),
            Note::Progress(progress) => link.substreams.placement.lock().progress = progress,
        }
        self.placed.changed.notify_one();
    }

    /// Replaces the setting.
    pub(in crate::net) fn place(&self, placement: Placement) {
        if self.placed.set(placement) {
            tracing::info!(node = %self.name, "placement changed");
            self.each_link(|link| link.close(Close::Redundant, "the placement has changed"));
            self.retry_now();
        }
    }

    /// Returns the linked hosts with the same setting and at least this progress.
    pub(in crate::net) fn placed_peers(&self, least: Progress) -> Vec<String> {
        let mut names = Vec::new();
        self.each_link(|link| {
            if self.has_same_placement(link) && link.substreams.placement.lock().progress >= least {
                names.push(link.name.clone());
            }
        });
        names
    }

    /// Returns the linked hosts that keep all documents and have another setting.
    pub(in crate::net) fn differing_peers(&self) -> Vec<String> {
        let mut names = Vec::new();
        self.each_link(|link| {
            let is_compared = link.substreams.backlog.lock().is_compared();
            let settings = link.substreams.placement.lock();
            let differs = settings.ours != settings.theirs;
            drop(settings);
            if is_compared && differs && keeps_all(link) {
                names.push(link.name.clone());
            }
        });
        names
    }

    /// Returns whether all members are linked, have the same setting, and have sent their documents.
    pub(in crate::net) fn has_all_placed(&self) -> bool {
        // A new host learns of the members before it becomes sure.
        let is_sure = self.check_sure();
        let mut waiting = self.read(Machine::others);
        self.each_link(|link| {
            let is_device = !link.may_be_host() || link.substreams.mux().peer_keeps_all() == Some(false);
            let backlog = link.substreams.backlog.lock();
            let has_arrived = backlog.is_compared() && backlog.missing() == 0 && !backlog.has_failed();
            drop(backlog);
            if is_device || has_arrived && self.has_same_placement(link) {
                waiting.retain(|name| *name != link.name);
            }
        });
        is_sure && waiting.is_empty()
    }

    /// Returns whether this host has gained a name, and may still lack its document.
    pub(in crate::net) fn is_arriving(&self, name: &str) -> bool {
        if !self.holds(name) || self.placed.has_always_held(&self.name, name) {
            return false;
        }
        let (key, mut sources) = (self.key_of(name), Vec::new());
        let (mut is_missing, mut is_withheld) = (false, false);
        self.each_link(|link| {
            let backlog = link.substreams.backlog.lock();
            let (is_compared, lacks) = (backlog.is_compared(), backlog.is_missing(&key));
            drop(backlog);
            is_missing |= lacks || !is_compared && link.may_be_host();
            let theirs = link.substreams.placement.lock().theirs.clone();
            if is_compared && theirs.holds(&self.name, name) && self.exchanges(link, name) {
                sources.push(link.name.clone());
            } else {
                is_withheld |= keeps_all(link) && theirs.holds(&link.name, name);
            }
        });
        let members = self.read(Machine::others);
        let lacks_source = |former: &Placement| {
            let has_holder = |hosts: &[String]| hosts.iter().any(|host| former.holds(host, name));
            has_holder(&members) && !has_holder(&sources)
        };
        is_missing
            || (is_withheld || self.placed.former().iter().any(lacks_source)) && !self.has_content(name)
    }

    /// Returns whether a document has arrived. A substream creates an empty one first.
    fn has_content(&self, name: &str) -> bool {
        let is_partial = self.find(name).is_some_and(|document| document.read(Machine::is_partial));
        !is_partial && self.state_of(name).is_some_and(|state| state != Machine::empty_state_hash())
    }

    /// Returns the other holders of a name, the linked ones first. Leaves out those whose own setting denies it.
    pub(in crate::net) fn other_holders(&self, name: &str) -> Vec<String> {
        let mut holders = match self.placed.current().holders(name) {
            Some(holders) => holders.to_vec(),
            None => self.read(Machine::others),
        };
        holders.retain(|holder| *holder != self.name);
        // All hosts choose the same holder for a name, and the names spread over the holders.
        let first = usize::from(self.key_of(name)[0]).checked_rem(holders.len()).unwrap_or(0);
        holders.rotate_left(first);
        self.each_link(|link| {
            if !link.substreams.placement.lock().theirs.holds(&link.name, name) {
                holders.retain(|holder| *holder != link.name);
            }
        });
        holders.sort_by_cached_key(|holder| !self.is_linked(Some(holder), None));
        holders
    }
}

fn keeps_all(link: &Link) -> bool {
    link.substreams.mux().peer_keeps_all() == Some(true)
}
