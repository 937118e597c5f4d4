//! JSON Patch (RFC 6902).
//!
//! Each operation is an edit of the document, so it merges like the operations of POST. Unlike those, it creates no missing
//! parent.

use axum::http::StatusCode;
use crdt_core::editor::JsonEditor;
use crdt_core::json::{self, Kind, Kinds, Value, pointer_steps, step_index};

use super::edit_error::EditError;
use super::room::EditBudget;
use crate::equality::canonical;
use crate::http::limits::heavy;
use crate::http::message::body::check_paths;
use crate::http::message::conditions::json_of;
use crate::http::message::media::invalid;
use crate::http::message::problem::Problem;

/// Each operation inside a value of the kind `whole` reads or rewrites all of it. A patch may process this multiple of
/// the request size limit that way.
const MAX_REWRITE_FACTOR: usize = 16;

/// A list of valid operations.
pub(crate) struct JsonPatch(Vec<Operation>);

struct Operation {
    path: Pointer,
    action: Action,
}

enum Action {
    Add(Value),
    Remove,
    Replace(Value),
    Move(Pointer),
    Copy(Pointer),
    Test(Value),
}

/// A JSON Pointer (RFC 6901).
struct Pointer {
    text: String,
    steps: Vec<String>,
}

/// The value that a patch changes, with work counters. These are limited, because a short patch can double a value many
/// times.
struct Target<'a, 'b> {
    root: JsonEditor<'a>,
    /// The length of the parameter `at`.
    pointer_len: usize,
    budget: &'b EditBudget<'b>,
    copied_bytes: usize,
    whole_bytes: usize,
    path_bytes: usize,
}

/// A value that exists.
enum ExistingValue<'a> {
    Node(JsonEditor<'a>),
    /// A part of an array or object that is replaced as a whole.
    Part(Value),
}

impl JsonPatch {
    pub(crate) fn parse(body: Value) -> Result<Self, Problem> {
        let Value::List(items) = body else {
            return Err(invalid("a JSON Patch must be a list of operations"));
        };
        let parse = |(number, item)| {
            Operation::parse(item).map_err(|reason| invalid(format!("operation {number}: {reason}")))
        };
        (1..).zip(items).map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// Returns whether the patch can write more than its own size.
    pub(crate) fn copies(&self) -> bool {
        self.0.iter().any(|operation| matches!(operation.action, Action::Copy(_) | Action::Move(_)))
    }

    /// Returns whether the patch can add more than its own size.
    pub(crate) fn duplicates(&self) -> bool {
        self.0.iter().any(|operation| matches!(operation.action, Action::Copy(_)))
    }

    pub(crate) fn has_removal(&self) -> bool {
        self.0.iter().any(|operation| matches!(operation.action, Action::Remove))
    }

    pub(crate) fn only_removes(&self) -> bool {
        self.0.iter().all(|operation| matches!(operation.action, Action::Remove | Action::Test(_)))
    }

    /// Returns the steps to each value that the patch writes or removes.
    pub(crate) fn paths(&self) -> Vec<Vec<String>> {
        let changed = self.0.iter().flat_map(|Operation { path, action }| match action {
            Action::Test(_) => [None, None],
            Action::Move(from) => [Some(path), Some(from)],
            _ => [Some(path), None],
        });
        changed.flatten().map(|pointer| pointer.steps.clone()).collect()
    }

    /// Performs the operations in their order on the value at `at`. After an error, the caller must cancel the change.
    pub(crate) fn apply(
        &self,
        json: JsonEditor<'_>,
        at: &str,
        budget: &EditBudget<'_>,
    ) -> Result<(), EditError> {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut target = Target {
            root: json.at(at)?,
            pointer_len: at.len(),
            budget,
            copied_bytes: 0,
            whole_bytes: 0,
            path_bytes: 0,
        };
        for (number, operation) in (1..).zip(&self.0) {
            target.perform(operation).map_err(|error| error.in_operation(number))?;
        }
        Ok(())
    }
}

impl Operation {
    /// Parses one operation. Unknown members are ignored, as RFC 6902 requires.
    fn parse(item: Value) -> Result<Self, String> {
        let Value::Map(mut members) = item else { return Err("an operation must be an object".to_owned()) };
        let value = members.remove("value").ok_or("`value` is missing");
        let mut text = |name: &str| match members.remove(name) {
            Some(Value::String(text)) => Ok(text),
            _ => Err(format!("`{name}` must be a string")),
        };
        let action = match text("op")?.as_str() {
            "add" => Action::Add(value?),
            "remove" => Action::Remove,
            "replace" => Action::Replace(value?),
            "move" => Action::Move(Pointer::parse(text("from")?)?),
            "copy" => Action::Copy(Pointer::parse(text("from")?)?),
            "test" => Action::Test(value?),
            _ => return Err("`op` must be add, remove, replace, move, copy or test".to_owned()),
        };
        let path = Pointer::parse(text("path")?)?;
        match &action {
            Action::Move(from)
                if path.steps.len() > from.steps.len() && path.steps.starts_with(&from.steps) =>
            {
                Err("a value cannot move into itself".to_owned())
            }
            _ => Ok(Self { path, action }),
        }
    }
}

impl Pointer {
    fn parse(text: String) -> Result<Self, String> {
        let steps = pointer_steps(&text).map_err(|error| error.to_string())?;
        Ok(Self { text, steps })
    }

