//! Files that pass between releases whose structs have different fields.

use std::collections::BTreeMap;

use crdt_core::codec::{HiddenRecords, Shape, Wire};
use crdt_core::{Crdt, Doc, GCounter, LwwRegister, OrMap, SetFrom, Text};

use super::{load, pass, replica};

#[derive(Crdt, PartialEq)]
struct OldCard {
    title: LwwRegister<u8>,
    views: GCounter,
}

#[derive(Crdt, PartialEq)]
struct Card {
    title: LwwRegister<u8>,
    views: GCounter,
    #[crdt(required)]
    author: LwwRegister<u8>,
    pages: OrMap<String, Text>,
}

type OldCards = OrMap<u8, OldCard>;
type Cards = OrMap<u8, Card>;

#[test]
fn records_without_a_new_required_field_are_reported_and_kept() {
    let (mut me, mut old) = (replica(1), Doc::<OldCards>::default());
    let _ = old.update(&mut me, |cards| {
        (0..3).for_each(|key| cards.entry(&key).title.set(key));
        [0, 9].iter().for_each(|key| cards.entry(key).views.add(1));
    });
    let _ = old.update(&mut me, |cards| cards.remove(&9));
    let mut cards = load::<Cards>(&old.encode().unwrap());
    for _ in 0..2 {
        let hidden = HiddenRecords::of(&cards).unwrap();
        assert_eq!((hidden.records, hidden.fields.join(" ")), (3, "author".to_owned()));
        let delta = cards.update(&mut me, |cards| {
            cards.drop_leftovers();
            cards.clear();
            cards.set_from(&BTreeMap::<u8, u8>::new()).unwrap();
        });
        assert!(delta.is_empty());
        cards = load(&cards.encode().unwrap());
    }
    let _ = cards.update(&mut me, |cards| {
        (0..2).for_each(|key| cards.entry(&key).author.set(7));
        cards.remove(&2);
    });
    assert!(cards.len() == 2 && cards[&1].title.get() == Some(&1));
    assert!(HiddenRecords::of(&cards).is_none() && Shape::of(&cards) == Cards::shape());

    // A leftover of a removal is none of them.
    let mut cards = load::<Cards>(&cards.encode().unwrap());
    let _ = cards.update(&mut me, |cards| cards.entry(&2).title.set(5));
    let mut cards = load::<Cards>(&cards.encode().unwrap());
    assert!(HiddenRecords::of(&cards).is_none() && cards.leftovers().count() == 1);
    let _ = cards.update(&mut me, |cards| cards.drop_leftovers());
    assert_eq!(cards.leftovers().count(), 0);
}

#[test]
fn an_older_build_keeps_the_texts_of_a_new_field_in_little_room() {
    let (mut me, mut cards) = (replica(1), Doc::<Cards>::default());
    let _ = cards.update(&mut me, |cards| {
        for key in 0..3 {
            cards.entry(&key).author.set(key);
            let page = cards.entry(&key).pages.entry(&"k".repeat(1300));
            page.push_str(&"aé€😀".repeat(3000));
            (0..3).for_each(|_| page.insert(5, "x"));
        }
    });
    let file = cards.encode().unwrap();
    let mut old = load::<OldCards>(&file);
    assert!(old.stats().bytes < 20 * file.len(), "{} bytes", old.stats().bytes);
    cards.merge(pass(&old.update(&mut replica(2), |cards| {
        cards.remove(&0);
        cards.entry(&1).title.set(1);
    })));
    old.merge(pass(&cards.update(&mut me, |cards| {
        let page = cards.entry(&2).pages.entry(&"k".repeat(1300));
        page.replace(100..200, "new");
    })));
    let saved = old.encode().unwrap();
    let back = load::<Cards>(&saved);
    assert!(saved.len() < file.len() && back == cards && *back == *cards);
}
