//! Undo leaves no fragment of a record, and no second copy of a moved one.
//!
//! A *record* is a map that one change has inserted into a list, or has written with several keys.

use alloc::vec::Vec;

use crate::json::{Json, JsonEditor, Kind};
use crate::view::Change;

/// The most copies that are compared with each removed item.
const COPIES: usize = 16;

/// The state of a record that a change has created.
#[derive(Clone, Copy, PartialEq)]
pub(in crate::json) enum Record {
    /// It has the value that it had after the change.
    Equal,
    /// Others have changed it. Their part alone would be a fragment, so all of it stays.
    Edited,
}

/// Compares a map that the change has created with its present value. Returns `None` if its keys go one by one.
pub(in crate::json) fn compare(node: &JsonEditor<'_>, change: &Change<'_, Json>) -> Option<Record> {
    let added = change.added()?;
    let is_record = change.is_new_item() || added.size() > 1;
    // A map that others have created too is as much theirs.
    if !is_record || node.value.inner.read(|seen| seen.len()) > 1 {
        return None;
    }
    let (then, now) = (added.value(), node.value());
    if then == now {
        return Some(Record::Equal);
    }
    // Outside a list, new keys of others may be further members of a collection.
    (change.is_new_item() || added.keys().any(|key| then.get(key) != now.get(key))).then_some(Record::Edited)
}

/// Returns whether the change has moved a record to another list, where others have since edited or removed it. The
/// move is a removal and an equal copy, and the removed record must then stay away.
pub(in crate::json) fn is_move_overtaken(root: &JsonEditor<'_>, change: &Change<'_, Json>) -> bool {
    let (Some(added), Some(removed)) = (change.added(), change.removed()) else { return false };
    let (mut copies, mut is_overtaken) = (Vec::new(), false);
    for_each_record(added, Some(*root), &mut |copy, now| {
        let is_new = copy.held().inner.dots().next().is_some_and(|dot| change.is_first(dot));
        if is_new && copies.len() < COPIES {
            copies.extend(Some(copy.value()).filter(|then| now.is_none_or(|now| now.value() != *then)));
        }
    });
    if !copies.is_empty() {
        for_each_record(removed, Some(*root), &mut |original, now| {
            is_overtaken |= now.is_none() && copies.contains(&original.value());
        });
    }
    is_overtaken
}

/// Calls `each` with the list items of a view that have the entry of a map, and with their places in the document.
fn for_each_record<'a>(
    view: &Json,
    node: Option<JsonEditor<'a>>,
    each: &mut dyn FnMut(&Json, Option<JsonEditor<'a>>),
) {
    for (key, child) in view.entries() {
        for_each_record(child, node.and_then(|node| node.get(key)), each);
    }
    for (id, item) in view.ids().zip(view.iter()) {
        let now = node.and_then(|node| node.item(node.index_of(id)?).ok());
        if item.kind() == Some(Kind::Map) && !item.held().inner.is_empty() {
            each(item, now);
        } else {
            for_each_record(item, now, each);
        }
    }
}
