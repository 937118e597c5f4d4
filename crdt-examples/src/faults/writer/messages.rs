//! The messages between a test and its nodes: one JSON value per line.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use crdt_sync::Token;
use serde::{Deserialize, Serialize};

/// A command to a node.
#[derive(Debug, Serialize, Deserialize)]
pub enum Order {
    /// The first command, sent once: start, and write continuously.
    Start(Start),
    /// Report when all of these updates are durable.
    Await(Token),
    /// Stop writing.
    Stop,
    /// Report your state.
    Show,
}

/// The settings of a node. Keys pass through the pipe and are never written to a disk.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Start {
    /// The certificate of the authority.
    pub ca: String,
    /// The certificate of the node.
    pub cert: String,
    /// Its private key.
    pub key: String,
    /// Its address, its peers and its store.
    pub place: Place,
    /// The first element that this incarnation writes.
    pub first: u64,
}

/// The addresses, store and write load of a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Place {
    /// The address on which it listens.
    pub listen: SocketAddr,
    /// The addresses of its peers.
    pub peers: Vec<SocketAddr>,
    /// Its store file.
    pub data: PathBuf,
    /// Whether its store has a write-ahead log.
    pub has_journal: bool,
    /// The interval between two writes.
    pub pause: Duration,
    /// Additional bytes in each update.
    pub ballast: usize,
}

/// A message from a node. Some messages are responses to a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Said {
    /// The node is listening on this address.
    Started(SocketAddr),
    /// The node is about to write an update that removes this element.
    Removes(u64),
    /// The node wrote an update.
    Wrote(Update),
    /// This many of the node's updates are in its local store.
    Durable(u64),
    /// This many of its updates are in the stores of both other nodes.
    Replicated(u64),
    /// The awaited updates have arrived.
    Reached,
    /// The node has stopped writing, and all its updates are in all stores.
    Stopped,
    /// The node's state.
    View(View),
}

/// The state of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// The fingerprint of its state.
    pub fingerprint: u128,
    /// The elements in its set.
    pub elements: BTreeSet<u64>,
    /// The number of linked nodes.
    pub links: usize,
    /// The number of connections since its start.
    pub made: u64,
}

/// One update from one incarnation of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    /// The replica id in hexadecimal.
    pub replica: String,
    /// The sequence number.
    pub seq: u64,
    /// The element that the update added.
    pub added: u64,
    /// The element that the update removed. The same incarnation had added it.
    pub removed: Option<u64>,
}
