//! Seeded histories of three to eight nodes. The oracle checks each node after each event.

use std::collections::BTreeSet;
use std::panic::catch_unwind;

use crdt_core::Dot;
use crdt_sync::sim::SimRng;
use rand::{RngExt, SeedableRng};

use super::fleet::{Disk, Fleet, KEYS, config};
use crate::size;

const EVENTS: u32 = 150;

/// The links that the nodes keep.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Links {
    Mesh,
    /// The nodes have `few_links`, and form a ring. Other links are temporary.
    Few,
}

struct History {
    fleet: Fleet,
    links: Links,
    rng: SimRng,
    removes: bool,
    backup: Disk,
    /// The edits of the text. Each character is inserted only once.
    inserted: Vec<(Dot, char)>,
    deleted: Vec<(Dot, char)>,
    /// The increments under an id from another incarnation, directly after a restart.
    continued: usize,
}

impl History {
    fn new(seed: u64, links: Links) -> Self {
        let mut rng = SimRng::seed_from_u64(seed);
        let is_mixed = rng.random_bool(0.3);
        let has_short_log = rng.random_bool(0.3);
        let mut configs = Vec::new();
        for node in 0..3 + seed as usize % 6 {
            let mut config = config(node, !is_mixed || rng.random_bool(0.7));
            config.few_links = links == Links::Few;
            if has_short_log {
                config.max_update_bytes = 2048;
                config.log_bytes = 2048;
            }
            configs.push(config);
        }
        let removes = rng.random_bool(0.7);
        Self {
            fleet: Fleet::from_configs(configs),
            links,
            rng,
            removes,
            backup: Disk::default(),
            inserted: Vec::new(),
            deleted: Vec::new(),
            continued: 0,
        }
    }

    fn play(mut self) -> usize {
        for event in 0..EVENTS {
            self.act(event);
            self.deliver(4);
            if self.links == Links::Few {
                self.close_temporary_links();
            }
            self.fleet.check();
            self.check_text();
        }
        self.fleet.finish();
        self.check_text();
        self.continued
    }

    fn act(&mut self, event: u32) {
        let node = self.rng.random_range(0..self.fleet.nodes.len());
        let key = self.rng.random_range(0..KEYS);
        match self.rng.random_range(0..24) {
            0..=4 => _ = self.fleet.add(node, key),
            5 | 6 if self.removes => self.fleet.remove(node, key),
            7 | 8 => self.edit_text(node, char::from_u32(0x100 + event).expect("a Latin letter")),
            9 => self.partition(),
            10 | 11 => self.fleet.link_to_all(node),
            12 => {
                for stream in &mut self.fleet.streams {
                    stream.is_stalled = self.rng.random_bool(0.2);
                }
            }
            13 => self.fleet.heal(),
            14 => self.fleet.run(4),
            15 => self.back_up(node),
            16 => self.fleet.nodes[node].engine.leave(self.fleet.now),
            17..=19 => self.restart(node, key),
            20 => self.duplicate_handoffs(),
            _ => self.fleet.wait(500),
        }
    }

    fn deliver(&mut self, max_steps: usize) {
        for _ in 0..self.rng.random_range(0..max_steps) {
            self.fleet.step(|| self.rng.random_bool(0.7));
        }
    }

    fn close_temporary_links(&mut self) {
        let count = self.fleet.nodes.len();
        for a in 0..count {
            for b in a + 2..count - usize::from(a == 0) {
                if self.rng.random_bool(0.5) {
                    self.fleet.disconnect(a, b);
                }
            }
        }
    }

    fn partition(&mut self) {
        let (left, right): (Vec<_>, Vec<_>) =
            (0..self.fleet.nodes.len()).partition(|_| self.rng.random_bool(0.3));
        for a in left {
            for b in &right {
                self.fleet.disconnect(a, *b);
            }
        }
    }

    fn back_up(&mut self, node: usize) {
        // No stability round can wait for an increment whose only copy is in a backup.
        if self.removes {
            self.fleet.heal();
        }
        self.backup = self.fleet.nodes[node].disk.clone();
    }

    fn restart(&mut self, node: usize, key: u8) {
        if self.rng.random_bool(0.8) {
            self.fleet.nodes[node].engine.leave(self.fleet.now);
            self.deliver(30);
        }
        let other = self.rng.random_range(0..self.fleet.nodes.len());
        let disk = match self.rng.random_range(0..6) {
            0 => self.backup.clone(),
            1 => self.fleet.nodes[other].disk.clone(),
            2 => Disk::default(),
            _ => self.fleet.nodes[node].disk.clone(),
        };
        self.fleet.restart(node, disk);
        self.fleet.link_to_all(node);
        for _ in 0..self.rng.random_range(0..40) {
            self.fleet.step(|| self.rng.random_bool(0.7));
            // The earliest write under an inherited id is the most likely one to lack an update.
            if self.fleet.id(node).is_some() {
                self.fleet.add(node, key);
                self.continued += 1;
                return;
            }
        }
    }

    fn duplicate_handoffs(&mut self) {
        for (from, to, frame) in std::mem::take(&mut self.fleet.handoffs) {
            if let Some(from) = from
                && super::is_grant(&frame)
            {
                self.fleet.link(from, to);
                self.fleet.poll(from);
                self.fleet.stream(from, to).frames.push_back(frame);
            }
        }
    }

    fn edit_text(&mut self, node: usize, new: char) {
        let mut text: Vec<char> = self.fleet.nodes[node].engine.doc().text.chars().collect();
        let at = self.rng.random_range(0..=text.len());
        if at < text.len() && self.rng.random_bool(0.3) {
            let update = self.fleet.edit(node, &|app| app.text.remove(at..=at));
            self.deleted.push((update.expect("a change"), text.remove(at)));
        } else {
            let update = self.fleet.edit(node, &|app| app.text.insert(at, &new.to_string()));
            self.inserted.push((update.expect("a change"), new));
            text.insert(at, new);
        }
        assert!(self.fleet.nodes[node].engine.doc().text.chars().eq(text));
    }

    fn check_text(&self) {
        for node in &self.fleet.nodes {
            let applied = |edits: &[(Dot, char)]| -> BTreeSet<char> {
                edits.iter().filter(|edit| node.engine.vector().contains(edit.0)).map(|edit| edit.1).collect()
            };
            let mut shown: Vec<char> = node.engine.doc().text.chars().collect();
            shown.sort_unstable();
            assert_eq!(shown, Vec::from_iter(&applied(&self.inserted) - &applied(&self.deleted)));
        }
    }
}

fn play_histories(seeds: u64, links: Links) {
    let mut continued = 0;
    let mut failed = Vec::new();
    for seed in 0..seeds {
        match catch_unwind(|| History::new(seed, links).play()) {
            Ok(count) => continued += count,
            Err(_) => failed.push(seed),
        }
    }
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
    // A handoff can end with a temporary link.
    let per_seed = if links == Links::Few { 2 } else { 3 };
    assert!(continued > per_seed * seeds as usize, "only {continued} restarts continued an id");
}

#[test]
fn random_histories_with_handoffs_keep_ids_unique_and_values_exact() {
    play_histories(size(24, 300), Links::Mesh);
}

#[test]
fn random_histories_with_handoffs_and_few_links_keep_ids_unique_and_values_exact() {
    play_histories(size(12, 300), Links::Few);
}
