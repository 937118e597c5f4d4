//! Corrupts frames that use a stem, which is the path of an earlier update.

use crdt_core::Text;
use crdt_sync::proto::{Config, Engine, Now, PeerId};

/// The first bytes of such a frame: the version and the kind.
const STEM: [u8; 2] = [1, 29];

/// Sends text updates with deep paths. Each entry of `changes` replaces one byte in a stem frame, or drops that frame
/// if it is `None`.
pub(super) fn run(changes: &[Option<(u8, u8)>], now: Now) {
    let engine =
        |seed| Engine::<Text>::new(Config::new("fuzz"), [seed; 32], now).expect("a valid configuration");
    let mut node = engine(1);
    let mut peer = engine(2);
    let link = PeerId(0);
    node.connected(link, "peer", now);
    peer.connected(link, "node", now);
    let hello = node.poll_transmit(link, usize::MAX, now).expect("a hello comes first");
    peer.handle_frame(link, &hello, now).expect("an honest frame");
    let mut changes = changes.iter();
    let mut stems = 0;
    for count in [48, 1, 1, 1, 1] {
        let split =
            |text: crdt_core::TextEditor<'_>| (0..count).for_each(|_| text.insert(text.len() / 2, "ab"));
        peer.update(now, split).expect("a small update");
        while let Some(mut frame) = peer.poll_transmit(link, usize::MAX, now) {
            stems += usize::from(frame.starts_with(&STEM));
            match frame.starts_with(&STEM).then(|| changes.next()).flatten() {
                Some(Some((at, to))) => {
                    let at = usize::from(*at) % frame.len();
                    frame[at] = *to;
                }
                Some(None) => continue,
                None => {}
            }
            if node.handle_frame(link, &frame, now).is_err() {
                return;
            }
        }
    }
    assert_eq!(stems, 5, "each update has a stem");
    assert_eq!(node.doc().to_string().chars().count(), node.doc().len());
}
