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
pub(in crate::json) fn take_back(node: &JsonEditor<'_>, change: &Change<'_, Json>) {
    if !change.is_restored_item() {
        return take_back_node(node, change);
    }
    let placeholder = Stamped { stamp: Stamp::default(), value: Atom::Null };
    let [added, removed, now] =
        [change.added(), change.removed(), node.base].map(|of| of?.held().inner.first());
    if added.is_none() && removed.is_some() && removed == now {
        // Another user's undo has already restored the item (I40).
        return;
    }
    if added.is_none() && now == Some(&placeholder) && (removed.is_some() || change.is_new_item()) {
        node.value.inner.clear();
    }
    take_back_node(node, change);
    if added.is_some() && !change.is_new_item() && node.kind().is_none() {
        node.value.inner.write(placeholder);
    }
}

/// Undoes the change in all parts of a node. A container that the change created stays if other users have written into
/// it.
fn take_back_node(node: &JsonEditor<'_>, change: &Change<'_, Json>) {
    if (node.depth() == 0 && is_move_overtaken(node, change)) || is_rewritten(node, change) {
        return;
    }
    // Removing a whole `Json` from a map or a list also removed its marker, so restore that.
    if change.removed().is_some_and(|removed| removed.note_place(MARKER).is_some()) {
        node.hide_fragments();
    }
    let created = match converted(change) {
        // The integer is restored, and other users' additions count on top of it.
        Some(Atom::Number(_)) => None,
        Some(Atom::String(plain)) if take_back_typed(node, change, plain) => return,
        _ => created(node, change),
    };
    let record = if created == Some(Kind::Map) { compare(node, change) } else { None };
    if record == Some(Record::Edited) {
        return;
    }
    if let Some(kind) = created {
        take_back_part(node, change, kind);
    }
    if record == Some(Record::Equal) && node.has(Kind::Map) {
        // Other users have written the same values again.
        Lazy::<OrMap<_, _>>::reset(&node.map);
    }
    let may_have_leftovers = node.hides_fragments() && change.removed().is_some();
    let kept = created.filter(|kind| node.has(*kind) && (!may_have_leftovers || will_show(node, *kind)));
    // If the container stays, do not restore the replaced value. It would hide other users' content.
    let only_added = change.without_removed();
    let rest = if kept.is_some() { &only_added } else { change };
    for kind in Kind::CONTAINERS.into_iter().chain([Kind::Stock]).filter(|kind| Some(*kind) != created) {
        take_back_part(node, rest, kind);
    }
    if kept.is_none() || kept == kind_of_others(node, change) {
        take_back_part(node, rest, Kind::Value);
    }
    take_back_marker(node, change);
}

/// Returns whether the content of a container will be visible after the edit. The editor of a restored leftover cannot
/// decide that itself, because it has no stored node with the `hides_fragments` flag.
fn will_show(node: &JsonEditor<'_>, kind: Kind) -> bool {
    if kind != Kind::Map {
        return true;
    }
    node.map.open().keys().iter().any(|key| {
        let child = node.key(key);
        !child.value.inner.is_empty() || child.has(Kind::List)
    })
}

/// Removes the marker together with the first value of a `Json` in an item that needs an insertion. Otherwise the
/// marker would look like a leftover, so a redo would keep the id of the item and write no insertion.
fn take_back_marker(node: &JsonEditor<'_>, change: &Change<'_, Json>) {
    if change.needs_insertion()
        && change.added().is_some_and(|added| added.note_place(MARKER).is_some())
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
            let Some(node) = node.filter(|node| node.has(kind)) else {
                return Standing::first(kind != Kind::Value);
            };
            let is_open = node.held().inner.first().is_some_and(|shown| shown.value.kind() == kind);
            return Standing { reveals: !is_open, ..Standing::default() };
        }
        JsonEntry::Map(entry) => (Kind::Map, Crdt::standing(parts.map(|parts| &parts.map), entry, dot)),
        JsonEntry::List(entry) => (Kind::List, Crdt::standing(parts.map(|parts| &parts.list), entry, dot)),
        JsonEntry::Text(_) => (Kind::Text, Standing::default()),
        JsonEntry::Count(entry) => {
            (Kind::Counter, Crdt::standing(parts.map(|parts| &parts.count), entry, dot))
        }
        JsonEntry::Notes(_) | JsonEntry::Stocks(_) => return Standing::default(),
        JsonEntry::Unknown(_) => return Standing::__unknown(),
    };
    inner.inside(match node.filter(|node| node.kind() == Some(kind)) {
        None => Presence::Absent,
        Some(node) if node.held().inner.is_empty() => Presence::Loose,
        Some(_) => Presence::Firm,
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
    let Some(old) = removed.held().inner.first() else { return false };
    let now = &base.held().inner;
    now.first() == Some(old)
        && now.dots().all(|dot| !change.knows(node.tx.ids().dot(dot)))
        && !node.text.open().is_empty()
        && node.text.open().restored(text, change).is_empty()
}

/// Returns the plain value that the change converted to a counter or a text. A conversion is recognized by its
/// unchanged timestamp.
fn converted<'a>(change: &Change<'a, Json>) -> Option<&'a Atom> {
    let new = &change.added()?.held().inner;
    let old = change.removed()?.held().inner.first()?;
    let is_converted = new
        .first()
        .is_some_and(|new| new.stamp == old.stamp && matches!(new.value, Atom::Counter | Atom::Text));
    is_converted.then_some(&old.value)
}

