//! Parses the keywords of a schema.

use std::collections::HashMap;

use crdt_core::json::{Value, escape_key};

use super::{Bound, Id, Keyword, Node, Type, count, pattern};
use crate::equality::canonical;
use crate::rules::violation::truncate;

/// Keywords without an effect on values.
const ANNOTATIONS: [&str; 7] =
    ["$schema", "$comment", "title", "description", "default", "examples", "deprecated"];
/// Keywords of the standard that this host does not check.
const UNSUPPORTED: [&str; 15] = [
    "$id",
    "$anchor",
    "$dynamicAnchor",
    "$dynamicRef",
    "$vocabulary",
    "additionalItems",
    "contentEncoding",
    "contentMediaType",
    "contentSchema",
    "maxContains",
    "minContains",
    "unevaluatedItems",
    "unevaluatedProperties",
    "writeOnly",
    "$recursiveRef",
];
/// The maximum number of schema characters that an error message quotes.
const MAX_QUOTED_CHARS: usize = 100;

/// Returns all subschemas. The first one is the root.
pub(super) fn nodes(root: &Value) -> Result<Vec<Node>, String> {
    let mut reader = Reader { root, ids: HashMap::new(), pointers: Vec::new() };
    reader.intern(String::new());
    let mut nodes = Vec::new();
    while let Some(pointer) = reader.pointers.get(nodes.len()).cloned() {
        nodes.push(reader.node(pointer)?);
    }
    Ok(nodes)
}

/// Returns an error about a keyword.
pub(super) fn keyword_error(pointer: &str, name: &str, reason: &str) -> String {
    format!("schema at \"#{pointer}\": `{name}` {reason}")
}

struct Reader<'a> {
    root: &'a Value,
    ids: HashMap<String, Id>,
    /// The pointers of the subschemas that have been referenced so far, indexed by id.
    pointers: Vec<String>,
}

impl Reader<'_> {
    fn intern(&mut self, pointer: String) -> Id {
        *self.ids.entry(pointer).or_insert_with_key(|place| {
            self.pointers.push(place.clone());
            self.pointers.len() - 1
        })
    }

    fn node(&mut self, pointer: String) -> Result<Node, String> {
        let mut node = Node { pointer, ..Node::default() };
        match self.root.pointer(&node.pointer) {
            Some(Value::Bool(true)) => {}
            Some(Value::Bool(false)) => {
                let parent =
                    ["additionalProperties", "items"].into_iter().find(|name| node.pointer.ends_with(name));
                node.keywords.push((parent.unwrap_or("schema").to_owned(), Keyword::Never));
            }
            Some(Value::Map(keywords)) => {
                for (name, value) in keywords {
                    let keyword = self
                        .keyword(&mut node, name, value)
                        .map_err(|reason| keyword_error(&node.pointer, name, &reason))?;
                    node.keywords.extend(keyword.map(|keyword| (name.clone(), keyword)));
                }
            }
            _ => {
                return Err(format!(
                    "schema at \"#{}\": a schema must be an object, true or false",
                    node.pointer
                ));
            }
        }
        // Check `type` first, because it gives the most helpful error.
        node.keywords.sort_by_key(|(name, _)| name != "type");
        Ok(node)
    }

    /// Parses a keyword. Stores subschemas for keys and items in `node`, and returns the assertion, if any.
    fn keyword(&mut self, node: &mut Node, name: &str, value: &Value) -> Result<Option<Keyword>, String> {
        let root = self.root;
        let at = format!("{}/{}", node.pointer, escape_key(name));
        let sibling =
            |name: &str| Some(format!("{}/{name}", node.pointer)).filter(|at| root.pointer(at).is_some());
        match name {
            "$ref" => return Ok(Some(Keyword::AllOf(vec![self.reference(value)?]))),
            "allOf" => return Ok(Some(Keyword::AllOf(self.list(&at, value)?))),
            "anyOf" => return Ok(Some(Keyword::AnyOf(self.list(&at, value)?))),
            "oneOf" => return Ok(Some(Keyword::OneOf(self.list(&at, value)?))),
            "not" => return Ok(Some(Keyword::Not(self.intern(at)))),
            "contains" => return Ok(Some(Keyword::Contains(self.intern(at)))),
            "if" => {
                let [then, otherwise] = ["then", "else"].map(|name| sibling(name).map(|at| self.intern(at)));
                return Ok(Some(Keyword::If(self.intern(at), then, otherwise)));
            }
            "then" | "else" if sibling("if").is_none() => return Err("has no effect without `if`".to_owned()),
            "then" | "else" => {}
            "prefixItems" => {
                node.prefix_items = self.list(&at, value)?;
                return Ok(Some(Keyword::PrefixItems));
            }
            "items" if matches!(value, Value::List(_)) => {
                return Err("takes one schema; use `prefixItems`".to_owned());
            }
            "items" => node.items = Some(self.intern(at)),
            "additionalProperties" => node.additional_properties = Some(self.intern(at)),
            "propertyNames" => node.property_names = Some(self.intern(at)),
            "properties" => node.properties = self.map(&at, value)?.into_iter().collect(),
            "patternProperties" => {
                for (text, id) in self.map(&at, value)? {
                    node.pattern_properties.push((pattern::compile(&text)?, id));
                }
            }
            "$defs" | "definitions" => _ = self.map(&at, value)?,
            "$id" if node.pointer.is_empty() => {}
            _ if ANNOTATIONS.contains(&name) => {}
            _ => return assertion(name, value),
        }
        Ok(None)
    }

    fn list(&mut self, at: &str, value: &Value) -> Result<Vec<Id>, &'static str> {
        match value {
            Value::List(all) if !all.is_empty() => {
                Ok((0..all.len()).map(|index| self.intern(format!("{at}/{index}"))).collect())
            }
            _ => Err("needs a list of schemas"),
        }
    }

    fn map(&mut self, at: &str, value: &Value) -> Result<Vec<(String, Id)>, &'static str> {
        let Value::Map(all) = value else { return Err("needs an object of schemas") };
        Ok(all.keys().map(|key| (key.clone(), self.intern(format!("{at}/{}", escape_key(key))))).collect())
    }

    fn reference(&mut self, value: &Value) -> Result<Id, String> {
        let fragment = if let Value::String(uri) = value { uri.strip_prefix('#') } else { None };
        let fragment = fragment.ok_or("needs a reference within this schema, such as \"#/$defs/card\"")?;
        let place = percent_encoding::percent_decode_str(fragment).decode_utf8_lossy().into_owned();
        match self.root.pointer(&place) {
            Some(_) => Ok(self.intern(place)),
            None => Err(format!("names \"#{fragment}\", which this schema does not have")),
        }
    }
}

