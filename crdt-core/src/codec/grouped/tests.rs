//! Checks the exact bytes of version 3, the rejection of invalid input, and that the order does not matter.

use proptest::prelude::*;

use crate::codec::{DecodeError, Group, Limits, Writer};
use crate::{Delta, Doc, OrMap, OrSet, Replica, ReplicaId};

type Carts = OrMap<String, OrSet<u8>>;

const ID: ReplicaId = ReplicaId::from_u128(0x0707_0707_0707_0707_0707_0707_0707_0707);

/// Creates a document in which one replica has written these elements under these keys. The dots start at 1.
fn carts(writes: &[(&str, u8)]) -> Doc<Carts> {
    let (mut me, mut doc) = (Replica::new(ID), Doc::<Carts>::default());
    for (key, element) in writes {
        let _ = doc.update(&mut me, |carts| carts.entry(*key).insert(*element));
    }
    doc
}

/// Builds version 3 with `live` dots from 1 on. The entries have these bytes.
fn grouped(live: u8, entries: &[&[u8]]) -> Vec<u8> {
    [&[3, 1][..], &[7; 16], &[1, 0, live - 1, 0], &entries.concat()].concat()
}

fn decode(bytes: &[u8]) -> Result<Doc<Carts>, DecodeError> {
    let doc = Doc::<Carts>::decode(bytes, &Limits::default());
    let delta = Delta::<Carts>::decode(bytes, &Limits::default());
    // A document converts some errors to `OtherType`.
    let via_delta = delta.clone().map(Doc::from).map_err(DecodeError::into_document_error);
    assert_eq!(
        via_delta,
        doc.map_err(DecodeError::into_document_error),
        "a delta and a document are read alike"
    );
    delta.map(Doc::from)
}

fn contents(doc: &Doc<Carts>) -> Vec<(String, Vec<u8>)> {
    let carts = doc.sorted().into_iter();
    carts.map(|(key, cart)| (key.clone(), cart.sorted().into_iter().copied().collect())).collect()
}

#[test]
fn the_entries_of_a_key_are_written_together() {
    let doc = carts(&[("a", 1), ("b", 2), ("a", 3)]);
    // The step, twice the number of shared bytes plus one if the lengths are equal, the length if they
    // differ, and the rest.
    let expected = grouped(3, &[&[0, 0, 3, 0xa1, b'a', 1], &[2, 2 * 2 + 1, 3], &[0, 2 + 1, b'b', 2]]);
    assert_eq!(doc.encode_content().unwrap(), expected);
    assert_eq!(doc.encode_compact_content().unwrap(), expected);
    let back = decode(&expected).unwrap();
    assert_eq!(back, doc);
    assert_eq!(contents(&back), [("a".to_owned(), vec![1, 3]), ("b".to_owned(), vec![2])]);
    // Without two entries under one key, the versions are 1 and 2.
    assert_eq!(carts(&[("a", 1), ("b", 2)]).encode_content().unwrap()[0], 1);
    assert_eq!(carts(&[("a", 1), ("b", 2)]).encode_compact_content().unwrap()[0], 2);
}

#[test]
fn a_decoded_document_can_be_edited() {
    let doc = carts(&[("a", 1), ("b", 2), ("a", 3), ("b", 4), ("c", 5)]);
    let mut back = decode(&doc.encode_content().unwrap()).unwrap();
    assert_eq!((back.len(), back.live_len()), (3, 5));
    let _ = back.update(&mut Replica::new(ReplicaId::from_u128(8)), |carts| {
        carts.remove("b");
        carts.entry("a").remove(&1);
        carts.entry("c").insert(6);
    });
    assert_eq!(contents(&back), [("a".to_owned(), vec![3]), ("c".to_owned(), vec![5, 6])]);
}