/// Handles a change that converted the string `plain` to a text. If other users have edited the text, removes only the
/// characters that the change typed, and returns `true`.
fn take_back_typed(node: &JsonEditor<'_>, change: &Change<'_, Json>, plain: &str) -> bool {
    let Some(added) = change.added().and_then(Json::as_text) else { return false };
    if node.kind() != Some(Kind::Text) {
        return false;
    }
    let [old, new] = [plain, &added.slice(..)].map(|text| text.chars().collect::<Vec<_>>());
    let typed = diff::changes(&old, &new);
    let is_typed = |at| {
        typed.get(typed.partition_point(|part| part.new.end <= at)).is_some_and(|part| part.new.start <= at)
    };
    node.text.open().take_back_only(added, is_typed)
}

/// Returns the kind of the visible container, if the change created it or [keeps it visible](keeps_visible).
fn created(node: &JsonEditor<'_>, change: &Change<'_, Json>) -> Option<Kind> {
    let kind = node.kind().filter(|kind| *kind != Kind::Value)?;
    if change.added().is_none_or(|added| added.held().inner.is_empty()) {
        // The change removed a value of another kind. Content without a register entry has arrived since.
        let replaced = change.removed()?.held().inner.first()?.value.kind();
        if !node.value.inner.is_empty() || replaced == kind {
            return None;
        }
        let is_restored = change.added().is_some_and(|added| added.has(kind)) && !has_news(node, change);
        return (!is_restored).then_some(kind);
    }
    (begun(change) == Some(kind) || holds_open(node, change, kind)).then_some(kind)
}

/// Returns whether a container is visible only because of an entry of the change, and has gained content since.
fn holds_open(node: &JsonEditor<'_>, change: &Change<'_, Json>, kind: Kind) -> bool {
    let is_alone = written_kind(change.removed()) != Some(kind)
        || kind_of_others(node, change).is_some_and(|other| other != kind);
    matches!(kind, Kind::Map | Kind::List | Kind::Text)
        && written_kind(change.added()) == Some(kind)
        && is_alone
        && has_news(node, change)
}

/// Returns whether a node has visible content that the change has not [seen](Change::known).
fn has_news(node: &JsonEditor<'_>, change: &Change<'_, Json>) -> bool {
    node.observed_value(&change.known().into()) != node.value()
}

fn written_kind(view: Option<&Json>) -> Option<Kind> {
    Some(view?.held().inner.first()?.value.kind())
}

/// Returns the kind of the container that the change's register entry introduced, if any.
fn begun(change: &Change<'_, Json>) -> Option<Kind> {
    let dot = change.added()?.held().inner.dots().next()?;
    let kind = written_kind(change.added())?;
    let is_other = change.removed().is_none_or(|old| written_kind(Some(old)) != Some(kind) && !old.has(kind));
    change.is_first(dot, is_other).then_some(kind)
}

/// Returns the kind that would be visible without the change's register entries.
fn kind_of_others(node: &JsonEditor<'_>, change: &Change<'_, Json>) -> Option<Kind> {
    let added = &change.added()?.held().inner;
    let seen = &node.base?.held().inner;
    let is_other = |dot| added.dots().all(|own| change.added_dot(own) != node.tx.ids().dot(dot));
    seen.dots().zip(seen.iter()).find(|(dot, _)| is_other(*dot)).map(|(_, written)| written.value.kind())
}

/// Undoes the change of one container, or of the register.
fn take_back_part(node: &JsonEditor<'_>, change: &Change<'_, Json>, kind: Kind) {
    match kind {
        Kind::Value => Crdt::take_back(&node.value, &change.part(|of| Some(of.held()))),
        Kind::Map | Kind::List => {
            let views = change.views().map(|view| view?.expanded());
            let change = change.of(views.each_ref().map(|view| view.as_deref()));
            match kind {
                Kind::Map => Crdt::take_back(&node.map, &change.part(|of| Some(&of.map))),
                _ => Crdt::take_back(&node.list, &change.part(|of| Some(&of.list))),
            }
        }
        Kind::Text => Crdt::take_back(&node.text, &change.part(|of| Some(&of.parts()?.text))),
        Kind::Counter => {
            Crdt::take_back(&node.count, &change.part(|of| Some(&of.parts()?.count)));
            if begun(change) == Some(kind) {
                node.count.open().drop_undone(&|writer| change.is_writer(writer));
            }
            node.take_back_start(&change.part(|of| of.parts()?.notes.get()));
        }
        Kind::Stock => Crdt::take_back(&node.stocks, &change.part(|of| Some(&of.parts()?.stocks))),
    }
}

