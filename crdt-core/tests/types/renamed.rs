//! A write fails if its type reads a field under another name, and would lose the value.

use std::collections::HashMap;
use std::fmt::Debug;
use std::hash::{Hash, Hasher};
use std::net::IpAddr;

use crdt_core::codec::checked_update;
use crdt_core::{Doc, LwwRegister, OrSet};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};

use crate::support::replica;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all(serialize = "camelCase"), default)]
struct Address {
    #[serde(deserialize_with = "lowercase")]
    city: String,
    postal_code: Option<String>,
    house_number: u32,
    other_names: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Flattened {
    #[serde(flatten)]
    address: Address,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Home(Address),
    /// Only the human-readable form of an `IpAddr` comes back from serde's buffer.
    Server {
        ip: IpAddr,
        address: Address,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Home(Address),
}

fn lowercase<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Ok(String::deserialize(from)?.to_lowercase())
}

fn address(city: &str) -> Address {
    Address { city: city.to_owned(), ..Address::default() }
}

/// Returns the value that a write shows, or its error. `Doc::encode` must agree.
fn written<V: Clone + Serialize + DeserializeOwned + 'static>(value: V) -> Result<V, String> {
    let (mut checked, mut plain) = (Doc::<LwwRegister<V>>::new(), Doc::<LwwRegister<V>>::new());
    let result = checked_update(&mut checked, &mut replica(1), |register| register.set(value.clone()));
    let _ = plain.update(&mut replica(1), |register| register.set(value));
    assert_eq!(plain.encode().is_ok(), result.is_ok());
    result.map(|_| checked.get().cloned().expect("the write is visible")).map_err(|error| error.to_string())
}

#[track_caller]
fn assert_rejected<V: Clone + Debug + Serialize + DeserializeOwned + 'static>(value: V, field: &str) {
    let error = written(value).expect_err("the field would be lost");
    assert!(error.contains(&format!("the field `{field}`")), "{error}");
}

/// Checks an address inside another type. Its city is normalised, so it never comes back unchanged.
#[track_caller]
fn check_inside<V: Clone + Debug + PartialEq + Serialize + DeserializeOwned + 'static>(
    wrap: impl Fn(Address) -> V,
) {
    for city in ["oslo", "Oslo"] {
        assert_eq!(written(wrap(address(city))), Ok(wrap(address("oslo"))), "the defaults come back");
        let lost = [
            Address { postal_code: Some("0150".to_owned()), ..address(city) },
            Address { house_number: 7, ..address(city) },
            Address { other_names: vec!["Christiania".to_owned()], ..address(city) },
        ];
        for address in lost {
            assert!(written(wrap(address.clone())).is_err(), "{address:?}");
        }
    }
}

#[test]
fn a_field_that_is_renamed_in_one_direction_is_accepted_only_with_its_default() {
    check_inside(|address| address);
    check_inside(|address| Some((1, Box::new(address))));
    check_inside(|last| [vec![address("lima"); 200], vec![last]].concat());
    check_inside(|last| {
        (0..200)
            .map(|key| (key.to_string(), address("lima")))
            .chain([(String::new(), last)])
            .collect::<HashMap<_, _>>()
    });
    check_inside(|address| Flattened { address });
    check_inside(Tagged::Home);
    check_inside(|address| Tagged::Server { ip: IpAddr::from([192, 0, 2, 1]), address });
    check_inside(Untagged::Home);
}

#[test]
fn the_error_names_the_field() {
    #[derive(Clone, Debug, Serialize, Deserialize)]
    #[serde(rename_all_fields(deserialize = "UPPERCASE"))]
    enum Event {
        Moved { to: Option<u8> },
    }

    #[derive(Clone, Debug, Serialize, Deserialize)]
    struct User {
        #[serde(rename(serialize = "residence"), default)]
        home: Address,
    }

    let address = Address { postal_code: Some("0150".to_owned()), ..address("Oslo") };
    assert_rejected(address.clone(), "postalCode");
    assert_rejected(Flattened { address }, "postalCode");
    assert_rejected(Event::Moved { to: Some(1) }, "to");
    assert_rejected(User { home: self::address("Oslo") }, "residence");
}

#[test]
fn an_element_is_rejected_even_if_its_equality_skips_the_lost_field() {
    #[derive(Clone, Debug, Serialize, Deserialize)]
    struct Office(u8, Address);

    impl PartialEq for Office {
        fn eq(&self, other: &Self) -> bool {
            self.0 == other.0
        }
    }

    impl Eq for Office {}

    impl Hash for Office {
        fn hash<H: Hasher>(&self, state: &mut H) {
            self.0.hash(state);
        }
    }

    for house_number in [0, 7] {
        let address = Address { house_number, ..address("oslo") };
        let office = Office(1, address.clone());
        let by_id =
            checked_update(&mut Doc::<OrSet<Office>>::new(), &mut replica(1), |set| set.insert(office));
        let by_all =
            checked_update(&mut Doc::<OrSet<Address>>::new(), &mut replica(1), |set| set.insert(address));
        assert_eq!([by_id.is_ok(), by_all.is_ok()], [house_number == 0; 2]);
    }
}

#[test]
fn a_type_may_ignore_a_field_on_purpose() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct Order {
        #[serde(alias = "amount")]
        units: u8,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        discount: Option<u8>,
        #[serde(default, skip_serializing)]
        attempts: u8,
        #[serde(skip_deserializing)]
        total: u8,
        #[serde(skip_deserializing)]
        cached: Address,
        contact: Untagged,
    }

    let contact = Untagged::Home(address("oslo"));
    let order =
        Order { units: 2, discount: None, attempts: 0, total: 0, cached: Address::default(), contact };
    assert_eq!(written(Order { attempts: 1, total: 9, cached: address("lima"), ..order.clone() }), Ok(order));
}

#[test]
fn an_alias_makes_a_renamed_field_readable() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Parcel {
        #[serde(rename(serialize = "postalCode"), alias = "postalCode")]
        postal_code: Option<u16>,
    }

    assert_eq!(written(Parcel { postal_code: Some(150) }), Ok(Parcel { postal_code: Some(150) }));
}
