//! Undo for JSON nodes.
//!
//! An undo never leaves a partial record, or a second copy of a moved one. A *record* is a map that one change has
//! inserted into a list, or has written with several keys. The *marker* is the note that `hide_fragments` writes.

use alloc::vec::Vec;

use super::diff;
use crate::clock::Stamp;
use crate::dot::Dot;
use crate::json::node::lazy::Lazy;
use crate::json::node::notes::MARKER;
use crate::json::node::register::Atom;
use crate::json::{Json, JsonEditor, JsonEntry, Kind, Value};
use crate::map::OrMap;
use crate::register::Stamped;
use crate::sort;
use crate::view::{Change, Crdt, Presence, Reset, Standing};

/// Undoes the change of a node.
///
/// A restored list item is visible only if it has content. So if the undo leaves no value, it writes `null` with a zero
/// timestamp as a placeholder.
pub(in crate::json) fn undo(node: &JsonEditor<'_>, change: &Change<'_, Json>) {
    if !change.is_restored_item() {
        return undo_node(node, change);
    }
    let placeholder = Stamped { stamp: Stamp::default(), value: Atom::Null };
    let [added, removed, current] =
        [change.added(), change.removed(), node.base].map(|view| view?.register().inner.first());
    if added.is_none() && removed.is_some() && removed == current {
        // Another user's undo has already restored the item (I40).
        return;
    }
    if added.is_none() && current == Some(&placeholder) && (removed.is_some() || change.is_new_item()) {
        node.value.inner.clear();
    }
    undo_node(node, change);
    if added.is_some() && !change.is_new_item() && node.kind().is_none() {
        node.value.inner.write(placeholder);
    }
}

/// Undoes the change in all parts of a node. A container that the change created stays if other users have written into
/// it.
fn undo_node(node: &JsonEditor<'_>, change: &Change<'_, Json>) {
    if (node.depth() == 0 && is_move_superseded(node, change)) || is_rewritten(node, change) {
        return;
    }
    // Removing a whole `Json` from a map or a list also removed its marker, so restore that.
    if change.removed().is_some_and(|removed| removed.note_cell(MARKER).is_some()) {
        node.hide_fragments();
    }
    let created = match converted_value(change) {
        // The integer is restored, and other users' additions count on top of it.
        Some(Atom::Number(_)) => None,
        Some(Atom::String(plain)) if undo_typing(node, change, plain) => return,
        _ => created_kind(node, change),
    };
    let record = if created == Some(Kind::Map) { record_state(node, change) } else { None };
    if record == Some(RecordState::Edited) {
        return;
    }
    if let Some(kind) = created {
        undo_part(node, change, kind);
    }
    if record == Some(RecordState::Equal) && node.has_content(Kind::Map) {
        // Other users have written the same values again.
        Lazy::<OrMap<_, _>>::reset(&node.map);
    }
    let may_have_leftovers = node.hides_fragments() && change.removed().is_some();
    let kept = created
        .filter(|kind| node.has_content(*kind) && (!may_have_leftovers || will_be_visible(node, *kind)));
    // If the container stays, do not restore the replaced value. It would hide other users' content.
    let only_added = change.without_removed();
    let rest = if kept.is_some() { &only_added } else { change };
    for kind in Kind::CONTAINERS.into_iter().chain([Kind::Stock]).filter(|kind| Some(*kind) != created) {
        undo_part(node, rest, kind);
    }
    if kept.is_none() || kept == kind_without_change(node, change) {
        undo_part(node, rest, Kind::Value);
    }
    undo_marker(node, change);
}

/// Returns whether the content of a container will be visible after the edit. The editor of a restored leftover cannot
/// decide that itself, because it has no stored node with the `hides_fragments` flag.
fn will_be_visible(node: &JsonEditor<'_>, kind: Kind) -> bool {
    if kind != Kind::Map {
        return true;
    }
    node.map.open().keys().iter().any(|key| {
        let child = node.key(key);
        !child.value.inner.is_empty() || child.has_content(Kind::List)
    })
}

