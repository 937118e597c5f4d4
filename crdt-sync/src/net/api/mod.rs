//! The public handles and their builders.
//!
//! - `subscription`: events of a node
//! - `node`: `Node`, one document
//! - `rules`: writes that a rule must accept
//! - `watch`: the typed changes of a document
//! - `host`: `Host`, many documents
//! - `builder`: starts a node
//! - `host_builder`: starts a host
//! - `admin`: status, peers, drills and certificates
//! - `retire`: retirement of members, and of earlier starts
//! - `backup`: copies of the store
//! - `deletion`: deletion and expiry of named documents
//! - `feed`: the feed of changed documents
//! - `pass`: one pass over many documents
//! - `placement`: placement of named documents on some of the hosts
//! - `keepers`: the waits for the answers of other members
//! - `absence`: the members that are away
//! - `prefixes`: the waits for all documents below a prefix
//! - `undo`: undo and redo
//! - `imports`: imports, forks and migrations
//! - `pipe`: links to guests
//! - `stream`: such a link over a stream of bytes
//! - `presence`: the presence of guests

// Rustdoc lists the methods of `Node` and `Host` in the order of the modules, so the main ones come first.
pub(super) mod builder;
pub(super) mod host_builder;
pub(super) mod node;
pub(super) mod rules;
pub(super) mod watch;

pub(super) mod admin;
pub(super) mod host;
pub(super) mod imports;
pub(super) mod undo;

pub(super) mod absence;
pub(super) mod backup;
pub(super) mod deletion;
pub(super) mod feed;
pub(super) mod keepers;
pub(super) mod pass;
pub(super) mod pipe;
pub(super) mod placement;
pub(super) mod prefixes;
pub(super) mod presence;
pub(super) mod retire;
pub(super) mod stream;
pub(super) mod subscription;
