//! The placement of a host, and the settings before it.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use crate::proto::{Key, Placement};

/// The key of the history among the tombstones of a store.
pub(in crate::net) const HISTORY: Key = *b"placement record";
/// A longer history is replaced with one in which the host held nothing.
const MAX_HISTORY: usize = 16;

/// The placement of a host. No other lock is taken while one of these is held.
#[derive(Default)]
pub(in crate::net) struct Placed {
    settings: RwLock<Settings>,
    /// Signals a new setting, or news of a peer.
    pub(in crate::net) changed: Notify,
    /// The number of documents that the host has and no longer holds.
    pub(in crate::net) leaving: AtomicUsize,
    /// The holders of such documents that have no link or another setting.
    pub(in crate::net) awaited: Mutex<Vec<String>>,
}

#[derive(Default)]
struct Settings {
    current: Arc<Placement>,
    /// The other settings since the host last had all its documents, from the oldest on.
    earlier: Vec<Placement>,
}

impl Placed {
    /// Continues from the stored history.
    pub(in crate::net) fn recover(&self, history: &[u8]) {
        let mut earlier: Vec<_> = history.split(|byte| *byte == 0).map(Placement::from_bytes).collect();
        let current = Arc::new(earlier.pop().unwrap_or_default());
        *self.settings.write() = Settings { current, earlier };
    }

    /// Replaces the setting. Returns whether it is another one.
    pub(in crate::net) fn set(&self, placement: Placement) -> bool {
        let mut settings = self.settings.write();
        if *settings.current == placement {
            return false;
        }
        let old = std::mem::replace(&mut settings.current, Arc::new(placement));
        if settings.earlier.len() >= MAX_HISTORY {
            settings.earlier = vec![Placement::nobody()];
        } else if !settings.earlier.contains(&old) {
            settings.earlier.push(Placement::clone(&old));
        }
        self.changed.notify_one();
        true
    }

    /// Forgets the earlier settings, because the host has all documents of this one.
    pub(in crate::net) fn settle(&self, placement: &Arc<Placement>) {
        let mut settings = self.settings.write();
        if Arc::ptr_eq(&settings.current, placement) {
            settings.earlier.clear();
        }
    }

    pub(in crate::net) fn current(&self) -> Arc<Placement> {
        self.settings.read().current.clone()
    }

    pub(in crate::net) fn is_current(&self, placement: &Arc<Placement>) -> bool {
        Arc::ptr_eq(&self.settings.read().current, placement)
    }

    pub(in crate::net) fn is_settled(&self) -> bool {
        self.settings.read().earlier.is_empty()
    }

    pub(in crate::net) fn holds(&self, host: &str, document: &str) -> bool {
        self.settings.read().current.holds(host, document)
    }

    /// Returns whether a host holds a name under all settings of the history.
    pub(in crate::net) fn has_always_held(&self, host: &str, document: &str) -> bool {
        let Settings { current, earlier } = &*self.settings.read();
        current.holds(host, document) && earlier.iter().all(|earlier| earlier.holds(host, document))
    }

    /// Returns the settings under which other hosts can have got documents. A new host knows only the current one.
    pub(in crate::net) fn former(&self) -> Vec<Placement> {
        let Settings { current, earlier } = &*self.settings.read();
        earlier
            .iter()
            .map(|former| if *former == Placement::nobody() { &**current } else { former })
            .cloned()
            .collect()
    }

    /// Returns the row for the store: the texts of all settings, with a zero byte between them.
    pub(in crate::net) fn history(&self) -> Vec<u8> {
        let Settings { current, earlier } = &*self.settings.read();
        let texts: Vec<String> = earlier.iter().chain([&**current]).map(Placement::to_string).collect();
        texts.join("\0").into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_was_away_counts_as_gained_also_after_a_restart() {
        let placed = Placed::default();
        for rules in ["eu/ = a", "eu/ = b", "eu/ = a"] {
            placed.set(rules.parse().unwrap());
        }
        let restarted = Placed::default();
        restarted.recover(&placed.history());
        assert!(!restarted.has_always_held("a", "eu/1") && restarted.has_always_held("a", "us/1"));
        restarted.settle(&restarted.current());
        assert!(restarted.has_always_held("a", "eu/1"));
        assert_eq!(restarted.history(), b"eu/ = a\n");
    }
}