/// Removes the marker together with the first value of a `Json` in an item that needs an insertion. Otherwise the
/// marker would look like a leftover, so a redo would keep the id of the item and write no insertion.
fn undo_marker(node: &JsonEditor<'_>, change: &Change<'_, Json>) {
    if change.needs_insertion()
        && change.added().is_some_and(|added| added.note_cell(MARKER).is_some())
        && node.kind().is_none()
        && node.base.is_some_and(|base| base.conflicts().is_empty())
    {
        node.note(MARKER).clear();
    }
}

/// Implements `Crdt::standing`. The node counts as the container of its content, but not of its register entries.
pub(in crate::json) fn standing(node: Option<&Json>, entry: &JsonEntry, dot: Dot) -> Standing {
    let parts = if matches!(entry, JsonEntry::Value(_)) { None } else { node.and_then(Json::expanded) };
    let parts = parts.as_deref();
    let (kind, inner) = match entry {
        JsonEntry::Value(written) => {
            let kind = written.value.kind();
            let Some(node) = node.filter(|node| node.has_content(kind)) else {
                return Standing::first(kind != Kind::Value);
            };
            let is_visible = node.register().inner.first().is_some_and(|first| first.value.kind() == kind);
            return Standing { reveals: !is_visible, ..Standing::default() };
        }
        JsonEntry::Map(entry) => (Kind::Map, Crdt::standing(parts.map(|parts| &parts.map), entry, dot)),
        JsonEntry::List(entry) => (Kind::List, Crdt::standing(parts.map(|parts| &parts.list), entry, dot)),
        JsonEntry::Text(_) => (Kind::Text, Standing::default()),
        JsonEntry::Count(entry) => {
            (Kind::Counter, Crdt::standing(parts.map(|parts| &parts.count), entry, dot))
        }
        JsonEntry::Notes(_) | JsonEntry::Stocks(_) => return Standing::default(),
        JsonEntry::Unknown(_) => return Standing { is_unknown: true, ..Standing::default() },
    };
    inner.inside(match node.filter(|node| node.kind() == Some(kind)) {
        None => Presence::Absent,
        Some(node) if node.register().inner.is_empty() => Presence::Revived,
        Some(_) => Presence::Present,
    })
}

/// Returns whether the change removed a text that another undo has restored, and whose characters were all replaced
/// since. Only the timestamp of the text then shows that it was restored (I40).
fn is_rewritten(node: &JsonEditor<'_>, change: &Change<'_, Json>) -> bool {
    if change.added().is_some() {
        return false;
    }
    let Some(removed) = change.removed() else { return false };
    let Some(base) = node.base else { return false };
    let Some(text) = removed.as_text() else { return false };
    let Some(old) = removed.register().inner.first() else { return false };
    let current = &base.register().inner;
    current.first() == Some(old)
        && current.dots().all(|dot| !change.knows(node.tx.ids().dot(dot)))
        && !node.text.open().is_empty()
        && node.text.open().restored(text, change).is_empty()
}

/// Returns the plain value that the change converted to a counter or a text. A conversion is recognized by its
/// unchanged timestamp.
fn converted_value<'a>(change: &Change<'a, Json>) -> Option<&'a Atom> {
    let new = &change.added()?.register().inner;
    let old = change.removed()?.register().inner.first()?;
    let is_converted = new
        .first()
        .is_some_and(|new| new.stamp == old.stamp && matches!(new.value, Atom::Counter | Atom::Text));
    is_converted.then_some(&old.value)
}

/// Handles a change that converted the string `plain` to a text. If other users have edited the text, removes only the
/// characters that the change typed, and returns `true`.
fn undo_typing(node: &JsonEditor<'_>, change: &Change<'_, Json>, plain: &str) -> bool {
    let Some(added) = change.added().and_then(Json::as_text) else { return false };
    if node.kind() != Some(Kind::Text) {
        return false;
    }
    let [old, new] = [plain, &added.slice(..)].map(|text| text.chars().collect::<Vec<_>>());
    let typed = diff::changes(&old, &new);
    let is_typed = |at| {
        typed.get(typed.partition_point(|part| part.new.end <= at)).is_some_and(|part| part.new.start <= at)
    };
    node.text.open().undo_typed(added, is_typed)
}

