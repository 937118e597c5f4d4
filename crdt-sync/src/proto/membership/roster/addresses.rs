//! The last known addresses of the members, persisted so that a node can dial them after a restart.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Roster;

/// The shortest time between two writes to the store that changed addresses cause.
const WRITE_INTERVAL: Duration = Duration::from_secs(5);

/// A copy of the addresses in the member list. It is stored with the roster, and is not sent to peers.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    pub(super) by_name: BTreeMap<String, Vec<String>>,
    /// Whether a change waits for `next_write`.
    pub(super) is_changed: bool,
    next_write: Duration,
}

impl Roster {
    /// Returns the members with their last known addresses.
    pub(in crate::proto) fn addresses(&self) -> impl Iterator<Item = (&String, &Vec<String>)> {
        self.addresses.by_name.iter()
    }

    /// Records the addresses of a member. An empty list keeps the earlier ones.
    pub(in crate::proto) fn record_addresses(&mut self, name: &str, addresses: &[String]) {
        if addresses.is_empty() {
            return;
        }
        match self.addresses.by_name.insert(name.to_owned(), addresses.to_vec()) {
            // A member that joins the roster later causes a write then.
            None => self.is_unsaved |= self.has(name),
            Some(old) => self.addresses.is_changed |= old != addresses && self.has(name),
        }
    }

    /// Drops the addresses of members that the member list has forgotten. The list has `listed` other members.
    pub(in crate::proto) fn prune_addresses(&mut self, listed: usize, is_listed: impl Fn(&str) -> bool) {
        if self.addresses.by_name.len() > listed {
            self.addresses.by_name.retain(|name, _| is_listed(name));
        }
    }

    /// Returns when to call [`flush_addresses`](Self::flush_addresses).
    pub(in crate::proto) fn addresses_due(&self) -> Option<Duration> {
        self.addresses.is_changed.then_some(self.addresses.next_write)
    }

    /// Requests a write of changed addresses, unless the last such request is too recent.
    pub(in crate::proto) fn flush_addresses(&mut self, now: Duration) {
        if self.addresses_due().is_some_and(|due| due <= now) {
            self.addresses.is_changed = false;
            self.addresses.next_write = now.saturating_add(WRITE_INTERVAL);
            self.is_unsaved = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::config::Config;
    use crate::proto::peer_id::PeerId;

    #[test]
    fn a_member_that_moves_all_the_time_causes_few_writes_and_the_last_has_its_address() {
        let config = Config::new("c");
        let mut roster = Roster::named("own", &config);
        roster.on_hello(PeerId(1), "b", true, &config);
        let mut writes = Vec::new();
        for tenths in 0..200 {
            if tenths < 80 {
                roster.record_addresses("b", &[format!("b:{tenths}")]);
            }
            roster.flush_addresses(Duration::from_millis(100) * tenths);
            writes.extend(roster.save().map(|bytes| (tenths, bytes)));
            roster.finish_save(true);
        }
        assert_eq!(writes.iter().map(|(tenths, _)| *tenths).collect::<Vec<_>>(), [0, 1, 51, 101]);
        let mut restarted = Roster::named("own", &config);
        restarted.load(&writes[3].1, &config).expect("a sound roster");
        assert_eq!(restarted.addresses().collect::<Vec<_>>(), [(&"b".to_owned(), &vec!["b:79".to_owned()])]);
        assert_eq!(restarted.hash(), roster.hash());
    }
}
