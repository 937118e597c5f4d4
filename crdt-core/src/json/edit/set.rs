//! `set` and `merge_patch`: diffs a JSON value against the document, and writes only the differences.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use super::diff::changes;
use super::typed::{STALE_COUNTER, require};
use crate::clock::Stamp;
use crate::json::node::child::Child;
use crate::json::node::register::Atom;
use crate::json::{Error, JsonEditor, Kind, MAX_DEPTH, MAX_KEY_BYTES, MAX_STRING_BYTES, Value};
use crate::text::TextEditor;

impl JsonEditor<'_> {
    /// Makes the value here equal to this one, and writes only the differences.
    ///
    /// [`set_from`](JsonEditor::set_from) takes any serializable value.
    ///
    /// - Maps are compared by key.
    /// - Lists are compared like the lines of a file. Objects with equal `id` are the same item. They keep
    ///   concurrent changes if they are changed or moved.
    /// - An object or array without `id` is changed in place if at least half of its values stay, where a string counts as
    ///   three. Otherwise it is replaced, so that a concurrent edit does not land on another item.
    /// - If two replicas add an equal item, or one with an equal `id`, the list has it once.
    /// - In a text, the words that differ are replaced. A counter gets the number, and concurrent additions count on top.
    /// - [Conflicts](crate::json::Json::conflicts) here and below are removed. An edit that arrives before the value
    ///   that it edits is one of them. So use a node, merge whole documents, or deliver deltas in causal order.
    ///
    /// ```
    /// use crdt_core::json::Value;
    /// use crdt_core::{Doc, Json, Replica};
    ///
    /// let (mut me, mut shop) = (Replica::random(), Doc::<Json>::default());
    /// let before: Value = serde_json::from_str(r#"{"name": "Corner", "open": ["Mo", "Tu"]}"#)?;
    /// let _ = shop.try_update(&mut me, |shop| shop.set(before))?;
    /// let after: Value = serde_json::from_str(r#"{"name": "Corner", "open": ["Mo", "Tu", "We"]}"#)?;
    /// let ((), delta) = shop.try_update(&mut me, |shop| shop.set(after))?;
    /// assert_eq!(delta.entries().len(), 2, "the item and its value");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// If the value exceeds a [limit](crate::json::Json#limits) or does not fit the declared
    /// [kinds](crate::json::Kinds). Also if it would change a [bounded counter](Kind::Stock), or a counter that has
    /// changed since it was [observed](crate::Doc::update_observed). In these two cases other parts may already be
    /// written, so return the error from [`try_update`](crate::Doc::try_update).
    pub fn set(&self, value: impl Into<Value>) -> Result<(), Error> {
        let value = value.into();
        self.check(&value)?;
        self.assign(&value).map(|()| self.accept_reused_keys())
    }

    /// Applies a JSON Merge Patch (RFC 7396): objects are merged key by key, `null` removes a key, and any other
    /// value is [set](JsonEditor::set).
    ///
    /// # Errors
    /// As [`set`](JsonEditor::set).
    pub fn merge_patch(&self, patch: &Value) -> Result<(), Error> {
        // The patch can change the field by which its own path has selected this item.
        self.select_kinds(&|wanted| wanted.matches_item(patch) || self.matches(wanted));
        check_limits(patch, self.depth())?;
        self.kinds().check(patch)?;
        self.patch(patch)
    }

    /// Checks the limits and the declared kinds for a value here.
    pub(in crate::json) fn check(&self, value: &Value) -> Result<(), Error> {
        check_limits(value, self.depth())?;
        self.select_kinds(&|wanted| wanted.matches_item(value));
        self.kinds().check(value)
    }

    fn patch(&self, patch: &Value) -> Result<(), Error> {
        let Value::Map(pairs) = patch else { return self.assign(patch) };
        let kind = self.kind();
        if self.is_whole() || self.declared_kind() == Some(Kind::Value) || kind == Some(Kind::Stock) {
            return self.assign(&apply_merge_patch(self.value(), patch));
        }
        if kind != Some(Kind::Map) {
            self.remove_content();
        }
        self.ensure_kind(Atom::Map);
        for (key, value) in pairs {
            if *value == Value::Null {
                self.map.open().remove(key);
            } else {
                self.key(key).patch(value)?;
            }
        }
        Ok(())
    }

    /// Writes the differences to a value that has passed `check`.
    pub(in crate::json) fn assign(&self, value: &Value) -> Result<(), Error> {
        self.select_kinds(&|wanted| wanted.matches_item(value));
        let kind = self.kind();
        if kind.is_none() && self.base.is_some() {
            self.remove_content();
        }
        let integer = if let Value::Number(number) = value { number.as_integer() } else { None };
        let target_kind =
            self.declared_kind().or(kind.filter(|kind| *kind != Kind::Value || self.is_whole()));
        match (value, integer, target_kind) {
            _ if kind == Some(Kind::Stock) => return self.assign_units(integer),
            (_, Some(units), Some(Kind::Stock)) => self.assign_stock(units)?,
            (_, Some(number), Some(Kind::Counter)) => {
                require(!self.count.open().is_stale() || self.count() == number, STALE_COUNTER)?;
                self.assign_count(number);
            }
            // An unchanged text can be the conversion for a later operation, so it must not skip the dots of that copy.
            (Value::String(new), _, Some(Kind::Text))
                if self.edits_declared_text() && self.value() != *value =>
            {
                replace_words(&self.text()?, new);
                self.set_atom(Atom::Text);
            }
            (Value::String(new), _, Some(Kind::Text)) if kind == Some(Kind::Text) => {
                self.set_atom(Atom::Text);
                self.track_write();
                replace_words(&self.text.open(), new);
            }
            // An unchanged string keeps its entry. A conversion would add a writer, and a new entry would hide a concurrent edit.
            (Value::String(new), _, Some(Kind::Text)) if self.edits_declared_text() => {
                self.remove_content_except(Kind::Value);
                self.value.inner.retain(|seen| matches!(&seen.value, Atom::String(old) if old == new));
            }
            (Value::String(new), _, Some(Kind::Text)) => self.create_text(self.stamp(), new),
            (Value::Map(_) | Value::List(_), _, Some(Kind::Value)) => {
                self.set_atom(Atom::Whole(Box::new(value.clone())))
            }
            (Value::Map(new), ..) => {
                self.set_atom(Atom::Map);
                let map = self.map.open();
                for key in &map.keys() {
                    if !new.contains_key(key) {
                        _ = map.remove(key);
                    }
                }
                map.drop_leftovers();
                for (key, value) in new {
                    if self.settled_value(map.untouched_value(key)).as_ref() != Some(value) {
                        self.key(key).assign(value)?;
                    }
                }
            }
            (Value::List(new), ..) => {
                self.set_atom(Atom::List);
                self.assign_items(new)?;
            }
            (Value::String(text), ..) => self.set_atom(Atom::String(text.clone())),
            (Value::Number(number), ..) => self.set_atom(Atom::Number(*number)),
            (Value::Bool(value), ..) => self.set_atom(Atom::Bool(*value)),
            (Value::Null, ..) => self.set_atom(Atom::Null),
        }
        Ok(())
    }

    /// Returns whether a browser client writes to a declared text that already exists, as a text or as a plain string
    /// that still needs conversion.
    fn edits_declared_text(&self) -> bool {
        self.tx.json.is_browser.get()
            && self.declared_kind() == Some(Kind::Text)
            && (self.kind() == Some(Kind::Text) || self.stored_string().is_some())
    }

    /// Returns the value of a stored child if setting it to that value would write nothing. The caller can then skip
    /// opening an editor.
    pub(super) fn settled_value(&self, child: Option<&Child>) -> Option<Value> {
        let json = &child?.json;
        if self.context.kinds.borrow().is_some() {
            return None;
        }
        json.is_settled(&|dot| self.tx.is_superseded(dot)).then(|| json.value())
    }

    /// Makes `atom` the only value of the register, and removes the content of other kinds.
    fn set_atom(&self, atom: Atom) {
        self.remove_content_except(atom.kind());
        let (is_visible, is_only) = self.value.inner.read(|seen| {
            (
                seen.first().is_some_and(|first| first.value == atom),
                seen.iter().all(|seen| seen.value == atom),
            )
        });
        match (is_visible, is_only) {
            (true, true) => {}
            // Keep the existing entry. A new one would survive a concurrent removal, but without its content.
            (true, false) if atom.kind() != Kind::Value => self.value.inner.retain(|seen| seen.value == atom),
            _ => self.write(atom),
        }
    }

    /// Replaces the value here by a new text.
    pub(in crate::json) fn create_text(&self, stamp: Stamp, content: &str) {
        self.remove_content_except(Kind::Value);
        self.write_stamped(stamp, Atom::Text);
        self.text.open().push_str(content);
    }
}