/// Returns the kind of the visible container, if the change created it or [keeps it visible](keeps_visible).
fn created_kind(node: &JsonEditor<'_>, change: &Change<'_, Json>) -> Option<Kind> {
    let kind = node.kind().filter(|kind| *kind != Kind::Value)?;
    if change.added().is_none_or(|added| added.register().inner.is_empty()) {
        // The change removed a value of another kind. Content without a register entry has arrived since.
        let replaced = change.removed()?.register().inner.first()?.value.kind();
        if !node.value.inner.is_empty() || replaced == kind {
            return None;
        }
        let is_restored =
            change.added().is_some_and(|added| added.has_content(kind)) && !has_unseen_content(node, change);
        return (!is_restored).then_some(kind);
    }
    (introduced_kind(change) == Some(kind) || keeps_visible(node, change, kind)).then_some(kind)
}

/// Returns whether a container is visible only because of an entry of the change, and has gained content since.
fn keeps_visible(node: &JsonEditor<'_>, change: &Change<'_, Json>, kind: Kind) -> bool {
    let is_alone = written_kind(change.removed()) != Some(kind)
        || kind_without_change(node, change).is_some_and(|other| other != kind);
    matches!(kind, Kind::Map | Kind::List | Kind::Text)
        && written_kind(change.added()) == Some(kind)
        && is_alone
        && has_unseen_content(node, change)
}

/// Returns whether a node has visible content that the change has not [seen](Change::known).
fn has_unseen_content(node: &JsonEditor<'_>, change: &Change<'_, Json>) -> bool {
    node.observed_value(&change.known().into()) != node.value()
}

fn written_kind(view: Option<&Json>) -> Option<Kind> {
    Some(view?.register().inner.first()?.value.kind())
}

/// Returns the kind of the container that the change's register entry introduced, if any.
fn introduced_kind(change: &Change<'_, Json>) -> Option<Kind> {
    let dot = change.added()?.register().inner.dots().next()?;
    let kind = written_kind(change.added())?;
    let is_new_kind =
        change.removed().is_none_or(|old| written_kind(Some(old)) != Some(kind) && !old.has_content(kind));
    change.is_first(dot, is_new_kind).then_some(kind)
}

/// Returns the kind that would be visible without the change's register entries.
fn kind_without_change(node: &JsonEditor<'_>, change: &Change<'_, Json>) -> Option<Kind> {
    let added = &change.added()?.register().inner;
    let seen = &node.base?.register().inner;
    let is_other = |dot| added.dots().all(|own| change.added_dot(own) != node.tx.ids().dot(dot));
    seen.dots().zip(seen.iter()).find(|(dot, _)| is_other(*dot)).map(|(_, written)| written.value.kind())
}

/// Undoes the change of one container, or of the register.
fn undo_part(node: &JsonEditor<'_>, change: &Change<'_, Json>, kind: Kind) {
    match kind {
        Kind::Value => Crdt::take_back(&node.value, &change.part(|of| Some(of.register()))),
        Kind::Map | Kind::List => {
            let views = change.views().map(|view| view?.expanded());
            let change = change.with_views(views.each_ref().map(|view| view.as_deref()));
            match kind {
                Kind::Map => Crdt::take_back(&node.map, &change.part(|of| Some(&of.map))),
                _ => Crdt::take_back(&node.list, &change.part(|of| Some(&of.list))),
            }
        }
        Kind::Text => Crdt::take_back(&node.text, &change.part(|of| Some(&of.parts()?.text))),
        Kind::Counter => {
            Crdt::take_back(&node.count, &change.part(|of| Some(&of.parts()?.count)));
            if introduced_kind(change) == Some(kind) {
                node.count.open().drop_undone(&|writer| change.is_writer(writer));
            }
            node.undo_start_value(&change.part(|of| of.parts()?.notes.get()));
        }
        Kind::Stock => Crdt::take_back(&node.stocks, &change.part(|of| Some(&of.parts()?.stocks))),
    }
}

/// The maximum number of copies that are compared with each removed item.
const MAX_COPIES: usize = 16;

/// The state of a record that a change has created.
#[derive(Clone, Copy, PartialEq)]
enum RecordState {
    /// The record still has the value that the change gave it.
    Equal,
    /// Other users have edited the record. Their edits alone would be a partial record, so all of it stays.
    Edited,
}

