//! Conflicts: stored values that a concurrent change has hidden.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::Serialize;

use super::node::notes::{self, RECEIPT, START};
use super::node::register::Atom;
use super::path;
use super::{Json, Kind, Number, Value};
use crate::sort;

/// A value that a replica wrote, and that lost against a concurrent change.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Conflict {
    /// The path, as a JSON Pointer. It ends with `/-` for an item that is no longer in its list.
    pub at: String,
    /// The value that lost.
    pub value: Value,
    /// The reason why the value lost.
    pub reason: Reason,
}

/// The cause of a [`Conflict`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Reason {
    /// Another value was written at the same path.
    Overwritten,
    /// The value is an edit inside something that was removed.
    Removed,
    /// A request of [`once`](super::JsonEditor::once) changed a bounded counter on two replicas. The value is the
    /// amount that was counted twice.
    Repeated,
    /// Different requests ran with one [idempotency key](super::JsonEditor::run_once). The path is the root. The value
    /// lists the execution times, in milliseconds since 1970. All requests take effect, except on `crdt-host`, where
    /// the first one replaces equivalent changes of the others.
    Reused,
    /// Replicas subtracted from a plain counter, because they had not seen the bounded counter at this path. The value
    /// is their negative sum. The bounded counter is charged for it, but these units may be oversold.
    Unchecked,
}

impl Json {
    /// Returns the values that lost against concurrent changes, here and below. The next
    /// [`set`](super::JsonEditor::set) of their node or of an ancestor removes them.
    #[must_use]
    pub fn conflicts(&self) -> Vec<Conflict> {
        let mut found = Vec::new();
        self.find_conflicts("", &mut found);
        found
    }

    /// Returns the [conflicts](Json::conflicts) at or below a [pointer](Json::pointer), even if the value there was
    /// removed. Their paths are relative to this node.
    #[must_use]
    pub fn conflicts_at(&self, pointer: &str) -> Vec<Conflict> {
        let mut found = Vec::new();
        if let Some(json) = self.pointer(pointer) {
            json.find_conflicts(pointer, &mut found);
        } else if let Some((parent, _)) = pointer.rsplit_once('/') {
            if let Some(json) = self.pointer(parent) {
                json.find_conflicts(parent, &mut found);
            }
            found.retain(|conflict| conflict.at == pointer);
        }
        found
    }

    fn find_conflicts(&self, at: &str, found: &mut Vec<Conflict>) {
        let reason = if self.kind().is_some() { Reason::Overwritten } else { Reason::Removed };
        found.extend(self.others().into_iter().map(|value| Conflict { at: at.into(), value, reason }));
        for (_, claims) in self.reused_keys() {
            let times = claims.iter().rev().map(|claim| integer(claim.stamp.millis().into()));
            found.push(Conflict {
                at: at.into(),
                value: Value::List(times.collect()),
                reason: Reason::Reused,
            });
        }
        if let Some(sum) = self.unchecked_sum().filter(|sum| *sum < 0 && !self.has_accepted(*sum)) {
            found.push(Conflict { at: at.into(), value: integer(sum), reason: Reason::Unchecked });
        }
        if self.kind() == Some(Kind::Map) {
            let mut children = Vec::new();
            self.each_field(&mut |key, json, _| {
                if json.may_have_conflicts() {
                    children.push((key, json));
                }
            });
            for (key, json) in sort::collect_map(children.into_iter()) {
                json.find_conflicts(&format!("{at}/{}", path::escape_key(key)), found);
            }
        } else if self.kind() == Some(Kind::List) {
            for (index, (_, json)) in
                self.items().enumerate().filter(|(_, (_, json))| json.may_have_conflicts())
            {
                json.find_conflicts(&format!("{at}/{index}"), found);
            }
            for json in sort::collect_map(self.leftover_items()).into_values() {
                json.find_conflicts(&format!("{at}/-"), found);
            }
        } else if self.kind() == Some(Kind::Stock) {
            for (_, receipts) in self.indexed_notes(RECEIPT) {
                // If the node also has a plain counter, the receipts belong to that counter.
                if self.unchecked_sum().is_some() {
                    break;
                }
                for receipt in receipts.iter().skip(1) {
                    found.push(Conflict {
                        at: at.into(),
                        value: integer(notes::number(receipt)),
                        reason: Reason::Repeated,
                    });
                }
            }
        }
    }

    fn may_have_conflicts(&self) -> bool {
        !self.is_plain() || self.register().inner.iter().len() > 1
    }

    /// Returns the siblings: values that a concurrent write to this node hides. The next
    /// [`set`](super::JsonEditor::set) of this node removes them.
    #[must_use]
    #[doc(alias = "siblings")]
    pub fn others(&self) -> Vec<Value> {
        let visible = self.kind();
        let atoms: Vec<&Atom> = self.register().inner.iter().map(|written| &written.value).collect();
        let mut starts = Vec::new();
        let mut others = Vec::new();
        for written in self.register().inner.iter() {
            match written.value.integer() {
                Some(start) if visible == Some(Kind::Counter) && self.hides_fragments() => {
                    starts.push((written.stamp, start))
                }
                _ if Some(&&written.value) == atoms.first() => {}
                _ => others.extend(written.value.plain()),
            }
        }
        if visible == Some(Kind::Counter) {
            starts.extend(self.notes_on(START).map(|start| (start.stamp, notes::number(start))));
            let latest = starts.iter().max().map(|(_, start)| *start);
            others.extend(
                starts.iter().filter(|(_, start)| Some(*start) != latest).map(|(_, start)| integer(*start)),
            );
        }
        let mut distinct = Vec::new();
        for value in others {
            if !distinct.contains(&value) {
                distinct.push(value);
            }
        }
        let is_counted = self.unchecked_sum().is_some_and(|sum| sum < 0 || self.has_accepted(sum));
        for kind in Kind::CONTAINERS.into_iter().chain([Kind::Stock]) {
            if Some(kind) == visible || (kind == Kind::Counter && is_counted) {
                continue;
            }
            if let Some(fragment) = self.fragment(kind) {
                distinct.push(fragment);
            } else if atoms.iter().any(|atom| atom.kind() == kind) {
                distinct.push(self.content(kind));
            }
        }
        distinct
    }

    /// Returns the content of one kind, including edits inside removed values. Returns `None` if there is no such
    /// content.
    fn fragment(&self, kind: Kind) -> Option<Value> {
        if self.is_plain() {
            return None;
        }

        match kind {
            Kind::Map => {
                let mut pairs = Vec::new();
                self.each_field(&mut |key, json, _| {
                    if let Some(value) = json.value_or_fragment() {
                        pairs.push((key.into(), value));
                    }
                });
                let map = sort::collect_map(pairs.into_iter());
                (!map.is_empty()).then_some(Value::Map(map))
            }
            Kind::List => {
                let hidden = sort::collect_map(self.leftover_items())
                    .into_values()
                    .filter_map(Self::value_or_fragment);
                let items: Vec<Value> = self.items().map(|(_, json)| json.value()).chain(hidden).collect();
                (!items.is_empty()).then_some(Value::List(items))
            }
            _ => self.has_content(kind).then(|| self.content(kind)),
        }
    }

    /// Returns the visible value, or else the hidden content of the first kind that has any.
    fn value_or_fragment(&self) -> Option<Value> {
        match self.kind() {
            Some(_) => Some(self.value()),
            None => Kind::CONTAINERS.into_iter().find_map(|kind| self.fragment(kind)),
        }
    }
}

fn integer(number: i128) -> Value {
    Value::Number(Number::from_wide(number))
}
