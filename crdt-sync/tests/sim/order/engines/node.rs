//! The calls of an engine, in types that belong to no version of the libraries.

use std::time::Duration;

use super::model::{View, Write};

/// Starts an engine of one version. A client replica has no name.
pub(crate) type Start = fn(name: Option<&str>, Limits, seed: [u8; 32]) -> Box<dyn Node>;

/// The fields of `Config` that vary between histories.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) log_bytes: usize,
    pub(crate) held_bytes: usize,
    pub(crate) walk_entries: usize,
}

pub(crate) enum Message {
    Frame(Vec<u8>),
    Datagram(Vec<u8>),
}

pub(crate) trait Node {
    fn connect(&mut self, connection: u64, peer_name: &str, is_client: bool, now: Duration);

    fn disconnect(&mut self, connection: u64, now: Duration);

    fn send(&mut self, connection: u64, budget: usize, now: Duration) -> Option<Message>;

    fn receive(&mut self, connection: u64, message: &Message, now: Duration) -> Result<(), String>;

    /// Runs the due timers. Fails if the engine has rejected a peer, or has found diverged replicas.
    fn tick(&mut self, now: Duration) -> Result<(), String>;

    fn write(&mut self, write: &Write, now: Duration);

    fn freeze(&mut self, now: Duration);

    /// Applies one batch of deferred updates. Returns whether the engine is still frozen.
    fn thaw(&mut self, now: Duration) -> bool;

    fn fingerprint(&self) -> u128;

    fn view(&self) -> View;
}
