use super::*;
use crate::host::proto::multidoc::deletion;
use crate::host::proto::multidoc::mux::Next;
use crate::proto::names::key_of;

const NAME: &str = "a";

/// One side of a link. It has the document [`NAME`] or none, and never finishes loading one.
struct Side {
    mux: Mux<()>,
    backlog: Backlog,
    state: Option<u64>,
    /// The number of substreams that the peer has opened.
    opened: usize,
}

impl LinkContext for Side {
    type Peer = ();

    fn mux<R>(&mut self, change: impl FnOnce(&mut Mux<()>) -> R) -> R {
        change(&mut self.mux)
    }

    fn backlog<R>(&mut self, change: impl FnOnce(&mut Backlog) -> R) -> R {
        change(&mut self.backlog)
    }

    fn tombstones<R>(&self, read: impl FnOnce(&Tombstones) -> R) -> R {
        read(&Tombstones::default())
    }

    fn may_see(&self, _: &str) -> bool {
        true
    }

    fn any_other(&mut self, _: &str, _: impl Fn(&Mux<Self::Peer>, &Backlog) -> bool) -> bool {
        false
    }

    fn now(&self) -> Duration {
        Duration::ZERO
    }

    fn wall_ms(&self) -> u64 {
        0
    }

    fn key_of(&self, name: &str) -> Key {
        key_of("test", name)
    }

    fn name_of(&self, key: &Key) -> Option<String> {
        (self.state.is_some() && *key == self.key_of(NAME)).then(|| NAME.to_owned())
    }

    fn digests(&self, keys: RangeInclusive<Key>) -> Vec<Digest> {
        let digest = self.state.map(|state| (self.key_of(NAME), state));
        digest.into_iter().filter(|(key, _)| keys.contains(key)).collect()
    }

    fn params(&self, _: &str) -> Option<SubstreamParams> {
        self.state.map(|_| SubstreamParams::default())
    }

    fn state_hash_of(&self, _: &str) -> Option<u64> {
        self.state
    }

    fn loaded(&self) -> Vec<String> {
        Vec::new()
    }

    fn watch(&mut self, _: &str) {}

    fn output<R>(&mut self, (): &(), _: impl FnOnce(&mut Machine, PeerId, Now) -> Option<R>) -> Option<R> {
        None
    }

    fn detach(&mut self, (): ()) -> bool {
        false
    }

    fn review_host(&mut self) {}

    fn confirm(&mut self, _: &str, _: u64) {}
}

/// Returns a host with a document and a slow empty one, after their comparison.
fn linked() -> [Side; 2] {
    let side = |state: Option<u64>| Side {
        mux: Mux::new(state.is_none(), true, 1 << 20),
        backlog: Backlog::default(),
        state,
        opened: 0,
    };
    let mut sides = [side(Some(7)), side(None)];
    exchange(&mut sides);
    assert_eq!((sides[1].backlog.missing(), sides[1].opened), (1, 1));
    sides
}

fn exchange(sides: &mut [Side; 2]) {
    while let Some(from) = (0..2).find(|from| sides[*from].mux.has_frames()) {
        let Some(Next::Frame(frame)) = sides[from].mux.next(1_000) else { continue };
        let receiver = &mut sides[1 - from];
        if let Action::Attach(..) = handle(receiver, &frame).unwrap() {
            receiver.opened += 1;
        }
    }
}

#[test]
fn a_substream_stays_open_until_a_slow_peer_has_responded() {
    let [mut full, _] = linked();
    assert!(!close_idle(&mut full, NAME, 7));
    assert!(full.mux.is_open(NAME));
}

#[test]
fn a_slow_host_asks_again_for_a_document_whose_substream_the_peer_has_closed() {
    let mut sides = linked();
    sides[0].mux.close(NAME, CloseReason::Idle(7));
    exchange(&mut sides);
    assert_eq!((sides[1].backlog.missing(), sides[1].opened), (1, 2));
}

#[test]
fn a_declined_document_counts_as_deferred_until_a_probe_shows_that_it_is_gone() {
    let mut sides = linked();
    sides[1].mux.close(NAME, CloseReason::Later);
    exchange(&mut sides);
    for (state, deferred) in [(Some(7), 1), (None, 0)] {
        sides[0].state = state;
        sides[1].mux.probe([&key_of("test", NAME)], Duration::ZERO);
        exchange(&mut sides);
        assert_eq!(sides[1].backlog.deferred().len(), deferred);
    }
}

#[test]
fn a_deletion_leaves_a_name_deferred_because_its_next_document_can_wait_too() {
    let mut sides = linked();
    sides[1].mux.close(NAME, CloseReason::Later);
    exchange(&mut sides);
    let key = key_of("test", NAME);
    let report = TombstoneReport { key, name: None, record: Default::default(), has_document: false };
    deletion::on_received(&mut sides[1], &report, true);
    assert!(sides[1].backlog.deferred().contains_key(&key) && !sides[1].backlog.is_missing(&key));
}

#[test]
fn a_change_of_access_during_a_comparison_causes_one_more() {
    let mut sides = linked();
    access_changed(&mut sides[0]);
    access_changed(&mut sides[0]);
    for is_compared in [false, true] {
        exchange(&mut sides);
        assert!(sides[0].backlog.is_compared());
        renew_comparison(&mut sides[0], None);
        assert_eq!(sides[0].backlog.is_compared(), is_compared);
    }
}
