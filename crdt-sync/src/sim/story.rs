//! The readable trace of a run.

use core::fmt;
use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::Dot;

use super::plan::name;
use crate::proto::Event;

/// A trace with a line for each step, and for each arrival of a write at another node.
#[derive(Default)]
pub(super) struct Story {
    pub(super) lines: Vec<String>,
    /// The writer and the time of each update.
    wrote: BTreeMap<Dot, (usize, Duration)>,
}

impl Story {
    pub(super) fn line(&mut self, at: Duration, what: &str) {
        self.lines.push(format!("at {:.3} s  {what}", at.as_secs_f64()));
    }

    pub(super) fn wrote(&mut self, at: Duration, node: usize, update: Option<Dot>, value: &dyn fmt::Debug) {
        if let Some(update) = update {
            self.wrote.insert(update, (node, at));
        }
        let value = match format!("{value:?}") {
            unit if unit == "()" => String::new(),
            value => format!(": {value}"),
        };
        self.line(at, &format!("{} writes{value}", name(node)));
    }

    /// Adds a line if an update or a state transfer from another node was applied.
    pub(super) fn took(&mut self, at: Duration, node: usize, event: &Event) {
        let node = name(node);
        match event {
            Event::Applied { update, from: Some(_) } => {
                let Some((writer, when)) = self.wrote.get(update) else { return };
                let writer = name(*writer);
                let when = when.as_secs_f64();
                self.line(at, &format!("{node} gets what {writer} wrote at {when:.3} s"));
            }
            Event::WalkMerged { .. } => self.line(at, &format!("{node} gets another's state")),
            _ => {}
        }
    }
}
