//! The collection of expired and removed keys of the expiring maps (I59).

mod absence;
mod absence_model;
mod cluster;
mod history;
mod model;
#[cfg(feature = "host")]
mod named;
mod recovery;
mod scenarios;
mod watches;

use std::ops::Range;
use std::time::Duration;

use crdt_core::{Doc, ExpiringMap, LwwRegister};
use crdt_sync::{Node, Replicated};

pub(crate) type Logins = ExpiringMap<u32, LwwRegister<u32>>;

pub(crate) const TTL: Duration = Duration::from_secs(30);
const DAY: Duration = Duration::from_secs(24 * 3600);
/// A value and a deadline.
const ENTRIES_PER_LOGIN: usize = 2;

pub(crate) fn log_in(node: &Node<Logins>, keys: Range<u32>, ttl: Duration) {
    node.update_each(keys, |logins, key| logins.insert(*key, ttl).set(*key)).unwrap();
}

fn live_keys(node: &Node<Logins>) -> Vec<u32> {
    node.read(|logins| logins.at(node.now()).sorted().into_iter().map(|(key, _)| *key).collect()).unwrap()
}

fn entries<T: Replicated>(node: &Node<T>) -> usize {
    node.read(Doc::live_len).unwrap()
}
