//! The conditions of a query, in a subset of CouchDB's Mango.

use std::collections::BTreeSet;

use super::key::{self, Document, Field, MISSING, NULL, OTHER, STRING, STRING_END};
use crate::json_text;

/// The maximum number of conditions in a selector.
const MAX_CONDITIONS: usize = 64;
const MAX_DEPTH: usize = 64;

/// A condition for a document.
#[derive(Debug)]
pub(super) enum Selector {
    And(Vec<Selector>),
    Or(Vec<Selector>),
    Field(Field, Predicate),
}

/// A condition for the key of a field.
#[derive(Debug)]
pub(super) enum Predicate {
    Equal(Vec<u8>),
    /// The field, or one of its items, has one of these keys.
    In(BTreeSet<Vec<u8>>),
    NotIn(BTreeSet<Vec<u8>>),
    Not(Vec<u8>),
    Between(KeyBound, KeyBound),
    /// The field is a list with all these items.
    All(BTreeSet<Vec<u8>>),
    /// The field is a list, and one item meets all these conditions.
    AnyItem(Vec<Selector>),
    /// The field is a string that contains this text, after [`fold_case`].
    Contains(String),
}

/// A range bound: before or after all keys with this prefix.
#[derive(Clone, Debug)]
pub(super) enum KeyBound {
    Before(Vec<u8>),
    After(Vec<u8>),
}

impl Selector {
    pub(super) fn parse(json: &str) -> Result<Self, String> {
        Parser { conditions: 0, is_in_item: false }.selector(json, 0).map(Self::And)
    }

    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Self::And(all) if all.is_empty())
    }

    pub(super) fn matches(&self, document: Document<'_>) -> bool {
        match self {
            Self::And(all) => all.iter().all(|selector| selector.matches(document)),
            Self::Or(any) => any.iter().any(|selector| selector.matches(document)),
            Self::Field(field, test) => test.holds(field, document),
        }
    }

    /// Returns the predicates that every match must satisfy, for the planner.
    pub(super) fn required(&self) -> Vec<(&Field, &Predicate)> {
        match self {
            Self::And(all) => all.iter().flat_map(Self::required).collect(),
            Self::Or(_) => Vec::new(),
            Self::Field(field, test) => vec![(field, test)],
        }
    }
}

impl Predicate {
    fn parse(operator: &str, operand: &str) -> Result<Self, String> {
        let wrong_type = |kind: &str| format!("`{operator}` needs {kind}");
        let scalar_key = |json| {
            let key = Some(key::encode_json(json)).filter(|key| key[0] != OTHER);
            key.ok_or_else(|| format!("`{operator}` compares only strings, numbers, booleans and null"))
        };
        let list = || -> Result<_, String> {
            json_text::items(operand)
                .ok_or_else(|| wrong_type("a list"))?
                .into_iter()
                .map(scalar_key)
                .collect()
        };
        // A comparison matches only values of its operand's type.
        let from =
            |edge: fn(_) -> _, key: Vec<u8>| Self::Between(edge(key.clone()), KeyBound::After(vec![key[0]]));
        let to = |edge: fn(_) -> _, key: Vec<u8>| Self::Between(KeyBound::Before(vec![key[0]]), edge(key));
        match (operator, operand) {
            ("$eq", _) => Ok(Self::Equal(scalar_key(operand)?)),
            ("$ne", _) => Ok(Self::Not(scalar_key(operand)?)),
            // As in Mango, each other value is greater than null.
            ("$gt", "null") => Ok(Self::Between(KeyBound::After(vec![NULL]), KeyBound::After(vec![OTHER]))),
            ("$gte", "null") => Self::parse("$exists", "true"),
            ("$gt", _) => Ok(from(KeyBound::After, scalar_key(operand)?)),
            ("$gte", _) => Ok(from(KeyBound::Before, scalar_key(operand)?)),
            ("$lt", _) => Ok(to(KeyBound::Before, scalar_key(operand)?)),
            ("$lte", _) => Ok(to(KeyBound::After, scalar_key(operand)?)),
            ("$in", _) => list().map(Self::In),
            ("$nin", _) => list().map(Self::NotIn),
            ("$contains", _) => Ok(Self::Contains(fold_case(
                &json_text::text(operand).ok_or_else(|| wrong_type("a string"))?,
            ))),
            ("$all", _) => list().map(Self::All),
            ("$exists", "true") => {
                Ok(Self::Between(KeyBound::After(vec![MISSING]), KeyBound::After(vec![OTHER])))
            }
            ("$exists", "false") => Ok(Self::Equal(vec![MISSING])),
            ("$exists", _) => Err(wrong_type("true or false")),
            ("$beginsWith", _) => {
                let key = key::encode_json(operand);
                let start = match key.strip_suffix(&STRING_END) {
                    Some(start) if key[0] == STRING => start,
                    _ => return Err(wrong_type("a string")),
                };
                Ok(Self::Between(KeyBound::Before(start.to_vec()), KeyBound::After(start.to_vec())))
            }
            _ => Err(format!(
                "unknown operator `{operator:.40}`; a field takes $eq, $ne, $gt, $gte, $lt, $lte, $in, $nin, \
                 $all, $elemMatch, $beginsWith, $contains and $exists, and an inner field is written as `a.b`"
            )),
        }
    }

