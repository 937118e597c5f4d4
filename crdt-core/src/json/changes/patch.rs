//! Describes the effect of a merge on the visible value as a list of patches.

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::Serialize;

use super::touched::{OldValue, Step, Touched};
use crate::doc::{Delta, Doc};
use crate::json::path;
use crate::json::{Json, Kind, Value};
use crate::sort;
use crate::text::Text;

/// The size of a [`Patch::Text`] without its text. A shorter string is replaced as a whole.
const TEXT_PATCH_OVERHEAD: usize = 64;

/// One step from an earlier JSON value to a later one. `at` is a JSON Pointer into the result of the steps before.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "op", rename_all = "lowercase")]
#[non_exhaustive]
pub enum Patch {
    /// Replaces a value, or adds a key.
    Set {
        /// The JSON Pointer of the value.
        at: String,
        /// The new value.
        value: Value,
    },
    /// Removes a key or a list item.
    Remove {
        /// The JSON Pointer of the key or item.
        at: String,
    },
    /// Inserts a list item. A moved item is removed and inserted.
    Insert {
        /// The JSON Pointer of the item after the insertion.
        at: String,
        /// The item.
        value: Value,
    },
    /// Replaces characters of a text or of a plain string.
    Text {
        /// The JSON Pointer of the string.
        at: String,
        /// The number of characters before the change.
        index: usize,
        /// The number of removed characters.
        remove: usize,
        /// The new characters.
        insert: String,
    },
}

/// # JSON patches
impl Doc<Json> {
    /// Merges a delta. Returns for each JSON Pointer the patches that turn its earlier value into the present one.
    ///
    /// The cost is proportional to the size of the delta and the patches, not of the document. A missing value is
    /// `null`.
    ///
    /// ```
    /// use crdt_core::json::Patch;
    /// use crdt_core::{Doc, Json, Replica};
    ///
    /// let (mut me, mut here, mut there) = (Replica::random(), Doc::<Json>::new(), Doc::<Json>::new());
    /// there.merge(here.try_update(&mut me, |doc| doc.at("/user")?.set([("name", "Ann"), ("city", "Oslo")]))?.1);
    /// let (_, delta) = here.try_update(&mut me, |doc| doc.remove_at("/user/city"))?;
    /// let patches = there.merge_with_patches(delta, &["/user", "/other"]);
    /// assert_eq!(patches, [vec![Patch::Remove { at: "/city".to_owned() }], vec![]]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn merge_with_patches(&mut self, delta: Delta<Json>, pointers: &[&str]) -> Vec<Vec<Patch>> {
        let mut root = Touched::new(&self.entries_of(delta.dead()).entries, &delta.entries);
        root.record(self);
        // A pointer without a node can lead into a value that is replaced as a whole.
        let before = pointers.iter().map(|pointer| match locate(self, pointer) {
            Some((steps, _)) => Ok(steps),
            None => Err(self.value_at(pointer)),
        });
        let before: Vec<Result<Vec<Step>, Option<Value>>> = before.collect();
        // An entry that this build cannot decode is invisible, but can keep its key or item alive.
        let has_unreadable = delta.unreadable_len() + self.unreadable_len() > 0;
        let hid_fragments = self.hides_fragments() || self.kind().is_none();
        let changed = self.merge(delta);
        let replaces_all = has_unreadable || (self.hides_fragments() && !hid_fragments);

        let mut by_pointer = Vec::with_capacity(pointers.len());
        for (pointer, before) in pointers.iter().zip(before) {
            let mut patches = Vec::new();
            match locate(self, pointer) {
                _ if !changed => {}
                Some((steps, json)) if before.as_ref() == Ok(&steps) && !replaces_all => {
                    if let Some(node) = root.find(&steps) {
                        node.compare(json, "", &mut patches);
                    }
                }
                None if before == Err(self.value_at(pointer)) => {}
                _ => patches.push(set("", self.value_at(pointer).unwrap_or_default())),
            }
            by_pointer.push(patches);
        }
        by_pointer
    }
}

/// Returns the steps to the node at a pointer, and the node.
fn locate<'a>(mut json: &'a Json, pointer: &str) -> Option<(Vec<Step>, &'a Json)> {
    let mut steps = Vec::new();
    for key in path::steps(pointer).ok()? {
        let step = match json.as_kind(Kind::List) {
            Some(list) => Step::Item(list.id(json.index(&key)?)?),
            None => Step::Key(key),
        };
        json = child(json, &step)?.1;
        steps.push(step);
    }
    Some((steps, json))
}

/// Returns a visible child with its list index. The index of a map value is 0.
fn child<'a>(json: &'a Json, step: &Step) -> Option<(usize, &'a Json)> {
    match step {
        Step::Key(key) => Some((0, json.get(key)?)),
        Step::Item(item) => {
            let index = json.index_of(*item)?;
            Some((index, json.item(index)?))
        }
    }
}

impl Touched {
    /// Records the values of this node and its children before the merge.
    fn record(&mut self, json: &Json) {
        let before = match json.kind() {
            Some(Kind::Map) => OldValue::Map,
            Some(Kind::List) => OldValue::List,
            Some(Kind::Text) => OldValue::Text(json.size(), self.margins(json.as_text())),
            _ => OldValue::Plain(json.value()),
        };
        self.before = Some((0, before));
        for (step, node) in &mut self.children {
            if let Some((index, json)) = child(json, step) {
                node.record(json);
                if let Some((old_index, _)) = &mut node.before {
                    *old_index = index;
                }
            }
        }
    }

