//! One replica changes a bounded counter in several copies.

use crdt_core::codec::Limits;
use crdt_core::json::{Kind, Kinds};
use crdt_core::{BoundedCounter, Delta, Doc, Json, OrMap, Replica, ReplicaId, UndoLog};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::size::cases;
use crate::support::replica;

type Stock = Doc<BoundedCounter>;
type Stocks = Doc<OrMap<u8, BoundedCounter>>;

const OTHER: ReplicaId = ReplicaId::from_u128(2);

fn stock_of(me: &mut Replica, units: u64) -> Stock {
    let mut stock = Stock::new();
    let _ = stock.update(me, |stock| stock.add(units));
    stock
}

fn sub(stock: &mut Stock, me: &mut Replica, units: u64) -> Result<Delta<BoundedCounter>, u128> {
    stock.try_update(me, |stock| stock.sub(units)).map(|((), delta)| delta).map_err(|error| error.held)
}

#[test]
fn the_additions_of_two_copies_add_up() {
    for start in [100, 0] {
        let mut me = replica(1);
        let mut row = stock_of(&mut me, start);
        let (mut first, mut second) = (row.clone(), row.clone());
        row.merge(first.update(&mut me, |stock| stock.add(30)));
        row.merge(second.update(&mut me, |stock| stock.add(20)));
        let start = u128::from(start);
        assert_eq!([&first, &second, &row].map(|copy| copy.value()), [start + 30, start + 20, start + 50]);
        assert_eq!(row.holders(), [(me.id(), start + 50)]);
    }
}

#[test]
fn a_copy_cannot_spend_the_rights_that_another_has_spent() {
    for is_received in [false, true] {
        let mut me = replica(1);
        let mut row = stock_of(&mut me, 100);
        if is_received {
            let _ = row.try_update(&mut me, |stock| stock.transfer(OTHER, 100)).unwrap();
            me = replica(2);
        }
        let (mut first, mut second) = (row.clone(), row.clone());
        row.merge(sub(&mut first, &mut me, 50).unwrap());
        row.merge(sub(&mut first, &mut me, 30).unwrap());
        assert_eq!(sub(&mut second, &mut me, 21).err(), Some(20));
        assert!(second.try_update(&mut me, |stock| stock.transfer(ReplicaId::from_u128(3), 21)).is_err());
        row.merge(sub(&mut second, &mut me, 15).unwrap());
        assert_eq!(sub(&mut first, &mut me, 6).err(), Some(5));
        row.merge(sub(&mut first, &mut me, 5).unwrap());
        assert_eq!((row.value(), row.holders()), (0, vec![]));
    }
}

#[test]
fn the_addition_of_a_discarded_copy_never_counts_and_costs_one_id() {
    let mut me = replica(1);
    let mut row = stock_of(&mut me, 100);
    let _ = row.clone().update(&mut me, |stock| stock.add(30));
    for _ in 0..3_000 {
        let _ = row.update(&mut me, |stock| stock.add(2));
        let _ = sub(&mut row, &mut me, 1).unwrap();
    }
    assert_eq!(row.holders(), [(me.id(), 3_100)]);
    assert_eq!((row.live_len(), row.context().replicas(), row.context().runs()), (4, 2, 3));
    assert!(sub(&mut row, &mut me, 3_100).is_ok());
}

#[test]
fn the_counters_of_other_documents_are_independent() {
    let mut me = replica(1);
    let mut rows = [10, 20, 30].map(|units| stock_of(&mut me, units));
    for _ in 0..10 {
        for (row, units) in rows.iter_mut().zip(1..) {
            let _ = sub(row, &mut me, units).unwrap();
        }
    }
    assert!(rows.iter().all(|row| row.value() == 0 && row.live_len() <= 3));
}