    fn holds(&self, field: &Field, document: Document<'_>) -> bool {
        let items = || field.find(document.json).and_then(json_text::items).unwrap_or_default().into_iter();
        // A missing field gives `None`.
        let is_in = |keys: &BTreeSet<Vec<u8>>| match field.key(document).as_slice() {
            [MISSING] => None,
            [OTHER] => Some(items().any(|item| keys.contains(&key::encode_json(item)))),
            key => Some(keys.contains(key)),
        };
        match self {
            Self::Equal(key) => field.key(document) == *key,
            Self::In(keys) => is_in(keys) == Some(true),
            Self::NotIn(keys) => is_in(keys) == Some(false),
            Self::Not(other) => {
                let key = field.key(document);
                key != *other && key != [MISSING]
            }
            Self::Between(low, high) => {
                let key = field.key(document);
                low.precedes(&key) && !high.precedes(&key)
            }
            Self::All(wanted) => {
                !wanted.is_empty() && wanted.is_subset(&items().map(key::encode_json).collect())
            }
            Self::AnyItem(all) => {
                items().any(|json| all.iter().all(|selector| selector.matches(Document { json, ..document })))
            }
            Self::Contains(part) => {
                let text = match field {
                    Field::Name => Some(document.name.into()),
                    Field::Path(_) => field.find(document.json).and_then(json_text::text),
                };
                text.is_some_and(|text| fold_case(&text).contains(part))
            }
        }
    }
}

/// Folds the case of a text. Lowercasing alone leaves two sigmas, and uppercasing alone leaves both `ẞ` and `SS`. The
/// Turkish `İ` would keep its dot as a separate character, and so differ from its lower case `i`.
fn fold_case(text: &str) -> String {
    text.replace('İ', "i").to_lowercase().to_uppercase()
}

impl KeyBound {
    /// Returns the equivalent bound for inverted (descending) keys.
    pub(super) fn inverted(&self) -> Self {
        match self {
            Self::Before(start) => Self::After(key::inverted(start)),
            Self::After(start) => Self::Before(key::inverted(start)),
        }
    }

    /// Returns the smallest byte string above this bound, among the composite keys that begin with `prefix`.
    pub(super) fn bytes(&self, prefix: &[u8]) -> Vec<u8> {
        match self {
            Self::Before(start) => [prefix, start].concat(),
            Self::After(start) => {
                let last = start.iter().rposition(|byte| *byte < u8::MAX).expect("no key begins with FF");
                [prefix, &start[..last], &[start[last] + 1]].concat()
            }
        }
    }

    fn precedes(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(start) => key >= start.as_slice(),
            Self::After(start) => key > start.as_slice() && !key.starts_with(start),
        }
    }
}

struct Parser {
    conditions: usize,
    /// Whether the parser is within `$elemMatch`.
    is_in_item: bool,
}

impl Parser {
    fn selector(&mut self, json: &str, depth: usize) -> Result<Vec<Selector>, String> {
        let mut all = Vec::new();
        for (name, value) in
            json_text::entries(json).ok_or("a selector must be an object, such as {\"author\": \"ann\"}")?
        {
            match &*name {
                "$and" => all.push(Selector::And(self.list(&name, value, depth)?)),
                "$or" => all.push(Selector::Or(self.list(&name, value, depth)?)),
                _ if name.starts_with('$') && self.is_in_item => {
                    all.push(Selector::Field(Field::Path(Vec::new()), self.test(&name, value, depth)?));
                }
                "_id" if self.is_in_item => all.extend(self.field("/_id", value, depth)?),
                _ if name.starts_with('$') => {
                    return Err(format!(
                        "unknown operator `{name:.40}`; a selector has fields, $and and $or"
                    ));
                }
                _ => all.extend(self.field(&name, value, depth)?),
            }
        }
        if self.is_in_item && all.is_empty() {
            self.count_condition()?;
        }
        Ok(all)
    }

    fn list(&mut self, operator: &str, json: &str, depth: usize) -> Result<Vec<Selector>, String> {
        let items =
            json_text::items(json).ok_or_else(|| format!("`{operator}` needs a list of selectors"))?;
        if depth == MAX_DEPTH {
            return Err(format!("`$and` and `$or` can nest at most {MAX_DEPTH} levels"));
        }
        // The search checks its time only between documents, so the work for each item needs a limit.
        if self.is_in_item {
            self.count_condition()?;
        }
        items.into_iter().map(|item| self.selector(item, depth + 1).map(Selector::And)).collect()
    }

    fn field(&mut self, name: &str, json: &str, depth: usize) -> Result<Vec<Selector>, String> {
        let field = Field::parse(name)?;
        let tests = json_text::entries(json).filter(|tests| !tests.is_empty());
        let tests = tests.unwrap_or_else(|| vec![("$eq".into(), json)]);
        let mut all = Vec::new();
        for (operator, operand) in tests {
            let test = self
                .test(&operator, operand, depth)
                .map_err(|error| format!("field `{name:.40}`: {error}"))?;
            all.push(Selector::Field(field.clone(), test));
        }
        Ok(all)
    }

    fn test(&mut self, operator: &str, operand: &str, depth: usize) -> Result<Predicate, String> {
        self.count_condition()?;
        if operator != "$elemMatch" {
            return Predicate::parse(operator, operand);
        }
        if !operand.starts_with('{') {
            return Err(r#"`$elemMatch` needs an object, such as {"id": 7} or {"$gt": 1}"#.to_owned());
        }
        let outer = std::mem::replace(&mut self.is_in_item, true);
        let all = self.selector(operand, depth);
        self.is_in_item = outer;
        all.map(Predicate::AnyItem)
    }

    fn count_condition(&mut self) -> Result<(), String> {
        self.conditions += 1;
        if self.conditions > MAX_CONDITIONS {
            return Err(format!(
                "a selector can have at most {MAX_CONDITIONS} conditions; `$in` counts as one"
            ));
        }
        Ok(())
    }
}
