//! Declarations of how the values at given paths merge.

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;

use serde::de::{Deserialize, Deserializer};

use super::path::{self, Selector};
use super::{Error, Kind, Value};

/// The kinds of new values, by path. Pass them to [`JsonEditor::with_kinds`](super::JsonEditor::with_kinds).
///
/// JSON does not specify how a value should merge. `[17, 23]` can be a point or two product numbers, and a string can
/// be a name or a shared text. A step `*` in a pointer matches every key and list item. In a list, an index matches the
/// item at that index during the edit, `-` matches each item that the edit appends, and `id=7` each item with this
/// field.
///
/// | in JSON | a value there |
/// |---|---|
/// | `"whole"` | is replaced as a whole, also if it is an array or an object |
/// | `"text"` | is a [text](Kind::Text) |
/// | `"counter"` | is a [counter](Kind::Counter) |
/// | `"stock"` | is a [bounded counter](Kind::Stock) |
/// | `{"id": "sku"}` | is a list whose items are identified by the field `sku` instead of `id` |
///
/// A value keeps its kind without further declarations. However, each writer must declare the id field of a list.
///
/// ```
/// use crdt_core::json::{Kind, Kinds, Value};
/// use crdt_core::{Doc, Json, Replica};
///
/// let kinds: Kinds = serde_json::from_str(r#"{"/pos": "whole", "/stock/*": "stock", "/items": {"id": "sku"}}"#)?;
/// let value: Value = serde_json::from_str(r#"{"pos": [52.5, 13.4], "stock": {"tea": 5}}"#)?;
/// let mut shop = Doc::<Json>::new();
/// let _ = shop.try_update(&mut Replica::random(), |shop| shop.with_kinds(&kinds).set(value))?;
/// assert_eq!(shop.pointer("/pos").and_then(Json::kind), Some(Kind::Value));
/// assert_eq!(shop.pointer("/stock/tea").and_then(Json::kind), Some(Kind::Stock));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Kinds {
    rules: Vec<Arc<Rule>>,
    /// The number of steps from the root of the declarations to the current node.
    depth: usize,
    /// For a list item, the rules whose step to it is `FIELD=VALUE`. `rules` has those that [match](Self::select).
    by_field: Vec<Arc<Rule>>,
}

#[derive(Clone, Debug)]
struct Rule {
    steps: Vec<String>,
    kind: Kind,
    /// For a list, the field that identifies its items.
    id: Option<String>,
    /// The priority. If several rules match a path, one with the highest rank applies.
    rank: u8,
}

impl Kinds {
    /// Declares the kind of the values that match a pointer. [`Kind::Value`] means that they are replaced as a whole.
    ///
    /// # Errors
    /// If the pointer is invalid.
    pub fn with(self, pointer: &str, kind: Kind) -> Result<Self, Error> {
        Ok(self.add(Rule { steps: path::steps(pointer)?, kind, id: None, rank: 0 }))
    }

    /// Declares the field that identifies the items of the lists at a pointer.
    ///
    /// # Errors
    /// If the pointer is invalid.
    pub fn with_id(self, pointer: &str, field: &str) -> Result<Self, Error> {
        Ok(self.add(Rule {
            steps: path::steps(pointer)?,
            kind: Kind::List,
            id: Some(field.to_owned()),
            rank: 0,
        }))
    }

    /// Adds the declarations of `other`, which must be relative to the same node. They take precedence if both match a
    /// path.
    #[doc(hidden)]
    #[must_use]
    pub fn overridden_by(self, other: &Self) -> Self {
        let rank_offset = self.rules.iter().map(|rule| rule.rank.saturating_add(1)).max().unwrap_or(0);
        let raised = other
            .rules
            .iter()
            .map(|rule| Rule { rank: rule.rank.saturating_add(rank_offset), ..Rule::clone(rule) });
        raised.fold(self, Self::add)
    }

    /// Returns whether any declaration has this kind.
    #[must_use]
    pub fn contains(&self, kind: Kind) -> bool {
        self.rules.iter().any(|rule| rule.kind == kind)
    }

    fn add(mut self, rule: Rule) -> Self {
        self.rules.push(Arc::new(rule));
        self
    }

    /// Returns the declarations for the value of a key, or for a list item by its index. With `None`, only `*` applies.
    #[must_use]
    pub fn below(&self, key: Option<&str>) -> Self {
        let rules = self.with_next_step(&|step| step == "*" || Some(step) == key);
        Self { rules, depth: self.depth + 1, by_field: Vec::new() }
    }

    /// Returns the declarations for a list item. Those that name it by a field apply after [`select`](Self::select).
    pub(super) fn below_item(&self, index: usize, is_appended: bool) -> Self {
        let applies =
            |step: &str| step == "*" || is_appended && step == "-" || path::index(step) == Some(index);
        Self {
            rules: self.with_next_step(&applies),
            depth: self.depth + 1,
            by_field: self.with_next_step(&|step| step.contains('=')),
        }
    }

