//! Error messages for rule violations. User input in them is quoted and truncated.

use std::fmt::Display;

use crdt_core::json::{Content, Kind, Kinds, Step, Value, escape_key};
use crdt_core::{Json, Offered};

/// The maximum lengths of a key and of a pointer in a message.
const MAX_KEY_CHARS: usize = 40;
const MAX_POINTER_CHARS: usize = 160;

/// The reason why the rules reject a change.
#[derive(Debug)]
pub(crate) struct Violation {
    /// Whether the user lacks a permission. Otherwise no user may make this change.
    pub(crate) is_forbidden: bool,
    pub(crate) reason: String,
}

/// A rule that a value breaks, before the value's path is attached.
#[derive(Debug)]
pub(super) struct RuleError {
    pub(super) rule: String,
    pub(super) detail: String,
    /// The steps into a whole value, from the last to the first.
    pub(super) inner_steps: Vec<String>,
}

impl Violation {
    pub(super) fn forbidden(action: impl Display) -> Self {
        Self { is_forbidden: true, reason: format!("the rule `write` does not let you {action}") }
    }
}

impl RuleError {
    pub(super) fn new(rule: &str, detail: impl Into<String>) -> Self {
        Self { rule: rule.to_owned(), detail: detail.into(), inner_steps: Vec::new() }
    }

    /// Returns the error for a value that lacks the declared `kind`.
    pub(super) fn expected_kind(kind: Kind) -> Self {
        let name = match kind {
            Kind::List => return Self::new("kinds", "it must be a list that is not `whole`"),
            Kind::Value => "whole".to_owned(),
            _ => kind.to_string(),
        };
        Self::new(
            "kinds",
            format!("it must have the kind `{name}`; declare that in the `kinds` of the client too"),
        )
    }

    pub(super) fn prepend_step(mut self, step: impl Display) -> Self {
        self.inner_steps.push(step.to_string());
        self
    }

    pub(super) fn at(self, steps: &[Step<'_>], doc: &Json) -> Violation {
        let inside = self.inner_steps.iter().rev().map(|step| Step::Key(step));
        let place = format_path(&steps.iter().copied().chain(inside).collect::<Vec<_>>(), doc);
        Violation {
            is_forbidden: false,
            reason: format!("{place} breaks the rule `{}`: {}", self.rule, self.detail),
        }
    }
}

/// Formats a path as a quoted JSON Pointer. A list item appears as its local index, or as `-` if it is not visible on
/// this host.
pub(super) fn format_path(steps: &[Step<'_>], doc: &Json) -> String {
    if steps.is_empty() {
        return "the document".to_owned();
    }
    let mut pointer = String::new();
    let mut json = Some(doc);
    for step in steps {
        let (text, child) = match *step {
            Step::Key(key) => {
                (escape_key(&truncate(key, MAX_KEY_CHARS)), json.and_then(|json| json.get(key)))
            }
            Step::Item(item) => match json.and_then(|json| json.index_of(item)) {
                Some(index) => (index.to_string(), json.and_then(|json| json.item(index))),
                None => ("-".to_owned(), None),
            },
        };
        pointer = pointer + "/" + &text;
        json = child;
    }
    format!("{:?}", truncate(&pointer, MAX_POINTER_CHARS))
}

pub(super) fn truncate(text: &str, max_chars: usize) -> String {
    text.char_indices()
        .nth(max_chars)
        .map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}

/// Finds a value that cannot be converted to its declared kind, in a change that was made without the declarations.
pub(crate) fn find_kind_mismatch(kinds: &Kinds, change: &Offered<'_, Json>, doc: &Json) -> Option<Violation> {
    change.writes().filter(|write| !write.is_removal).find_map(|write| {
        let steps = write.path.steps();
        let mut kinds = kinds.clone();
        for step in steps {
            if kinds.kind() == Some(Kind::Value) {
                return None;
            }
            kinds = kinds.below(key_of(*step));
        }
        let integer = match &write.content {
            Content::Value(Value::Null) => return None,
            Content::Value(Value::Number(number)) => number.as_integer(),
            Content::Container(kind) if Some(*kind) == kinds.kind() => return None,
            Content::Container(Kind::Counter) => Some(0),
            Content::Value(_) | Content::Container(_) => None,
            _ => return None,
        };
        let needs = match kinds.kind()? {
            Kind::Text if !matches!(write.content, Content::Value(Value::String(_))) => {
                "a text needs a string"
            }
            Kind::Counter if integer.is_none() => "a counter needs an integer",
            Kind::Stock if integer < Some(0) => "a stock needs an integer of at least 0",
            Kind::List => "a list needs an array",
            _ => return None,
        };
        Some(RuleError::new("kinds", needs).at(steps, doc))
    })
}

/// Returns the argument of [`Kinds::below`] for a step.
pub(super) fn key_of(step: Step<'_>) -> Option<&str> {
    if let Step::Key(key) = step { Some(key) } else { None }
}