/// Compares a map that the change created with its current value. Returns `None` if its keys are undone individually.
fn record_state(node: &JsonEditor<'_>, change: &Change<'_, Json>) -> Option<RecordState> {
    let added = change.added()?;
    let is_record = change.is_new_item() || added.size() > 1;
    // A map that other users created concurrently also belongs to them.
    if !is_record || node.value.inner.read(|seen| seen.len()) > 1 {
        return None;
    }
    let original = visible_value(added, node.hides_fragments());
    let current = node.value();
    if original == current {
        // If another user has removed and restored it, its kind would stay as an empty map.
        return Some(if kind_without_change(node, change).is_some() {
            RecordState::Edited
        } else {
            RecordState::Equal
        });
    }
    // Outside a list, keys that other users added may be further members of a collection, so they do not count as
    // edits.
    (change.is_new_item() || added.keys().any(|key| original.get(key) != current.get(key)))
        .then_some(RecordState::Edited)
}

/// Returns the value of added entries as their document shows it. `added` itself lacks the marker, so it would also
/// show restored leftovers.
fn visible_value(added: &Json, hides_fragments: bool) -> Value {
    fn is_visible(json: &Json) -> bool {
        json.kind().is_none()
            || !json.register().inner.is_empty()
            || json.kind() == Some(Kind::List) && json.iter().any(is_visible)
    }
    match added.kind() {
        Some(Kind::Map) if hides_fragments => {
            let visible = added.entries().filter(|(_, child)| is_visible(child));
            Value::Map(sort::collect_map(
                visible.map(|(key, child)| (key.into(), visible_value(child, true))),
            ))
        }
        Some(Kind::List) if hides_fragments => Value::List(
            added.iter().filter(|item| is_visible(item)).map(|item| visible_value(item, true)).collect(),
        ),
        _ => added.value(),
    }
}

/// Returns whether the change moved a record to another list, where other users have since edited or removed it. A move
/// is a removal plus an equal copy, and the undo must then not restore the original.
fn is_move_superseded(root: &JsonEditor<'_>, change: &Change<'_, Json>) -> bool {
    let Some(added) = change.added() else { return false };
    let Some(removed) = change.removed() else { return false };
    let mut copies = Vec::new();
    let mut is_superseded = false;
    for_each_record(added, Some(*root), root.base, &mut |copy, current, stored| {
        // An undo can restore a hidden record. No other user has removed that one.
        let is_hidden = current.is_none() && stored.is_some_and(|stored| !stored.register().inner.is_empty());
        let is_new = copy.register().inner.dots().next().is_some_and(|dot| change.is_first(dot, false));
        if is_new && !is_hidden && copies.len() < MAX_COPIES {
            let value = copy.value();
            if current.is_none_or(|now| now.value() != value) {
                copies.push(value);
            }
        }
    });
    if !copies.is_empty() {
        for_each_record(removed, Some(*root), None, &mut |original, current, _| {
            is_superseded |= current.is_none() && copies.contains(&original.value());
        });
    }
    is_superseded
}

/// Receives a record of a view, its editor if it is visible, and its stored node even if it is hidden.
type RecordVisitor<'f, 'a> = dyn FnMut(&Json, Option<JsonEditor<'a>>, Option<&Json>) + 'f;

/// Calls `each` for every list item of `view` that has the register entry of a map, along with its counterpart in the
/// document.
fn for_each_record<'a>(
    view: &Json,
    node: Option<JsonEditor<'a>>,
    stored: Option<&Json>,
    each: &mut RecordVisitor<'_, 'a>,
) {
    for (key, child) in view.entries() {
        let stored = stored.and_then(|stored| stored.stored_field(key));
        for_each_record(child, node.and_then(|node| node.get(key)), stored, each);
    }
    for (id, item) in view.ids().zip(view.iter()) {
        let current = node.and_then(|node| node.item(node.index_of(id)?).ok());
        let stored = stored.and_then(|stored| stored.stored_item(id));
        if item.kind() == Some(Kind::Map) && !item.register().inner.is_empty() {
            each(item, current, stored);
        } else {
            for_each_record(item, current, stored, each);
        }
    }
}