/// The maximum number of copies that are compared with each removed item.
const COPIES: usize = 16;

/// The state of a record that a change has created.
#[derive(Clone, Copy, PartialEq)]
enum Record {
    /// The record still has the value that the change gave it.
    Equal,
    /// Other users have edited the record. Their edits alone would be a partial record, so all of it stays.
    Edited,
}

/// Compares a map that the change created with its current value. Returns `None` if its keys are undone individually.
fn compare(node: &JsonEditor<'_>, change: &Change<'_, Json>) -> Option<Record> {
    let added = change.added()?;
    let is_record = change.is_new_item() || added.size() > 1;
    // A map that other users created concurrently also belongs to them.
    if !is_record || node.value.inner.read(|seen| seen.len()) > 1 {
        return None;
    }
    let then = shown_value(added, node.hides_fragments());
    let now = node.value();
    if then == now {
        // If another user has removed and restored it, its kind would stay as an empty map.
        return Some(if kind_of_others(node, change).is_some() { Record::Edited } else { Record::Equal });
    }
    // Outside a list, keys that other users added may be further members of a collection, so they do not count as
    // edits.
    (change.is_new_item() || added.keys().any(|key| then.get(key) != now.get(key))).then_some(Record::Edited)
}

/// Returns the value of added entries as their document shows it. `added` itself lacks the marker, so it would also
/// show restored leftovers.
fn shown_value(added: &Json, hides_fragments: bool) -> Value {
    fn shows(json: &Json) -> bool {
        json.kind().is_none()
            || !json.held().inner.is_empty()
            || json.kind() == Some(Kind::List) && json.iter().any(shows)
    }
    match added.kind() {
        Some(Kind::Map) if hides_fragments => {
            let shown = added.entries().filter(|(_, child)| shows(child));
            Value::Map(sort::map_of(shown.map(|(key, child)| (key.into(), shown_value(child, true)))))
        }
        Some(Kind::List) if hides_fragments => {
            Value::List(added.iter().filter(|item| shows(item)).map(|item| shown_value(item, true)).collect())
        }
        _ => added.value(),
    }
}

/// Returns whether the change moved a record to another list, where other users have since edited or removed it. A move
/// is a removal plus an equal copy, and the undo must then not restore the original.
fn is_move_overtaken(root: &JsonEditor<'_>, change: &Change<'_, Json>) -> bool {
    let Some(added) = change.added() else { return false };
    let Some(removed) = change.removed() else { return false };
    let mut copies = Vec::new();
    let mut is_overtaken = false;
    for_each_record(added, Some(*root), root.base, &mut |copy, now, stored| {
        // An undo can restore a hidden record. No other user has removed that one.
        let is_hidden = now.is_none() && stored.is_some_and(|stored| !stored.held().inner.is_empty());
        let is_new = copy.held().inner.dots().next().is_some_and(|dot| change.is_first(dot, false));
        if is_new && !is_hidden && copies.len() < COPIES {
            let then = copy.value();
            if now.is_none_or(|now| now.value() != then) {
                copies.push(then);
            }
        }
    });
    if !copies.is_empty() {
        for_each_record(removed, Some(*root), None, &mut |original, now, _| {
            is_overtaken |= now.is_none() && copies.contains(&original.value());
        });
    }
    is_overtaken
}

/// Receives a record of a view, its editor if it is visible, and its stored node even if it is hidden.
type EachRecord<'f, 'a> = dyn FnMut(&Json, Option<JsonEditor<'a>>, Option<&Json>) + 'f;

/// Calls `each` for every list item of `view` that has the register entry of a map, along with its counterpart in the
/// document.
fn for_each_record<'a>(
    view: &Json,
    node: Option<JsonEditor<'a>>,
    stored: Option<&Json>,
    each: &mut EachRecord<'_, 'a>,
) {
    for (key, child) in view.entries() {
        let stored = stored.and_then(|stored| stored.stored_field(key));
        for_each_record(child, node.and_then(|node| node.get(key)), stored, each);
    }
    for (id, item) in view.ids().zip(view.iter()) {
        let now = node.and_then(|node| node.item(node.index_of(id)?).ok());
        let stored = stored.and_then(|stored| stored.stored_item(id));
        if item.kind() == Some(Kind::Map) && !item.held().inner.is_empty() {
            each(item, now, stored);
        } else {
            for_each_record(item, now, stored, each);
        }
    }
}
