//! Membership: which nodes belong to the cluster, and how they join and leave it.
//!
//! | module | task |
//! |---|---|
//! | [`member_list`] | gossips the members to dial |
//! | [`roster`], [`evictions`] | keep the members that causal stability waits for, and remove absent ones |
//! | [`completeness`] | decides whether this node has the data of its cluster |
//! | [`shutdown`], [`id_reuse`] | deliver the updates and the replica id of a node that stops |
//!
//! [`crate::proto::membership`] has the tables. This folder connects them to the peers, and never changes the document.

pub(super) mod completeness;
pub(super) mod evictions;
pub(super) mod id_reuse;
mod member_list;
mod roster;
mod shutdown;