    fn with_next_step(&self, applies: &dyn Fn(&str) -> bool) -> Vec<Arc<Rule>> {
        let rules =
            self.rules.iter().filter(|rule| rule.steps.get(self.depth).is_some_and(|step| applies(step)));
        rules.cloned().collect()
    }

    /// Re-evaluates which `FIELD=VALUE` steps match this list item.
    pub(super) fn select(&mut self, matches: &dyn Fn(&Selector<'_>) -> bool) {
        if self.by_field.is_empty() {
            return;
        }
        let last = self.depth - 1;
        let applies =
            |rule: &&Arc<Rule>| Selector::parse(&rule.steps[last]).is_some_and(|selector| matches(&selector));
        self.rules.retain(|rule| !rule.steps[last].contains('='));
        self.rules.extend(self.by_field.iter().filter(applies).cloned());
    }

    /// Returns the next step of each declaration below the current node.
    #[doc(hidden)]
    pub fn next_steps(&self) -> impl Iterator<Item = &str> + '_ {
        self.rules.iter().filter_map(|rule| Some(rule.steps.get(self.depth)?.as_str()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rules.is_empty() && self.by_field.is_empty()
    }

    /// Returns the rule for the current node: that with the highest rank, and then with the fewest wildcards.
    fn current_rule(&self) -> Option<&Rule> {
        let matching = self.rules.iter().filter(|rule| rule.steps.len() == self.depth);
        let wildcards = |rule: &Rule| rule.steps.iter().filter(|step| *step == "*").count();
        matching.min_by_key(|rule| (Reverse(rule.rank), wildcards(rule))).map(|rule| &**rule)
    }

    /// Returns the declared kind of the current node.
    #[must_use]
    pub fn kind(&self) -> Option<Kind> {
        Some(self.current_rule()?.kind)
    }

    /// Returns how many of these keys lead to a value that is declared as whole.
    pub(super) fn steps_to_whole(mut self, keys: &[String]) -> Option<usize> {
        let mut depth = 0;
        while self.kind() != Some(Kind::Value) {
            self = self.below(Some(keys.get(depth)?));
            depth += 1;
        }
        Some(depth)
    }

    /// Returns the field that identifies the items of this list.
    pub(super) fn id_field(&self) -> &str {
        self.current_rule().and_then(|rule| rule.id.as_deref()).unwrap_or("id")
    }

    /// Checks that a value fits the kinds. `null` fits all. Rules with `-` are ignored, because a plain list does not
    /// show which items are new.
    pub(super) fn check(&self, value: &Value) -> Result<(), Error> {
        let integer = if let Value::Number(number) = value { number.as_integer() } else { None };
        match (self.kind(), value) {
            _ if self.is_empty() => Ok(()),
            (_, Value::Null) | (Some(Kind::Value), _) | (Some(Kind::Text), Value::String(_)) => Ok(()),
            (Some(Kind::Counter), _) if integer.is_some() => Ok(()),
            (Some(Kind::Stock), _) if integer >= Some(0) => Ok(()),
            (None | Some(Kind::List), Value::List(items)) => {
                items.iter().enumerate().try_for_each(|(index, item)| {
                    let mut kinds = self.below_item(index, false);
                    kinds.select(&|wanted| wanted.matches_item(item));
                    kinds.check(item)
                })
            }
            (None | Some(Kind::Map), Value::Map(map)) => {
                map.iter().try_for_each(|(key, value)| self.below(Some(key)).check(value))
            }
            (Some(kind), _) => Err(Error::Declared { kind }),
            (None, _) => Ok(()),
        }
    }
}

/// Deserializes from an object whose keys are pointers.
impl<'de> Deserialize<'de> for Kinds {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Value::Map(rules) = Value::deserialize(deserializer)? else {
            return Err(serde::de::Error::custom(r#"kinds must be an object such as {"/note": "text"}"#));
        };
        let mut kinds = Self::default();
        for (pointer, rule) in &rules {
            kinds = with_rule(kinds, pointer, rule).map_err(serde::de::Error::custom)?;
        }
        Ok(kinds)
    }
}

/// Adds one declaration in its JSON form. The error is a message for the user.
fn with_rule(kinds: Kinds, pointer: &str, rule: &Value) -> Result<Kinds, String> {
    let added = match (rule, rule.get("id")) {
        (Value::String(name), _) if name == "whole" => kinds.with(pointer, Kind::Value),
        (Value::String(name), _) if name == "text" => kinds.with(pointer, Kind::Text),
        (Value::String(name), _) if name == "counter" => kinds.with(pointer, Kind::Counter),
        (Value::String(name), _) if name == "stock" => kinds.with(pointer, Kind::Stock),
        (Value::Map(fields), Some(Value::String(field))) if fields.len() == 1 => {
            kinds.with_id(pointer, field)
        }
        _ => {
            return Err(format!(
                r#"invalid kind: {pointer:?} needs "whole", "text", "counter", "stock" or {{"id": FIELD}}"#
            ));
        }
    };
    added.map_err(|error| format!("{pointer:?}: {error}"))
}
