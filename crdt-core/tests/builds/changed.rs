//! Keys and values that differ from their decoded form, in a document without a node.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};
use std::fmt::Debug;
use std::net::IpAddr;

use crdt_core::codec::checked_update;
use crdt_core::{Doc, LwwRegister, OrSet};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

use super::{load, pass, replica};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Setting {
    Extra(Option<Value>),
    Contacts(Vec<Contact>),
    Login(Login),
    Tags(HashSet<Cow<'static, str>>),
    Stock(#[serde(deserialize_with = "without_zeros")] BTreeMap<u8, u8>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Contact {
    Office { room: u8, phone: u8 },
    Short { name: u8 },
    Long { name: u8, phone: u8 },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Login {
    #[serde(flatten)]
    origin: Option<Origin>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Origin {
    address: IpAddr,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "String")]
struct Lowercase(String);

impl From<String> for Lowercase {
    fn from(text: String) -> Self {
        Self(text.to_lowercase())
    }
}

fn without_zeros<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<u8, u8>, D::Error> {
    Ok(BTreeMap::deserialize(from)?.into_iter().filter(|(_, count)| *count > 0).collect())
}

/// Checks that a file, a delta and a checked update all give the expected value.
fn assert_arrives<V: Clone + Debug + PartialEq + Serialize + DeserializeOwned + 'static>(
    value: &V,
    expected: &V,
) {
    let mut doc = Doc::<LwwRegister<V>>::new();
    let delta = doc.update(&mut replica(1), |register| register.set(value.clone()));
    let mut checked = Doc::<LwwRegister<V>>::new();
    let _ = checked_update(&mut checked, &mut replica(1), |register| register.set(value.clone()))
        .expect("no loss");
    for doc in [load(&doc.encode().expect("no loss")), Doc::from(pass(&delta)), checked] {
        assert_eq!(doc.get(), Some(expected));
    }
}

#[test]
fn a_value_without_loss_is_accepted() {
    let settings = [
        Setting::Extra(None),
        Setting::Extra(Some(json!({ "none": null, "list": [null, 1, -1, 1.0, u64::MAX, "", {}] }))),
        Setting::Contacts(vec![Contact::Short { name: 1 }, Contact::Office { room: 1, phone: 2 }]),
        Setting::Login(Login { origin: None }),
        Setting::Login(Login { origin: Some(Origin { address: [192, 0, 2, 1].into() }) }),
        Setting::Tags(["a", "b", "c", "d", "e"].map(Cow::Borrowed).into()),
    ];
    for setting in &settings {
        assert_arrives(setting, setting);
    }
}

#[test]
fn a_type_may_normalise_its_values() {
    assert_arrives(&Setting::Stock([(1, 0), (2, 5)].into()), &Setting::Stock([(2, 5)].into()));
}

#[test]
fn a_value_that_loses_a_part_has_no_bytes() {
    let contacts = vec![Contact::Office { room: 1, phone: 2 }, Contact::Long { name: 1, phone: 2 }];
    for setting in [Setting::Extra(Some(Value::Null)), Setting::Contacts(contacts)] {
        let mut doc = Doc::<LwwRegister<Setting>>::new();
        let checked = checked_update(&mut doc, &mut replica(1), |register| register.set(setting.clone()));
        assert!(doc.is_new());
        let delta = doc.update(&mut replica(1), |register| register.set(setting));
        for error in [checked.err(), delta.encode().err(), delta.encode_compact().err(), doc.encode().err()] {
            assert!(error.is_some_and(|error| error.to_string().contains("changed::Setting`")));
        }
    }
}

#[test]
fn a_key_that_changes_is_rejected_but_a_stored_one_loads() {
    let mut old = Doc::<OrSet<String>>::new();
    let _ = old.update(&mut replica(1), |names| names.insert("Ann".into()));
    let mut names = load::<OrSet<Lowercase>>(&old.encode().unwrap());
    let error = checked_update(&mut names, &mut replica(2), |names| names.insert(Lowercase("Bob".into())));
    assert!(error.unwrap_err().to_string().contains("changed::Lowercase`"));
    let mut names = load::<OrSet<Lowercase>>(&names.encode().unwrap());
    assert_eq!(Vec::from_iter(names.iter()), [&Lowercase("ann".into())]);
    let _ =
        checked_update(&mut names, &mut replica(2), |names| names.remove(&Lowercase("ann".into()))).unwrap();
    assert!(names.is_empty());
}
