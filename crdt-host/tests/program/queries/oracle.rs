//! Differential test: compares random queries on random documents with a naive reference implementation.

use std::cmp::Ordering;

use serde_json::{Map, Value, json};

use super::{HIGH_LIMITS, names, put};
use crate::{Dir, Host};

const FIELDS: [&str; 3] = ["a", "b", "in.c"];

struct Rng(u64);

impl Rng {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    fn scalar(&mut self) -> Value {
        let long = |len: usize, end: &str| json!("x".repeat(len) + end);
        let short = json!([
            null,
            false,
            true,
            0,
            -0.0,
            1,
            1.0,
            1.5,
            -2,
            -2.5,
            i64::MIN,
            i64::MIN + 1,
            1u64 << 53,
            (1u64 << 53) + 1,
            9_007_199_254_740_992.0,
            u64::MAX,
            u64::MAX - 1,
            "",
            "1",
            "x",
            "x\0",
            "x\0y",
            "x\u{1}",
            "[1]",
            "é\"",
            "\u{ffff}",
            "🌱"
        ]);
        match self.below(31) {
            27 => long(254, "a"),
            28 => long(254, "b"),
            29 => long(1100, "a"),
            30 => long(1100, "b"),
            index => short[index].clone(),
        }
    }

    fn document(&mut self) -> Value {
        let mut object = |keys: &[&str]| {
            let mut object = Map::new();
            for key in keys {
                let value = match self.below(8) {
                    0 => continue,
                    1 => json!([self.scalar(), self.scalar(), { "a": 1 }]),
                    2..5 => json!(self.below(2)),
                    _ => self.scalar(),
                };
                object.insert((*key).to_owned(), value);
            }
            Value::Object(object)
        };
        let mut document = object(&["a", "b"]);
        document["in"] = object(&["c"]);
        document
    }

    fn selector(&mut self, depth: usize) -> Value {
        let (field, scalar) = (FIELDS[self.below(3)], self.scalar());
        let test = match self.below(if depth < 2 { 19 } else { 14 }) {
            0 => json!({ "$eq": self.below(2) }),
            1 => json!({ "$ne": scalar }),
            2 => json!({ "$gt": scalar }),
            3 => json!({ "$gte": scalar }),
            4 => json!({ "$lt": scalar, "$gt": i64::MIN }),
            5 => json!({ "$lte": scalar }),
            6 => json!({ "$in": [scalar, 1, "x".repeat(254) + "a", "x".repeat(254) + "b"] }),
            7 => json!({ "$exists": self.below(2) == 0 }),
            8 => json!({ "$all": [scalar] }),
            9 => json!({ "$beginsWith": (["", "x", "x\0"][self.below(3)]) }),
            10 => json!({ "$eq": scalar }),
            11 => json!({ "$nin": [scalar, 1] }),
            12 => json!({ "$contains": (["", "XA", "É", "\0Y"][self.below(4)]) }),
            13 => json!({ "$elemMatch": { "$gte": scalar, "$ne": 1 } }),
            14 => json!({ "$elemMatch": self.selector(depth + 1) }),
            15 => return json!({ "$or": [self.selector(depth + 1), self.selector(depth + 1)] }),
            16 => return json!({ "_id": { "$gte": "p/5" } }),
            _ => return json!({ "$and": [self.selector(depth + 1), self.selector(depth + 1)] }),
        };
        json!({ field: test })
    }
}

/// Returns the value at a dotted path. The test stores each document's name under `_id`.
fn field<'a>(document: &'a Value, path: &str) -> Option<&'a Value> {
    path.split('.').try_fold(document, |value, key| value.get(key))
}

fn type_rank(value: Option<&Value>) -> u8 {
    match value {
        None => 0,
        Some(Value::Null) => 1,
        Some(Value::Bool(_)) => 2,
        Some(Value::Number(_)) => 3,
        Some(Value::String(_)) => 4,
        Some(_) => 5,
    }
}

/// Doubles a number, for exact comparison as an integer. All numbers in this test are multiples of 0.5.
fn doubled(value: &Value) -> Option<i128> {
    let number = value.as_number()?;
    number.as_i128().map(|whole| 2 * whole).or(number.as_f64().map(|double| (2.0 * double) as i128))
}

fn compare(left: Option<&Value>, right: Option<&Value>) -> Ordering {
    let parts = |value: Option<&Value>| {
        let text = value.and_then(Value::as_str).map(str::to_owned);
        (type_rank(value), value.and_then(Value::as_bool), value.and_then(doubled), text)
    };
    parts(left).cmp(&parts(right))
}