    /// Returns the pointer of the parent, and the last step.
    fn split(&self) -> Option<(Self, &str)> {
        let (last, steps) = self.steps.split_last()?;
        Some((Self { text: self.text.rsplit_once('/')?.0.to_owned(), steps: steps.to_vec() }, last))
    }

    fn not_found(&self) -> EditError {
        conflict(format!("the path \"{:.200}\" does not exist", self.text))
    }
}

impl<'a> Target<'a, '_> {
    fn perform(&mut self, Operation { path, action }: &Operation) -> Result<(), EditError> {
        match action {
            Action::Add(value) => self.add(path, value, &KindTree::default()),
            Action::Remove => self.remove(path),
            Action::Replace(value) => self.replace(path, value),
            Action::Move(from) if self.move_in_place(from, path)? => Ok(()),
            Action::Move(from) => self.copy(from, path, true),
            Action::Copy(from) => self.copy(from, path, false),
            Action::Test(value) if self.find(path)?.equals(value) => Ok(()),
            Action::Test(_) => {
                let text = format!("the test failed: \"{:.200}\" has another value", path.text);
                Err(conflict(text))
            }
        }
    }

    fn add(&mut self, path: &Pointer, value: &Value, shape: &KindTree) -> Result<(), EditError> {
        self.charge_paths(path, value)?;
        let write = |node: JsonEditor<'_>| {
            node.set(value.clone())?;
            Ok(shape.restore(node)?)
        };
        let Some((parent, last)) = path.split() else { return write(self.root) };
        self.edit(&parent, |parent| {
            write(match parent.kind() {
                Some(Kind::List) if last == "-" => parent.push()?,
                Some(Kind::List) => parent.insert(step_index(last).ok_or_else(|| path.not_found())?)?,
                Some(_) => parent.entry(last)?,
                None => return Err(path.not_found()),
            })
        })
    }

    fn remove(&mut self, path: &Pointer) -> Result<(), EditError> {
        self.find(path)?;
        Ok(self.root.remove_at(&path.text)?)
    }

    /// An object or array in a list becomes a new item, unless it keeps its `id`. So a concurrent edit of the old item does not
    /// land on another one.
    fn replace(&mut self, path: &Pointer, value: &Value) -> Result<(), EditError> {
        if let ExistingValue::Node(old) = self.find(path)?
            && matches!(old.kind(), Some(Kind::Map | Kind::List))
            && let Some((parent, _)) = path.split()
            && matches!(self.find(&parent)?, ExistingValue::Node(list) if list.kind() == Some(Kind::List))
            && old.get("id").is_none_or(|id| Some(&id.value()) != value.get("id"))
            && old.value() != *value
            && *value != Value::Null
        {
            self.remove(path)?;
            return self.add(path, value, &KindTree::default());
        }
        self.charge_paths(path, value)?;
        Ok(self.root.set_at(&path.text, value.clone())?)
    }

    /// Moves an item within its list, which preserves concurrent edits to it. Returns false if the move needs a copy
    /// instead.
    fn move_in_place(&mut self, from: &Pointer, to: &Pointer) -> Result<bool, EditError> {
        self.find(from)?;
        if from.steps == to.steps {
            return Ok(true);
        }
        let Some((parent, old)) = from.split() else { return Ok(false) };
        let Some((other, new)) = to.split() else { return Ok(false) };
        if parent.steps != other.steps {
            return Ok(false);
        }
        self.edit(&parent, |list| {
            if list.kind() != Some(Kind::List) {
                return Ok(false);
            }
            let new = if new == "-" { list.size().checked_sub(1) } else { step_index(new) };
            let (old, new) = step_index(old).zip(new).ok_or_else(|| to.not_found())?;
            list.move_item(old, new)?;
            Ok(true)
        })
    }

    fn copy(&mut self, from: &Pointer, to: &Pointer, is_move: bool) -> Result<(), EditError> {
        let source = self.find(from)?;
        let value = source.value();
        let json = json_of(&value);
        self.copied_bytes += json.len();
        if self.copied_bytes > self.budget.request_limit {
            return Err(limit_exceeded("copies and moves", self.budget.request_limit));
        }
        self.budget.reserve_copy(&json, self.pointer_len + to.text.len())?;
        let shape = match source {
            ExistingValue::Node(node) => KindTree::capture(node, &value)?,
            ExistingValue::Part(_) => KindTree::default(),
        };
        if is_move {
            self.remove(from)?;
        }
        self.add(to, &value, &shape)
    }

    /// Adds the paths of a new value to `path_bytes`, and checks the limit.
    fn charge_paths(&mut self, path: &Pointer, value: &Value) -> Result<(), EditError> {
        let json = json_of(value);
        let prefix_bytes = (json.len() / 2).saturating_mul(self.pointer_len + path.text.len());
        self.path_bytes =
            self.path_bytes.saturating_add(prefix_bytes).saturating_add(heavy::nesting(&json).copied_bytes);
        Ok(check_paths(self.path_bytes, self.budget.request_limit)?)
    }

    /// Changes a value that exists.
    fn edit<R>(
        &mut self,
        path: &Pointer,
        edit: impl FnOnce(JsonEditor<'_>) -> Result<R, EditError>,
    ) -> Result<R, EditError> {
        self.find(path)?;
        self.root.edit_at(&path.text, |json, at| edit(json.at(at)?))
    }

    /// Resolves a path strictly by RFC 6901. The editor's pointers would also create maps, and select items by a field.
    fn find(&mut self, path: &Pointer) -> Result<ExistingValue<'a>, EditError> {
        if self.root.kind().is_none() {
            return Err(EditError::mismatch(Problem::not_found()));
        }
        let mut node = self.root;
        let mut steps = path.steps.iter();
        while node.kind() != Some(Kind::Value) {
            let Some(step) = steps.next() else { return Ok(ExistingValue::Node(node)) };
            node = child(node, step).ok_or_else(|| path.not_found())?;
        }
        let whole = node.value();
        if matches!(whole, Value::Map(_) | Value::List(_)) {
            let json = json_of(&whole);
            self.whole_bytes += json.len();
            if self.whole_bytes / MAX_REWRITE_FACTOR > self.budget.request_limit {
                return Err(limit_exceeded(
                    "rewrites of `whole` values",
                    self.budget.request_limit.saturating_mul(MAX_REWRITE_FACTOR),
                ));
            }
            self.budget.reserve_whole(&json)?;
        }
        if steps.len() == 0 {
            return Ok(ExistingValue::Node(node));
        }
        let part = steps.try_fold(&whole, |value, step| match value {
            Value::List(items) => items.get(step_index(step)?),
            _ => value.get(step),
        });
        part.cloned().map(ExistingValue::Part).ok_or_else(|| path.not_found())
    }
}

