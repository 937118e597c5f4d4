use std::collections::BTreeMap;

use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::*;

const USED: SubstreamParams =
    SubstreamParams { is_used: true, is_struct: false, is_read_only: false, deletions: 0 };

/// One side of a link. A substream is identified by a number that no other one has.
struct Side {
    mux: Mux<u32>,
    /// The frames that the other side has not read yet.
    sent: VecDeque<Vec<u8>>,
    /// For each substream of this side, the substream of the other side that its frames came from.
    partners: BTreeMap<u32, u32>,
    ended: usize,
}

impl Side {
    fn new(dialled: bool) -> Self {
        Self {
            mux: Mux::new(dialled, false, 1 << 20),
            sent: VecDeque::new(),
            partners: BTreeMap::new(),
            ended: 0,
        }
    }

    /// Sends everything that waits. Each engine sends the number of its substream.
    fn send(&mut self) {
        while let Some(next) = self.mux.next(1_000) {
            self.sent.push_back(match next {
                Next::Frame(frame) => frame,
                Next::Measure(name, _) => {
                    self.mux.enqueue(&name, Default::default());
                    continue;
                }
                Next::Tombstone(_) => unreachable!("no side has announced tombstones"),
                Next::Engine(_, number, peer) => wrap_frame(number, &peer.to_le_bytes(), peer % 2 == 0),
            });
        }
    }

    fn handle(&mut self, frame: &[u8], next_peer: &mut u32, has: impl Fn(&str) -> bool) {
        match self.mux.handle(frame).expect("both sides keep the rules") {
            MuxEvent::KeepsTombstones(_)
            | MuxEvent::Horizon(_)
            | MuxEvent::Members(_)
            | MuxEvent::Tombstone(_)
            | MuxEvent::Sync(_) => {
                unreachable!("no side has announced tombstones")
            }
            MuxEvent::Request(..) | MuxEvent::Response(..) => unreachable!("no side makes a call"),
            MuxEvent::Nothing
            | MuxEvent::Hello
            | MuxEvent::Ranges(_)
            | MuxEvent::Digests(..)
            | MuxEvent::Want(_)
            | MuxEvent::Note(_)
            | MuxEvent::Early(..)
            | MuxEvent::Reassembled(..) => {}
            MuxEvent::Opened(name, _) => {
                *next_peer += 1;
                if !has(&name) {
                    self.mux.close(&name, CloseReason::Absent);
                } else if self.mux.begin(&name, USED, *next_peer) {
                    self.mux.wake(&name);
                }
            }
            MuxEvent::Frame(peer, bytes) | MuxEvent::Datagram(peer, bytes) => {
                let from = u32::from_le_bytes(bytes.try_into().expect("a number"));
                let partner = *self.partners.entry(peer).or_insert(from);
                assert_eq!(partner, from, "a frame of another conversation");
            }
            MuxEvent::Ended(name, _, _) => {
                self.ended += 1;
                self.mux.finish_close(&name, CloseReason::Idle(0));
            }
        }
    }

    /// The names of the substreams with a connected engine.
    fn live(&self) -> Vec<&str> {
        let live = |(_, substream): &(&Arc<str>, &Substream<u32>)| {
            substream.peer.is_some() && substream.ours == HalfState::Open
        };
        self.mux.substreams.iter().filter(live).map(|(name, _)| &**name).collect()
    }
}

/// Delivers the oldest frame to one side. Returns whether there was one.
fn deliver(sides: &mut [Side; 2], to: usize, next_peer: &mut u32, has: impl Fn(&str) -> bool) -> bool {
    let Some(frame) = sides[1 - to].sent.pop_front() else { return false };
    sides[to].handle(&frame, next_peer, has);
    sides[to].send();
    true
}

/// Delivers all frames. The second side has the documents for which `has` is true.
fn settle(sides: &mut [Side; 2], next_peer: &mut u32, has: impl Fn(&str) -> bool) {
    while deliver(sides, 1, next_peer, &has) || deliver(sides, 0, next_peer, |_| true) {}
}

#[test]
fn frames_about_deletions_need_the_announcement_of_both_sides() {
    let pass = |from: &mut Mux<u32>, to: &mut Mux<u32>| {
        let Some(Next::Frame(frame)) = from.next(1_000) else { return None };
        Some(to.handle(&frame).map(|event| event == MuxEvent::Sync(1)))
    };
    let (mut one, mut other) = (Mux::new(true, true, 1 << 20), Mux::new(false, true, 1 << 20));
    one.announce_deletions(Horizon::default());
    while pass(&mut one, &mut other).or_else(|| pass(&mut other, &mut one)).is_some() {}
    assert_eq!((one.sync(), other.sync()), (None, None));
    assert_eq!(other.handle(&Frame::Sync(1).encode()), Err(PeerError::Unexpected { frame: "sync" }));
    other.announce_deletions(Horizon::default());
    pass(&mut other, &mut one);
    assert_eq!((one.sync(), pass(&mut one, &mut other)), (Some(1), Some(Ok(true))));
}

