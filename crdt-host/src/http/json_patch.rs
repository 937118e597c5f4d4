//! JSON Patch (RFC 6902).
//!
//! Each operation is an edit of the document, so it merges like the operations of POST. Unlike those, it creates no missing
//! parent.

use axum::http::StatusCode;
use crdt_core::JsonEditor;
use crdt_core::json::{self, Kind, Number, Value};

use super::body::check_paths;
use super::media::invalid;
use super::{Problem, heavy};

/// A list of valid operations.
pub(super) struct JsonPatch(Vec<Operation>);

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

/// The value that a patch changes, and the work so far. A short patch can double a value many times.
struct Target<'a> {
    root: JsonEditor<'a>,
    /// The length of the parameter `at`.
    at_bytes: usize,
    /// The limit of a request.
    most: usize,
    copied_bytes: usize,
    path_bytes: usize,
}

impl JsonPatch {
    pub(super) fn parse(body: Value) -> Result<Self, Problem> {
        let Value::List(items) = body else { return Err(invalid("a JSON Patch is a list of operations")) };
        let parse = |(number, item)| {
            Operation::parse(item).map_err(|reason| invalid(format!("operation {number}: {reason}")))
        };
        (1..).zip(items).map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// Returns whether the patch can write more than its own size.
    pub(super) fn copies(&self) -> bool {
        self.0.iter().any(|operation| matches!(operation.action, Action::Copy(_) | Action::Move(_)))
    }

    /// Performs the operations in their order on the value at `at`. After an error, the caller must cancel the change.
    pub(super) fn apply(&self, json: JsonEditor<'_>, at: &str, most: usize) -> Result<(), Problem> {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut target =
            Target { root: json.at(at)?, at_bytes: at.len(), most, copied_bytes: 0, path_bytes: 0 };
        for (number, operation) in (1..).zip(&self.0) {
            target.perform(operation).map_err(|Problem { status, text }| {
                Problem::new(status, format!("nothing was written; operation {number}: {text}"))
            })?;
        }
        Ok(())
    }
}

impl Operation {
    /// The standard demands that other members are ignored.
    fn parse(item: Value) -> Result<Self, String> {
        let Value::Map(mut members) = item else { return Err("an operation is an object".to_owned()) };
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
        check_pointer(&text).map_err(|error| error.to_string())?;
        let steps = text.split('/').skip(1).map(|step| step.replace("~1", "/").replace("~0", "~")).collect();
        Ok(Self { text, steps })
    }

    fn leads_nowhere(&self) -> Problem {
        Problem::new(StatusCode::CONFLICT, format!("the path \"{:.200}\" does not exist", self.text))
    }
}

impl<'a> Target<'a> {
    fn perform(&mut self, Operation { path, action }: &Operation) -> Result<(), Problem> {
        match action {
            Action::Add(value) => self.add(path, value).map(drop),
            Action::Remove => self.remove(path),
            Action::Replace(value) => {
                self.count(path, value)?;
                Ok(self.find(path, &path.steps)?.set(value.clone())?)
            }
            Action::Move(from) if self.move_in_place(from, path)? => Ok(()),
            Action::Move(from) => self.copy(from, path, true),
            Action::Copy(from) => self.copy(from, path, false),
            Action::Test(value) if is_equal(&self.find(path, &path.steps)?.value(), value) => Ok(()),
            Action::Test(_) => {
                let text = format!("the test failed: \"{:.200}\" has another value", path.text);
                Err(Problem::new(StatusCode::CONFLICT, text))
            }
        }
    }

    /// Returns the editor of the new value.
    fn add(&mut self, path: &Pointer, value: &Value) -> Result<JsonEditor<'a>, Problem> {
        self.count(path, value)?;
        let place = match path.steps.split_last() {
            None => self.root,
            Some((last, steps)) => match self.find(path, steps)? {
                parent if parent.kind() != Some(Kind::List) => parent.entry(last)?,
                list if last == "-" => list.push()?,
                list => list.insert(index(last).ok_or_else(|| path.leads_nowhere())?)?,
            },
        };
        place.set(value.clone())?;
        Ok(place)
    }

    fn remove(&self, path: &Pointer) -> Result<(), Problem> {
        let place = self.find(path, &path.steps)?;
        let Some((last, steps)) = path.steps.split_last() else {
            place.clear();
            return Ok(());
        };
        let parent = self.find(path, steps)?;
        match index(last) {
            Some(index) if parent.kind() == Some(Kind::List) => parent.remove_item(index)?,
            _ => _ = parent.remove(last),
        }
        Ok(())
    }

