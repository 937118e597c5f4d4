//! The methods that the types share with the collections of `std`.

use std::fmt::Write;

use crdt_core::json::Value;
use crdt_core::{
    Crdt, Delta, Doc, DwFlag, EwFlag, GSet, List, LwwMap, OrMap, OrSet, PnCounter, Replica, ReplicaId, RwSet,
    Text,
};

#[derive(Crdt, PartialEq, Eq)]
struct All {
    rows: List<Text>,
    sets: OrMap<u8, OrSet<u8>>,
    seen: GSet<u8>,
    allowed: RwSet<u8>,
    prices: LwwMap<u8, u8>,
    open: EwFlag,
    shared: DwFlag,
}

impl All {
    fn sync(&self) -> usize {
        self.rows.len()
    }
}

fn edited(edit: fn(AllEditor<'_>)) -> Doc<All> {
    let mut all = Doc::<All>::new();
    let _ = all.update(&mut Replica::random(), edit);
    all
}

#[test]
fn lists_have_the_methods_of_vectors() {
    let all = edited(|all| {
        (1..5).for_each(|number| write!(all.rows.push(), "row {number}").unwrap());
        all.rows.truncate(9);
        all.rows.truncate(2);
        all.rows.get(1).unwrap().push('!');
        assert!(all.rows.get(2).is_none());
    });
    assert!(all.rows.first().unwrap() == "row 1" && all.rows.last().unwrap() == "row 2!");
    assert_eq!(all.sync(), 2, "`Doc::sync` hides no method");
    assert!(All::default().rows.last().is_none());
}

#[test]
fn sets_and_maps_iterate_and_compare() {
    let all = edited(|all| {
        all.sets.entry(&0).extend([1, 2]);
        all.sets.entry(&1).insert(2);
        all.sets.entry(&2).insert(3);
        all.seen.extend(all.sets.values().flat_map(|set| set.iter()));
        all.allowed.extend(all.seen.iter());
        all.prices.extend(all.allowed.iter().map(|key| (key, 10 * key)));
        assert_eq!(all.prices.values().sum::<u8>(), 60);
    });
    let [both, two, three] = [0, 1, 2].map(|key| &all.sets[&key]);
    assert!(two.is_subset(both) && !both.is_subset(two) && both.is_superset(two));
    assert!(both.is_disjoint(three) && !both.is_disjoint(two));
    let sorted = |elements: &mut dyn Iterator<Item = &u8>| {
        let mut elements = Vec::from_iter(elements.copied());
        elements.sort_unstable();
        elements
    };
    assert_eq!([sorted(&mut both.intersection(two)), sorted(&mut both.difference(two))], [[2], [1]]);
    assert_eq!([sorted(&mut two.union(both)), sorted(&mut two.union(three))], [[1, 2], [2, 3]]);
    assert_eq!(sorted(&mut two.symmetric_difference(both)), [1]);
    assert_eq!(sorted(&mut both.symmetric_difference(three)), [1, 2, 3]);
}

#[test]
fn flags_take_a_bool() {
    edited(|all| {
        for value in [true, false] {
            all.open.set(value);
            all.shared.set(value);
            assert_eq!([all.open.is_enabled(), all.shared.is_enabled()], [value; 2]);
        }
    });
}

#[test]
fn deltas_collect_and_documents_sync_and_print() {
    let add = |amount| Doc::<PnCounter>::new().update(&mut Replica::random(), |count| count.add(amount));
    let mut all: Delta<_> = [1, 2, 4].into_iter().map(add).collect();
    all.extend([add(8)]);
    all.extend([]);
    let (mut one, mut other) = (Doc::from(all), Doc::from(add(16)));
    assert!(Doc::sync(&mut one, &mut other) && !Doc::sync(&mut one, &mut other));
    assert_eq!(format!("{one} {other}"), "31 31");
}

#[test]
fn json_values_collect_and_index() {
    let value: Value = [("rows", (1..3).collect::<Value>())].into_iter().collect();
    assert_eq!(value.to_string(), r#"{"rows":[1,2]}"#);
    assert_eq!(value["rows"][1], Value::from(2));
    assert!(value["rows"][2].is_null() && value["other"][0].is_null());
}

#[test]
fn a_replica_id_parses() {
    assert_eq!("00000000-0000-0000-0000-0000000000ff".parse(), Ok(ReplicaId::from_u128(255)));
    assert!("ff".parse::<ReplicaId>().is_err());
}
