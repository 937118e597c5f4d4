//! The parts of a document that a change can alter. The checks for `crdt-seen` copy and compare only these.

use crdt_core::editor::JsonEditor;
use crdt_core::json::{Kind, Value, pointer_steps};
use crdt_core::{Dot, Json};

use super::action::Action;

/// The paths that a change touches, as a tree.
pub(crate) enum TouchedPaths {
    All,
    Keys(Vec<(String, TouchedPaths)>),
    /// The length of a list, and some of its items.
    Items(Vec<(usize, TouchedPaths)>),
    /// Only the fact that the value is a list.
    List,
}

/// A path that identifies list items by id, so that it stays valid when indices shift.
pub(crate) struct StablePath(Vec<Step>);

enum Step {
    Key(String),
    Item(Dot),
}

impl TouchedPaths {
    /// Returns the paths that an action at the pointer `at` touches. Must be called before the action runs.
    pub(crate) fn new(json: JsonEditor<'_>, action: &Action, at: &str) -> Self {
        Self::build(Some(json), &paths(action, at), 0, true)
    }

    /// Like `new`, but does not descend into lists, because an editor of an observed state visits all items to open a
    /// list.
    pub(crate) fn in_maps(json: JsonEditor<'_>, action: &Action, at: &str) -> Self {
        Self::build(Some(json), &paths(action, at), 0, false)
    }

    /// Copies these parts. Two copies are equal only if the action has changed nothing between them.
    pub(crate) fn copy(&self, node: JsonEditor<'_>) -> Value {
        match (self, node.kind()) {
            (Self::Keys(keys), Some(Kind::Map)) => Value::Map(
                keys.iter()
                    .filter_map(|(key, touched)| Some((key.clone(), touched.copy(node.get(key)?))))
                    .collect(),
            ),
            (Self::Items(items), Some(Kind::List)) => {
                let items =
                    items.iter().filter_map(|(index, touched)| Some(touched.copy(node.item(*index).ok()?)));
                Value::List([Value::from(node.size() as u64)].into_iter().chain(items).collect())
            }
            (Self::List, Some(Kind::List)) => Value::List(Vec::new()),
            _ => node.value(),
        }
    }

    /// Builds the subtree for `node`. `paths` must be sorted, and their first `depth` steps must lead to `node`.
    fn build(node: Option<JsonEditor<'_>>, paths: &[Vec<String>], depth: usize, in_lists: bool) -> Self {
        let Some(node) = node else { return Self::All };
        if paths.iter().any(|path| path.len() == depth) {
            return Self::All;
        }
        // An operation on an item, or on its id, can change the item that a later operation names.
        let keeps_items =
            |path: &Vec<String>| path[depth] == "-" || path.len() > depth + 1 && !path[depth].contains('=');
        let groups = paths.chunk_by(|a, b| a[depth] == b[depth]).map(|group| (&group[0][depth], group));
        match node.kind() {
            Some(Kind::Map) => Self::Keys(
                groups
                    .map(|(key, group)| (key.clone(), Self::build(node.get(key), group, depth + 1, in_lists)))
                    .collect(),
            ),
            Some(Kind::List) if !in_lists => Self::List,
            Some(Kind::List) if paths.len() == 1 || paths.iter().all(keeps_items) => {
                let items = groups.filter_map(|(step, group)| Some((node.index(step).ok()?, group)));
                Self::Items(
                    items
                        .map(|(index, group)| {
                            (index, Self::build(node.item(index).ok(), group, depth + 1, in_lists))
                        })
                        .collect(),
                )
            }
            _ => Self::All,
        }
    }
}

impl StablePath {
    /// Returns the path to the value at `pointer`, or to the whole value that contains it.
    pub(crate) fn new(json: JsonEditor<'_>, pointer: &str) -> Option<Self> {
        let mut node = json;
        let mut steps = Vec::new();
        for step in pointer_steps(pointer).ok()? {
            match node.kind()? {
                Kind::Value => break,
                Kind::List => {
                    let index = node.index(&step).ok()?;
                    steps.push(Step::Item(node.id(index)?));
                    node = node.item(index).ok()?;
                }
                _ => {
                    node = node.get(&step)?;
                    steps.push(Step::Key(step));
                }
            }
        }
        Some(Self(steps))
    }

    pub(crate) fn has_item(&self) -> bool {
        self.0.iter().any(|step| matches!(step, Step::Item(_)))
    }

    pub(crate) fn depth(&self) -> usize {
        self.0.len()
    }

    /// Returns the value as the editor shows it.
    pub(crate) fn value_in_editor(&self, json: JsonEditor<'_>) -> Option<Value> {
        let node = self.0.iter().try_fold(json, |place, step| match step {
            Step::Key(key) => place.get(key),
            Step::Item(id) => place.item(place.index_of(*id)?).ok(),
        });
        node.map(|node| node.value())
    }

    /// Returns the value in a document.
    pub(crate) fn value_in_doc(&self, doc: Option<&Json>) -> Option<Value> {
        let node = self.0.iter().try_fold(doc?, |place, step| match step {
            Step::Key(key) => place.get(key),
            Step::Item(id) => place.item(place.index_of(*id)?),
        });
        node.map(Json::value)
    }
}

/// Returns the sorted steps from the root to each value that an action can change.
fn paths(action: &Action, at: &str) -> Vec<Vec<String>> {
    let base = pointer_steps(at).unwrap_or_default();
    let mut paths: Vec<_> = action.paths().into_iter().map(|path| [base.clone(), path].concat()).collect();
    paths.sort_unstable();
    paths
}
