//! Sends a node frames and datagrams that no honest peer sends.
//!
//! A second engine acts as the peer. Its frames arrive unchanged, with a corrupted byte, or replaced by noise, in every
//! state of a connection. For each input, the node returns an error for that connection or continues. It never panics,
//! never exceeds the frame size limit, and sends a finite response to each request. It rejects all input that exceeds a
//! limit, in every state.

mod beyond;
mod stems;

use std::time::Duration;

use arbitrary::Arbitrary;
use crdt_core::OrSet;
use crdt_sync::proto::{Config, Engine, Now, PeerId, Stored};

pub use beyond::Beyond;

/// One event at the node.
#[derive(Arbitrary, Debug)]
pub enum Step {
    /// Both sides send all their frames.
    Talk,
    /// The peer's next frame arrives with one byte changed. It may also be truncated.
    Twisted {
        /// The position of the byte.
        at: u16,
        /// The new value.
        to: u8,
        /// The number of missing bytes at the end.
        cut: u8,
    },
    /// A frame of noise. Its first two bytes can be a version and a kind.
    Noise(u8, u8, Vec<u8>),
    /// Frames that exceed a limit.
    Beyond(Beyond),
    /// Both sides exchange frames until a state transfer to the node begins, if there is one. Then the node
    /// receives a chunk that never ends.
    Endless,
    /// A datagram of noise, or one of the peer with a changed byte.
    Datagram(Option<(u8, u8)>, Vec<u8>),
    /// The node writes or removes something.
    Write(u8, bool),
    /// The peer writes.
    PeerWrites(u8),
    /// The peer writes more than its log holds. A node that misses this needs a state transfer.
    PeerFloods,
    /// The connection is lost and replaced by a new one.
    Reconnect,
    /// Time passes.
    Later(u16),
    /// Two other engines exchange updates of a text. The entries say which frames are corrupted or lost.
    Stems([Option<(u8, u8)>; 3], u8),
    /// The peer writes, and its next frame arrives inside an *after* frame. Each dependency has a header byte, and a
    /// byte that fills its replica id. `None` selects the peer's id.
    After(Vec<(u8, Option<u8>)>),
}

/// The version and the kind of a frame that names earlier updates.
const AFTER: [u8; 2] = [1, 35];
/// The send capacity of a stream, in bytes. It exceeds the frame size limit.
const ROOM: usize = 8192;
/// The maximum number of frames in one exchange. With this little data, more indicate a livelock.
const ENOUGH: usize = 1_000;

/// The node under test, its peer, and their current connection.
struct Scene {
    node: Engine<OrSet<u8>>,
    peer: Engine<OrSet<u8>>,
    link: PeerId,
    now: Now,
}

/// Runs the steps.
///
/// # Panics
/// If the node breaks a rule in the description of this module.
pub fn run(steps: &[Step]) {
    let now = Now { mono: Duration::ZERO, wall_ms: 1_700_000_000_000 };
    let mut config = Config::new("fuzz");
    // A log this short causes state transfers.
    (config.max_update_bytes, config.log_bytes) = (1024, 1024);
    // The limits are low, so that inputs can reach them.
    (config.max_replicas, config.max_runs, config.walk_ranges) = (16, 32, 2);
    (config.max_frame, config.max_chunk_bytes) = (5120, 1024);
    let engine = |seed| Engine::new(config.clone(), [seed; 32], now).expect("a valid configuration");
    let mut scene = Scene { node: engine(1), peer: engine(2), link: PeerId(0), now };
    scene.connect();
    for step in steps {
        scene.play(step);
    }
    scene.reconnect();
    scene.talk();
    let written = scene.node.update(scene.now, |set| set.insert(0));
    assert!(written.is_ok() || steps.iter().any(twists), "only a hostile peer can use up a node's numbers");
}

/// Returns an engine with a name, an address and an empty store.
#[must_use]
pub fn member(name: &str) -> Engine<OrSet<u8>> {
    let mut config = Config::new("fuzz");
    let now = Now::default();
    config.name = name.to_owned();
    let engine = Engine::recover(config, [name.as_bytes()[0]; 32], now, &Stored::default());
    let mut engine = engine.expect("a valid configuration");
    engine.set_addresses(vec![format!("{name}.invalid:1")], now);
    engine
}

/// Whether the step may send the node something that no engine writes.
fn twists(step: &Step) -> bool {
    use Step::{Later, PeerFloods, PeerWrites, Reconnect, Talk, Write};
    !matches!(step, Talk | Write(..) | PeerWrites(_) | PeerFloods | Reconnect | Later(_))
}

impl Scene {
    fn connect(&mut self) {
        self.node.connected(self.link, "peer", self.now);
        self.peer.connected(self.link, "node", self.now);
    }

    fn reconnect(&mut self) {
        self.node.disconnected(self.link, self.now);
        self.peer.disconnected(self.link, self.now);
        self.link = PeerId(self.link.0 + 1);
        self.connect();
    }

