//! Reads and edits at a JSON Pointer.

use alloc::boxed::Box;
use alloc::string::String;

use crate::doc::Doc;
use crate::dot::ReplicaId;
use crate::json::node::register::Atom;
use crate::json::path::{self, Selector};
use crate::json::{Error, Json, JsonEditor, Kind, Value};
use crate::replica::Replica;
use crate::view::Crdt;

/// A step with this prefix selects a list item, even if the list is missing.
const ID_STEP: &str = "id=";

/// The cached result of the last search in a list. It is valid while the edit has this
/// [version](crate::view::Tx::version).
pub(super) struct CachedSelection {
    step: String,
    version: u64,
    index: Option<usize>,
}

impl Json {
    /// Returns the value at a JSON Pointer (RFC 6901), such as `/cards/0/name`. The root has the empty pointer.
    ///
    /// In a list, the step `id=7` selects the first item whose field `id` is 7 or `"7"`. Any other field is possible too.
    /// Use [`value_at`](Json::value_at) for a part of a value that is [replaced as a whole](crate::json::Kinds).
    ///
    /// Instead of `json["a"]`, write `json.pointer("/a")`.
    #[doc(alias = "index")]
    #[must_use]
    pub fn pointer(&self, pointer: &str) -> Option<&Self> {
        path::steps(pointer).ok()?.iter().try_fold(self, |json, step| json.step(step))
    }

    /// Returns a copy of the value at a [pointer](Json::pointer), if there is one.
    #[must_use]
    pub fn value_at(&self, pointer: &str) -> Option<Value> {
        let steps = path::steps(pointer).ok()?;
        let mut json = self;
        for (depth, step) in steps.iter().enumerate() {
            if json.kind()? == Kind::Value {
                return path::lookup(&json.value(), &steps[depth..]).cloned();
            }
            json = json.step(step)?;
        }
        json.kind().map(|_| json.value())
    }

    fn step(&self, step: &str) -> Option<&Self> {
        if self.kind()? == Kind::List { self.item(self.index(step)?) } else { self.get(step) }
    }

    /// Resolves a pointer step to an index in this list.
    pub(in crate::json) fn index(&self, step: &str) -> Option<usize> {
        let Some(wanted) = Selector::parse(step) else { return path::index(step) };
        self.iter().position(|item| item.may_match(&wanted) && item.matches(&wanted))
    }

    /// Returns whether this item matches the selector, as a map or as a whole value.
    fn matches(&self, selector: &Selector<'_>) -> bool {
        match self.get(selector.field) {
            Some(field) => selector.matches(&field.value()),
            None => self.kind() == Some(Kind::Value) && selector.matches_item(&self.value()),
        }
    }

    /// A conservative prefilter. Returns `false` only if the item cannot match, even for an edit that sees only some of
    /// its entries.
    fn may_match(&self, selector: &Selector<'_>) -> bool {
        let in_map = self.stored_field(selector.field).is_some_and(|field| {
            !field.is_plain()
                || field.register().inner.iter().any(|written| selector.may_match(&written.value))
        });
        in_map || self.register().inner.iter().any(|written| selector.matches_whole(&written.value))
    }
}

impl Value {
    /// Returns the part at a [pointer](Json::pointer), if there is one.
    #[must_use]
    pub fn pointer(&self, pointer: &str) -> Option<&Self> {
        path::lookup(self, &path::steps(pointer).ok()?)
    }
}

