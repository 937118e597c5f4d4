//! Validation of changes from browser clients, compared with validation of the whole value.

use std::sync::Arc;

use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Kinds};
use crdt_core::{Delta, Doc, Json, Replica, ReplicaId};
use crdt_host::access::{Tokens, User, add_token};
use crdt_host::rules::Rules;
use serde_json::{Value, json};

use super::files::global_rules;

pub(super) fn user(name: &str, rights: &[&str]) -> Arc<User> {
    let file = tempfile::NamedTempFile::new().unwrap();
    let rights: Vec<String> = rights.iter().map(|right| (*right).to_owned()).collect();
    let token = add_token(file.path(), name, &rights).unwrap();
    Tokens::load(file.path()).unwrap().user(&token).unwrap()
}

/// A document on a host, and a well-behaved browser client with its declared kinds.
pub(super) struct HostedDoc {
    name: &'static str,
    doc: Doc<Json>,
    client: Replica,
    kinds: Kinds,
}

impl HostedDoc {
    pub(super) fn named(name: &'static str) -> Self {
        Self { name, doc: Doc::new(), client: Replica::new(ReplicaId::from_u128(1)), kinds: Kinds::default() }
    }

    pub(super) fn with_kinds(kinds: Value) -> Self {
        Self { kinds: serde_json::from_value(kinds).unwrap(), ..Self::named("a") }
    }

    pub(super) fn set(&mut self, rules: &Rules, user: &User, at: &str, value: Value) -> Result<(), String> {
        self.edit(rules, user, |json| json.set_at(at, plain(&value)))
    }

    fn edit(
        &mut self,
        rules: &Rules,
        user: &User,
        edit: impl FnOnce(JsonEditor<'_>) -> Result<(), Error>,
    ) -> Result<(), String> {
        let ((), change) =
            self.doc.stage(&mut self.client, |json| edit(json.with_kinds(&self.kinds))).unwrap();
        self.submit(rules, user, change)
    }

    fn submit(&mut self, rules: &Rules, user: &User, change: Delta<Json>) -> Result<(), String> {
        let change = self.doc.news_in(change);
        rules
            .check(self.name, user, &self.doc.offered(&change), &self.doc)
            .map_err(|reason| reason.to_string())?;
        self.doc.merge(change);
        Ok(())
    }

    fn value(&self) -> Value {
        value_of(&self.doc)
    }
}

fn value_of(doc: &Json) -> Value {
    serde_json::to_value(doc).unwrap()
}

fn plain(value: &Value) -> crdt_core::json::Value {
    serde_json::from_value(value.clone()).unwrap()
}

struct Rng(u64);

impl Rng {
    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        all[(self.0 >> 33) as usize % all.len()].clone()
    }

    /// Makes a random edit. If `is_honest`, it turns no plain string or number into a text or counter.
    fn edit(&mut self, json: JsonEditor<'_>, is_honest: bool) -> Result<(), Error> {
        let paths = [
            "", "/n", "/t", "/c", "/l", "/l", "/l/0", "/l/1", "/l/-", "/l/-", "/x", "/m", "/m/n", "/m/t",
            "/m/l/0",
        ];
        let at = &format!("{}{}", self.pick(&["", "/ann", "/ann", "/ann", "/bob"]), self.pick(&paths));
        let values = json!([null, 1, 2, 9, "a", "ab", "abcd", [], ["a"], ["a", "b", "c"], [1], {}, {"n": 1, "l": ["b"]}, {"x": 1}]);
        match self.pick(&[0, 0, 0, 0, 1, 2, 3, 4, 5]) {
            0 => json.set_at(at, plain(&self.pick(values.as_array().unwrap()))),
            1 => json.remove_at(at),
            2 if !is_honest || at.ends_with('t') => json.at(at)?.text().map(|text| text.push_str("xy")),
            3 if !is_honest || at.ends_with('c') => json.at(at)?.add(3),
            4 => json.at(at).map(|place| place.clear()),
            _ => json.at(at)?.move_item(0, 1),
        }
    }
}

fn kinds() -> Value {
    json!({"/*/t": "text", "/*/c": "counter"})
}

fn cards(write: Value) -> Rules {
    let card = json!({"type": "object", "additionalProperties": false, "maxProperties": 4, "properties": {
        "n": {"type": "integer", "maximum": 2},
        "t": {"type": "string", "maxLength": 3},
        "c": {"type": "integer"},
        "l": {"type": "array", "maxItems": 2, "items": {"type": "string", "pattern": "^.$"}},
        "m": {"anyOf": [{"type": "null"}, {"type": "object", "additionalProperties": {"enum": [1, "a"]}}]},
    }});
    global_rules(
        json!({"kinds": kinds(), "schema": {"type": "object", "additionalProperties": card}, "write": write}),
    )
    .unwrap()
}

/// Checks the schema of [`cards`] on a whole value. Length limits and the ban on `null` list items apply only if
/// `at_one_host`, because a merge can break them.
fn is_valid(doc: &Json, at_one_host: bool) -> bool {
    let is_short = |len: usize, max| len <= max || !at_one_host;
    let is_item =
        |item: &Value| item.as_str().is_some_and(|item| item.len() == 1) || item.is_null() && !at_one_host;
    let is_field = |(key, value): (&String, &Value)| match (key.as_str(), value) {
        ("n", _) => value.as_i64().is_some_and(|number| number <= 2),
        ("t", Value::String(text)) => is_short(text.len(), 3),
        ("c", _) => value.is_i64(),
        ("l", Value::Array(items)) => is_short(items.len(), 2) && items.iter().all(is_item),
        ("m", Value::Object(map)) => map.values().all(|value| *value == 1 || *value == "a"),
        ("m", Value::Null) => true,
        _ => false,
    };
    let is_card = |card: &Value| {
        card.as_object().is_some_and(|card| is_short(card.len(), 4) && card.iter().all(is_field))
    };
    doc.kind().is_none() || value_of(doc).as_object().is_some_and(|cards| cards.values().all(is_card))
}

