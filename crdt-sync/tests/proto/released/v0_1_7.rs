//! The frames that release 0.1.7 sent keep their effects. `0.1.7/make.rs` describes the files.

use std::time::Duration;

use crdt_core::{GCounter, OrMap};
use crdt_sync::proto::{Config, Engine, GoneForGood, Now, PeerError, PeerId};

use super::frames;

type Lima = Engine<OrMap<String, GCounter>>;

const NOW: Now = Now { mono: Duration::ZERO, wall_ms: 1_700_000_000_000 };
const TOKYO: PeerId = PeerId(0);
const OSLO: PeerId = PeerId(1);

/// The first bytes of some frames.
const ROSTER: &[u8] = &[1, 25];
const PULLED: &[u8] = &[1, 39];
const ID_REQUEST: &[u8] = &[1, 40, 1];
const ID_GRANT: &[u8] = &[1, 40, 2];
const ID_ACK: &[u8] = &[1, 40, 3];

fn start(peers: &[(PeerId, &str)]) -> Lima {
    let mut config = Config::new("released");
    config.name = "lima".to_owned();
    config.reuse_replica_ids = true;
    let mut lima = Lima::new(config, [9; 32], NOW).expect("a valid configuration");
    for (peer, name) in peers {
        lima.connected(*peer, name, NOW);
        sent(&mut lima, *peer);
    }
    lima
}

fn replay(lima: &mut Lima, file: &[u8]) {
    for (sender, frame) in frames(file) {
        lima.handle_frame(PeerId(sender), &frame, NOW).expect("an honest frame");
    }
}

fn sent(lima: &mut Lima, peer: PeerId) -> Vec<Vec<u8>> {
    std::iter::from_fn(|| lima.poll_transmit(peer, 16 << 10, NOW)).collect()
}

/// Returns the rest of the first frame with this prefix.
fn body<'a>(frames: &'a [Vec<u8>], prefix: &[u8]) -> Option<&'a [u8]> {
    frames.iter().find_map(|frame| frame.strip_prefix(prefix))
}

fn has_key(frames: &[Vec<u8>], key: &str) -> bool {
    String::from_utf8_lossy(&frames.concat()).contains(key)
}

#[test]
fn a_pull_of_0_1_7_gets_only_the_missing_update() {
    let mut lima = start(&[(TOKYO, "tokyo"), (OSLO, "oslo")]);
    replay(&mut lima, include_bytes!("0.1.7/mesh.msgpack"));
    assert!(!has_key(&sent(&mut lima, OSLO), "delayed"), "Lima leaves the delivery to Tokyo");

    replay(&mut lima, include_bytes!("0.1.7/pull.msgpack"));
    let response = sent(&mut lima, OSLO);
    assert!(has_key(&response, "delayed"));
    assert!(!has_key(&response, "delivered"));
    assert_eq!(body(&response, PULLED), Some(&[][..]));
}

#[test]
fn a_node_continues_the_replica_id_that_0_1_7_hands_off() {
    let mut lima = start(&[(TOKYO, "tokyo")]);
    replay(&mut lima, include_bytes!("0.1.7/offer.msgpack"));
    let (tokyo, _) = lima.vector().iter().next().unwrap();
    let request = sent(&mut lima, TOKYO);

    // The nonce is a random varint, so that of this request replaces the recorded one.
    let (_, recorded) = frames(include_bytes!("0.1.7/grant.msgpack")).remove(0);
    let ids = recorded.strip_prefix(ID_GRANT).unwrap().splitn(2, |byte| *byte < 0x80).nth(1).unwrap();
    let grant = [ID_GRANT, body(&request, ID_REQUEST).unwrap(), ids].concat();
    lima.handle_frame(TOKYO, &grant, NOW).unwrap();
    assert_eq!(body(&sent(&mut lima, TOKYO), ID_ACK), Some(&[][..]));

    let update = lima.update(NOW, |counts| counts.entry("visits").add(2)).unwrap().update.unwrap();
    assert_eq!((update.replica, update.seq), (tokyo, 2));
    assert_eq!(lima.doc().get("visits").map(GCounter::value), Some(7));
    assert_eq!(lima.doc().stats().live, 1);
}

#[test]
fn a_node_pulls_the_archived_members_of_0_1_7() {
    let mut lima = start(&[(TOKYO, "tokyo")]);
    replay(&mut lima, include_bytes!("0.1.7/summary.msgpack"));
    let one_empty_bucket = [1, 0, 0, 0, 0, 0, 0, 0, 0];
    assert!(body(&sent(&mut lima, TOKYO), ROSTER).unwrap().ends_with(&one_empty_bucket));

    replay(&mut lima, include_bytes!("0.1.7/archive.msgpack"));
    assert_eq!(lima.status().blockers, []);
    lima.connected(PeerId(2), "pod-0", NOW);
    assert_eq!(lima.poll_refused(), Some((PeerId(2), PeerError::Retired { name: "pod-0".to_owned() })));

    // With other row hashes, the same summary would cause another pull, which has 17 buckets of 8 bytes.
    let (_, summary) = frames(include_bytes!("0.1.7/summary.msgpack")).remove(1);
    assert!(summary.starts_with(ROSTER));
    lima.handle_frame(TOKYO, &summary, NOW).unwrap();
    assert!(body(&sent(&mut lima, TOKYO), ROSTER).is_none_or(|body| body.len() < 17 * 8));
    for number in 1..=300 {
        let is_known = lima.retire(&format!("pod-{number}"), GoneForGood, NOW).is_ok();
        assert_eq!(is_known, number < 300, "pod-{number}");
    }
}