impl ExistingValue<'_> {
    /// Compares like the operation `test`. Checks the sizes first, so that a short operand never causes the copy of a
    /// long value.
    fn equals(&self, value: &Value) -> bool {
        let may_equal = if let Self::Node(node) = self { sizes_match(*node, value) } else { true };
        may_equal && canonical(&self.value()) == canonical(value)
    }

    fn value(&self) -> Value {
        match self {
            Self::Node(node) => node.value(),
            Self::Part(value) => value.clone(),
        }
    }
}

/// The kinds within a value that plain JSON loses: texts, counters and whole values. They are restored on a copy.
#[derive(Default)]
struct KindTree {
    kind: Option<Kind>,
    children: Vec<(String, KindTree)>,
}

impl KindTree {
    fn capture(node: JsonEditor<'_>, value: &Value) -> Result<Self, EditError> {
        let parts: Vec<(String, &Value)> = match (node.kind(), value) {
            (Some(Kind::Stock), _) => {
                let text = "a stock cannot be copied, or moved out of its list; to transfer units, POST one `add` operation for each of the two stocks";
                return Err(conflict(text));
            }
            (kind @ Some(Kind::Text | Kind::Counter), _)
            | (kind @ Some(Kind::Value), Value::Map(_) | Value::List(_)) => {
                return Ok(Self { kind, children: Vec::new() });
            }
            (_, Value::Map(map)) => map.iter().map(|(key, value)| (key.clone(), value)).collect(),
            (_, Value::List(items)) => (0_usize..).map(|at| at.to_string()).zip(items).collect(),
            _ => Vec::new(),
        };
        let mut children = Vec::new();
        for (step, value) in parts {
            let shape = child(node, &step).map_or(Ok(Self::default()), |node| Self::capture(node, value))?;
            if shape.kind.is_some() || !shape.children.is_empty() {
                children.push((step, shape));
            }
        }
        Ok(Self { kind: None, children })
    }

