//! Validates a plain or whole value.

use std::collections::HashSet;

use crdt_core::json::Value;

use super::{Bound, Id, Keyword, Node, Schema, Type, numbers};
use crate::equality::canonical;
use crate::rules::violation::RuleError;

/// A validation may apply each subschema this often to each part of a value, on average. Alternatives that contain each other
/// would otherwise take exponential time.
const MAX_VISITS: usize = 8;

impl Schema {
    pub(in crate::rules) fn validate(&self, id: Id, value: &Value) -> Result<(), RuleError> {
        let budget = (MAX_VISITS * self.nodes.len()).saturating_mul(count_parts(value)) + 1;
        let mut run = Validation { schema: self, budget };
        let result = run.validate(id, value);
        if run.budget == 0 {
            Err(RuleError::new(
                "schema",
                "the value is nested too deeply to check against the schema's alternatives",
            ))
        } else {
            result
        }
    }
}

struct Validation<'a> {
    schema: &'a Schema,
    /// The remaining number of visits. If it reaches 0, the result is meaningless.
    budget: usize,
}

impl Validation<'_> {
    fn validate(&mut self, id: Id, value: &Value) -> Result<(), RuleError> {
        let Some(left) = self.budget.checked_sub(1) else { return Ok(()) };
        self.budget = left;
        let node = &self.schema.nodes[id];
        for (name, keyword) in &node.keywords {
            if let Keyword::Required(keys) = keyword
                && let Value::Map(map) = value
                && let Some(key) = keys.iter().find(|key| !map.contains_key(*key))
            {
                return Err(RuleError::new(name, keyword.describe()).prepend_step(key));
            }
            if !self.holds(keyword, value)? {
                return Err(RuleError::new(name, keyword.describe()));
            }
        }
        self.validate_parts(node, value)
    }

    fn validate_parts(&mut self, node: &Node, value: &Value) -> Result<(), RuleError> {
        match value {
            Value::List(items) => {
                for (index, item) in items.iter().enumerate() {
                    let Some(id) = node.prefix_items.get(index).copied().or(node.items) else { continue };
                    self.validate(id, item).map_err(|error| error.prepend_step(index))?;
                }
            }
            Value::Map(map) => {
                for (key, value) in map {
                    if let Some(names) = node.property_names {
                        self.validate(names, &Value::from(key.as_str()))
                            .map_err(|error| error.into_key_error().prepend_step(key))?;
                    }
                    for id in node.schemas_for_key(key) {
                        self.validate(id, value).map_err(|error| error.prepend_step(key))?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn fits(&mut self, id: Id, value: &Value) -> bool {
        self.validate(id, value).is_ok()
    }

    /// Returns whether a keyword holds, or the more specific error of a subschema.
    fn holds(&mut self, keyword: &Keyword, value: &Value) -> Result<bool, RuleError> {
        Ok(match (keyword, value) {
            (Keyword::Never, _) => false,
            (Keyword::Type(types), _) => Type::of(value).is_among(types),
            (Keyword::Enum(values, types, _), _) => {
                types.contains(&Type::of(value)) && values.contains(&canonical(value))
            }
            (Keyword::Bound(bound, limit), Value::Number(number)) => {
                let order = numbers::compare(*number, *limit);
                match bound {
                    Bound::AtLeast => order.is_ge(),
                    Bound::Above => order.is_gt(),
                    Bound::AtMost => order.is_le(),
                    Bound::Below => order.is_lt(),
                }
            }
            (Keyword::MultipleOf(unit), Value::Number(number)) => numbers::is_multiple(*number, *unit),
            (Keyword::MinLength(ty, min), _) if *ty == Type::of(value) => length(value) >= *min,
            (Keyword::MaxLength(ty, max), _) if *ty == Type::of(value) => length(value) <= *max,
            (Keyword::Pattern(pattern, _), Value::String(text)) => pattern.is_match(text),
            (Keyword::UniqueItems, Value::List(items)) => {
                items.iter().map(canonical).collect::<HashSet<_>>().len() == items.len()
            }
            (Keyword::Contains(id), Value::List(items)) => items.iter().any(|item| self.fits(*id, item)),
            (Keyword::AllOf(all), _) => {
                for id in all {
                    self.validate(*id, value)?;
                }
                true
            }
            (Keyword::AnyOf(any) | Keyword::OneOf(any), _) => {
                let candidates: Vec<Id> =
                    any.iter().copied().filter(|id| self.schema.admits(*id, Type::of(value))).collect();
                match (keyword, &candidates[..]) {
                    (_, [only]) => self.validate(*only, value).map(|()| true)?,
                    (Keyword::AnyOf(_), _) => candidates.iter().any(|id| self.fits(*id, value)),
                    _ => candidates.iter().filter(|id| self.fits(**id, value)).count() == 1,
                }
            }
            (Keyword::Not(id), _) => !self.fits(*id, value),
            (Keyword::If(condition, then, otherwise), _) => {
                let branch = if self.fits(*condition, value) { then } else { otherwise };
                branch.map_or(Ok(()), |id| self.validate(id, value)).map(|()| true)?
            }
            _ => true,
        })
    }
}

fn length(value: &Value) -> usize {
    match value {
        Value::String(text) => text.chars().count(),
        Value::List(items) => items.len(),
        Value::Map(map) => map.len(),
        _ => 0,
    }
}

/// Returns the number of values and keys.
fn count_parts(value: &Value) -> usize {
    match value {
        Value::List(items) => 1 + items.iter().map(count_parts).sum::<usize>(),
        Value::Map(map) => 1 + map.len() + map.values().map(count_parts).sum::<usize>(),
        _ => 1,
    }
}
