//! Parses the rules file.

use std::collections::{BTreeMap, HashSet};
use std::fmt;

use crdt_core::json::{Kind, Kinds, PathPattern, Step, Value};
use serde::Deserialize;
use serde::de::{Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::document::{DocumentRules, Writers};
use super::names::NamePattern;
use super::schema::{Schema, count};
use crate::{file, prefix};

/// Parses a rules file. An error names the location and the reason.
pub(super) fn parse(bytes: &[u8]) -> Result<Vec<DocumentRules>, String> {
    let file = parse_json(bytes)?;
    let fields = object(&file, &["documents", "$schema", "$comment"])?;
    let Some(Value::Map(documents)) = fields.get("documents") else {
        return Err(r#"the file needs the form {"documents": {"boards/": {…}}}"#.to_owned());
    };
    let mut all: Vec<DocumentRules> = Vec::new();
    for (names, rules) in documents {
        let rules = parse_document(names, rules).map_err(|error| format!("documents {names:?}: {error}"))?;
        if all.iter().any(|other| other.names == rules.names) {
            return Err(format!(
                "documents {names:?}: another pattern matches the same names; merge the two"
            ));
        }
        prefix::check_pattern("the rules", names);
        all.push(rules);
    }
    Ok(all)
}

fn parse_json(bytes: &[u8]) -> Result<Value, String> {
    let text = file::text(bytes).map_err(|error| error.to_string())?;
    let parsed = serde_json::from_str::<UniqueKeys>(&text).and_then(|_| serde_json::from_str(&text));
    parsed.map_err(|error| {
        let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
        let rest = line.get(error.column().saturating_sub(1)..).unwrap_or_default();
        let advice = if rest.starts_with(['/', '#']) {
            "; JSON has no comments, so use the key `$comment`"
        } else {
            ""
        };
        format!("invalid JSON: {error}{advice}")
    })
}

/// Returns the fields of an object, and rejects keys other than `keys`.
fn object<'a>(value: &'a Value, keys: &[&str]) -> Result<&'a BTreeMap<String, Value>, String> {
    let known = keys.join(", ");
    let Value::Map(fields) = value else { return Err(format!("use an object; its keys are {known}")) };
    match fields.keys().find(|key| !keys.contains(&key.as_str())) {
        Some(key) => Err(format!("unknown key {key:?}; the keys are {known}")),
        None => Ok(fields),
    }
}

fn parse_document(names: &str, rules: &Value) -> Result<DocumentRules, String> {
    let names = NamePattern::parse(names)?;
    let fields = object(rules, &["kinds", "schema", "write", "maxBytes", "$comment"])?;
    let kinds = fields.get("kinds").map(|kinds| serde_json::to_value(kinds).and_then(Kinds::deserialize));
    let kinds = kinds.transpose().map_err(|error| format!("kinds: {error}"))?.unwrap_or_default();
    let schema = Schema::read(fields.get("schema").unwrap_or(&Value::Bool(true)), &kinds)?;
    let max_bytes =
        fields.get("maxBytes").map(|limit| count(limit).ok_or("maxBytes: use a whole number without a unit"));
    let max_bytes = max_bytes.transpose()?.map(|limit| limit as u64);
    let mut rules = DocumentRules { names, kinds, schema, write: Vec::new(), max_bytes };
    let everything = Value::List(vec![Value::from("")]);
    rules.write = parse_write_rule(fields.get("write").unwrap_or(&everything), &rules)
        .map_err(|error| format!("write: {error}"))?;
    Ok(rules)
}