#[test]
fn each_dot_has_one_entry() {
    const FIRST: &[u8] = &[0, 0, 3, 0xa1, b'a', 1];
    let with_step = |step: &[u8]| decode(&grouped(3, &[FIRST, step, &[5, 2], &[0, 5, 3]]));
    let rejected = Err(DecodeError::Malformed { rule: "every dot has one entry" });
    assert!(with_step(&[0]).is_ok() && with_step(&[1]).is_ok() && with_step(&[2]).is_ok());
    assert_eq!(with_step(&[3]), rejected, "beyond the last");
    assert_eq!(with_step(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1]), rejected);
    let twice = grouped(3, &[&[2], &FIRST[1..], &[0, 5, 2], &[2, 5, 3]]);
    assert_eq!(decode(&twice), rejected);
    let late = grouped(3, &[&[2], &FIRST[1..], &[0, 5, 2], &[0, 5, 3]]);
    assert_eq!(contents(&decode(&late).unwrap()), [("a".to_owned(), vec![1, 2, 3])]);
}

#[test]
fn truncated_or_longer_input_is_refused() {
    let bytes = carts(&[("a", 1), ("b", 2), ("a", 3)]).encode_content().unwrap();
    for len in 0..bytes.len() {
        assert_eq!(decode(&bytes[..len]), Err(DecodeError::Truncated), "cut to {len}");
    }
    let rule = "no bytes follow the end";
    assert_eq!(decode(&[&bytes[..], &[0]].concat()), Err(DecodeError::Malformed { rule }));
    let longer = grouped(2, &[&[0, 0, 4, 0xa1, b'a', 1, 1], &[0, 9]]);
    assert_eq!(decode(&longer), Err(DecodeError::Malformed { rule }), "after an entry");
    // The header declares 128 dots, but no entries follow.
    let claim = [&[3, 1][..], &[7; 16], &[1, 0, 0x7f, 0]].concat();
    assert_eq!(decode(&claim), Err(DecodeError::Truncated));
    // An entry takes at least two bytes. So an excessive claim is rejected before any allocation.
    assert_eq!(decode(&grouped(4, &[&[9; 7]])), Err(DecodeError::Truncated));
    let rule = "every dot has one entry";
    assert_eq!(decode(&grouped(4, &[&[9; 8]])), Err(DecodeError::Malformed { rule }));
}

#[test]
fn keys_in_full_count_against_the_limit() {
    let key = "k".repeat(50);
    let writes: Vec<_> = (0..100).map(|element| (key.as_str(), element)).collect();
    let bytes = carts(&writes).encode_content().unwrap();
    assert!(bytes.len() < 500, "{}", bytes.len());
    let decode_within = |max_bytes| Doc::<Carts>::decode(&bytes, &Limits { max_bytes, ..Limits::default() });
    // A marker with a length, the key, the element.
    let in_full = 100 * (2 + 50 + 1);
    assert!(decode_within(in_full).is_ok());
    assert_eq!(decode_within(in_full - 1), Err(DecodeError::TooLarge { limit: "max_bytes" }));
}

/// Keys with a common prefix stay distinct, even if that prefix exceeds the maximum shared length.
#[test]
fn keys_that_begin_alike_stay_apart() {
    let long = |end: &str| format!("{}{end}", "x".repeat(70));
    let keys = [long("a"), long("b"), long("a"), "xx".to_owned(), "x".to_owned(), "xx".to_owned()];
    let writes: Vec<_> = keys.iter().map(String::as_str).zip(1..).collect();
    let back = decode(&carts(&writes).encode_content().unwrap()).unwrap();
    let expected = [("x", vec![5]), ("xx", vec![4, 6]), (&keys[0], vec![1, 3]), (&keys[1], vec![2])];
    assert_eq!(contents(&back), expected.map(|(key, cart)| (key.to_owned(), cart)));
}

