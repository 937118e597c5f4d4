//! Validates changes against the rules of one document.
//!
//! Each added entry is validated individually, whether or not it is visible. A later merge therefore cannot expose a
//! value that breaks a rule.

use std::collections::BTreeSet;

use crdt_core::json::{Content, Growth, Kind, Kinds, PathPattern, Step, Value, Write, step_index};
use crdt_core::{Doc, Json, Offered};

use super::names::NamePattern;
use super::schema::{Id, ROOT, Schema};
use super::violation::{RuleError, Violation, format_path, key_of};
use crate::access::{User, escape_segment};

/// The rules for the documents of one pattern.
#[derive(Debug)]
pub(super) struct DocumentRules {
    pub(super) names: NamePattern,
    pub(super) kinds: Kinds,
    pub(super) schema: Schema,
    pub(super) write: Vec<(Writers, PathPattern)>,
    pub(super) max_bytes: Option<u64>,
}

/// The users who may write a path.
#[derive(Clone, Debug)]
pub(super) enum Writers {
    Everyone,
    /// The user in the name of the document.
    Owner,
    Role(String),
    User(String),
}

/// The rules that apply at one path of a document.
pub(super) struct PathRules {
    /// A value must satisfy all of these.
    schemas: Vec<Id>,
    pub(super) kinds: Kinds,
    /// The kinds that apply if the list items along the path match a step such as `0`, `-` or `id=7`. Only the writer
    /// knows whether they do, because its list can differ from this host's. These kinds are therefore permitted, but
    /// not required.
    alternatives: Vec<Kinds>,
}

impl PathRules {
    fn child(&self, step: Step<'_>, schemas: Vec<Id>) -> Self {
        let mut alternatives: Vec<Kinds> =
            self.alternatives.iter().map(|kinds| kinds.below(key_of(step))).collect();
        if let Step::Item(_) = step {
            let names_item = |step: &&str| *step == "-" || step.contains('=') || step_index(step).is_some();
            for kinds in self.alternatives.iter().chain([&self.kinds]) {
                let steps: BTreeSet<&str> = kinds.next_steps().filter(names_item).collect();
                alternatives.extend(steps.into_iter().map(|step| kinds.below(Some(step))));
            }
        }
        Self { schemas, kinds: self.kinds.below(key_of(step)), alternatives }
    }

    /// Returns the declaration that a value of this kind must fit.
    fn declared_for(&self, kind: Kind) -> Option<Kind> {
        let is_permitted = self.alternatives.iter().any(|kinds| kinds.kind() == Some(kind));
        if is_permitted { Some(kind) } else { self.kinds.kind() }
    }
}

impl DocumentRules {
    /// Validates a change. `is_within` returns whether the document's current size is at most the given number of
    /// bytes.
    pub(super) fn check(
        &self,
        document: &str,
        user: &User,
        change: &Offered<'_, Json>,
        doc: &Doc<Json>,
        is_within: impl FnOnce(u64) -> bool,
    ) -> Result<(), Violation> {
        let paths: Vec<&PathPattern> = self.writable_paths(document, user).collect();
        // Report a missing permission before an invalid value, because another value would not help.
        let mut validity = Ok(());
        for write in change.writes() {
            if !paths.iter().any(|path| path.permits(&write, doc, &user.name)) {
                return Err(Violation::forbidden(format_args!(
                    "change {}",
                    format_path(write.path.steps(), doc)
                )));
            }
            validity = validity.and_then(|()| self.check_write(&write, doc));
        }
        validity?;
        let growth = change.growth(doc);
        self.check_lengths(&growth, doc)?;
        match (self.max_bytes, u64::try_from(growth.bytes)) {
            (Some(limit), Ok(added @ 1..)) if !limit.checked_sub(added).is_some_and(is_within) => Err(
                RuleError::new("maxBytes", format!("it would exceed {limit} bytes; remove something first"))
                    .at(&[], doc),
            ),
            _ => Ok(()),
        }
    }

    pub(super) fn check_deletion(&self, document: &str, user: &User) -> Result<(), Violation> {
        if self.writable_paths(document, user).any(|path| path.steps().is_empty()) {
            return Ok(());
        }
        Err(Violation::forbidden("change the whole document, as a deletion or an expiry does"))
    }