#[test]
fn an_undo_takes_back_the_change_of_a_stale_copy() {
    let (mut me, mut log) = (replica(1), UndoLog::new());
    let mut row = stock_of(&mut me, 100);
    let elsewhere = row.clone().update(&mut me, |stock| stock.add(30));
    for units in [20, 5] {
        let _ = log.update(&mut row, &mut me, |stock| stock.add(units));
    }
    row.merge(elsewhere);
    for expected in [150, 130] {
        let _ = log.undo(&mut row, &mut me);
        assert_eq!(row.holders(), [(me.id(), expected)]);
    }
}

#[test]
fn a_stock_in_json_follows_the_same_rules() {
    let (mut me, mut row) = (replica(1), Doc::<Json>::new());
    let kinds = Kinds::default().with("/seats", Kind::Stock).unwrap();
    let _ = row.try_update(&mut me, |json| json.with_kinds(&kinds).entry("seats")?.add(100)).unwrap();
    let (mut first, mut second) = (row.clone(), row.clone());
    let mut add =
        |copy: &mut Doc<Json>, units| copy.try_update(&mut me, |json| json.entry("seats")?.add(units));
    row.merge(add(&mut first, -80).unwrap().1);
    assert!(add(&mut second, -30).is_err());
    row.merge(add(&mut second, 20).unwrap().1);
    row.merge(add(&mut second, -30).unwrap().1);
    assert_eq!(row.to_string(), r#"{"seats":10}"#);
}

proptest! {
    #![proptest_config(cases(256))]

    /// The oracle has the rights of the writer and of the receiver, for each counter.
    #[test]
    fn the_merge_of_all_copies_has_each_accepted_change(steps in vec((0..5u8, 0..3usize, 0..2u8, 1..20u64), 1..60)) {
        let (mut me, mut start) = (replica(1), Stocks::new());
        let mut deltas = vec![start.update(&mut me, |stocks| (0..2).for_each(|key| stocks.entry(&key).add(30)))];
        let mut copies = [(); 3].map(|()| start.clone());
        let mut oracle = [[30i128, 0]; 2];
        for (kind, index, key, units) in steps {
            let (copy, amount) = (&mut copies[index], i128::from(units));
            let (result, change) = match kind {
                0 => (Ok(((), copy.update(&mut me, |stocks| stocks.entry(&key).add(units)))), [amount, 0]),
                1 => (copy.try_update(&mut me, |stocks| stocks.entry(&key).sub(units)), [-amount, 0]),
                2 => (copy.try_update(&mut me, |stocks| stocks.entry(&key).transfer(OTHER, units)), [-amount, amount]),
                3 => {
                    let other = copies[(index + 1) % 3].encode().unwrap();
                    copies[index].merge_from(&Stocks::decode(&other, &Limits::default()).unwrap());
                    continue;
                }
                _ => {
                    copy.merge(deltas[units as usize % deltas.len()].clone());
                    continue;
                }
            };
            let Ok(((), delta)) = result else { continue };
            deltas.push(Delta::decode(&delta.encode().unwrap(), &Limits::default()).unwrap());
            let rights = &mut oracle[usize::from(key)];
            *rights = [rights[0] + change[0], rights[1] + change[1]];
            prop_assert!(rights[0] >= 0, "a right was spent twice");
        }
        let mut all = Stocks::new();
        for delta in deltas.into_iter().rev() {
            all.merge(delta);
        }
        for (key, [own, other]) in (0..).zip(oracle) {
            let counter = &all[&key];
            prop_assert_eq!([counter.value(), counter.rights(me.id()), counter.rights(OTHER)], [own + other, own, other].map(i128::unsigned_abs));
            prop_assert!(all.clone().try_update(&mut me, |stocks| {
                if stocks.entry(&key).rights() == own.unsigned_abs() { Ok(()) } else { Err(()) }
            }).is_ok(), "the merge can spend all rights");
        }
        prop_assert_eq!(all.context().runs(), all.context().replicas(), "no replica has a gap");
    }
}