    fn play(&mut self, step: &Step) {
        match step {
            Step::Talk => self.talk(),
            Step::Twisted { at, to, cut } => self.twist(*at, *to, *cut),
            Step::Noise(version, kind, bytes) => self.take(&[&[*version, *kind], &bytes[..]].concat()),
            Step::Beyond(limit) => self.refuse(&limit.frames(self.node.config())),
            Step::Endless => self.endless(),
            Step::Datagram(change, bytes) => self.datagram(*change, bytes),
            Step::Write(element, true) => drop(self.node.update(self.now, |set| set.insert(*element))),
            Step::Write(element, false) => drop(self.node.update(self.now, |set| set.remove(element))),
            Step::PeerWrites(element) => drop(self.peer.update(self.now, |set| set.insert(*element))),
            Step::PeerFloods => {
                for element in 0..20 {
                    drop(self.peer.update(self.now, |set| set.insert(element)));
                }
            }
            Step::Stems(changes, count) => stems::run(&changes[..usize::from(*count) % 4], self.now),
            Step::After(names) => self.after(names),
            Step::Reconnect => self.reconnect(),
            Step::Later(millis) => {
                self.now = self.now.after(Duration::from_millis((*millis).into()));
                self.node.handle_timeout(self.now);
                self.peer.handle_timeout(self.now);
            }
        }
        while self.node.poll_event().is_some() || self.node.poll_refused().is_some() {}
    }

    /// Both sides send until neither has anything to send.
    fn talk(&mut self) {
        for _ in 0..ENOUGH {
            let spoke = self.speak();
            let heard = self.hear();
            if !spoke && heard.is_none() {
                return;
            }
        }
        panic!("two engines talk without end");
    }

    /// Delivers the node's next frame, if there is one.
    fn speak(&mut self) -> bool {
        let Some(frame) = self.node.poll_transmit(self.link, ROOM, self.now) else { return false };
        assert!(frame.len() <= self.node.config().max_frame);
        // After a corrupted frame, the peer may reject a response that it did not request.
        let _ = self.peer.handle_frame(self.link, &frame, self.now);
        true
    }

    /// Delivers the peer's next frame, if there is one.
    fn hear(&mut self) -> Option<Vec<u8>> {
        let frame = self.peer.poll_transmit(self.link, ROOM, self.now)?;
        self.take(&frame);
        Some(frame)
    }

    fn twist(&mut self, at: u16, to: u8, cut: u8) {
        let Some(mut frame) = self.peer.poll_transmit(self.link, ROOM, self.now) else { return };
        let at = usize::from(at) % frame.len().max(1);
        if let Some(byte) = frame.get_mut(at) {
            *byte = to;
        }
        frame.truncate(frame.len() - usize::from(cut % 8).min(frame.len()));
        self.take(&frame);
    }

    fn after(&mut self, names: &[(u8, Option<u8>)]) {
        // Drain both sides first, so that the peer's next frame carries the update.
        self.talk();
        let Ok(written) = self.peer.update(self.now, |set| set.insert(0)) else { return };
        let Some(update) = written.update else { return };
        let Some(inner) = self.peer.poll_transmit(self.link, ROOM, self.now) else { return };
        let mut frame = [&AFTER[..], &[names.len() as u8]].concat();
        for (head, filling) in names {
            let id = filling.map_or(*update.replica.as_bytes(), |byte| [byte; 16]);
            frame.push(*head);
            frame.extend(if head & 1 == 1 { &id[..2] } else { &id[..] });
        }
        self.take(&[frame, inner].concat());
    }

    /// The node handles a frame. If it returns an error, the connection is closed.
    fn take(&mut self, frame: &[u8]) {
        if self.node.handle_frame(self.link, frame, self.now).is_err() {
            self.reconnect();
        }
    }

    /// Checks that the node rejects at least one of these frames.
    fn refuse(&mut self, frames: &[Vec<u8>]) {
        let refused = frames.iter().any(|frame| self.node.handle_frame(self.link, frame, self.now).is_err());
        assert!(refused, "a limit is no limit");
        self.reconnect();
    }

    fn endless(&mut self) {
        for _ in 0..ENOUGH {
            let spoke = self.speak();
            let heard = self.hear();
            let begun = heard.as_deref().and_then(beyond::begun);
            if let Some(walk) = begun.filter(|_| self.node.status().receiving_walk.is_some()) {
                return self.refuse(&beyond::endless_chunk(walk, self.node.config()));
            }
            if !spoke && heard.is_none() {
                return;
            }
        }
    }

    fn datagram(&mut self, change: Option<(u8, u8)>, noise: &[u8]) {
        let mut datagram = noise.to_vec();
        if let Some((at, to)) = change
            && let Some(real) = self.peer.poll_datagram(self.link, self.now)
        {
            datagram = real;
            let at = usize::from(at) % datagram.len().max(1);
            if let Some(byte) = datagram.get_mut(at) {
                *byte = to;
            }
        }
        if self.node.handle_datagram(self.link, &datagram, self.now).is_err() {
            self.reconnect();
        }
    }
}
