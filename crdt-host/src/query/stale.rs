//! Decides which large documents the copy leaves out until a query needs them.
//!
//! A small change of a large document would write its whole value again. So if no query has read the last value, the copy
//! erases it, and notes the name as *stale*.

use std::collections::{BTreeMap, BTreeSet};

use crdt_sync::host::FeedPosition;

/// A smaller value costs about as much as the commit of its change.
const LARGE_BYTES: usize = 16 << 10;

#[derive(Debug, Default)]
pub(super) struct StaleTracker {
    /// The prefixes of the running queries and streams.
    wanted: Vec<String>,
    /// The large values in the copy that no query has covered.
    unread: BTreeSet<String>,
    /// For each stale name, a sequence number and a feed position before its last change. The numbers order the
    /// positions.
    names: BTreeMap<String, (u64, Option<FeedPosition>)>,
    last_sequence: u64,
}

impl StaleTracker {
    pub(super) fn new(names: Vec<String>) -> Self {
        Self { names: names.into_iter().map(|name| (name, (0, None))).collect(), ..Self::default() }
    }

    pub(super) fn set_wanted(&mut self, prefixes: Vec<String>) {
        for prefix in &prefixes {
            while let Some(name) =
                self.unread.range(prefix.clone()..).next().filter(|name| name.starts_with(prefix)).cloned()
            {
                self.unread.remove(&name);
            }
        }
        self.wanted = prefixes;
    }

    /// Returns whether a change of this document can wait.
    pub(super) fn may_skip(&self, name: &str) -> bool {
        (self.unread.contains(name) || self.names.contains_key(name)) && !self.is_wanted(name)
    }

    pub(super) fn note_skipped(&mut self, name: &str, before: Option<FeedPosition>) {
        self.unread.remove(name);
        self.last_sequence += 1;
        self.names.insert(name.to_owned(), (self.last_sequence, before));
    }

    pub(super) fn note_copied(&mut self, name: &str, bytes: usize) {
        self.names.remove(name);
        if bytes >= LARGE_BYTES && !self.is_wanted(name) {
            self.unread.insert(name.to_owned());
        } else {
            self.unread.remove(name);
        }
    }

    /// Returns the stale names that a query needs, and a position before their last changes.
    pub(super) fn needed(&self) -> Option<(BTreeSet<String>, Option<FeedPosition>)> {
        let needed = self.wanted.iter().flat_map(|prefix| {
            self.names.range(prefix.clone()..).take_while(move |(name, _)| name.starts_with(prefix))
        });
        let (_, (_, first)) = needed.clone().min_by_key(|(_, (sequence, _))| sequence)?;
        Some((needed.map(|(name, _)| name.clone()).collect(), *first))
    }

    fn is_wanted(&self, name: &str) -> bool {
        self.wanted.iter().any(|prefix| name.starts_with(prefix))
    }
}
