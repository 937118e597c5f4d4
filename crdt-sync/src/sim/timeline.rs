//! The readable trace of a run.

use core::fmt;
use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::Dot;

use super::plan::node_name;
use crate::proto::Event;

/// A trace with a line for each step, and for each arrival of a write at another node.
#[derive(Default)]
pub(super) struct Timeline {
    pub(super) lines: Vec<String>,
    /// The writer and the time of each update.
    writes: BTreeMap<Dot, (usize, Duration)>,
}

impl Timeline {
    pub(super) fn push_line(&mut self, at: Duration, text: &str) {
        self.lines.push(format!("at {:.3} s  {text}", at.as_secs_f64()));
    }

    pub(super) fn record_write(
        &mut self,
        at: Duration,
        node: usize,
        update: Option<Dot>,
        value: &dyn fmt::Debug,
    ) {
        if let Some(update) = update {
            self.writes.insert(update, (node, at));
        }
        let value = match format!("{value:?}") {
            unit if unit == "()" => String::new(),
            value => format!(": {value}"),
        };
        self.push_line(at, &format!("{} writes{value}", node_name(node)));
    }

    /// Adds a line if an update or a state transfer from another node was applied.
    pub(super) fn record_event(&mut self, at: Duration, node: usize, event: &Event) {
        let node = node_name(node);
        match event {
            Event::Applied { update, from: Some(_) } => {
                let Some((writer, when)) = self.writes.get(update) else { return };
                let writer = node_name(*writer);
                let when = when.as_secs_f64();
                self.push_line(at, &format!("{node} gets what {writer} wrote at {when:.3} s"));
            }
            Event::WalkMerged { .. } => self.push_line(at, &format!("{node} gets another's state")),
            _ => {}
        }
    }
}
