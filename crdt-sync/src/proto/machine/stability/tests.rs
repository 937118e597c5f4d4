//! The timer of stability checks in named documents without peers, and the frame with a member's clock.

use crdt_core::clock::CausalContext;
use crdt_core::codec::Wire;
use crdt_core::{BoundedCounter, ExpiringMap, GCounter, Json};

use super::{CHECK_INTERVAL, Machine, Now};
use crate::proto::config::Config;
use crate::proto::document::Typed;
use crate::proto::frame::Frame;
use crate::proto::{PeerError, PeerId, TestNode};

type Hits = ExpiringMap<u8, GCounter>;

fn keeps_checking<T: Wire>() -> bool {
    let now = Now::default();
    let mut document = Machine::<Typed<T>>::named(Config::new("c"), [1; 32], now, false).unwrap();
    let document = document.erased_mut();
    document.keep_roster("a", &[], false, now).unwrap();
    document.check_stability(now.after(CHECK_INTERVAL));
    document.stability_due().is_some()
}

#[test]
fn an_unchanged_document_needs_further_checks_only_if_it_has_rights() {
    assert!(!keeps_checking::<Json>());
    assert!(!keeps_checking::<Hits>());
    assert!(keeps_checking::<BoundedCounter>());
}

fn receive_clock_with(response: &[u8]) -> Result<(), PeerError> {
    let (mut node, mut peer) = (TestNode::<Hits>::new("a", 1), TestNode::new("b", 2));
    node.link(&mut peer);
    node.engine.handle_frame(PeerId(2), &Frame::Clock { wall_ms: 5, response }.encode(), node.now)
}

#[test]
fn a_clock_must_contain_exactly_one_response() {
    let vector = Frame::Vector { id: 7, updates: CausalContext::default() }.encode();
    assert_eq!(receive_clock_with(&vector), Ok(()));
    for (frame, name) in
        [(Frame::Ask { id: 7 }, "ask"), (Frame::Clock { wall_ms: 5, response: &vector }, "clock")]
    {
        assert_eq!(receive_clock_with(&frame.encode()), Err(PeerError::Unexpected { frame: name }));
    }
    for cut in 0..vector.len() {
        assert!(receive_clock_with(&vector[..cut]).is_err(), "cut to {cut}");
    }
    assert!(receive_clock_with(&[&vector[..], &[0]].concat()).is_err());
}