#[test]
fn groups_of_different_fields_are_different() {
    let group_of =
        |slot, tags: &[u32]| tags.iter().try_fold(Group::of_key(slot), |group, tag| group.in_field(*tag));
    let paths: [&[u32]; 8] = [&[], &[1], &[2], &[1, 1], &[1, 2], &[2, 1], &[u32::MAX], &[u32::MAX, u32::MAX]];
    let groups: Vec<_> =
        paths.iter().flat_map(|tags| [group_of(1, tags), group_of(u32::MAX >> 1, tags)]).collect();
    assert!(groups.iter().all(Option::is_some));
    for (index, group) in groups.iter().enumerate() {
        assert!(!groups[..index].contains(group), "{group:?}");
    }
    assert_eq!(group_of(1, &[1, 1, 1]), None, "three structs deep they stay apart");
}

/// A naive reference encoder that follows the specification, and writes the entries in the given order.
fn reference_encode(writes: &[(String, u8)], order: &[usize]) -> Vec<u8> {
    let (mut out, mut taken, mut previous) = (Writer::default(), vec![], vec![]);
    for (position, &number) in order.iter().enumerate() {
        let least = (0..).find(|number| !taken.contains(number)).unwrap();
        let last = position.checked_sub(1).map(|place| order[place]);
        let same_key = |last: &usize| *last < number && writes[*last].0 == writes[number].0;
        let is_first = number == least && !last.as_ref().is_some_and(same_key);
        out.number(if is_first { 0 } else { (number - last.unwrap()) as u64 });
        taken.push(number);
        let (key, element) = &writes[number];
        let entry = [&[0xa0 + key.len() as u8], key.as_bytes(), &[*element]].concat();
        let shared = (0..=entry.len()).rfind(|&shared| previous.starts_with(&entry[..shared])).unwrap();
        let is_as_long = entry.len() == previous.len();
        out.number((shared * 2 + usize::from(is_as_long)) as u64);
        if !is_as_long {
            out.number((entry.len() - shared) as u64);
        }
        out.raw(&entry[shared..]);
        previous = entry;
    }
    grouped(writes.len() as u8, &[&out.into_bytes()])
}

/// Creates an order that the format can express: each entry is the first remaining one, or comes after the
/// previous one.
fn order(len: usize, choices: &[prop::sample::Index]) -> Vec<usize> {
    let mut order: Vec<usize> = vec![];
    for choice in choices.iter().take(len) {
        let left: Vec<usize> = (0..len).filter(|number| !order.contains(number)).collect();
        let last = order.last().copied();
        let candidates: Vec<usize> = left
            .iter()
            .copied()
            .filter(|number| *number == left[0] || last.is_some_and(|last| *number > last))
            .collect();
        order.push(*choice.get(&candidates));
    }
    order
}

proptest! {
    #![proptest_config(crate::laws::seeded())]

    #[test]
    fn any_order_is_read_and_one_is_written(
        writes in prop::collection::vec(("[ab]{0,3}", 0u8..128), 1..20),
        choices in prop::collection::vec(any::<prop::sample::Index>(), 20),
    ) {
        // Adding an element again would remove its earlier dot. So all elements are different here.
        let writes: Vec<_> = writes.into_iter().zip(0u8..).map(|((key, _), number)| (key, number)).collect();
        let by_dots: Vec<_> = writes.iter().map(|(key, element)| (key.as_str(), *element)).collect();
        let doc = carts(&by_dots);
        let back = decode(&reference_encode(&writes, &order(writes.len(), &choices)))?;
        prop_assert_eq!(&back, &doc);
        prop_assert_eq!(contents(&back), contents(&doc));
        prop_assert_eq!(back.encode_content(), doc.encode_content(), "equal documents have equal bytes");
        // Keys in the order of their first dots, and the dots of each key in order.
        let first = |key: &str| writes.iter().position(|(other, _)| other == key);
        let mut own: Vec<usize> = (0..writes.len()).collect();
        own.sort_by_key(|&number| (first(&writes[number].0), number));
        let has_several = own.windows(2).any(|pair| writes[pair[0]].0 == writes[pair[1]].0);
        prop_assert_eq!(doc.encode_content()?[0], if has_several { 3 } else { 1 });
        if has_several {
            prop_assert_eq!(doc.encode_content()?, reference_encode(&writes, &own));
        }
    }
}
