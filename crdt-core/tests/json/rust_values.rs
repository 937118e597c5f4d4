//! Rust values in and out of a document, compared with `serde_json`.

use std::collections::BTreeMap;

use crdt_core::json::{Error, Value};
use crdt_core::{Dot, Json, Side};
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;

use super::{Person, plain, sync_pair};

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Size {
    Small,
    Large,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Shape {
    Dot,
    Circle(f64),
    Line(i8, u64),
    Box { size: Size },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Payment {
    Cash,
    Card { last: u16 },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Name(String);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    name: Name,
    note: Option<String>,
    pair: (char, (), i128),
    shapes: Vec<Shape>,
    by_number: BTreeMap<i32, bool>,
    by_size: BTreeMap<Size, Option<f32>>,
    #[serde(flatten)]
    payment: Payment,
}

fn order() -> Order {
    Order {
        name: Name("a \"b\"\\ \n\t\u{1} é😀".to_owned()),
        note: None,
        pair: ('ß', (), i128::from(i64::MIN)),
        shapes: vec![
            Shape::Dot,
            Shape::Circle(1.0),
            Shape::Line(-1, u64::MAX),
            Shape::Box { size: Size::Large },
        ],
        by_number: [(-3, true), (7, false)].into(),
        by_size: [(Size::Small, Some(0.1)), (Size::Large, None)].into(),
        payment: Payment::Card { last: 4242 },
    }
}

#[test]
fn a_struct_round_trips_in_the_format_of_serde_json() {
    let mut ann = Person::new(1);
    ann.edit(|root| {
        root.set_from(&order()).unwrap();
        assert_eq!(root.to_serde(), Ok(order()));
    });
    let expected: serde_json::Value =
        serde_json::from_str(&serde_json::to_string(&order()).unwrap()).unwrap();
    assert_eq!(ann.json(), expected);
    assert_eq!(ann.doc.to_serde(), Ok(order()));
    assert_eq!(ann.doc.to_serde(), Ok(expected.clone()));
    assert_eq!(Json::to_string(&ann.doc), expected.to_string());
    assert!(ann.write(|root| root.set_from(&expected).unwrap()).is_empty());
}

#[test]
fn a_mismatch_names_its_path() {
    let value = plain(json!({"a/b": [[1], [2, "x"]]}));
    let error = value.to_serde::<BTreeMap<String, Vec<Vec<u8>>>>().unwrap_err();
    assert_eq!(
        error.to_string(),
        r#"cannot convert the value at /a~1b/1/1: invalid type: string "x", expected u8"#
    );
    let error_path =
        |error: Error| if let Error::Mismatch { at, .. } = error { at } else { error.to_string() };
    assert_eq!(
        Value::from_serde(&[Shape::Dot, Shape::Circle(f64::NAN)]).map_err(error_path),
        Err("/1/Circle".into())
    );
    assert_eq!(Value::from_serde(&(0, u128::MAX)).map_err(error_path), Err("/1".into()));
    assert_eq!(Value::from_serde(&BTreeMap::from([((1, 2), 3)])).map_err(error_path), Err(String::new()));
    assert!(plain(json!([1, 2, 3])).to_serde::<(u8, u8)>().is_err(), "an item would be lost");
}

#[test]
fn set_takes_options_references_and_pairs() {
    let (mut ann, name) = (Person::new(1), "Ann".to_owned());
    ann.edit(|root| {
        root.set([("pairs", [("a", 1)])]).unwrap();
        root.entry("name").unwrap().set(&name).unwrap();
        root.entry("none").unwrap().set(None::<i32>).unwrap();
        root.entry("some").unwrap().set(Some(name.len())).unwrap();
        root.entry("slice").unwrap().set(&[1.5, 2.5][..]).unwrap();
    });
    assert_eq!(
        ann.json(),
        json!({"pairs": {"a": 1}, "name": "Ann", "none": null, "some": 3, "slice": [1.5, 2.5]})
    );
    let value = ann.doc.value();
    assert_eq!(value.get("name").and_then(Value::as_str), Some("Ann"));
    assert_eq!(
        value.get("some").map(|some| (some.as_i64(), some.as_f64(), some.as_bool())),
        Some((Some(3), Some(3.0), None))
    );
}

#[test]
fn set_takes_a_value_of_serde_json() {
    let (mut ann, value) = (Person::new(1), json!({"a": [null, true, -1, u64::MAX, 0.5, "x", {}]}));
    ann.edit(|root| root.set(value.clone()).unwrap());
    assert_eq!(ann.json(), value);
    assert_eq!(serde_json::Value::from(ann.doc.value()), value);
}

#[test]
fn the_id_of_an_item_survives_as_text_and_finds_the_moved_item() {
    let mut people = Person::pair(json!(["a", "b", "c"]));
    let id = people[0].doc.id(2).unwrap();
    assert_eq!(id.to_string().parse(), Ok(id));
    assert_eq!(serde_json::from_value::<Dot>(json!(id.to_string())).unwrap(), id);
    assert_eq!(rmp_serde::from_slice::<Dot>(&rmp_serde::to_vec(&id).unwrap()).unwrap(), id);
    people[1].edit(|list| list.move_item(2, 0).unwrap());
    sync_pair(&mut people);
    people[0].edit(|list| {
        assert_eq!((list.index_of(id), list.id(0)), (Some(0), Some(id)));
        list.iter()
            .skip(1)
            .for_each(|item| item.set(format!("{}!", item.to_serde::<char>().unwrap())).unwrap());
    });
    let list = &people[0].doc;
    assert_eq!(list.iter().map(Json::to_string).collect::<String>(), r#""c""a!""b!""#);
    assert_eq!((list.index_of(id), list.ids().next(), list.entries().count()), (Some(0), Some(id), 0));
    for text in
        ["", "7", "x.7", "00000000-0000-0000-0000-000000000001.0", "00000000-0000-0000-0000-000000000001.-1"]
    {
        assert!(text.parse::<Dot>().is_err(), "{text}");
    }
}

#[test]
fn an_empty_text_is_a_text() {
    let mut ann = Person::new(1);
    ann.edit(|root| _ = root.text().unwrap());
    let caret = ann.doc.as_text().unwrap().anchor(0, Side::Before);
    ann.edit(|root| root.text().unwrap().push('é'));
    assert_eq!(ann.doc.as_text().unwrap().index_of(&caret), 1);
    ann.edit(|root| root.text().unwrap().clear());
    assert_eq!(ann.doc.as_text().unwrap(), "");
}

/// A number of `serde_json` serializes like this if any crate of the program enables `arbitrary_precision`.
#[derive(Serialize)]
#[serde(rename = "$serde_json::private::Number")]
struct PreciseNumber {
    #[serde(rename = "$serde_json::private::Number")]
    digits: &'static str,
}

#[test]
fn a_number_with_arbitrary_precision_stays_a_number() {
    let convert = |digits| Value::from_serde(&PreciseNumber { digits });
    assert_eq!(convert("3"), Ok(Value::from(3)));
    assert_eq!(convert("-3"), Ok(Value::from(-3)));
    assert_eq!(convert("18446744073709551615"), Ok(Value::from(u64::MAX)));
    assert_eq!(convert("1.5"), Value::from_serde(&1.5));
    assert_eq!(convert("1e3"), Value::from_serde(&1000.0));
    // Without the feature, `serde_json` parses this as a double too.
    assert_eq!(convert("100000000000000000000"), Value::from_serde(&1e20));
    for inexact in ["18446744073709551617", "-9223372036854775809"] {
        assert!(
            convert(inexact)
                .unwrap_err()
                .to_string()
                .ends_with("has more than 64 bits; store it as a string")
        );
    }
    assert!(convert("1e999").is_err() && convert("three").is_err());
}

#[derive(Serialize, Deserialize)]
struct Message {
    body: Box<RawValue>,
}

fn message(body: &str) -> Message {
    Message { body: RawValue::from_string(body.to_owned()).unwrap() }
}

#[test]
fn a_raw_value_is_stored_as_its_value_and_can_be_read_back() {
    for body in [r#"{"a":[1,-2,1.5,null],"b":"\"é"}"#, "18446744073709551615", r#""text""#, "true", "null"] {
        let mut ann = Person::new(1);
        ann.edit(|root| root.set_from(&message(body)).unwrap());
        assert_eq!(serde_json::to_string(&*ann.doc).unwrap(), format!(r#"{{"body":{body}}}"#));
        let read: Message = crdt_core::json::to_serde(&*ann.doc).unwrap();
        assert_eq!(read.body.get(), body);
    }
}

#[test]
fn a_raw_value_that_cannot_be_parsed_is_an_error_with_its_path() {
    for body in ["1e999".to_owned(), "[".repeat(10_000) + &"]".repeat(10_000)] {
        let error = Value::from_serde(&message(&body)).unwrap_err();
        assert!(matches!(&error, Error::Mismatch { at, .. } if at == "/body"), "{error}");
    }
}