/// Reads a keyword without subschemas. Returns `None` if it permits everything.
fn assertion(name: &str, value: &Value) -> Result<Option<Keyword>, String> {
    let number = || if let Value::Number(number) = value { Ok(*number) } else { Err("needs a number") };
    let length = || count(value).ok_or("needs a whole number");
    let keyword = match (name, value) {
        ("type", Value::List(names)) if !names.is_empty() => {
            Keyword::Type(names.iter().map(type_of).collect::<Result<_, _>>()?)
        }
        ("type", _) => Keyword::Type(vec![type_of(value)?]),
        ("enum", Value::List(values)) => enum_keyword(values),
        ("const", _) => enum_keyword(std::slice::from_ref(value)),
        ("minimum", _) => Keyword::Bound(Bound::AtLeast, number()?),
        ("exclusiveMinimum", _) => Keyword::Bound(Bound::Above, number()?),
        ("maximum", _) => Keyword::Bound(Bound::AtMost, number()?),
        ("exclusiveMaximum", _) => Keyword::Bound(Bound::Below, number()?),
        ("multipleOf", Value::Number(unit)) if unit.as_f64() > 0.0 => Keyword::MultipleOf(*unit),
        ("minLength" | "minItems" | "minProperties", _) if length()? == 0 => return Ok(None),
        ("minLength", _) => Keyword::MinLength(Type::String, length()?),
        ("minItems", _) => Keyword::MinLength(Type::Array, length()?),
        ("minProperties", _) => Keyword::MinLength(Type::Object, length()?),
        ("maxLength", _) => Keyword::MaxLength(Type::String, length()?),
        ("maxItems", _) => Keyword::MaxLength(Type::Array, length()?),
        ("maxProperties", _) => Keyword::MaxLength(Type::Object, length()?),
        ("pattern", Value::String(text)) => {
            Keyword::Pattern(pattern::compile(text)?, format!("{:?}", truncate(text, MAX_QUOTED_CHARS)))
        }
        ("uniqueItems", Value::Bool(true)) => Keyword::UniqueItems,
        ("uniqueItems" | "readOnly", Value::Bool(false)) => return Ok(None),
        ("required", Value::List(keys)) if keys.is_empty() => return Ok(None),
        ("required", Value::List(keys)) => {
            let text = |key: &Value| {
                if let Value::String(key) = key { Ok(key.clone()) } else { Err("needs a list of keys") }
            };
            Keyword::Required(keys.iter().map(text).collect::<Result<_, _>>()?)
        }
        _ => return Err(rejection_reason(name).to_owned()),
    };
    Ok(Some(keyword))
}

/// Returns the reason why a keyword is rejected.
fn rejection_reason(name: &str) -> &'static str {
    match name {
        "enum" | "required" => "needs a list",
        "multipleOf" => "needs a number above 0",
        "pattern" => "needs a string",
        "uniqueItems" => "needs true or false",
        "format" => "is not checked by this host; use `pattern`, or remove it",
        "readOnly" => "is not checked by this host; leave the path out of `write`",
        "nullable" => "is unknown; add \"null\" to `type`",
        "dependencies" | "dependentRequired" | "dependentSchemas" => {
            "relates several keys, which concurrent writes can violate; in a `whole` value, use `if`"
        }
        _ if UNSUPPORTED.contains(&name) => "is not supported",
        _ => "is unknown",
    }
}

fn type_of(name: &Value) -> Result<Type, &'static str> {
    let found = Type::ALL.into_iter().find(|one| matches!(name, Value::String(name) if name == one.name()));
    found.ok_or("needs \"null\", \"boolean\", \"integer\", \"number\", \"string\", \"array\", \"object\" or a list of them")
}

fn enum_keyword(values: &[Value]) -> Keyword {
    let text = truncate(&serde_json::to_string(values).unwrap_or_default(), MAX_QUOTED_CHARS);
    Keyword::Enum(values.iter().map(canonical).collect(), values.iter().map(Type::of).collect(), text)
}
