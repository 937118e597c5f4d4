//! One sentence for each value, from the deltas that a node has applied.
//!
//! A delta names the entries that it adds, and the entries that it replaces because its writer had seen them. So the
//! deltas tell which writes still count, and no sentence has to guess from the order of the clicks.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crdt_core::clock::CausalContext;
use serde::Serialize;

use super::cluster::{Region, Write};
use super::document::Edit;

#[derive(Serialize)]
pub(super) struct Reasons {
    views: String,
    credits: String,
    status: String,
    tags: String,
    settings: String,
}

impl Reasons {
    /// Explains the values of a node that has applied these writes.
    pub(super) fn of(applied: &[&Write]) -> Self {
        let mut views = BTreeMap::<Region, i64>::new();
        let mut credits = BTreeMap::<Region, i64>::new();
        let mut status = Vec::new();
        let mut tags = BTreeMap::<&str, Vec<&Write>>::new();
        let mut settings = BTreeMap::<&str, Vec<&Write>>::new();
        for &write in applied {
            match &write.edit {
                Edit::AddViews(amount) => *views.entry(write.region).or_default() += i64::from(*amount),
                Edit::AddCredits(amount) => *credits.entry(write.region).or_default() += i64::from(*amount),
                Edit::SubtractCredits(amount) => {
                    *credits.entry(write.region).or_default() -= i64::from(*amount);
                }
                Edit::SetStatus(_) => status.push(write),
                Edit::InsertTag(tag) | Edit::RemoveTag(tag) => {
                    tags.entry(tag.as_str()).or_default().push(write);
                }
                Edit::SetSetting(key, _) => settings.entry(key.as_str()).or_default().push(write),
            }
        }
        Self {
            views: sentence("Every increment counts once", sum(&views)),
            credits: sentence("Every change counts once, even below zero", sum(&credits)),
            status: sentence("The last writer wins", last_writer(&status)),
            tags: sentence(
                "A removal affects only the insertions that it has seen",
                tags.iter().map(|(tag, writes)| membership(tag, writes)),
            ),
            settings: sentence(
                "The last writer wins for each key",
                settings
                    .iter()
                    .filter_map(|(key, writes)| Some(format!("for “{key}”, {}", last_writer(writes)?))),
            ),
        }
    }
}

fn sentence(rule: &str, clauses: impl IntoIterator<Item = String>) -> String {
    let clauses: Vec<_> = clauses.into_iter().collect();
    if clauses.is_empty() {
        return "No write has arrived yet.".to_owned();
    }
    format!("{rule}: {}.", clauses.join("; "))
}

/// Explains a counter from the net change of each region.
fn sum(changes: &BTreeMap<Region, i64>) -> Option<String> {
    if changes.is_empty() {
        return None;
    }
    let terms: Vec<_> = changes.iter().map(|(region, change)| format!("{change:+} from {region}")).collect();
    Some(format!("{}, which makes {}", terms.join(", "), changes.values().sum::<i64>()))
}

/// Explains a register, or one key of a map.
fn last_writer(writes: &[&Write]) -> Option<String> {
    let stamp = |write: &Write| write.delta.stamps().max();
    let mut concurrent = survivors(writes);
    concurrent.sort_by_key(|write| Reverse((stamp(write), write.id)));
    let (winner, losers) = concurrent.split_first()?;
    let Some(second) = losers.first() else {
        let reason =
            if writes.len() == 1 { "is the only write" } else { "came after seeing all other writes" };
        return Some(format!("{} {reason}", describe(winner)));
    };
    let reason =
        if stamp(winner) == stamp(second) { "wins a tie by its id" } else { "has the later timestamp" };
    let losers: Vec<_> = losers.iter().map(|loser| describe(loser)).collect();
    Some(format!("{} {reason}, so {} lost", describe(winner), losers.join(" and ")))
}

/// Explains one element of a set.
fn membership(tag: &str, writes: &[&Write]) -> String {
    let removal = writes.iter().rfind(|write| matches!(write.edit, Edit::RemoveTag(_)));
    match (survivors(writes).last(), removal) {
        (Some(insertion), Some(removal)) => format!(
            "“{tag}” stays, because the removal in {} had not seen the last insertion in {}",
            removal.region, insertion.region
        ),
        (Some(insertion), None) => format!("“{tag}” was inserted in {} and not removed", insertion.region),
        (None, _) => format!("“{tag}” is gone, because each insertion was seen by a removal"),
    }
}

/// Returns the writes with an entry that none of the others has replaced.
fn survivors<'a>(writes: &[&'a Write]) -> Vec<&'a Write> {
    let mut replaced = CausalContext::default();
    for write in writes {
        replaced.union_with(write.delta.dead());
    }
    let survives = |write: &&Write| write.delta.entries().iter().any(|(dot, _)| !replaced.contains(*dot));
    writes.iter().copied().filter(survives).collect()
}

fn describe(write: &Write) -> String {
    match &write.edit {
        Edit::SetStatus(value) | Edit::SetSetting(_, value) => format!("“{value}” from {}", write.region),
        _ => format!("the write in {}", write.region),
    }
}