fn parse_write_rule(value: &Value, rules: &DocumentRules) -> Result<Vec<(Writers, PathPattern)>, String> {
    const USAGE: &str =
        r#"use a list of JSON Pointers, or an object with such lists: {"everyone": ["/cards/{user}"]}"#;
    let groups = match value {
        Value::Map(groups) => groups.iter().map(|(writers, paths)| (writers.as_str(), paths)).collect(),
        _ => vec![("everyone", value)],
    };
    let mut all = Vec::new();
    for (name, paths) in groups {
        let writers = parse_writers(name, &rules.names).map_err(|error| format!("{name:?}: {error}"))?;
        let Value::List(paths) = paths else { return Err(USAGE.to_owned()) };
        for pointer in paths {
            let Value::String(pointer) = pointer else { return Err(USAGE.to_owned()) };
            all.push((
                writers.clone(),
                parse_path(pointer, rules).map_err(|error| format!("{pointer:?}: {error}"))?,
            ));
        }
    }
    Ok(all)
}

fn parse_writers(name: &str, names: &NamePattern) -> Result<Writers, &'static str> {
    match name.split_once(':') {
        None if name == "everyone" => Ok(Writers::Everyone),
        None if name == "owner" && names.has_owner() => Ok(Writers::Owner),
        None if name == "owner" => Err("the writer `owner` needs `{user}` in the document name pattern"),
        Some(("role", role)) if !role.is_empty() => Ok(Writers::Role(role.to_owned())),
        Some(("user", user)) if !user.is_empty() => Ok(Writers::User(user.to_owned())),
        _ => Err("a writer must be `everyone`, `owner`, `role:NAME` or `user:NAME`"),
    }
}

/// Parses a writable path, and rejects one that would permit nothing.
fn parse_path(pointer: &str, rules: &DocumentRules) -> Result<PathPattern, String> {
    const HINT: &str = "a path includes everything below it, and the whole document is \"\"";
    let path = pointer.parse::<PathPattern>().map_err(|error| format!("{error}; {HINT}"))?;
    let steps = path.steps();
    if steps.last().is_some_and(String::is_empty) {
        return Err(format!("remove the last `/`; {HINT}"));
    }
    if steps.iter().any(|step| step != "*" && step.replace("{user}", "").contains(['*', '{'])) {
        return Err(
            "a path segment must be `*`, or a key that can have `{user}` but no other `*` or `{`".to_owned()
        );
    }
    let mut kinds = rules.kinds.clone();
    for step in steps {
        if kinds.kind().is_some_and(|kind| kind != Kind::List) {
            return Err("the path points inside a value with a declared kind; \
                 grant write access to that whole value instead"
                .to_owned());
        }
        kinds = kinds.below(Some(step));
    }
    let keys = steps.iter().take_while(|step| !step.contains(['*', '{'])).map(|key| Step::Key(key));
    match rules.rules_at(&keys.collect::<Vec<_>>()) {
        Ok(_) => Ok(path),
        Err((_, fault)) => Err(format!(
            "the rule `{}` permits no such key; the path segment for list items is `*`",
            fault.rule
        )),
    }
}

/// Deserializes any JSON, but rejects duplicate keys. A normal parser would silently drop the first of two such rules.
struct UniqueKeys;

impl<'de> Deserialize<'de> for UniqueKeys {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Self)
    }
}

/// Generates the visitor methods for scalars.
macro_rules! accept {
    ($($method:ident($($value:ty)?)),+) => {$(
        fn $method<E: Error>(self $(, _: $value)?) -> Result<Self, E> {
            Ok(self)
        }
    )+};
}

impl<'de> Visitor<'de> for UniqueKeys {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    accept!(visit_unit(), visit_bool(bool), visit_i64(i64), visit_u64(u64), visit_f64(f64), visit_str(&str));

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while items.next_element::<Self>()?.is_some() {}
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut pairs: A) -> Result<Self, A::Error> {
        let mut keys = HashSet::new();
        while let Some(key) = pairs.next_key::<String>()? {
            if key != "$comment" && !keys.insert(key.clone()) {
                return Err(A::Error::custom(format_args!("the key {key:?} appears twice")));
            }
            pairs.next_value::<Self>()?;
        }
        Ok(self)
    }
}
