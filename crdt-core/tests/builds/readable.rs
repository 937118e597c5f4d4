//! Values that serde reads back only from their human-readable form.

use std::net::IpAddr;

use crdt_core::codec::{Limits, checked_update};
use crdt_core::{Delta, Doc, LwwRegister, OrMap, Text};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{load, pass, replica};

const IP: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Tcp { ip: IpAddr },
    Local,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Ip(IpAddr),
    Name(String),
}

/// It has an address outside of the flattened part too.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Flattened {
    own: IpAddr,
    #[serde(flatten)]
    peer: Tagged,
}

/// Returns the bytes of a register with this value.
fn saved<V: Clone + std::fmt::Debug + PartialEq + Serialize + DeserializeOwned + 'static>(
    value: &V,
) -> Vec<u8> {
    let mut doc = Doc::<LwwRegister<V>>::default();
    let _ = doc.update(&mut replica(1), |register| register.set(value.clone()));
    let bytes = doc.encode_content().expect("it has bytes");
    let back = load::<LwwRegister<V>>(&bytes);
    assert_eq!((back.get(), back.encode_content().as_ref()), (Some(value), Ok(&bytes)));
    bytes
}

#[test]
fn an_address_comes_back_from_tagged_untagged_and_flattened_types() {
    saved(&Untagged::Ip(IP));
    saved(&Flattened { own: IP, peer: Tagged::Tcp { ip: IP } });
    let bytes = saved(&Tagged::Tcp { ip: IP });
    // A build without this form must not read the value, because it could not write it again.
    let value = &bytes[bytes.windows(2).rposition(|pair| pair == [0x91, 0xc9]).unwrap()..];
    assert!(
        rmp_serde::from_slice::<Tagged>(value).is_err() && rmp_serde::from_slice::<Untagged>(value).is_err()
    );
    for at in bytes.len() - value.len()..bytes.len() {
        for change in [1, 0x10, 0x80, 0xff] {
            let mut other = bytes.clone();
            other[at] ^= change;
            let Ok(delta) = Delta::<LwwRegister<Tagged>>::decode(&other, &Limits::default()) else {
                continue;
            };
            assert!(delta.encode().is_ok());
        }
    }
}

#[test]
fn other_values_keep_their_binary_form() {
    assert!(saved(&Tagged::Local).ends_with(&rmp_serde::to_vec_named(&Tagged::Local).unwrap()));
    assert!(saved(&IP).ends_with(&rmp_serde::to_vec_named(&IP).unwrap()));
}

#[test]
fn such_a_value_can_be_a_key() {
    let (mut doc, key) = (Doc::<OrMap<Tagged, Text>>::default(), Tagged::Tcp { ip: IP });
    let delta = doc.update(&mut replica(1), |texts| texts.entry(&key).push_str("up"));
    for back in [load::<OrMap<Tagged, Text>>(&doc.encode_content().unwrap()), Doc::from(pass(&delta))] {
        assert!(back[&key] == "up");
    }
}

#[test]
fn a_checked_update_refuses_a_value_without_bytes() {
    #[derive(Clone, Debug, Serialize, Deserialize)]
    struct User {
        #[serde(skip_serializing_if = "Vec::is_empty")]
        tags: Vec<u8>,
    }
    let (mut me, mut doc) = (replica(1), Doc::<LwwRegister<User>>::default());
    let refused = checked_update(&mut doc, &mut me, |user| user.set(User { tags: Vec::new() }));
    assert!(refused.unwrap_err().to_string().contains("missing field `tags`") && doc.is_new());
    let delta = checked_update(&mut doc, &mut me, |user| user.set(User { tags: vec![1] })).unwrap();
    assert!(doc.get().is_some_and(|user| user.tags == [1]) && delta.entries()[0].0.seq == 1);
}
