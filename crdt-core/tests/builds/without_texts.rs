//! A build without texts reads version 4 of the format.

use crdt_core::codec::{Limits, cross_schema};
use crdt_core::{Crdt, Delta, Doc, LwwMap, Replica, ReplicaId, Text};

#[derive(Crdt)]
struct Old {
    prices: LwwMap<String, u8>,
}

#[derive(Crdt)]
struct New {
    prices: LwwMap<String, u32>,
    note: Text,
}

#[test]
fn a_delta_decodes_like_a_document_even_from_damaged_bytes() {
    let mut doc = Doc::<New>::new();
    for (id, price) in [(2, 7), (1, 700)] {
        let mut me = Replica::new(ReplicaId::from_u128(id));
        let _ = doc.update(&mut me, |shop| shop.note.push_str("open"));
        let _ = doc.update(&mut me, |shop| shop.prices.insert("tea".to_owned(), price));
        let _ = doc.update(&mut me, |shop| shop.prices.insert(id.to_string(), 1));
    }
    let (bytes, limits) = (cross_schema::encode_doc(&doc).unwrap(), Limits::default());
    let delta = Delta::<Old>::decode(&bytes, &limits).unwrap();
    assert_eq!((bytes[0], delta.unreadable_len(), delta.dead().len()), (4, 1, 1));
    for at in 1..bytes.len() {
        for mask in [0, 1, 2, 4, 8, 16, 32, 64, 128] {
            let mut bytes = bytes.clone();
            bytes[at] ^= mask;
            let direct = Delta::<Old>::decode(&bytes, &limits).ok().map(|delta| delta.encode());
            let expected = Doc::<Old>::decode(&bytes, &limits).ok().map(|doc| doc.to_delta().encode());
            assert_eq!(direct, expected, "byte {at}, mask {mask}");
        }
    }
}
