//! The paths and reasons that an operator gets for unreadable values.

use crdt_core::codec::{DecodeError, Limits, Step};
use crdt_core::{Crdt, Delta, Doc, LwwMap, LwwRegister, OrMap, OrSet};

use super::{New, Old, load, pass, refunded, replica};

#[derive(Crdt, Debug)]
struct Shop<V: Clone + 'static> {
    #[crdt(tag = 4)]
    orders: OrMap<String, LwwMap<u32, V>>,
    state: LwwRegister<V>,
}

#[test]
fn each_unreadable_value_is_reported_with_its_path_and_reason() {
    let mut new = Doc::<Shop<New>>::default();
    let delta = new.update(&mut replica(1), |shop| {
        shop.orders.entry("ann").insert(4711, refunded());
        shop.orders.entry("ann").insert(4712, New::Paid);
        shop.state.set(refunded());
    });
    let old: Delta<Shop<Old>> = pass(&delta);
    assert_eq!((old.entries().len(), old.unreadable_len(), old.is_empty()), (1, 2, false));
    assert_eq!(old.context(), delta.context());
    assert_eq!(old.stamps().count(), 3);
    let found = Doc::from(old.clone()).unreadable();
    assert_eq!(found, old.unreadable());
    assert_eq!(found[0].path_text(), "orders.\"ann\".4711");
    assert_eq!(found[0].path[0], Step::Field { tag: 4, name: "orders" });
    assert_eq!(found[1].path_text(), "state");
    for found in &found {
        assert!(found.reason.contains("unknown variant `Refunded`"), "{found}");
        assert!(delta.entries().iter().any(|(dot, _)| *dot == found.dot));
    }
    assert!(found[0].to_string().starts_with("orders.\"ann\".4711 cannot be read by this build: "));
    assert!(format!("{old:?}").contains("unreadable"));
}

#[test]
fn keys_that_cannot_be_read_are_shown_as_their_bytes() {
    let mut new = Doc::<OrMap<New, OrSet<u8>>>::default();
    let _ = new.update(&mut replica(1), |map| map.entry(&refunded()).insert(1));
    let old: Doc<OrMap<Old, OrSet<u8>>> = load(&new);
    let path = old.unreadable()[0].path_text();
    assert!(path.starts_with("0x81a8") && old.is_empty(), "{path}");
}

/// A value may be unknown, but the rest of its entry must be valid.
#[test]
fn corruption_is_an_error_and_not_an_unreadable_value() {
    let mut new = Doc::<LwwMap<String, New>>::default();
    let delta = new.update(&mut replica(1), |map| map.insert("a".to_owned(), refunded()));
    let bytes = delta.encode().unwrap();
    let decode = |bytes: &[u8]| Delta::<LwwMap<String, Old>>::decode(bytes, &Limits::default());
    assert_eq!(decode(&bytes).map(|delta| delta.unreadable_len()), Ok(1));
    for len in 0..bytes.len() {
        assert!(decode(&bytes[..len]).is_err(), "cut at {len}");
    }
    assert!(decode(&[&bytes[..], &[0]].concat()).is_err(), "a byte too many");
    let text = bytes.windows(3).position(|three| three == b"ann").unwrap();
    let mut corrupted = bytes.clone();
    corrupted[text] = 0xff;
    assert_eq!(decode(&corrupted).err(), Some(DecodeError::Malformed { rule: "text is UTF-8" }));
    let value = bytes.windows(8).position(|eight| eight == b"Refunded").unwrap() - 3;
    assert_eq!(bytes[value], 1, "a value follows");
    let mut corrupted = bytes;
    corrupted[value] = 2;
    assert!(matches!(decode(&corrupted), Err(DecodeError::Malformed { .. })));
}
