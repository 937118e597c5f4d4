//! An engine as a [`Node`]. The parent module selects the version by its imports of `Json` and `proto`.

use std::time::Duration;

use super::Json;
use super::model::{View, Write};
use super::node::{Limits, Message, Node};
use super::proto::{Config, Engine, Event, Now, PeerId};

pub(crate) fn start(name: Option<&str>, limits: Limits, seed: [u8; 32]) -> Box<dyn Node> {
    let mut config = Config::new("order");
    config.name = name.unwrap_or_default().to_owned();
    config.max_update_bytes = 2048;
    config.log_bytes = limits.log_bytes;
    config.held_bytes = limits.held_bytes;
    config.walk_entries = limits.walk_entries;
    let now = clocks(Duration::ZERO);
    let mut engine = Engine::<Json>::new(config, seed, now).expect("a valid configuration");
    if let Some(name) = name {
        engine.set_addresses(vec![format!("{name}.invalid:1")], now);
    }
    Box::new(engine)
}

impl Node for Engine<Json> {
    fn connect(&mut self, connection: u64, peer_name: &str, is_client: bool, now: Duration) {
        if is_client {
            self.connected_guest(PeerId(connection), peer_name, true, clocks(now));
        } else {
            self.connected(PeerId(connection), peer_name, clocks(now));
        }
    }

    fn disconnect(&mut self, connection: u64, now: Duration) {
        self.disconnected(PeerId(connection), clocks(now));
    }

    fn send(&mut self, connection: u64, budget: usize, now: Duration) -> Option<Message> {
        let peer = PeerId(connection);
        if let Some(datagram) = self.poll_datagram(peer, clocks(now)) {
            return Some(Message::Datagram(datagram));
        }
        self.poll_transmit(peer, budget, clocks(now)).map(Message::Frame)
    }

    fn receive(&mut self, connection: u64, message: &Message, now: Duration) -> Result<(), String> {
        let result = match message {
            Message::Frame(bytes) => self.handle_frame(PeerId(connection), bytes, clocks(now)),
            Message::Datagram(bytes) => self.handle_datagram(PeerId(connection), bytes, clocks(now)),
        };
        result.map_err(|error| format!("a frame is rejected: {error}"))
    }

    fn tick(&mut self, now: Duration) -> Result<(), String> {
        if self.poll_timeout().is_some_and(|due| due <= now) {
            self.handle_timeout(clocks(now));
        }
        while let Some(event) = self.poll_event() {
            if matches!(event, Event::Diverged { .. }) {
                return Err(format!("{event:?}"));
            }
        }
        self.poll_refused().map_or(Ok(()), |(_, error)| Err(format!("a peer is rejected: {error}")))
    }

    fn write(&mut self, write: &Write, now: Duration) {
        let written = self.try_update(clocks(now), |doc| {
            if let Some((index, letters)) = &write.insertion {
                doc.entry("text")?.text()?.insert(*index, letters);
            }
            doc.entry(&write.number.to_string())?.set(true)?;
            doc.entry("total")?.add(1)
        });
        written.expect("a local write never waits");
    }

    fn freeze(&mut self, now: Duration) {
        Engine::freeze(self, clocks(now));
    }

    fn thaw(&mut self, now: Duration) -> bool {
        Engine::thaw(self, clocks(now))
    }

    fn fingerprint(&self) -> u128 {
        Engine::fingerprint(self)
    }

    fn view(&self) -> View {
        let doc = self.doc();
        let numbers = doc.keys().filter_map(|key| key.parse::<usize>().ok());
        View {
            writes: numbers.fold(0, |writes, number| writes | 1 << number),
            total: doc.get("total").and_then(|total| total.value().as_u64()).unwrap_or(0),
            text: doc.get("text").and_then(Json::as_text).map(ToString::to_string).unwrap_or_default(),
        }
    }
}

fn clocks(mono: Duration) -> Now {
    Now { mono, wall_ms: 1_700_000_000_000 + mono.as_millis() as u64 }
}
