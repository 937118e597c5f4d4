//! Finds the parts of a schema that cannot hold for documents with the declared kinds.

use std::collections::{BTreeSet, HashSet};

use crdt_core::json::{Kind, Kinds};

use super::read::keyword_error;
use super::{Id, Keyword, ROOT, Schema, Type};

pub(super) fn check(schema: &Schema, kinds: &Kinds) -> Result<(), String> {
    let mut audit = Audit { schema, visited: HashSet::new() };
    for id in 0..schema.nodes.len() {
        audit.reject_cycle(id, &mut Vec::new())?;
    }
    audit.visited.clear();
    audit.check_subschema(ROOT, kinds)
}

struct Audit<'a> {
    schema: &'a Schema,
    visited: HashSet<Id>,
}

impl Audit<'_> {
    /// Rejects a subschema that applies itself to the same value, which would recurse forever.
    fn reject_cycle(&mut self, id: Id, stack: &mut Vec<Id>) -> Result<(), String> {
        let node = &self.schema.nodes[id];
        if stack.contains(&id) {
            return Err(keyword_error(
                &node.pointer,
                "$ref",
                "is circular: it leads back to this schema without descending into the value",
            ));
        }
        if !self.visited.insert(id) {
            return Ok(());
        }
        stack.push(id);
        for (_, keyword) in &node.keywords {
            let others = match keyword {
                Keyword::AllOf(all) | Keyword::AnyOf(all) | Keyword::OneOf(all) => all.clone(),
                Keyword::Not(other) => vec![*other],
                Keyword::If(condition, then, otherwise) => {
                    [Some(*condition), *then, *otherwise].into_iter().flatten().collect()
                }
                _ => continue,
            };
            for other in others {
                self.reject_cycle(other, stack)?;
            }
        }
        stack.pop();
        Ok(())
    }

    /// Checks a subschema against each kind of container that a writer can create at its path.
    fn check_subschema(&mut self, id: Id, kinds: &Kinds) -> Result<(), String> {
        let containers = match kinds.kind() {
            Some(Kind::Value) => return Ok(()),
            Some(declared) => vec![declared],
            // Below all declared kinds, one visit suffices. This ends the traversal of a recursive schema.
            None if kinds.next_steps().next().is_none() && !self.visited.insert(id) => return Ok(()),
            None => vec![Kind::Map, Kind::List],
        };
        for kind in containers {
            match self.schema.excluding_keyword(id, Type::of_kind(kind)) {
                None => self.check_container(id, kind, kinds)?,
                Some((name, keyword)) if kinds.kind().is_some() && !matches!(keyword, Keyword::Never) => {
                    let reason = format!("permits no {kind}, but `kinds` declares one for this path");
                    return Err(keyword_error(&self.schema.nodes[id].pointer, name, &reason));
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    fn check_container(&mut self, id: Id, kind: Kind, kinds: &Kinds) -> Result<(), String> {
        let schema = self.schema;
        let mut all = Vec::new();
        let unmergeable = |(id, name): (Id, &str)| {
            keyword_error(&schema.nodes[id].pointer, name, &explain_unmergeable(name, kind))
        };
        schema.expand(id, kind, &mut all).map_err(unmergeable)?;
        let declared: BTreeSet<&str> = kinds.next_steps().filter(|step| *step != "*").collect();
        for node in all.iter().map(|id| &schema.nodes[*id]) {
            if kind == Kind::List
                && let Some(items) = node.items
            {
                self.check_subschema(items, &kinds.below(None))?;
            }
            if kind != Kind::Map {
                continue;
            }
            for key in node.properties.keys().map(String::as_str).chain(declared.iter().copied()) {
                for id in node.schemas_for_key(key) {
                    self.check_subschema(id, &kinds.below(Some(key)))?;
                }
            }
            for id in node.pattern_properties.iter().map(|(_, id)| *id).chain(node.additional_properties) {
                self.check_subschema(id, &kinds.below(None))?;
            }
        }
        Ok(())
    }
}

fn explain_unmergeable(name: &str, kind: Kind) -> String {
    let cause = match name {
        "required" | "minProperties" | "minItems" | "minLength" | "contains" => {
            "merging two valid changes can remove a required part"
        }
        "uniqueItems" => "two hosts can insert equal items",
        "prefixItems" => "a concurrent insertion shifts the items",
        _ if matches!(kind, Kind::Counter | Kind::Stock) => "additions on different hosts add up",
        _ => "merging two valid values can give an invalid one",
    };
    let remedy = match (kind, name) {
        (Kind::Map | Kind::List, "anyOf" | "oneOf" | "not" | "if") => {
            format!("exclude a {kind} with `type`, or declare the path as `whole` in `kinds`")
        }
        (Kind::Map | Kind::List, _) => "remove it, or declare the path as `whole` in `kinds`".to_owned(),
        (Kind::Counter, "minimum") => "remove it, or declare a `stock`, which never falls below 0".to_owned(),
        _ => "remove it, or take the path out of `kinds`".to_owned(),
    };
    format!("cannot be enforced for a {kind}, because {cause}; {remedy}")
}