impl JsonEditor<'_> {
    /// Returns the editor at a [JSON Pointer](Json::pointer). It creates missing maps on the way. The step `-` appends
    /// an item to a list. A step that begins with `id=` is a key only in a map that exists.
    ///
    /// # Errors
    /// If the pointer is invalid, a list lacks an item, a value on the path is not a container, or a limit is exceeded.
    /// Maps that were already created stay, so return the error from [`try_update`](crate::Doc::try_update) to roll
    /// them back.
    pub fn at(&self, pointer: &str) -> Result<Self, Error> {
        self.walk(&path::steps(pointer)?)
    }

    fn walk(&self, steps: &[String]) -> Result<Self, Error> {
        steps.iter().try_fold(*self, |node, step| match node.is_list() {
            true if step == "-" => node.push(),
            true => node.item(node.index(step)?),
            false if step.starts_with(ID_STEP) && node.kind().is_none() => {
                Err(Error::Absent { step: step.clone() })
            }
            false => node.entry(step),
        })
    }

    /// Returns whether this is a list, or has no value and is declared as one.
    fn is_list(&self) -> bool {
        self.kind().or_else(|| self.declared_kind()) == Some(Kind::List)
    }

    /// Resolves a pointer step, which is a number or `FIELD=VALUE`, to an index in this list.
    ///
    /// # Errors
    /// If the step is neither, or no item has the field with this value.
    pub fn index(&self, step: &str) -> Result<usize, Error> {
        let found =
            Selector::parse(step).map_or_else(|| path::index(step), |wanted| self.select(step, &wanted));
        found.ok_or_else(|| Error::Absent { step: step.into() })
    }

    /// Searches the list, and opens only the items that may match. A write resolves its pointer twice, so the result is
    /// cached.
    fn select(&self, step: &str, selector: &Selector<'_>) -> Option<usize> {
        let selected = &self.context.selected;
        let version = self.tx.version();
        if let Some(last) =
            selected.borrow().as_ref().filter(|last| last.version == version && last.step == step)
        {
            return last.index;
        }
        if self.kind() != Some(Kind::List) {
            return None;
        }
        let matches = |at| self.list.open().entry(at).matches(selector);
        let index = self.list.open().position(&|item| item.json.may_match(selector), &matches);
        selected.replace(Some(Box::new(CachedSelection { step: step.into(), version, index })));
        index
    }

    /// Returns whether this item matches the selector. It reads no declarations, because they depend on the result.
    pub(super) fn matches(&self, selector: &Selector<'_>) -> bool {
        if self.kind() != Some(Kind::Map) {
            return self
                .value
                .inner
                .read(|seen| seen.first().is_some_and(|first| selector.matches_whole(&first.value)));
        }
        let map = self.map.open();
        map.contains_key(selector.field) && {
            let field = map.entry(selector.field);
            !matches!(field.kind(), Some(Kind::Map | Kind::List)) && selector.matches(&field.value())
        }
    }

    /// [Sets](JsonEditor::set) the value at a [pointer](JsonEditor::at), also inside a value that is replaced as a whole.
    ///
    /// A list item at an index is replaced if the value is another item, by the rules of `set` for a list.
    ///
    /// If the last step is `FIELD=VALUE` and the list has no such item, the item is appended. Replicas that do this
    /// concurrently get one item. A missing list is created if it is [declared](crate::json::Kinds) or the step begins
    /// with `id=`.
    ///
    /// # Errors
    /// As [`at`](JsonEditor::at) and [`set`](JsonEditor::set). If the item lacks the field of its step.
    pub fn set_at(&self, pointer: &str, value: impl Into<Value>) -> Result<(), Error> {
        let value = value.into();
        self.edit_at(pointer, |root, pointer| {
            let steps = path::steps(pointer)?;
            let Some((last, parent_path)) = steps.split_last() else { return root.set(value) };
            let parent = root.walk(parent_path)?;
            if let (Some(Kind::List), Some(index)) = (parent.kind(), path::index(last)) {
                return parent.set_item(index, value);
            }
            let selector = last.split_once('=');
            let id =
                selector.and_then(|(field, text)| value.get(field).filter(|id| path::equals_text(id, text)));
            let is_new_list = parent.kind().is_none() && id.is_some() && last.starts_with(ID_STEP);
            if selector.is_none() || !(parent.is_list() || is_new_list) {
                return parent.walk(&steps[parent_path.len()..])?.set(value);
            }
            match (parent.index(last), id) {
                (_, None) => Err(Error::OtherItem { step: last.clone() }),
                (Ok(index), _) => parent.item(index)?.set(value),
                (Err(_), Some(id)) => parent.push_with_id(id)?.set(value),
            }
        })
    }

    /// Removes the value at a [pointer](Json::pointer): a key, a list item, or the whole document. It also removes an edit
    /// that is in [`conflicts`](Json::conflicts) under this key.
    ///
    /// # Errors
    /// If the pointer is invalid or there is no value.
    pub fn remove_at(&self, pointer: &str) -> Result<(), Error> {
        self.edit_at(pointer, |root, pointer| root.remove_below(&path::steps(pointer)?))
    }

    fn remove_below(&self, steps: &[String]) -> Result<(), Error> {
        let Some((step, rest)) = steps.split_first() else {
            self.clear();
            return Ok(());
        };
        match self.kind() {
            Some(Kind::List) if rest.is_empty() => return self.remove_item(self.index(step)?),
            Some(Kind::List) => return self.item(self.index(step)?)?.remove_below(rest),
            Some(Kind::Map) | None => {}
            Some(_) => return Err(Error::Absent { step: step.clone() }),
        }
        let child = self.key(step);
        let is_hidden = child.kind().is_none() && child.base.is_some_and(Crdt::is_leftover);
        let has_leftover = is_hidden && child.base.is_some_and(|base| !base.others().is_empty());
        if !self.map.open().contains_key(step) && !has_leftover {
            return Err(Error::Absent { step: step.clone() });
        }
        if rest.is_empty() {
            self.map.open().remove(step);
        } else {
            child.remove_below(rest)?;
        }
        self.ensure_kind(Atom::Map);
        Ok(())
    }

    /// Calls `edit` with an editor and a relative pointer that together address the value at `pointer`.
    ///
    /// Usually these are `self` and `pointer`. If the target is inside a value that is [replaced as a
    /// whole](crate::json::Kinds), `edit` changes a copy of that value, which is then written back.
    ///
    /// # Errors
    /// The error of `edit`. If the pointer is invalid, or the new value exceeds a limit.
    #[doc(hidden)]
    pub fn edit_at<R, E: From<Error>>(
        &self,
        pointer: &str,
        edit: impl FnOnce(JsonEditor<'_>, &str) -> Result<R, E>,
    ) -> Result<R, E> {
        let steps = path::steps(pointer)?;
        let Some((depth, whole)) = self.find_whole(&steps) else { return edit(*self, pointer) };
        let mut copy = Doc::<Json>::new();
        let (result, _) = copy.try_update(&mut Replica::new(ReplicaId::from_u128(1)), |copy| {
            if let Some(whole) = whole {
                copy.set(whole)?;
            }
            edit(copy, &path::pointer(&steps[depth..]))
        })?;
        match copy.kind() {
            Some(_) => self.walk(&steps[..depth])?.set(copy.value())?,
            None => self.remove_below(&steps[..depth])?,
        }
        Ok(result)
    }

    /// Finds the first node on a path that is, or is declared as, an array or object that is replaced as a whole.
    /// Returns the number of steps to it, and its current value if it has one.
    fn find_whole(&self, steps: &[String]) -> Option<(usize, Option<Value>)> {
        let mut node = *self;
        for depth in 0..=steps.len().min(crate::json::MAX_DEPTH - self.depth()) {
            if node.is_whole() || node.kind().is_none() && node.declared_kind() == Some(Kind::Value) {
                return Some((depth, node.kind().map(|_| node.value())));
            }
            let step = steps.get(depth)?;
            if step == "-" && node.is_list() {
                let kinds = node.kinds().below_item(node.size(), true);
                return Some((depth + 1 + kinds.steps_to_whole(&steps[depth + 1..])?, None));
            }
            node = match node.kind() {
                Some(Kind::List) => node.item(node.index(step).ok()?).ok()?,
                Some(Kind::Map) | None => node.key(step),
                Some(_) => return None,
            };
        }
        None
    }

    pub(in crate::json) fn is_whole(&self) -> bool {
        self.value.inner.read(|seen| seen.first().is_some_and(|first| matches!(first.value, Atom::Whole(_))))
    }
}
