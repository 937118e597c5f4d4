//! The end of a run: all nodes are connected and must converge.

use std::time::Duration;

use super::board::marks;
use super::cluster::{Cluster, numbers};

/// The maximum number of frames and the maximum time until a cluster of this size converges. In 100,000 random
/// programs, the highest values were 274 frames and 0.28 s.
const ENOUGH: usize = 2_000;
const PATIENCE: Duration = Duration::from_secs(5);

impl Cluster {
    /// Connects all nodes, runs until they converge, and compares them with the oracle.
    ///
    /// # Panics
    /// If the nodes do not converge in time, or converge on a wrong value.
    pub fn settle(&mut self) {
        self.heal();
        let begin = self.now;
        let before = self.frames;
        while self.talk_all(before) || !self.agree() {
            let due = self.nodes.iter().filter_map(|node| node.engine.poll_timeout()).min();
            let due = due.expect("who is connected compares from time to time");
            self.wait(due.saturating_sub(self.now));
            assert!(self.now - begin < PATIENCE, "they do not agree: {:?}", self.reached);
        }
        self.reached.frames_to_settle = self.frames - before;
        self.reached.time_to_settle = self.now - begin;
        self.check_end();
    }

    /// Closes half-open connections, and connects all nodes.
    fn heal(&mut self) {
        for index in 0..self.links.len() {
            if !self.links[index].is_whole() {
                self.cut(index, [true; 2]);
            }
        }
        self.links.retain(|link| link.is_whole());
        self.connect_all();
    }

    /// Exchanges frames until no node has any. Returns whether there were any.
    fn talk_all(&mut self, before: usize) -> bool {
        let mut moved = false;
        loop {
            let frames = self.frames;
            for index in 0..self.links.len() {
                self.talk(index);
                for side in 0..2 {
                    self.datagram(index, side, (0, false));
                }
            }
            if self.frames == frames && self.links.iter().all(|link| link.is_silent()) {
                return moved;
            }
            moved = true;
            assert!(self.frames - before < ENOUGH, "they talk without end: {:?}", self.reached);
        }
    }

    fn agree(&self) -> bool {
        let first = &self.nodes[0].engine;
        self.nodes.iter().all(|node| {
            let status = node.engine.status();
            let walks = status.receiving_walk.is_some() || status.donor_walks > 0;
            let equal =
                node.engine.vector() == first.vector() && node.engine.fingerprint() == first.fingerprint();
            equal && !walks
        })
    }

    /// Checks that all nodes have the same value, including every update that was not lost in a restart.
    fn check_end(&mut self) {
        let first = &self.nodes[0].engine;
        let covered = numbers(first.vector());
        let shown = marks(first.doc());
        self.oracle.check_saved(&covered);
        for at in 0..self.nodes.len() {
            let engine = &self.nodes[at].engine;
            assert_eq!(marks(engine.doc()), shown, "all show the same");
            assert_eq!(engine.doc().score.value(), self.nodes[0].engine.doc().score.value());
            self.check(at);
        }
    }
}