    /// Returns the rules at a path. An error includes the depth at which the path becomes invalid.
    pub(super) fn rules_at(&self, steps: &[Step<'_>]) -> Result<PathRules, (usize, RuleError)> {
        let mut rules =
            PathRules { schemas: vec![ROOT], kinds: self.kinds.clone(), alternatives: Vec::new() };
        for (depth, step) in steps.iter().enumerate() {
            let containers =
                self.check_container(&rules, step.container()).map_err(|error| (depth, error))?;
            let schemas =
                self.schema.child_schemas(&containers, key_of(*step)).map_err(|error| (depth + 1, error))?;
            rules = rules.child(*step, schemas);
        }
        Ok(rules)
    }

    fn writable_paths<'a>(
        &'a self,
        document: &'a str,
        user: &'a User,
    ) -> impl Iterator<Item = &'a PathPattern> {
        let granted = self.write.iter().filter(move |(writers, _)| self.is_among(user, writers, document));
        granted.map(|(_, path)| path)
    }

    /// Returns whether a user is one of these writers of a document.
    fn is_among(&self, user: &User, writers: &Writers, document: &str) -> bool {
        match writers {
            Writers::Everyone => true,
            Writers::Owner => self.names.owner(document) == Some(&escape_segment(&user.name)),
            Writers::Role(role) => user.has_role(role),
            Writers::User(name) => *name == *user.name,
        }
    }

    /// Validates one write. Removals of values are always valid, so that a document that breaks a newer rule can
    /// shrink.
    fn check_write(&self, write: &Write<'_>, doc: &Json) -> Result<(), Violation> {
        let steps = write.path.steps();
        let container = |kind| self.check_at(steps, doc, |rules| self.check_container(rules, kind).map(drop));
        match &write.content {
            Content::Marker if write.is_removal => {
                Err(RuleError::new("schema", "the change would bring back removed values").at(steps, doc))
            }
            _ if write.is_removal => Ok(()),
            Content::Value(value) => self.check_at(steps, doc, |rules| self.check_value(rules, value)),
            Content::Container(kind) => container(*kind),
            Content::Characters(_) => container(Kind::Text),
            Content::Amount => container(Kind::Counter),
            Content::Units => container(Kind::Stock),
            Content::Position => self.check_at(steps, doc, |_| Ok(())),
            Content::Reset | Content::Receipt | Content::Marker | Content::Note => Ok(()),
            _ => {
                Err(RuleError::new("schema", "the change has an entry type that this host does not support")
                    .at(steps, doc))
            }
        }
    }

    fn check_lengths(&self, growth: &Growth<'_>, doc: &Json) -> Result<(), Violation> {
        for longer in &growth.longer {
            self.check_at(longer.path.steps(), doc, |rules| {
                self.schema.check_length(&self.check_container(rules, longer.kind)?, longer.kind, longer.len)
            })?;
        }
        for item in &growth.empty_items {
            self.check_at(item.steps(), doc, |rules| self.check_value(rules, &Value::Null))?;
        }
        Ok(())
    }

    /// Runs a check with the rules at a path.
    fn check_at(
        &self,
        steps: &[Step<'_>],
        doc: &Json,
        check: impl FnOnce(&PathRules) -> Result<(), RuleError>,
    ) -> Result<(), Violation> {
        let rules = self.rules_at(steps).map_err(|(depth, error)| error.at(&steps[..depth], doc))?;
        check(&rules).map_err(|error| error.at(steps, doc))
    }

    /// Checks that `rules` permit a container of this kind, and returns the schemas that apply to it.
    fn check_container(&self, rules: &PathRules, kind: Kind) -> Result<Vec<Id>, RuleError> {
        let declared = rules.declared_for(kind);
        if let Some(declared) = declared.filter(|declared| *declared != kind) {
            return Err(RuleError::expected_kind(declared));
        }
        let schemas = self.schema.container(&rules.schemas, kind)?;
        // Concurrent edits can push a text beyond `maxLength`, so the rules must declare the text explicitly.
        if kind == Kind::Text
            && declared.is_none()
            && self.schema.check_length(&schemas, kind, usize::MAX).is_err()
        {
            return Err(RuleError::new("maxLength", "it must be a plain value, and not a text"));
        }
        Ok(schemas)
    }

    fn check_value(&self, rules: &PathRules, value: &Value) -> Result<(), RuleError> {
        let is_whole = matches!(value, Value::List(_) | Value::Map(_));
        match rules.declared_for(Kind::Value) {
            Some(Kind::Value) => {}
            Some(declared) if *value != Value::Null => return Err(RuleError::expected_kind(declared)),
            None if is_whole && rules.kinds.next_steps().next().is_some() => {
                return Err(RuleError::new(
                    "kinds",
                    "it cannot be `whole`, because paths inside it have declared kinds",
                ));
            }
            _ => {}
        }
        for schema in &rules.schemas {
            self.schema.validate(*schema, value)?;
        }
        Ok(())
    }
}