    /// Moves an item within its list, where it keeps concurrent changes. Returns whether the move is done.
    fn move_in_place(&self, from: &Pointer, to: &Pointer) -> Result<bool, Problem> {
        self.find(from, &from.steps)?;
        let (Some((old, steps)), Some((new, others))) = (from.steps.split_last(), to.steps.split_last())
        else {
            return Ok(from.steps == to.steps);
        };
        let list = self.find(from, steps)?;
        if steps != others || list.kind() != Some(Kind::List) {
            return Ok(from.steps == to.steps);
        }
        let new = if new == "-" { list.size().checked_sub(1) } else { index(new) };
        let (old, new) = index(old).zip(new).ok_or_else(|| to.leads_nowhere())?;
        list.move_item(old, new)?;
        Ok(true)
    }

    fn copy(&mut self, from: &Pointer, to: &Pointer, is_move: bool) -> Result<(), Problem> {
        let source = self.find(from, &from.steps)?;
        let value = source.value();
        self.copied_bytes += to_json(&value).len();
        if self.copied_bytes > self.most {
            let text =
                format!("a patch copies and moves up to {} bytes; `--max-request` raises that", self.most);
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text));
        }
        let texts = Texts::of(source, &value);
        if is_move {
            self.remove(from)?;
        }
        texts.restore(self.add(to, &value)?)
    }

    /// Counts the paths of a new value.
    fn count(&mut self, path: &Pointer, value: &Value) -> Result<(), Problem> {
        let json = to_json(value);
        let above = (json.len() / 2).saturating_mul(self.at_bytes + path.text.len());
        self.path_bytes = self.path_bytes.saturating_add(above).saturating_add(heavy::copied_bytes(&json));
        check_paths(self.path_bytes, self.most)
    }

    /// Returns the value at the first steps of a path.
    fn find(&self, path: &Pointer, steps: &[String]) -> Result<JsonEditor<'a>, Problem> {
        if self.root.kind().is_none() {
            return Err(Problem::absent());
        }
        steps.iter().try_fold(self.root, |place, step| child(place, step)).ok_or_else(|| path.leads_nowhere())
    }
}

/// The places in a value that are texts. A copy would make plain strings of them.
enum Texts<'v> {
    Here(&'v str),
    Below(Vec<(String, Texts<'v>)>),
}

impl<'v> Texts<'v> {
    fn of(place: JsonEditor<'_>, value: &'v Value) -> Self {
        let below = |(step, value): (String, &'v Value)| match Self::of(child(place, &step)?, value) {
            Self::Below(texts) if texts.is_empty() => None,
            texts => Some((step, texts)),
        };
        Self::Below(match value {
            Value::String(text) if place.kind() == Some(Kind::Text) => return Self::Here(text),
            Value::Map(map) => {
                map.iter().map(|(key, value)| (key.clone(), value)).filter_map(below).collect()
            }
            Value::List(items) => (0_usize..).map(|at| at.to_string()).zip(items).filter_map(below).collect(),
            _ => Vec::new(),
        })
    }

    fn restore(&self, copy: JsonEditor<'_>) -> Result<(), Problem> {
        match self {
            Self::Here(_) if copy.kind() == Some(Kind::Text) => {}
            Self::Here(text) => {
                copy.clear();
                copy.text()?.push_str(text);
            }
            Self::Below(texts) => {
                for (step, texts) in texts {
                    child(copy, step).map_or(Ok(()), |copy| texts.restore(copy))?;
                }
            }
        }
        Ok(())
    }
}

pub(super) fn check_pointer(text: &str) -> Result<(), json::Error> {
    let has_valid_escapes = text.split('~').skip(1).all(|rest| rest.starts_with(['0', '1']));
    if has_valid_escapes && (text.is_empty() || text.starts_with('/')) {
        Ok(())
    } else {
        Err(json::Error::Pointer)
    }
}

fn child<'a>(place: JsonEditor<'a>, step: &str) -> Option<JsonEditor<'a>> {
    if place.kind() == Some(Kind::List) { place.item(index(step)?).ok() } else { place.get(step) }
}

/// An index has no sign and no leading zero.
fn index(step: &str) -> Option<usize> {
    step.parse().ok().filter(|index: &usize| index.to_string() == step)
}

fn to_json(value: &Value) -> Vec<u8> {
    serde_json::to_vec(value).expect("JSON values have string keys and finite numbers")
}

/// Compares as section 4.6 of the standard does: `1` equals `1.0`.
fn is_equal(one: &Value, other: &Value) -> bool {
    let integer = |number: Number| {
        let double = number.as_f64();
        number.as_integer().or((double.fract() == 0.0 && double.abs() < 1e30).then_some(double as i128))
    };
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => {
            one == other || integer(*one).is_some_and(|one| Some(one) == integer(*other))
        }
        (Value::List(one), Value::List(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_equal(one, other))
        }
        (Value::Map(one), Value::Map(other)) => {
            one.keys().eq(other.keys())
                && one.values().zip(other.values()).all(|(one, other)| is_equal(one, other))
        }
        _ => one == other,
    }
}
