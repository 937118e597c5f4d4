//! The properties, stated on the results that an application sees. An update id is only a name here.

use crdt_core::{Dot, ReplicaId};

use super::PAIRS;
use crate::NAMES;

/// A set of writes. Bit `n` is the write with the index `n` in the bounds.
pub(super) type Writes = u8;

/// A read of one engine.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct View {
    /// The writes whose values the document shows.
    pub(super) shown: Writes,
    /// The updates that the engine reports as applied.
    pub(super) applied: Vec<Dot>,
    /// Whether the engine reports an incomplete state transfer.
    pub(super) is_partial: bool,
    pub(super) fingerprint: u128,
}

/// A write that has happened.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Write {
    pub(super) index: u8,
    pub(super) is_put: bool,
    /// `None` if the write changed nothing.
    pub(super) update: Option<Dot>,
    /// The values that the writer read under the key just before.
    pub(super) replaces: Writes,
    /// The updates in its token. An acknowledgement covers all of them.
    pub(super) token: Vec<Dot>,
    /// Whether the writer has ever reported the token as durable.
    pub(super) was_durable: bool,
    /// Whether the writer has ever reported a copy on another node.
    pub(super) was_replicated: bool,
    /// The number of copies on other nodes that the writer reports now.
    pub(super) copies: usize,
}

/// The results of one node, over all its incarnations.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Observed {
    pub(super) memory: View,
    /// The id under which the node writes, if the nodes reuse ids.
    pub(super) replica: Option<ReplicaId>,
    /// The read of a second engine that has started from the store.
    pub(super) store: Option<View>,
    pub(super) writes: Vec<Write>,
    /// A property violation that the node has detected locally.
    pub(super) violation: Option<String>,
}

impl Observed {
    /// Returns the data that counts as a copy: the store, or the memory of a node without one.
    fn retained_view(&self) -> &View {
        self.store.as_ref().unwrap_or(&self.memory)
    }
}

/// Checks a read against the previous one in the same incarnation. `ever_shown` has all values that this incarnation
/// has shown.
pub(super) fn check_progress(before: &View, now: &View, ever_shown: Writes) -> Result<(), String> {
    let returned = now.shown & ever_shown & !before.shown;
    if returned != 0 {
        return Err(format!("removed data returns: the values {} show again", format_writes(returned)));
    }
    if !has_applied(now, &before.applied) {
        return Err("an applied update is lost without a restart".to_owned());
    }
    Ok(())
}

/// Checks the properties that hold in every state.
pub(super) fn check(nodes: [&Observed; 3]) -> Result<(), String> {
    check_ids(nodes)?;
    for (name, node) in NAMES.iter().zip(nodes) {
        if let Some(broken) = &node.violation {
            return Err(format!("{broken}, on {name}"));
        }
        check_value(&node.memory, nodes).map_err(|broken| format!("{broken}, on {name}"))?;
        check_value(node.retained_view(), nodes)
            .map_err(|broken| format!("{broken}, in the store of {name}"))?;
        for write in &node.writes {
            let lost =
                |reason| Err(format!("an acknowledged write is lost: write {} {reason}", write.index + 1));
            let has_local_copy = has_applied(node.retained_view(), &write.token);
            let copies = nodes.iter().filter(|node| has_applied(node.retained_view(), &write.token)).count();
            if write.was_durable && !(has_local_copy && has_applied(&node.memory, &write.token)) {
                return lost(format!("was durable, but a start of {name} from its store lacks it"));
            }
            if write.copies > copies - usize::from(has_local_copy) {
                return lost(format!("has fewer copies than the {} that {name} reports", write.copies));
            }
            if write.was_replicated && copies == 0 && !has_applied(&node.memory, &write.token) {
                return lost("was replicated, but no node keeps it".to_owned());
            }
        }
    }
    Ok(())
}

/// Checks causal consistency: each node and each store has the causal past of all its updates.
pub(super) fn check_order(nodes: [&Observed; 3]) -> Result<(), String> {
    for (name, node) in NAMES.iter().zip(nodes) {
        for (view, place) in [(&node.memory, "on"), (node.retained_view(), "in the store of")] {
            for write in writes(nodes) {
                let is_applied = write.update.is_some_and(|update| view.applied.contains(&update));
                if is_applied && !has_applied(view, &write.token) {
                    return Err(format!(
                        "causal order: write {} lacks its past, {place} {name}",
                        write.index + 1
                    ));
                }
            }
        }
    }
    Ok(())
}

/// Checks that all nodes and all stores have the same updates and the same state.
pub(super) fn check_convergence(nodes: [&Observed; 3]) -> Result<(), String> {
    let first = &nodes[0].memory;
    for (name, node) in NAMES.iter().zip(nodes) {
        let view = &node.memory;
        if (view.shown, &view.applied, view.fingerprint) != (first.shown, &first.applied, first.fingerprint) {
            let [one, other] =
                [first, view].map(|it| (format_writes(it.shown), format_writes(applied(it, nodes))));
            return Err(format!(
                "a shows {} and has the writes {}, {name} shows {} and has the writes {}",
                one.0, one.1, other.0, other.1
            ));
        }
        if node.retained_view().applied != view.applied {
            return Err(format!("the store of {name} stays incomplete"));
        }
    }
    Ok(())
}

/// Checks that no two nodes have one replica id, and that no two writes have one update id (I7).
fn check_ids(nodes: [&Observed; 3]) -> Result<(), String> {
    for (one, other) in PAIRS.map(|(one, other)| (usize::from(one), usize::from(other))) {
        if nodes[one].replica.is_some() && nodes[one].replica == nodes[other].replica {
            return Err(format!("unique ids: {} and {} have one replica id", NAMES[one], NAMES[other]));
        }
    }
    for write in writes(nodes).filter(|write| write.update.is_some()) {
        if writes(nodes).any(|other| other.index != write.index && other.update == write.update) {
            return Err(format!("unique ids: write {} shares its update id", write.index + 1));
        }
    }
    Ok(())
}

/// Checks that a read shows the applied puts, except those that an applied write has replaced.
fn check_value(view: &View, nodes: [&Observed; 3]) -> Result<(), String> {
    let applied = applied(view, nodes);
    let mut puts = 0;
    let mut replaced = 0;
    for write in writes(nodes) {
        puts |= Writes::from(write.is_put) << write.index;
        if applied >> write.index & 1 == 1 {
            replaced |= write.replaces;
        }
    }
    let expected = puts & applied & !replaced;
    let property = if view.shown & replaced != 0 {
        "removed data returns"
    } else if view.shown != expected {
        "wrong value"
    } else if view.is_partial {
        "the document is partial"
    } else if applied.count_ones() as usize != view.applied.len() {
        "an update has no writer"
    } else {
        return Ok(());
    };
    Err(format!(
        "{property}: the writes {} show {}, not {}",
        format_writes(applied),
        format_writes(view.shown),
        format_writes(expected)
    ))
}

fn writes(nodes: [&Observed; 3]) -> impl Iterator<Item = &Write> {
    nodes.into_iter().flat_map(|node| &node.writes)
}

fn applied(view: &View, nodes: [&Observed; 3]) -> Writes {
    let applied = writes(nodes).filter(|write| write.update.is_some_and(|it| view.applied.contains(&it)));
    applied.map(|write| 1 << write.index).sum()
}

fn has_applied(view: &View, updates: &[Dot]) -> bool {
    updates.iter().all(|update| view.applied.contains(update))
}

fn format_writes(writes: Writes) -> String {
    format!("{:?}", (1..=8).filter(|number| writes >> (number - 1) & 1 == 1).collect::<Vec<u8>>())
}
