//! A mesh of engines with two client replicas, on links that are slow, stall and break. The oracle reads only the
//! values of a `Json`.
//!
//! These histories do not use `crdt_sync::sim`, because it has no client replicas, and runs only one version.
//! `mixed.rs` plays them with the engines of two releases.

mod adapter;
mod history;
mod link;
mod model;
mod node;

use crdt_core::Json;
use crdt_sync::proto;

use self::history::Reached;

#[test]
fn members_and_clients_keep_causal_order() {
    let mut reached = Reached::default();
    super::play_all(super::seeds().step_by(10), |seed| history::play(seed, &[adapter::start], &mut reached));
    reached.assert_overtaking(1);
}