/// Returns a plain value after a JSON Merge Patch.
fn apply_merge_patch(value: Value, patch: &Value) -> Value {
    let Value::Map(pairs) = patch else { return patch.clone() };
    let mut map = if let Value::Map(map) = value { map } else { Default::default() };
    for (key, patch) in pairs {
        let old = map.remove(key).unwrap_or_default();
        if *patch != Value::Null {
            map.insert(key.clone(), apply_merge_patch(old, patch));
        }
    }
    Value::Map(map)
}

/// Replaces the words of a text that differ. The common prefix and suffix of each replaced range stay.
pub(in crate::json) fn replace_words(text: &TextEditor<'_>, new: &str) {
    let old = text.slice(..);
    let old = words(&old);
    let new = words(new);
    let mut end = text.len();
    let mut last = old.len();
    // Edit from the back, so that earlier offsets stay valid.
    for change in changes(&old, &new).into_iter().rev() {
        end -= old[change.old.end..last].iter().map(|word| word.chars().count()).sum::<usize>();
        last = change.old.start;
        let removed: Vec<char> = old[change.old].iter().flat_map(|word| word.chars()).collect();
        let added: Vec<char> = new[change.new].iter().flat_map(|word| word.chars()).collect();
        let at = end - removed.len();
        let head = removed.iter().zip(&added).take_while(|(gone, come)| gone == come).count();
        let removed = &removed[head..];
        let added = &added[head..];
        let tail =
            removed.iter().rev().zip(added.iter().rev()).take_while(|(gone, come)| gone == come).count();
        let inserted: String = added[..added.len() - tail].iter().collect();
        text.replace(at + head..at + head + removed.len() - tail, &inserted);
        end = at;
    }
}

/// Returns the words of a text, and each character between them.
fn words(text: &str) -> Vec<&str> {
    let mut words = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let len = match rest.find(|character: char| !character.is_alphanumeric()) {
            Some(0) => first.len_utf8(),
            Some(end) => end,
            None => rest.len(),
        };
        let (word, after) = rest.split_at(len);
        words.push(word);
        rest = after;
    }
    words
}

/// Checks the limits of a value that will be this many levels below the root.
fn check_limits(value: &Value, depth: usize) -> Result<(), Error> {
    if depth > MAX_DEPTH {
        return Err(Error::TooDeep);
    }
    match value {
        Value::String(text) if text.len() > MAX_STRING_BYTES => Err(Error::LongString),
        Value::List(items) => items.iter().try_for_each(|item| check_limits(item, depth + 1)),
        Value::Map(map) => map.iter().try_for_each(|(key, value)| {
            if key.len() > MAX_KEY_BYTES { Err(Error::LongKey) } else { check_limits(value, depth + 1) }
        }),
        _ => Ok(()),
    }
}