#[test]
fn an_honest_change_passes_exactly_if_its_result_is_valid() {
    let (rules, ann, mut rng) = (cards(json!([""])), user("ann", &[]), Rng(1));
    let mut counts = [0, 0];
    for _ in 0..60 {
        let mut copy = HostedDoc::with_kinds(kinds());
        for _ in 0..200 {
            let edit = |json: JsonEditor<'_>| rng.edit(json.with_kinds(&copy.kinds), true);
            let Ok(((), change)) = copy.doc.stage(&mut copy.client, edit) else { continue };
            let mut after = copy.doc.clone();
            after.merge(change.clone());
            let (before, result) = (copy.value(), copy.submit(&rules, &ann, change));
            assert_eq!(
                result.is_ok(),
                is_valid(&after, true),
                "{before} to {}: {result:?}",
                value_of(&after)
            );
            counts[usize::from(result.is_ok())] += 1;
        }
    }
    assert!(counts.iter().all(|count| *count > 1000), "{counts:?}");
}

/// The clients keep some rejected changes. They therefore submit entries under paths that the hosts lack, or have with
/// another kind.
#[test]
fn misbehaving_clients_on_two_hosts_break_no_rule() {
    let (rules, mut rng) = (cards(json!(["/{user}"])), Rng(2));
    let users = [user("ann", &[]), user("bob", &[])];
    let declared = [serde_json::from_value(kinds()).unwrap(), Kinds::default()];
    let mut accepted = 0;
    for round in 0..80 {
        let mut hosts = [HostedDoc::named("a"), HostedDoc::named("b")];
        let mut clients = [2, 3].map(|id| (Doc::<Json>::new(), Replica::new(ReplicaId::from_u128(id))));
        let has_one_host = round % 2 == 0;
        for _ in 0..300 {
            let (writer, at) = (rng.pick(&[0, 0, 1]), if has_one_host { 0 } else { rng.pick(&[0, 1]) });
            let ((client, replica), kinds) = (&mut clients[writer], rng.pick(&declared));
            match rng.pick(&[0, 0, 1, 2, 3, 3, 3, 3, 3, 3]) {
                0 => *client = hosts[at].doc.clone(),
                1 => _ = client.merge_from(&hosts[at].doc),
                2 if !has_one_host => _ = hosts[at].doc.merge(hosts[1 - at].doc.to_delta()),
                _ => {}
            }
            let Ok(((), change)) =
                client.try_update(replica, |json| rng.edit(json.with_kinds(&kinds), false))
            else {
                continue;
            };
            let before = hosts[at].value();
            accepted += usize::from(hosts[at].submit(&rules, &users[writer], change).is_ok());
            let (after, other) = (hosts[at].value(), &*users[1 - writer].name);
            assert!(is_valid(&hosts[at].doc, has_one_host), "{before} to {after}");
            assert_eq!(before.get(other), after.get(other));
        }
    }
    assert!(accepted > 2000, "{accepted}");
}

#[test]
fn a_kind_mismatch_gives_an_actionable_error() {
    let (rules, ann) = (cards(json!([""])), user("ann", &[]));
    let mut copy = HostedDoc::named("a");
    let reason = copy.set(&rules, &ann, "/ann/t", json!("a")).unwrap_err();
    let advice = "it must have the kind `text`; declare that in the `kinds` of the client too";
    assert_eq!(reason, format!("\"/ann/t\" breaks the rule `kinds`: {advice}"));
    let reason = copy.edit(&rules, &ann, |json| json.at("/ann/n")?.add(1)).unwrap_err();
    assert!(reason.ends_with("`maximum`: it must be a plain value, and not a counter"), "{reason}");
    let reason = HostedDoc::with_kinds(json!({"/*": "whole"}))
        .set(&rules, &ann, "/ann", json!({"t": "a"}))
        .unwrap_err();
    assert!(reason.contains("cannot be `whole`"), "{reason}");
    let rules = global_rules(json!({"schema": {"maxLength": 5}})).unwrap();
    assert!(copy.edit(&rules, &ann, |json| json.text().map(drop)).unwrap_err().contains("not a text"));
}

#[test]
fn the_size_counts_the_changes_of_other_hosts_and_may_always_shrink() {
    let (rules, ann) = (global_rules(json!({"maxBytes": 100})).unwrap(), user("ann", &[]));
    let (mut copy, text) = (HostedDoc::named("a"), |len| json!("x".repeat(len)));
    // The value is `{"a":"…",}`.
    assert!(copy.set(&rules, &ann, "/a", text(92)).unwrap_err().contains("`maxBytes`"));
    copy.set(&rules, &ann, "/a", text(91)).unwrap();
    assert!(copy.set(&rules, &ann, "/b", json!(1)).is_err());
    copy.set(&rules, &ann, "/a", text(1)).unwrap();
    copy.set(&rules, &ann, "/b", json!(1)).unwrap();
    let _ = copy
        .doc
        .try_update(&mut Replica::new(ReplicaId::from_u128(2)), |json| json.set_at("/a", plain(&text(500))));
    assert!(copy.set(&rules, &ann, "/b", json!(12)).is_err());
    copy.set(&rules, &ann, "/b", json!(2)).unwrap();
    copy.set(&rules, &ann, "/a", text(400)).unwrap();
    copy.doc = Doc::new();
    copy.set(&rules, &ann, "/a", text(91)).unwrap();
}