fn satisfies(value: Option<&Value>, operator: &str, operand: &Value) -> bool {
    let order = (type_rank(value) == type_rank(Some(operand))).then(|| compare(value, Some(operand)));
    let operands = || operand.as_array().unwrap().iter();
    let items = || value.and_then(Value::as_array).into_iter().flatten();
    match operator {
        "$eq" => order.is_some_and(Ordering::is_eq),
        "$ne" => value.is_some() && !satisfies(value, "$eq", operand),
        "$gt" if operand.is_null() => value.is_some_and(|value| !value.is_null()),
        "$gte" if operand.is_null() => value.is_some(),
        "$gt" => order.is_some_and(Ordering::is_gt),
        "$gte" => order.is_some_and(Ordering::is_ge),
        "$lt" => order.is_some_and(Ordering::is_lt),
        "$lte" => order.is_some_and(Ordering::is_le),
        "$in" => items().chain(value).any(|item| operands().any(|one| satisfies(Some(item), "$eq", one))),
        "$nin" => value.is_some() && !satisfies(value, "$in", operand),
        "$elemMatch" => items().any(|item| is_match(item, operand)),
        "$contains" => value
            .and_then(Value::as_str)
            .is_some_and(|text| text.contains(&operand.as_str().unwrap().to_lowercase())),
        "$exists" => *operand == value.is_some(),
        "$all" => value.and_then(Value::as_array).is_some_and(|items| {
            operands().all(|one| items.iter().any(|item| satisfies(Some(item), "$eq", one)))
        }),
        _ => value.and_then(Value::as_str).is_some_and(|text| text.starts_with(operand.as_str().unwrap())),
    }
}

fn is_match(document: &Value, selector: &Value) -> bool {
    selector.as_object().unwrap().iter().all(|(key, rest)| match &**key {
        "$and" => rest.as_array().unwrap().iter().all(|inner| is_match(document, inner)),
        "$or" => rest.as_array().unwrap().iter().any(|inner| is_match(document, inner)),
        _ if key.starts_with('$') => satisfies(Some(document), key, rest),
        _ => (rest.as_object().unwrap().iter())
            .all(|(operator, operand)| satisfies(field(document, key), operator, operand)),
    })
}

fn check(host: &Host, documents: &[Value], selector: &Value, sort: &[(&str, bool)]) {
    let mut matching: Vec<_> = documents.iter().filter(|document| is_match(document, selector)).collect();
    let by_name = [("_id", sort.last().is_some_and(|(_, is_descending)| *is_descending))];
    matching.sort_by(|left, right| {
        sort.iter().chain(&by_name).fold(Ordering::Equal, |order, (path, is_descending)| {
            let next = || compare(field(left, path), field(right, path));
            order.then_with(|| if *is_descending { next().reverse() } else { next() })
        })
    });
    let expected: Vec<_> = matching.iter().map(|document| document["_id"].as_str().unwrap()).collect();
    let sort = sort
        .iter()
        .map(|(path, is_descending)| json!({ *path: if *is_descending { "desc" } else { "asc" } }));
    let limit = expected.len() / 3 + 1;
    let sort: Value = sort.collect();
    let mut query =
        json!({ "prefix": "p/", "selector": selector, "sort": sort, "fields": [], "limit": limit });
    // The first pages can run without an index, and the later ones with it.
    assert_eq!(host.all_pages("", query.clone()), expected, "{query}");
    query["bookmark"] = host.query(&query)["bookmark"].clone();
    (query["count"], query["sum"]) = (json!(true), json!(["n"]));
    let response = host.query(&query);
    let sum: u64 = matching.iter().map(|document| document["n"].as_u64().unwrap()).sum();
    assert_eq!((&response["count"], &response["sum"]["n"]), (&json!(expected.len()), &json!(sum)), "{query}");
    if !query["bookmark"].is_null() {
        assert_eq!(names(&response), expected[limit..expected.len().min(2 * limit)], "{query}");
    }
}

#[test]
fn filters_sorting_pages_and_totals_match_a_reference_implementation() {
    let (dir, mut rng) = (Dir::new(), Rng(1));
    let host = Host::start(&dir.0, &HIGH_LIMITS);
    host.batch("", ["p", "p0", "o/1"].map(|name| put(name, &json!({ "a": 1, "n": 1 }))));
    let mut documents = vec![Value::Null; 1100];
    let rounds = if std::env::var_os("EXHAUSTIVE").is_some() { 20 } else { 2 };
    for round in 0..rounds {
        // Later rounds change rows that have indexes.
        let changed = documents.iter_mut().enumerate().step_by(if round == 0 { 1 } else { 7 + round });
        let changes = changed.map(|(number, document)| {
            *document = rng.document();
            document["n"] = json!(number);
            let change = put(&format!("p/{number}"), document);
            document["_id"] = change["name"].clone();
            change
        });
        host.batch("", changes);
        check(&host, &documents, &json!({ "a": { "$gt": 0, "$lte": 1.5 } }), &[("a", true), ("b", false)]);
        check(&host, &documents, &json!({ "b": { "$beginsWith": "xx" } }), &[("b", true)]);
        check(&host, &documents, &json!({ "a": { "$in": [1, "x"] }, "b": { "$in": [1] } }), &[]);
        check(&host, &documents, &json!({ "b": { "$gt": null, "$nin": [0, 1] } }), &[("b", true)]);
        for _ in 0..14 {
            let column = |rng: &mut Rng| (["a", "b", "in.c", "_id"][rng.below(4)], rng.below(2) == 0);
            let sort: Vec<_> = (0..rng.below(4)).map(|_| column(&mut rng)).collect();
            check(&host, &documents, &rng.selector(0), &sort);
        }
    }
}
