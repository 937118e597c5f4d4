//! Opens and ends substreams on behalf of the whole host.

use super::Hub;
use crate::net::link::connection::Link;
use crate::proto::{CloseReason, Machine};

impl Hub {
    /// Opens conversations about this document with all peers that may see it.
    pub(in crate::net) fn offer(&self, name: &str) {
        self.each_link(|link| self.open_substream(link, name));
    }

    /// Opens a conversation, if this host has the document and the peer may see it.
    pub(in crate::net) fn open_substream(&self, link: &Link, name: &str) {
        if let Some(terms) = self.terms(&link.name, name) {
            link.substreams.open(name, terms);
        }
    }

    /// Applies the access rule to all conversations again.
    pub(in crate::net) fn recheck_access(&self) {
        self.each_link(|link| {
            let substreams = link.substreams.mux().substreams();
            for (name, substream) in substreams {
                if self.access(&link.name, &name) != substream.access {
                    self.release(link, &name, CloseReason::Absent);
                    self.open_substream(link, &name);
                }
            }
        });
    }

    /// Opens conversations about a changed document with the peers that have it.
    pub(in crate::net) fn changed(&self, name: &str) {
        self.each_link(|link| self.tell_change(link, name));
    }

    pub(in crate::net) fn tell_change(&self, link: &Link, name: &str) {
        if let Some(terms) = self.terms(&link.name, name) {
            link.substreams.changed(name, terms);
        }
    }

    /// Opens another conversation with the next change of the document after this state.
    pub(in crate::net) fn watch_quiet(&self, link: &Link, name: &str, state: u64) {
        let Some(document) = self.find(name) else { return };
        document.quiet();
        // An update that came before this line opens no conversation by itself.
        if document.read(Machine::state_hash) != state {
            self.tell_change(link, name);
        }
    }

    /// Ends a conversation, and ignores further data of the peer in it.
    pub(in crate::net) fn release(&self, link: &Link, name: &str, reason: CloseReason<'_>) {
        let substream = link.substreams.mux().release(name, reason);
        link.substreams.wake.notify_one();
        if let Some(substream) = substream {
            substream.document.detach(self, substream.peer);
        }
    }

    /// Disconnects all engines, because the link is gone.
    pub(in crate::net) fn end_substreams(&self, link: &Link) {
        let substreams = link.substreams.mux().unlinked();
        substreams.iter().for_each(|substream| substream.document.detach(self, substream.peer));
    }
}
