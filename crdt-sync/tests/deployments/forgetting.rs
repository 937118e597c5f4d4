//! `Host::forget` must not delete the only copy of escrow rights, or of their transfer.

use crdt_core::BoundedCounter;
use crdt_sync::host::OpenError;
use crdt_sync::{Config, Host, Node};

use crate::network::simulate;
use crate::pod::{address, identity, pass};

const UNITS: u64 = 10;

/// Returns a host with all rights, and the same document on its peer.
async fn start(move_rights: bool) -> (Host, Node<BoundedCounter>) {
    let mut config = Config::new("shop");
    config.move_rights = move_rights;
    let builder = |number| {
        let host = Host::builder().listen(address(number)).config(config.clone());
        host.identity(identity(&format!("host-{number}")))
    };
    let peer = builder(0).start().await.unwrap().open("pens").await.unwrap();
    let host = builder(1).peers([address(0)]).start().await.unwrap();
    host.open::<BoundedCounter>("pens").await.unwrap().update(|pens| pens.add(UNITS)).unwrap();
    pass(1).await;
    (host, peer)
}

fn holds_rights() -> Result<bool, OpenError> {
    Err(OpenError::HoldsRights { name: "pens".to_owned() })
}

#[test]
fn a_document_stays_until_a_peer_has_the_transfer_of_its_rights() {
    simulate(1, async |network| {
        let (host, peer) = start(true).await;
        // The link still exists, so the first call writes a transfer that reaches nobody.
        network.routes().far_side.insert(address(0));
        assert_eq!(host.forget("pens").await, holds_rights());
        pass(60).await;
        assert!(host.status().links.is_empty());
        assert_eq!(host.forget("pens").await, holds_rights());
        network.routes().far_side.clear();
        pass(60).await;
        assert_eq!(host.forget("pens").await, Ok(true));
        assert!(peer.try_update(|pens| pens.sub(UNITS)).is_ok());
    });
}

#[test]
fn rights_that_move_only_by_hand_keep_their_document() {
    simulate(1, async |_| {
        let (host, peer) = start(false).await;
        assert_eq!(host.forget("pens").await, holds_rights());
        host.open::<BoundedCounter>("pens").await.unwrap().try_update(|pens| pens.sub(UNITS)).unwrap();
        assert_eq!(host.forget("pens").await, Ok(true));
        assert_eq!(peer.read(|pens| pens.value()), Ok(0));
    });
}
