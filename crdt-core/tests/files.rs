//! The type and the checksum of saved documents.
#![expect(clippy::unwrap_used, reason = "the helpers of a test fail like the test")]

use crdt_core::codec::{DecodeError, Limits, Wire};
use crdt_core::guest::LEDGER_TAG;
use crdt_core::{Crdt, Delta, Doc, Json, OrSet, Replica, ReplicaId, SetFrom, Text};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use siphasher::sip128::SipHasher24;

fn document<T: Wire>(value: &Value) -> Doc<T>
where
    for<'a> T::Editor<'a>: SetFrom,
{
    let mut doc = Doc::<T>::new();
    let _ = doc.try_update(&mut Replica::new(ReplicaId::from_u128(7)), |doc| doc.set_from(value)).unwrap();
    doc
}

fn assert_detects_corruption<T: Wire>(doc: &Doc<T>) {
    let (file, content) = (doc.encode().unwrap(), doc.encode_content().unwrap());
    let load =
        |bytes: &[u8]| Doc::<T>::decode(bytes, &Limits::default()).map(|doc| doc.encode_content().unwrap());
    assert_eq!(load(&file).unwrap(), content);
    for bit in 0..file.len() * 8 {
        let mut bytes = file.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        if bit / 8 > file.len() - content.len() {
            assert_eq!(load(&bytes), Err(DecodeError::Checksum));
            assert_eq!(Delta::<T>::decode(&bytes, &Limits::default()), Err(DecodeError::Checksum));
        } else {
            assert!(load(&bytes).is_err(), "bit {bit}");
        }
    }
    assert!((0..file.len()).all(|len| load(&file[..len]).is_err()));
}

#[test]
fn no_file_with_a_changed_bit_loads() {
    assert_detects_corruption(&document::<OrSet<String>>(&json!(["tea", "milk"])));
    assert_detects_corruption(&document::<Text>(&json!("Dear Ann")));
    assert_detects_corruption(&document::<Json>(&json!({ "prices": [100, 101], "shop": "Corner" })));
}

#[test]
fn the_checksum_is_a_part_that_earlier_releases_skip_and_lack() {
    let doc = document::<OrSet<String>>(&json!(["tea"]));
    let content = doc.encode_content().unwrap();
    let mut tag = crdt_core::codec::Writer::default();
    tag.number(LEDGER_TAG);
    let mut shape = [b"\x05OrSet\x01", &tag.into_bytes()[..], b"\x12\0\0"].concat();
    let key = SipHasher24::new().hash(&shape).as_bytes();
    shape.extend(SipHasher24::new_with_key(&key).hash(&content).as_bytes());
    assert_eq!(doc.encode().unwrap(), [&[5, 30], &shape[..], &content].concat());
    assert_eq!(OrSet::<String>::shape().check(&shape), Ok(()));

    let earlier = [b"\x05\x07\x05OrSet\0", &content[..]].concat();
    assert_eq!(Doc::decode(&earlier, &Limits::default()), Ok(doc));
}

#[derive(Crdt)]
struct Forum {
    banned: OrSet<String>,
}

#[derive(Crdt)]
struct Moved {
    admins: OrSet<String>,
    banned: OrSet<String>,
}

#[test]
fn each_way_to_save_a_document_detects_moved_fields() {
    #[derive(Serialize, Deserialize)]
    #[serde(bound = "")]
    struct Row<T: Wire>(Doc<T>);

    let mut doc = Doc::<Forum>::new();
    let _ = doc.update(&mut Replica::random(), |forum| forum.banned.insert("spammer".into()));
    let limits = Limits::default();
    for bytes in [doc.encode(), doc.encode_compact()].map(Result::unwrap) {
        assert!(matches!(Doc::<Moved>::decode(&bytes, &limits), Err(DecodeError::OtherType { .. })));
        assert!(matches!(Delta::<Moved>::decode(&bytes, &limits), Err(DecodeError::OtherType { .. })));
        assert!(Doc::<Forum>::decode(&bytes, &limits).unwrap().banned.contains("spammer"));
        assert_eq!(Delta::decode(&bytes, &limits), Ok(doc.to_delta()));
    }
    let text = serde_json::to_string(&doc).unwrap();
    assert!(serde_json::from_str::<Doc<Moved>>(&text).is_err());
    assert!(serde_json::from_str::<Row<Moved>>(&text).is_err());
    assert_eq!(serde_json::from_str::<Delta<Forum>>(&text).unwrap(), doc.to_delta());
    assert_eq!(serde_json::to_string(&serde_json::from_str::<Row<Forum>>(&text).unwrap()).unwrap(), text);

    let without_type = serde_json::to_string(&doc.encode_content().unwrap()).unwrap();
    assert!(serde_json::from_str::<Doc<Forum>>(&without_type).unwrap().banned.contains("spammer"));
}
