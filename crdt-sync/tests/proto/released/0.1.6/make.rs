//! Wrote the files in this folder, with `rmp-serde` and the libraries of release 0.1.6 (commit 1a589324).
//! Never replace the files with those of a later commit.
//!
//! Tokyo, Oslo and Lima form a mesh. Each file lists frames that Lima has received, with the index of their sender.
//!
//! - `start.msgpack`: the hellos, the member lists, and a text with deep positions
//! - `answers.msgpack`: two frames *after* of Oslo, one around a frame *updates* and one around a frame *stem*
//! - `question.msgpack`: the write of Tokyo that both of them name

use std::error::Error;
use std::time::Duration;

use crdt_core::Json;
use crdt_sync::proto::{Config, Engine, Now, PeerId};

const NAMES: [&str; 3] = ["tokyo", "oslo", "lima"];
const TOKYO: usize = 0;
const OSLO: usize = 1;
const LIMA: usize = 2;
const NOW: Now = Now { mono: Duration::ZERO, wall_ms: 1_700_000_000_000 };

#[derive(Default)]
struct Mesh {
    engines: Vec<Engine<Json>>,
    received: Vec<(usize, Vec<u8>)>,
}

impl Mesh {
    fn flush(&mut self, from: usize, to: usize) -> Result<(), Box<dyn Error>> {
        while let Some(frame) = self.engines[from].poll_transmit(PeerId(to as u64), 16 << 10, NOW) {
            self.engines[to].handle_frame(PeerId(from as u64), &frame, NOW)?;
            if to == LIMA {
                self.received.push((from, frame));
            }
        }
        Ok(())
    }

    fn settle(&mut self) -> Result<(), Box<dyn Error>> {
        for _ in 0..10 {
            for (from, to) in pairs() {
                self.flush(from, to)?;
            }
        }
        Ok(())
    }

    fn insert_in_the_middle(&mut self, letters: &str) -> Result<(), Box<dyn Error>> {
        self.engines[OSLO].try_update(NOW, |doc| {
            doc.entry("text")?.text().map(|text| text.insert(text.len() / 2, letters))
        })?;
        Ok(())
    }

    fn save(&mut self, file: &str) -> Result<(), Box<dyn Error>> {
        let frames = std::mem::take(&mut self.received);
        Ok(std::fs::write(file, rmp_serde::to_vec(&frames)?)?)
    }
}

fn pairs() -> impl Iterator<Item = (usize, usize)> {
    (0..3).flat_map(|from| [(from, (from + 1) % 3), (from, (from + 2) % 3)])
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut mesh = Mesh::default();
    for (index, name) in NAMES.into_iter().enumerate() {
        let mut config = Config::new("released");
        config.name = name.to_owned();
        mesh.engines.push(Engine::new(config, [index as u8; 32], NOW)?);
    }
    for (node, peer) in pairs() {
        mesh.engines[node].connected(PeerId(peer as u64), NAMES[peer], NOW);
    }
    mesh.settle()?;
    for _ in 0..40 {
        mesh.insert_in_the_middle("()")?;
    }
    mesh.settle()?;
    mesh.save("start.msgpack")?;

    mesh.engines[TOKYO].try_update(NOW, |doc| doc.set_at("/question", "Lunch?"))?;
    mesh.flush(TOKYO, OSLO)?;
    mesh.engines[OSLO].try_update(NOW, |doc| doc.set_at("/answer", "Yes"))?;
    mesh.insert_in_the_middle("noon")?;
    mesh.flush(OSLO, LIMA)?;
    mesh.save("answers.msgpack")?;

    mesh.flush(TOKYO, LIMA)?;
    mesh.save("question.msgpack")
}