    /// Returns the lengths of the untouched prefix and suffix of a text, in characters.
    fn margins(&self, text: Option<&Text>) -> (usize, usize) {
        let Some(text) = text else { return (0, 0) };
        self.characters.iter().fold((text.len(), text.len()), |(head, tail), (dot, entry, _)| {
            let range = text.range_of(*dot, entry);
            (head.min(range.start), tail.min(text.len() - range.end))
        })
    }

    fn find(&self, steps: &[Step]) -> Option<&Self> {
        steps.iter().try_fold(self, |node, step| node.children.get(step))
    }

    /// Appends the patches of a node that was visible before the merge.
    fn compare(&self, json: &Json, at: &str, patches: &mut Vec<Patch>) {
        match (self.before.as_ref().map(|(_, before)| before), json.kind()) {
            (Some(OldValue::Map), Some(Kind::Map)) => self.compare_keys(json, at, patches),
            (Some(OldValue::List), Some(Kind::List)) => self.compare_items(json, at, patches),
            (Some(OldValue::Text(..)), Some(Kind::Text)) if self.characters.is_empty() => {}
            (Some(OldValue::Text(len, (head, tail))), Some(Kind::Text)) => {
                let new_len = json.size();
                let margins = self.margins(json.as_text());
                let index = margins.0.min(*head);
                let tail = margins.1.min(*tail).min(new_len.min(*len) - index);
                let insert = json.as_text().map(|text| text.slice(index..new_len - tail)).unwrap_or_default();
                patches.extend(splice(at, (index, len - tail - index, insert), new_len, || json.value()));
            }
            (before, _) => match (before, json.value()) {
                (Some(OldValue::Plain(old)), new) if *old == new => {}
                (Some(OldValue::Plain(Value::String(old))), Value::String(new)) => {
                    patches
                        .extend(splice(at, difference(old, &new), new.len(), || Value::String(new.clone())));
                }
                (_, new) => patches.push(set(at, new)),
            },
        }
    }

    fn compare_keys(&self, json: &Json, at: &str, patches: &mut Vec<Patch>) {
        // Removals come first.
        let mut writes = Vec::new();
        for (step, node) in &self.children {
            let Step::Key(key) = step else { continue };
            let at = format!("{at}/{}", path::escape_key(key));
            match (&node.before, json.get(key)) {
                (Some(_), Some(json)) => node.compare(json, &at, &mut writes),
                (Some(_), None) => patches.push(Patch::Remove { at }),
                (None, Some(json)) => writes.push(set(&at, json.value())),
                (None, None) => {}
            }
        }
        patches.append(&mut writes);
    }

    fn compare_items(&self, json: &Json, at: &str, patches: &mut Vec<Patch>) {
        let mut removed = Vec::new();
        let mut present = Vec::new();
        for (step, node) in &self.children {
            let after = child(json, step);
            let stays = !node.is_placed && node.before.is_some() && after.is_some();
            if !stays && let Some((index, _)) = &node.before {
                removed.push(*index);
            }
            if let Some((index, json)) = after {
                present.push((index, json, stays.then_some(node)));
            }
        }
        // Remove from the back, so that the remaining indices stay valid.
        sort::ascending(&mut removed);
        patches.extend(removed.into_iter().rev().map(|index| Patch::Remove { at: format!("{at}/{index}") }));
        // Apply the rest from the front, so that all earlier items are already at their new indices.
        sort::by_key(&mut present, |(index, ..)| *index);
        for (index, json, node) in present {
            let at = format!("{at}/{index}");
            match node {
                Some(node) => node.compare(json, &at, patches),
                None => patches.push(Patch::Insert { at, value: json.value() }),
            }
        }
    }
}

fn set(at: &str, value: Value) -> Patch {
    Patch::Set { at: at.to_owned(), value }
}

/// Returns the patch that replaces characters, or the whole string of length `len` if that is shorter.
fn splice(
    at: &str,
    change: (usize, usize, String),
    len: usize,
    whole: impl FnOnce() -> Value,
) -> Option<Patch> {
    match change {
        (_, 0, insert) if insert.is_empty() => None,
        (_, _, insert) if insert.len() + TEXT_PATCH_OVERHEAD >= len => Some(set(at, whole())),
        (index, remove, insert) => Some(Patch::Text { at: at.to_owned(), index, remove, insert }),
    }
}

/// Strips the common prefix and suffix. Returns the index of the change, the number of removed characters and the
/// inserted text.
fn difference(old: &str, new: &str) -> (usize, usize, String) {
    let equal = old.chars().zip(new.chars()).take_while(|(old, new)| old == new);
    let (index, start) = equal.fold((0, 0), |(count, bytes), (same, _)| (count + 1, bytes + same.len_utf8()));
    let old = &old[start..];
    let new = &new[start..];
    let equal = old.chars().rev().zip(new.chars().rev()).take_while(|(old, new)| old == new);
    let end: usize = equal.map(|(same, _)| same.len_utf8()).sum();
    (index, old[..old.len() - end].chars().count(), new[..new.len() - end].to_owned())
}
