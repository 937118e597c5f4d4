//! Members that this node knows from its store only.
//!
//! The node lists and dials them. Their rows may be stale, so they are neither sent nor hashed, and any row from a peer
//! replaces them.

use std::time::Duration;

use super::{Known, MAX_ADDRESSES, Mark, Members, Row};
use crate::proto::config::Config;

impl Members {
    /// Adds a member that an earlier incarnation has stored, unless it is retired.
    pub(in crate::proto) fn recall(&mut self, name: &str, addresses: &[String], config: &Config) {
        if !self.is_kept() || self.has(name) || self.retired.contains(name) || !self.has_room(config) {
            return;
        }
        if config.few_links {
            self.rings.insert(&self.own, name);
        }
        let addresses = addresses.iter().take(MAX_ADDRESSES).cloned().collect();
        let row = Row { version: 0, mark: Mark::Here, start: [0; 4], addresses };
        let known = Known { is_recalled: true, ..Known::new(row) };
        self.news.push(known.member(name));
        self.rows.insert(name.to_owned(), known);
        self.call_at(Duration::ZERO);
    }

    /// Marks members from the store as unreachable if neither they nor a peer have confirmed them in time.
    pub(super) fn miss_recalled(&mut self, now: Duration, config: &Config) {
        let is_silent = |known: &Known| known.is_recalled && known.links == 0 && !known.row.is_missed();
        if !self.rows.values().any(is_silent) {
            return;
        }
        // The time counts from the first check, because loading the store can take long.
        let deadline = *self.recall_deadline.get_or_insert(now.saturating_add(config.missed_after));
        if now < deadline {
            return self.call_at(deadline);
        }
        let mut missed = Vec::new();
        for (name, known) in self.rows.iter_mut().filter(|(_, known)| is_silent(known)) {
            known.row.mark = Mark::Missed;
            missed.push(name.clone());
        }
        for name in missed {
            self.changed(&name, None, now, config);
        }
    }
}
