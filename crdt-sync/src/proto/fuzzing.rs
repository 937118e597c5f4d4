//! Property checks of the engine's private decoders, for the target `links` in `fuzz/`. Each one panics if an invariant is violated.

use std::time::Duration;

use crdt_core::Json;

use super::config::Config;
use super::document::Typed;
use super::machine::Machine;
use super::membership::roster::Roster;
use super::membership::roster::stored::disown_roster;
use super::peer_id::PeerId;
use super::time::Now;
use super::wire::vector;

pub(crate) const NOW: Now = Now { mono: Duration::from_secs(1), wall_ms: 1_700_000_000_000 };

/// Passes a frame to an empty document as early data, with and without a valid header. The hello must still follow.
pub fn early(frame: &[u8]) {
    let mut typed =
        Machine::<Typed<Json>>::named(Config::new("fuzz"), [1; 32], NOW, false).expect("the defaults");
    let engine = typed.erased_mut();
    let peer = PeerId(0);
    engine.connected(peer, "peer", NOW);
    let head = [&[0][..], &vector::hash(engine.vector()).to_le_bytes()].concat();
    engine.handle_early(peer, &[&head, frame].concat(), NOW);
    engine.handle_early(peer, frame, NOW);
    let frames = std::iter::from_fn(|| engine.poll_transmit(peer, 8192, NOW)).take(3).count();
    assert!(matches!(frames, 1 | 2), "only a hello and a report leave before the hello of the peer");
}

/// Reads a stored roster. The host must read it again after a save, and after a restore as a new host.
pub fn roster(bytes: &[u8]) {
    let mut roster = Roster::default();
    let config = Config::new("fuzz");
    if roster.load(bytes, &config).is_err() {
        return;
    }
    roster.set_shape(b"another shape");
    for written in roster.save().into_iter().chain([disown_roster(bytes, "").expect("a valid roster")]) {
        assert_eq!(Roster::default().load(&written, &config), Ok(()));
    }
}
