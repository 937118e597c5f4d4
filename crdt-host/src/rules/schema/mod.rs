//! JSON Schema (draft 2020-12) for values that merge.
//!
//! A plain or whole value is one entry, so it is validated as the standard says. A container has many entries. Only keywords
//! about single entries apply to it, and the limits of its length.

mod audit;
mod numbers;
mod pattern;
mod read;
mod validate;

use std::collections::{BTreeMap, HashSet};

use crdt_core::json::{Kind, Kinds, Number, Value};
use regex::Regex;

pub(super) use self::numbers::count;
use super::violation::RuleError;

/// The index of a subschema.
pub(super) type Id = usize;
pub(super) const ROOT: Id = 0;

/// A schema with all its subschemas.
#[derive(Debug)]
pub(super) struct Schema {
    nodes: Vec<Node>,
}

#[derive(Debug, Default)]
struct Node {
    /// The JSON Pointer of the subschema.
    pointer: String,
    /// The assertions, with their names.
    keywords: Vec<(String, Keyword)>,
    properties: BTreeMap<String, Id>,
    pattern_properties: Vec<(Regex, Id)>,
    additional_properties: Option<Id>,
    property_names: Option<Id>,
    prefix_items: Vec<Id>,
    items: Option<Id>,
}

#[derive(Debug)]
enum Keyword {
    /// The schema `false`.
    Never,
    Type(Vec<Type>),
    /// The canonical values, their types, and their text for error messages.
    Enum(HashSet<String>, Vec<Type>, String),
    Bound(Bound, Number),
    MultipleOf(Number),
    /// Limits for the number of characters, items or keys.
    MinLength(Type, usize),
    MaxLength(Type, usize),
    /// The regular expression, and its text for error messages.
    Pattern(Regex, String),
    UniqueItems,
    /// The subschemas are in the node.
    PrefixItems,
    Contains(Id),
    Required(Vec<String>),
    /// Also `$ref`.
    AllOf(Vec<Id>),
    AnyOf(Vec<Id>),
    OneOf(Vec<Id>),
    Not(Id),
    /// The condition, `then` and `else`.
    If(Id, Option<Id>, Option<Id>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Type {
    Null,
    Boolean,
    Integer,
    Number,
    String,
    Array,
    Object,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bound {
    AtLeast,
    Above,
    AtMost,
    Below,
}

impl Schema {
    /// Parses a schema for documents with these kinds. Rejects unknown keywords, and those that a merge cannot
    /// preserve.
    pub(super) fn read(schema: &Value, kinds: &Kinds) -> Result<Self, String> {
        let schema = Self { nodes: read::nodes(schema)? };
        audit::check(&schema, kinds)?;
        Ok(schema)
    }

    /// Checks that these subschemas permit a container. Returns them with all others that apply to it.
    pub(super) fn container(&self, schemas: &[Id], kind: Kind) -> Result<Vec<Id>, RuleError> {
        let mut all = Vec::new();
        for id in schemas {
            if let Some((name, keyword)) = self.excluding_keyword(*id, Type::of_kind(kind)) {
                return Err(RuleError::new(name, keyword.describe()));
            }
            let unmergeable =
                |(_, name)| RuleError::new(name, format!("it must be a plain value, and not a {kind}"));
            self.expand(*id, kind, &mut all).map_err(unmergeable)?;
        }
        Ok(all)
    }

    /// Returns the subschemas for a key or a list item. `containers` is a result of [`container`](Self::container).
    pub(super) fn child_schemas(&self, containers: &[Id], key: Option<&str>) -> Result<Vec<Id>, RuleError> {
        let mut all = Vec::new();
        for node in containers.iter().map(|id| &self.nodes[*id]) {
            let Some(key) = key else {
                all.extend(node.items);
                continue;
            };
            if let Some(names) = node.property_names {
                self.validate(names, &Value::from(key)).map_err(RuleError::into_key_error)?;
            }
            all.extend(node.schemas_for_key(key));
        }
        let never =
            |id: &Id| self.nodes[*id].keywords.iter().find(|(_, keyword)| matches!(keyword, Keyword::Never));
        match all.iter().find_map(never) {
            Some((name, keyword)) => Err(RuleError::new(name, keyword.describe())),
            None => Ok(all),
        }
    }

    /// Checks the number of keys, items or characters of a container.
    pub(super) fn check_length(&self, containers: &[Id], kind: Kind, len: usize) -> Result<(), RuleError> {
        for (name, keyword) in containers.iter().flat_map(|id| &self.nodes[*id].keywords) {
            if matches!(keyword, Keyword::MaxLength(ty, max) if *ty == Type::of_kind(kind) && len > *max) {
                return Err(RuleError::new(name, keyword.describe()));
            }
        }
        Ok(())
    }

    /// Returns a keyword that permits no value of this type.
    fn excluding_keyword(&self, id: Id, wanted: Type) -> Option<&(String, Keyword)> {
        self.nodes[id].keywords.iter().find_map(|named| match &named.1 {
            Keyword::Never => Some(named),
            Keyword::Type(types) | Keyword::Enum(_, types, _) => (!wanted.is_among(types)).then_some(named),
            Keyword::AllOf(all) => all.iter().find_map(|id| self.excluding_keyword(*id, wanted)),
            Keyword::AnyOf(any) | Keyword::OneOf(any) => {
                any.iter().all(|id| !self.admits(*id, wanted)).then_some(named)
            }
            _ => None,
        })
    }

    fn admits(&self, id: Id, wanted: Type) -> bool {
        self.excluding_keyword(id, wanted).is_none()
    }

    /// Adds a subschema that admits `kind` to `all`, along with the subschemas that it applies to such a container.
    /// Fails with the subschema and name of a keyword that merges of the container cannot preserve.
    fn expand(&self, id: Id, kind: Kind, all: &mut Vec<Id>) -> Result<(), (Id, &str)> {
        if all.contains(&id) {
            return Ok(());
        }
        all.push(id);
        let actual = Type::of_kind(kind);
        for (name, keyword) in &self.nodes[id].keywords {
            let survives_merge = match keyword {
                Keyword::Type(_) | Keyword::MaxLength(..) => true,
                Keyword::Never | Keyword::Enum(..) | Keyword::If(..) => false,
                Keyword::Bound(Bound::AtLeast, min) if kind == Kind::Stock => min.as_f64() <= 0.0,
                Keyword::Bound(..) | Keyword::MultipleOf(_) => actual != Type::Integer,
                Keyword::MinLength(ty, _) => *ty != actual,
                Keyword::Pattern(..) => actual != Type::String,
                Keyword::UniqueItems | Keyword::PrefixItems | Keyword::Contains(_) => actual != Type::Array,
                Keyword::Required(_) => actual != Type::Object,
                Keyword::Not(other) => !self.admits(*other, actual),
                Keyword::AllOf(others) => {
                    for other in others {
                        self.expand(*other, kind, all)?;
                    }
                    true
                }
                // Only one branch may apply, because entries that satisfy different branches would satisfy none once
                // merged.
                Keyword::AnyOf(branches) | Keyword::OneOf(branches) => {
                    let mut candidates = branches.iter().filter(|branch| self.admits(**branch, actual));
                    let (Some(branch), None) = (candidates.next(), candidates.next()) else {
                        return Err((id, name));
                    };
                    self.expand(*branch, kind, all)?;
                    true
                }
            };
            if !survives_merge {
                return Err((id, name));
            }
        }
        Ok(())
    }
}

impl Node {
    /// Returns the subschemas for the value of a key.
    fn schemas_for_key(&self, key: &str) -> Vec<Id> {
        let matching = self.pattern_properties.iter().filter(|(pattern, _)| pattern.is_match(key));
        let mut all: Vec<Id> =
            self.properties.get(key).into_iter().chain(matching.map(|(_, id)| id)).copied().collect();
        if all.is_empty() {
            all.extend(self.additional_properties);
        }
        all
    }
}

impl Keyword {
    /// Describes the constraint, for error messages.
    fn describe(&self) -> String {
        match self {
            Self::Never => "no value is allowed here".to_owned(),
            Self::Type(types) => {
                let names: Vec<&str> = types.iter().map(|one| one.name()).collect();
                format!("it must have the type {}", names.join(" or "))
            }
            Self::Enum(_, _, values) => format!("it must be one of {values}"),
            Self::Bound(Bound::AtLeast, limit) => format!("it must be at least {limit}"),
            Self::Bound(Bound::Above, limit) => format!("it must be above {limit}"),
            Self::Bound(Bound::AtMost, limit) => format!("it must be at most {limit}"),
            Self::Bound(Bound::Below, limit) => format!("it must be below {limit}"),
            Self::MultipleOf(unit) => format!("it must be a multiple of {unit}"),
            Self::MinLength(_, min) => format!("its length must be at least {min}"),
            Self::MaxLength(_, max) => format!("its length must be at most {max}"),
            Self::Pattern(_, text) => format!("it must match {text}"),
            Self::UniqueItems => "its items must be unique".to_owned(),
            Self::Contains(_) => "it must contain a matching item".to_owned(),
            Self::Required(_) => "it is missing".to_owned(),
            Self::AnyOf(_) => "it must match one of the alternatives".to_owned(),
            Self::OneOf(_) => "it must match exactly one of the alternatives".to_owned(),
            Self::Not(_) | Self::PrefixItems | Self::AllOf(_) | Self::If(..) => {
                "this value is excluded by the schema".to_owned()
            }
        }
    }
}

impl Type {
    const ALL: [Self; 7] =
        [Self::Null, Self::Boolean, Self::Integer, Self::Number, Self::String, Self::Array, Self::Object];

    fn of(value: &Value) -> Self {
        match value {
            Value::Null => Self::Null,
            Value::Bool(_) => Self::Boolean,
            Value::Number(number) if number.as_f64().fract() == 0.0 => Self::Integer,
            Value::Number(_) => Self::Number,
            Value::String(_) => Self::String,
            Value::List(_) => Self::Array,
            Value::Map(_) => Self::Object,
        }
    }

    fn of_kind(kind: Kind) -> Self {
        match kind {
            Kind::Map => Self::Object,
            Kind::List => Self::Array,
            Kind::Text => Self::String,
            _ => Self::Integer,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Integer => "integer",
            Self::Number => "number",
            Self::String => "string",
            Self::Array => "array",
            Self::Object => "object",
        }
    }

    fn is_among(self, types: &[Self]) -> bool {
        types.contains(&self) || self == Self::Integer && types.contains(&Self::Number)
    }
}

impl RuleError {
    /// Converts an error about a string into one about a key.
    fn into_key_error(self) -> Self {
        Self::new("propertyNames", format!("its key breaks `{}`; {}", self.rule, self.detail))
    }
}
