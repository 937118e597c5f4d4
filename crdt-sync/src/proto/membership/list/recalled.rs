//! Members that this node knows from its store only.
//!
//! The node lists and dials them. Their rows may be stale, so they are neither sent nor hashed, and any row from a peer
//! replaces them.

use std::time::Duration;

use super::{MAX_ADDRESSES, Mark, MemberEntry, Members, Row};
use crate::proto::config::Config;

impl Members {
    /// Adds a member that an earlier incarnation has stored, unless it is retired.
    pub(in crate::proto) fn add_from_store(&mut self, name: &str, addresses: &[String], config: &Config) {
        if !self.is_enabled()
            || self.has(name)
            || self.retired.contains(name)
            || !self.ensure_capacity(config)
        {
            return;
        }
        if config.few_links {
            self.rings.insert(&self.local_name, name);
        }
        let addresses = addresses.iter().take(MAX_ADDRESSES).cloned().collect();
        let row = Row { version: 0, mark: Mark::Here, incarnation: [0; 4], addresses };
        let entry = MemberEntry { is_from_store: true, ..MemberEntry::new(row) };
        self.changes.push(entry.member(name));
        self.rows.insert(name.to_owned(), entry);
        self.schedule_check(Duration::ZERO);
    }

    /// Marks members from the store as unreachable if neither they nor a peer have confirmed them in time.
    pub(super) fn expire_unconfirmed(&mut self, now: Duration, config: &Config) {
        let is_unconfirmed =
            |entry: &MemberEntry| entry.is_from_store && entry.links == 0 && !entry.row.is_unreachable();
        if !self.rows.values().any(is_unconfirmed) {
            return;
        }
        // The time counts from the first check, because loading the store can take long.
        let deadline = *self.recall_deadline.get_or_insert(now.saturating_add(config.missed_after));
        if now < deadline {
            return self.schedule_check(deadline);
        }
        let mut unreachable = Vec::new();
        for (name, known) in self.rows.iter_mut().filter(|(_, known)| is_unconfirmed(known)) {
            known.row.mark = Mark::Missed;
            unreachable.push(name.clone());
        }
        for name in unreachable {
            self.publish_change(&name, None, now, config);
        }
    }
}
