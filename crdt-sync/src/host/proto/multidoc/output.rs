//! Picks the next frames for the stream of the named documents. The driver and the simulator both call this (I17).

use super::mux::{Next, wrap_frame};
use super::policy::{LinkContext, tombstone_report};

/// The bytes that a document may send in one turn, not counting the turn's last frame.
const TURN_BYTES: usize = 1 << 10;

/// Passes the frames of one turn to `send`. Returns `false` if nothing is pending. Call this only while the stream has
/// capacity, because a buffered frame can no longer be overtaken. `budget` is the preferred size of a frame.
pub(crate) fn take_turn(link: &mut impl LinkContext, budget: usize, mut send: impl FnMut(Vec<u8>)) -> bool {
    let Some(next) = link.mux(|mux| mux.next(budget)) else { return false };
    match next {
        Next::Frame(frame) => send(frame),
        Next::Tombstone(key) => send(tombstone_report(link, key, None).into_frame()),
        Next::Measure(name, peer) => {
            let pending = link.output(&peer, |engine, id, now| engine.pending(id, now.mono));
            link.mux(|mux| mux.enqueue(&name, pending.unwrap_or_default()));
        }
        Next::Engine(name, number, peer) => {
            let mut bytes = 0;
            let last = link.output(&peer, |engine, id, now| {
                if let Some(datagram) = engine.poll_datagram(id, now) {
                    bytes += datagram.len();
                    send(wrap_frame(number, &datagram, true));
                }
                let had_request = engine.has_vector_request(id);
                loop {
                    let frame = engine.poll_transmit(id, budget, now)?;
                    // The data after a version vector request must not inherit that request's priority, so it needs its
                    // own turn.
                    if bytes + frame.len() > TURN_BYTES || had_request && !engine.has_vector_request(id) {
                        return Some(frame);
                    }
                    bytes += frame.len();
                    send(wrap_frame(number, &frame, false));
                }
            });
            if let Some(frame) = link.mux(|mux| mux.end_turn(&name, bytes, last, budget)) {
                send(wrap_frame(number, &frame, false));
            }
        }
    }
    true
}