#[test]
fn both_sides_agree_on_every_substream_however_frames_cross() {
    let mut ended = 0;
    for seed in 0..200 {
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        let (mut sides, mut next_peer) = ([Side::new(true), Side::new(false)], 0);
        for side in &mut sides {
            side.send();
        }
        for _ in 0..300 {
            let side = rng.random_range(0..2);
            let name = ["a", "b"][rng.random_range(0..2)];
            match rng.random_range(0..10) {
                0 | 1 => sides[side]
                    .mux
                    .open(name, if rng.random_bool(0.5) { USED } else { SubstreamParams::default() }),
                2 => _ = sides[side].mux.close(name, CloseReason::Idle(1)),
                3 => sides[side].mux.wake(name),
                _ => _ = deliver(&mut sides, side, &mut next_peer, |_| true),
            }
            if rng.random_bool(0.5) {
                sides[side].send();
            }
        }
        sides.iter_mut().for_each(Side::send);
        settle(&mut sides, &mut next_peer, |_| true);
        assert_eq!(sides[0].live(), sides[1].live(), "seed {seed}");
        for side in &sides {
            let live = side.live().len();
            assert_eq!(
                (side.mux.substreams.len(), side.mux.numbers.len() >= live),
                (live, true),
                "seed {seed}"
            );
        }
        for (peer, partner) in &sides[0].partners {
            assert!(sides[1].partners.get(partner).is_none_or(|back| back == peer), "seed {seed}");
        }
        ended += sides[0].ended;
    }
    assert!(ended > 1_000, "only {ended} conversations ended");
}

#[test]
fn a_document_that_the_peer_lacks_is_declined_and_leaves_nothing() {
    let (mut sides, mut next_peer) = ([Side::new(true), Side::new(false)], 0);
    sides.iter_mut().for_each(Side::send);
    settle(&mut sides, &mut next_peer, |_| true);
    sides[0].mux.open("secret", USED);
    sides[0].send();
    settle(&mut sides, &mut next_peer, |_| false);
    for side in &sides {
        assert!(side.mux.substreams.is_empty() && side.mux.numbers.is_empty());
    }
}

#[test]
fn protocol_violations_are_rejected() {
    let hello = || Frame::Hello { keeps_all: true };
    let open = |number, name| Frame::Open { number, params: USED, name };
    let accept = || Frame::Accept { number: 1, params: USED };
    let connected_mux = || {
        let mut mux = Mux::<u32>::new(true, true, 1 << 20);
        assert_eq!(mux.handle(&hello().encode()), Ok(MuxEvent::Hello));
        mux
    };
    let assert_rejected = |frames: &[Frame<'_>]| {
        let mut mux = connected_mux();
        let (last, first) = frames.split_last().expect("a frame");
        first.iter().for_each(|frame| assert!(mux.handle(&frame.encode()).is_ok(), "{frame:?}"));
        assert!(mux.handle(&last.encode()).is_err(), "{last:?} after {first:?}");
    };
    assert_rejected(&[hello()]);
    assert_rejected(&[open(2, "a")]);
    assert_rejected(&[open(1, "")]);
    let long = "a".repeat(256);
    assert_rejected(&[open(1, &long)]);
    assert_rejected(&[open(1, "a"), open(3, "a")]);
    assert_rejected(&[open(1, "a"), open(1, "b")]);
    assert_rejected(&[Frame::Inner { number: 1, bytes: &[] }]);
    assert_rejected(&[accept()]);
    assert_rejected(&[open(1, "a"), accept()]);
    let close = || Frame::Close { number: 1, reason: CloseReason::Absent };
    assert_rejected(&[open(1, "a"), close(), close()]);
    let malformed =
        [&[][..], &[0], &[7, 1], &[7, 9, 0, 0, 0, 0, 0, 0, 0, 0, 0], &[8, 255, 1], &[9, 1], &[10], &[1, 9]];
    for bytes in
        malformed.into_iter().chain([&[2, 1, 1, 0xff][..], &[2, 1, 8, b'a'], &[4, 1, 9], &[3, 1, 1, 1]])
    {
        assert!(connected_mux().handle(bytes).is_err(), "{bytes:?}");
    }
}

#[test]
fn only_some_documents_are_compared_at_the_same_time() {
    let (mut sides, mut next_peer) = ([Side::new(true), Side::new(false)], 0);
    sides.iter_mut().for_each(Side::send);
    settle(&mut sides, &mut next_peer, |_| true);
    let names: Vec<String> = (0..2 * MAX_COMPARED + 9).map(|at| at.to_string()).collect();
    names.iter().for_each(|name| sides[0].mux.open(name, SubstreamParams::default()));
    sides[0].mux.open("in use", USED);
    assert_eq!(sides[0].mux.substreams.len(), MAX_COMPARED + 1);
    let mut compared = BTreeSet::new();
    while sides[0].mux.substreams.len() > 1 {
        sides[0].send();
        settle(&mut sides, &mut next_peer, |_| true);
        let live: Vec<String> = sides[0].live().into_iter().map(str::to_owned).collect();
        for name in live.iter().filter(|name| *name != "in use") {
            assert!(sides[0].mux.close(name, CloseReason::Idle(0)));
            compared.insert(name.clone());
        }
    }
    assert_eq!(compared, names.into_iter().collect());
    assert_eq!(sides[0].live(), ["in use"]);
}

#[test]
fn a_document_opened_while_it_is_declined_gets_another_substream() {
    let (mut sides, mut next_peer) = ([Side::new(true), Side::new(false)], 0);
    sides.iter_mut().for_each(Side::send);
    settle(&mut sides, &mut next_peer, |_| true);
    sides[0].mux.open("late", USED);
    sides[0].send();
    // A program opens the document after the second side has looked for it, and before that side responds.
    let frame = sides[0].sent.pop_front().expect("a frame that opens the conversation");
    assert!(matches!(sides[1].mux.handle(&frame), Ok(MuxEvent::Opened(..))));
    sides[1].mux.open("late", USED);
    assert!(sides[1].mux.close("late", CloseReason::Absent));
    sides[1].send();
    settle(&mut sides, &mut next_peer, |_| true);
    assert_eq!((sides[0].live(), sides[1].live()), (vec!["late"], vec!["late"]));
}
