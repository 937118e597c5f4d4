//! How a node's listen address and local clock affect its ability to connect.

use std::net::{Ipv6Addr, SocketAddr};
use std::time::{Duration, SystemTime};

use crdt_sync::certs::Ca;
use crdt_sync::{Identity, LinkError};

use super::support::{builder, until};

#[tokio::test]
async fn dialling_another_ip_version_fails_with_the_listen_address() {
    let ca = Ca::generate("test").unwrap();
    let node = builder(&ca, "a").peers([SocketAddr::from((Ipv6Addr::LOCALHOST, 9))]).start().await.unwrap();
    let error = || node.status().unwrap().peers.into_iter().find_map(|peer| peer.last_error);
    until("the dial fails", || error().is_some()).await;
    assert_eq!(error(), Some(LinkError::OutOfReach { listen: node.local_addr() }));
}

#[test]
fn the_certificate_from_a_secret_does_not_depend_on_the_clock() {
    let identity = Identity::from_secret("shop", "board", &Identity::new_secret()).unwrap();
    let end_of_9999 = SystemTime::UNIX_EPOCH + Duration::from_secs(253_402_300_799);
    assert_eq!(identity.ends(), Some(end_of_9999));
}
