//! A list of records with the fields `id` and `parent`, as a [`Tree`].

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use super::{Error, Json, JsonEditor, Kind, Value};
use crate::tree::Tree;

/// JavaScript's `Number.MAX_SAFE_INTEGER`. Browser clients cannot distinguish larger integers.
const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;

/// The field `id` of a record in a [tree](Json::tree). Integers are lower than strings.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TreeId {
    /// An integer with a magnitude below 2⁵³.
    Integer(i64),
    /// A string.
    String(String),
}

/// The reason why a change of a [tree](Json::tree) fails.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TreeError {
    /// No record has this id. Nothing was written.
    Absent(TreeId),
    /// The new parent is the node or one of its descendants. Nothing was written.
    Cycle,
    /// An index is out of range, or the document rejects a write. Return it from `try_update`, which cancels the
    /// update.
    Edit(Error),
}

impl Json {
    /// Returns the tree of a list of records with the fields `id` and `parent`. It skips items without a [`TreeId`].
    ///
    /// ```
    /// use crdt_core::json::Value;
    /// use crdt_core::{Doc, Json, Replica};
    ///
    /// let (mut me, mut plants) = (Replica::random(), Doc::<Json>::default());
    /// let _ = plants.try_update(&mut me, |plants| {
    ///     plants.set(vec![[("id", "fruit")], [("id", "pear")]])?;
    ///     plants.move_node("pear", Some("fruit"), None)
    /// })?;
    /// assert_eq!(plants.tree().parent(&"pear".into()), Some(&"fruit".into()));
    /// assert_eq!(plants.value_at("/id=pear/parent"), Some(Value::from("fruit")));
    /// # Ok::<(), crdt_core::json::TreeError>(())
    /// ```
    #[must_use]
    pub fn tree(&self) -> Tree<TreeId> {
        let field = |item: &Self, pointer| TreeId::from_value(&item.value_at(pointer)?);
        Tree::new(self.iter().filter_map(|item| Some((field(item, "/id")?, field(item, "/parent")))))
    }
}

impl JsonEditor<'_> {
    /// Returns the [tree](Json::tree) of this list, with the changes so far.
    #[must_use]
    pub fn tree(&self) -> Tree<TreeId> {
        Tree::new(self.iter().filter_map(|item| Some((read_id(&item, "id")?, read_id(&item, "parent")))))
    }

    /// Moves a node of the [tree](Json::tree) below a parent, or with `None` to the top. No other node changes its parent.
    ///
    /// The node has `index` among its siblings afterwards. With `None`, it is the last one.
    ///
    /// # Errors
    /// If an id is unknown, the parent is the node or a descendant, or the index exceeds the number of other siblings.
    pub fn move_node<I: Into<TreeId>>(
        &self,
        id: I,
        parent: Option<I>,
        index: Option<usize>,
    ) -> Result<(), TreeError> {
        let id = id.into();
        let parent = parent.map(Into::into);
        let from = position(self, &id)?;
        if let Some(parent) = &parent {
            position(self, parent)?;
        }
        let tree = self.tree();
        let writes = tree.plan_move(&id, parent.as_ref()).ok_or(TreeError::Cycle)?;
        let siblings: Vec<_> = tree.children(parent.as_ref()).filter(|other| **other != id).collect();
        let index = index.unwrap_or(siblings.len());
        let (before, after) =
            siblings.split_at_checked(index).ok_or(Error::Index { index, len: siblings.len() })?;
        for (id, parent) in writes {
            self.item(position(self, &id)?)?.set_at("/parent", parent.map_or(Value::Null, Value::from))?;
        }
        // Siblings are ordered by list index, so the record must end up between its new neighbours.
        let min_index = before.last().map_or(Ok(from), |id| position(self, id))?;
        let max_index = after.first().map_or(Ok(usize::MAX), |id| position(self, id))?;
        if max_index < from {
            self.move_item(from, max_index)?;
        }
        // Hidden duplicates with this id move too, because the first record determines the order.
        let mut to = min_index;
        for at in (from..min_index).rev() {
            if read_id(&self.item(at)?, "id").as_ref() == Some(&id) {
                self.move_item(at, to)?;
                to -= 1;
            }
        }
        Ok(())
    }

    /// Removes a node of the [tree](Json::tree) with its descendants. A child that is added concurrently appears at the
    /// top level.
    ///
    /// # Errors
    /// If the id is unknown.
    pub fn remove_node(&self, id: impl Into<TreeId>) -> Result<(), TreeError> {
        let id = id.into();
        position(self, &id)?;
        let tree = self.tree();
        let removed: BTreeSet<_> =
            tree.walk(Some(&id)).map(|(descendant, _)| descendant).chain([&id]).collect();
        for at in (0..self.size()).rev() {
            if read_id(&self.item(at)?, "id").is_some_and(|id| removed.contains(&id)) {
                self.remove_item(at)?;
            }
        }
        Ok(())
    }
}

impl TreeId {
    /// Converts a value to an id. As in JavaScript, `1.0` is the integer 1.
    #[must_use]
    pub fn from_value(value: &Value) -> Option<Self> {
        match value {
            Value::String(id) => Some(Self::String(id.clone())),
            Value::Number(number) => {
                let id = number.as_f64() as i64;
                let is_exact = id as f64 == number.as_f64() && id.unsigned_abs() <= MAX_SAFE_INTEGER;
                is_exact.then_some(Self::Integer(id))
            }
            _ => None,
        }
    }
}

impl From<i64> for TreeId {
    fn from(id: i64) -> Self {
        Self::Integer(id)
    }
}

impl From<&str> for TreeId {
    fn from(id: &str) -> Self {
        Self::String(id.into())
    }
}

impl From<TreeId> for Value {
    fn from(id: TreeId) -> Self {
        match id {
            TreeId::Integer(id) => id.into(),
            TreeId::String(id) => id.into(),
        }
    }
}

impl From<Error> for TreeError {
    fn from(error: Error) -> Self {
        Self::Edit(error)
    }
}

impl fmt::Display for TreeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent(id) => write!(f, "the tree has no node with the id {}", Value::from(id.clone())),
            Self::Cycle => f.write_str("a node cannot move below itself or one of its descendants"),
            Self::Edit(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for TreeError {}

fn read_id(record: &JsonEditor<'_>, field: &str) -> Option<TreeId> {
    // A record that is declared as whole has no editors for its fields.
    if record.kind() == Some(Kind::Value) {
        return TreeId::from_value(record.value().get(field)?);
    }
    TreeId::from_value(&record.get(field)?.value())
}

fn position(list: &JsonEditor<'_>, id: &TreeId) -> Result<usize, TreeError> {
    let found = list.iter().position(|item| read_id(&item, "id").as_ref() == Some(id));
    found.ok_or_else(|| TreeError::Absent(id.clone()))
}
