//! Path patterns for write permissions.

use alloc::string::String;
use alloc::vec::Vec;
use core::str::FromStr;

use crate::json::path;
use crate::json::{Content, Error, Json, Kind, Step, Write};

/// A JSON Pointer pattern that grants write permission for the matching paths and everything below them.
///
/// A step `*` matches every key and list item. In a key, `{user}` is replaced by the name of the user. The empty
/// pointer matches the whole document. [`Offered::writes`](crate::Offered::writes) has an example.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathPattern {
    steps: Vec<String>,
}

impl PathPattern {
    /// Returns the steps, without the escapes of a pointer.
    #[must_use]
    pub fn steps(&self) -> &[String] {
        &self.steps
    }

    /// Returns whether the pattern permits a write of this user to a document.
    ///
    /// A first write also creates its ancestor maps. The pattern permits that, unless a map would hide a value of
    /// another kind. A pattern that ends with `*` permits a new list in the same way. Ancestors of the matching paths
    /// may not be removed, because that would remove everything below them.
    #[must_use]
    pub fn permits(&self, write: &Write<'_>, doc: &Json, user: &str) -> bool {
        let steps = write.path.steps();
        if !self.steps.iter().zip(steps).all(|(pattern, step)| matches(pattern, *step, user)) {
            return false;
        }
        if let Some(prefix) = steps.get(..self.steps.len()) {
            return write.is_removal || hides_nothing(doc, prefix, None);
        }
        // The write targets an ancestor of the permitted paths.
        match write.content {
            Content::Note => true,
            _ if write.is_removal => false,
            // In a document of version 0.1.1, the marker hides fragments everywhere.
            Content::Marker => steps.is_empty() && (doc.hides_fragments() || doc.kind().is_none()),
            // Writing a value makes a list item visible, so it amounts to an insertion.
            Content::Container(_) if matches!(steps.last(), Some(Step::Item(_))) => false,
            Content::Container(kind) => {
                let is_needed = kind == Kind::Map || kind == Kind::List && self.steps[steps.len()..] == ["*"];
                is_needed && hides_nothing(doc, steps, Some(kind))
            }
            _ => false,
        }
    }
}

impl FromStr for PathPattern {
    type Err = Error;

    fn from_str(pointer: &str) -> Result<Self, Error> {
        Ok(Self { steps: path::steps(pointer)? })
    }
}

/// Returns whether one step of a pattern matches. The user name is compared literally, so `*` and `/` in it have no
/// special meaning.
fn matches(pattern: &str, step: Step<'_>, user: &str) -> bool {
    match step {
        _ if pattern == "*" => true,
        Step::Key(key) => pattern.replace("{user}", user) == key,
        Step::Item(_) => false,
    }
}

/// Returns whether each node on the path is empty, or has the kind that its step needs. `last` is the kind that the
/// final node needs.
fn hides_nothing(mut json: &Json, steps: &[Step<'_>], last: Option<Kind>) -> bool {
    for step in steps {
        if json.kind().is_some_and(|kind| kind != step.container()) {
            return false;
        }
        let Some(child) = json.stored_child(*step) else { return true };
        json = child;
    }
    json.kind().zip(last).is_none_or(|(kind, last)| kind == last)
}