    fn restore(&self, copy: JsonEditor<'_>) -> Result<(), json::Error> {
        if let Some(kind) = self.kind.filter(|kind| copy.kind() != Some(*kind)) {
            copy.with_kinds(&Kinds::default().with("", kind)?).set(copy.value())?;
            // The declaration must not bind later operations.
            let _ = copy.with_kinds(&Kinds::default());
        }
        for (step, shape) in &self.children {
            if let Some(copy) = child(copy, step) {
                shape.restore(copy)?;
            }
        }
        Ok(())
    }
}

/// Returns whether each map and list under `node` has the same size as its counterpart in `value`.
fn sizes_match(node: JsonEditor<'_>, value: &Value) -> bool {
    let fits = |child: Option<JsonEditor<'_>>, value| child.is_some_and(|child| sizes_match(child, value));
    match (node.kind(), value) {
        (Some(Kind::Map), Value::Map(map)) => {
            node.size() == map.len() && map.iter().all(|(key, value)| fits(node.get(key), value))
        }
        (Some(Kind::List), Value::List(items)) => {
            node.size() == items.len()
                && items.iter().enumerate().all(|(at, value)| fits(node.item(at).ok(), value))
        }
        (kind, _) => !matches!(kind, Some(Kind::Map | Kind::List)),
    }
}

fn conflict(text: impl Into<String>) -> EditError {
    EditError::mismatch(Problem::new(StatusCode::CONFLICT, text))
}

fn limit_exceeded(work: &str, limit: usize) -> EditError {
    let text = format!(
        "the patch exceeds the limit of {limit} bytes for {work}; split it, or raise `--max-request`"
    );
    Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text).into()
}

fn child<'a>(node: JsonEditor<'a>, step: &str) -> Option<JsonEditor<'a>> {
    if node.kind() == Some(Kind::List) { node.item(step_index(step)?).ok() } else { node.get(step) }
}
