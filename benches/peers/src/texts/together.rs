//! Traces of people who typed at the same time. Each of them has a replica.

use std::error::Error;

use serde_json::Value;

use super::Author;
use super::trace::{Edit, edits_of};

/// The largest number of writers in a trace.
const MAX_WRITERS: u64 = 1_000;

/// The edits of several writers, in an order in which nobody sees a later edit.
pub struct Together {
    writers: usize,
    turns: Vec<Turn>,
}

/// Some edits of one writer.
struct Turn {
    writer: usize,
    /// How many turns of each writer this one has seen, including itself.
    seen: Vec<usize>,
    edits: Vec<Edit>,
}

impl Together {
    pub fn read(trace: &Value) -> Result<Self, Box<dyn Error>> {
        let writers = trace["numAgents"].as_u64().filter(|writers| *writers <= MAX_WRITERS);
        let writers = writers.ok_or("`numAgents` is a number up to 1000")? as usize;
        let index = |value: &Value| usize::try_from(value.as_u64()?).ok();
        let mut turns: Vec<Turn> = Vec::new();
        for turn in trace["txns"].as_array().ok_or("the file has no list `txns`")? {
            let writer = index(&turn["agent"]).filter(|writer| *writer < writers).ok_or("unknown agent")?;
            let mut seen = vec![0; writers];
            for parent in turn["parents"].as_array().into_iter().flatten() {
                let parent = index(parent).and_then(|parent| turns.get(parent)).ok_or("unknown parent")?;
                for (own, theirs) in seen.iter_mut().zip(&parent.seen) {
                    *own = (*own).max(*theirs);
                }
            }
            seen[writer] += 1;
            turns.push(Turn { writer, seen, edits: edits_of(turn)? });
        }
        Ok(Self { writers, turns })
    }

    /// Makes each edit on the replica of its writer, and sends it to all others as bytes. Returns the replicas, and the
    /// bytes of all updates.
    pub(super) fn replay<A: Author>(&self) -> (Vec<A>, usize) {
        let mut authors: Vec<A> = (0..self.writers).map(A::new).collect();
        // The turns that each writer has not received yet, and the updates of each turn.
        let mut inboxes: Vec<Vec<usize>> = vec![Vec::new(); self.writers];
        let mut updates: Vec<Vec<Vec<u8>>> = Vec::new();
        for (number, turn) in self.turns.iter().enumerate() {
            let author = &mut authors[turn.writer];
            let is_seen = |other: &mut usize| {
                let other = &self.turns[*other];
                other.seen[other.writer] <= turn.seen[other.writer]
            };
            for bytes in inboxes[turn.writer].extract_if(.., is_seen).flat_map(|other| &updates[other]) {
                author.receive(bytes);
            }
            updates.push(turn.edits.iter().map(|edit| author.publish(edit)).collect());
            for other in (0..self.writers).filter(|other| *other != turn.writer) {
                inboxes[other].push(number);
            }
        }
        for (author, inbox) in authors.iter_mut().zip(inboxes) {
            for bytes in inbox.into_iter().flat_map(|turn| &updates[turn]) {
                author.receive(bytes);
            }
        }
        (authors, updates.iter().flatten().map(Vec::len).sum())
    }
}

#[cfg(test)]
mod tests {
    use super::super::Ours;
    use super::*;

    #[test]
    fn a_writer_sees_only_the_parents_of_its_edit() {
        let trace = serde_json::json!({ "numAgents": 2, "txns": [
            { "agent": 0, "parents": [], "patches": [[0, 0, "ac"]] },
            { "agent": 0, "parents": [0], "patches": [[0, 0, "> "]] },
            { "agent": 1, "parents": [0], "patches": [[1, 0, "b"]] },
        ] });
        let (authors, _) = Together::read(&trace).expect("a valid trace").replay::<Ours>();
        assert_eq!(authors.iter().map(Author::text).collect::<Vec<_>>(), ["> abc", "> abc"]);
    }
}
