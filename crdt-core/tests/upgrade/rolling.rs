//! A rolling upgrade and a rollback, for every type with user keys or values.

use std::fmt::Debug;

use crdt_core::codec::{DecodeError, EncodeError, Limits, Reader, Wire, WireOrder, Writer, cross_schema};
use crdt_core::value::Ranked;
use crdt_core::view::{Ids, LocalDot, Order, Place};
use crdt_core::{
    Crdt, Delta, Doc, GSet, List, LwwMap, LwwRegister, Max, Min, MvRegister, OrMap, OrSet, PnCounter,
    RankedRegister, Resolve, ResolvedRegister, RwSet,
};

use super::{New, Old, load, pass, refunded, replica};
use crate::size::EXHAUSTIVE;

/// Transfers a document to another build in all possible ways.
fn transfer_all_ways<A: Wire, B: Wire>(from: &Doc<A>) -> Vec<(&'static str, Doc<B>)> {
    let limits = Limits::default();
    let decode = |bytes: Vec<u8>| Doc::<B>::decode(&bytes, &limits).unwrap();
    let whole = from.to_delta();
    let mut transferred = Doc::<B>::default();
    let mut transfer = from.walk(&transferred.context(), 0);
    while let Some(chunk) = transfer.next_chunk(from, 1, usize::MAX, |_| 0) {
        transferred.merge(pass(&chunk));
    }
    let mut copied = Doc::<B>::default();
    copied.merge_from(&load(from));
    vec![
        ("a file", load(from)),
        ("a compact file", decode(from.encode_compact_content().unwrap())),
        ("a delta", pass::<A, B>(&whole).into()),
        ("a compact delta", decode(whole.encode_compact().unwrap())),
        ("a walk", transferred),
        ("another document", copied),
    ]
}

/// `write` writes data that both builds can read, and `count` entries that only the newer build can read.
/// `remove` removes these entries.
fn check_upgrade<N: Wire + Debug, O: Wire + Debug>(
    count: usize,
    write: impl Fn(N::Editor<'_>),
    remove: impl Fn(N::Editor<'_>),
) {
    let mut a = replica(1);
    let mut new = Doc::<N>::default();
    let written = new.update(&mut a, write);
    let mut old = Doc::<O>::default();
    assert!(old.merge(pass(&written)) && !old.merge(pass(&written)));
    assert_eq!(old.unreadable_len(), count, "{old:?}");
    assert_eq!(old.unreadable().len(), count);
    assert_eq!(old.stats().unreadable, count);
    assert_eq!(old.live_len(), new.live_len());
    assert_eq!(old.fingerprint(), new.fingerprint());
    assert_eq!(old.context(), new.context());
    assert_eq!(cross_schema::encode(&old.to_delta()), cross_schema::encode(&new.to_delta()), "byte by byte");
    for bytes in [old.to_delta().encode(), old.to_delta().encode_compact()] {
        let decoded = Delta::<N>::decode(&bytes.unwrap(), &Limits::default()).unwrap();
        assert_eq!(decoded.encode_compact(), new.to_delta().encode_compact(), "byte by byte");
    }

    for (way, downgraded) in transfer_all_ways::<N, O>(&new) {
        assert_eq!(
            (downgraded.fingerprint(), downgraded.unreadable_len()),
            (new.fingerprint(), count),
            "by {way}"
        );
        assert_eq!(downgraded, old, "by {way}");
    }
    for (way, upgraded) in transfer_all_ways::<O, N>(&old) {
        assert_eq!(upgraded, new, "by {way}");
        assert_eq!(
            (upgraded.unreadable_len(), visible_value(&upgraded)),
            (0, visible_value(&new)),
            "by {way}"
        );
    }

    // A build that can read the entries removes them, and they disappear everywhere.
    let removal = new.update(&mut a, remove);
    assert!(removal.dead().len() >= count as u64);
    let before: Doc<O> = load(&old);
    // Some removals write an entry under the key themselves: a remove-wins tombstone, or the removed amount of a
    // counter.
    let left = pass::<N, O>(&removal).unreadable_len();
    old.merge(pass(&removal));
    assert_eq!((old.unreadable_len(), old.fingerprint()), (left, new.fingerprint()));
    assert_eq!(visible_value(&old), visible_value(&load::<N, O>(&new)));
    assert_eq!(old.to_delta().encode(), new.to_delta().encode());

    // The removal arrives first. Then the write and the removal arrive merged into one delta.
    let mut late = Doc::<O>::default();
    late.merge(pass(&removal));
    late.merge(pass(&written));
    assert_eq!((late.unreadable_len(), &late), (left, &old));
    let mut group: Delta<O> = pass(&written);
    group.merge(pass(&removal));
    assert_eq!((group.unreadable_len(), Doc::from(group)), (left, late));
    let mut since = before;
    since.merge(old.difference(&since));
    assert_eq!(since, old);
}

/// Returns the visible value of a document, built in the order of dots.
fn visible_value<T: Wire + Debug>(doc: &Doc<T>) -> String {
    format!("{:?}", Doc::from(pass::<T, T>(&doc.to_delta())))
}

impl Ranked for New {
    type Rank = u8;

    fn rank(&self) -> u8 {
        7
    }
}

impl Ranked for Old {
    type Rank = u8;

    fn rank(&self) -> u8 {
        7
    }
}

struct Last;

impl<V: Clone + 'static> Resolve<V> for Last {
    fn resolve(siblings: &[&V]) -> V {
        siblings[siblings.len() - 1].clone()
    }
}

#[test]
fn registers() {
    check_upgrade::<LwwRegister<New>, LwwRegister<Old>>(1, |r| r.set(refunded()), |r| r.clear());
    if EXHAUSTIVE {
        check_upgrade::<MvRegister<New>, MvRegister<Old>>(1, |r| r.set(refunded()), |r| r.clear());
        check_upgrade::<RankedRegister<New>, RankedRegister<Old>>(1, |r| r.set(refunded()), |r| r.clear());
        check_upgrade::<ResolvedRegister<New, Last>, ResolvedRegister<Old, Last>>(
            1,
            |r| r.set(refunded()),
            |r| r.clear(),
        );
        check_upgrade::<Max<New>, Max<Old>>(1, |r| _ = r.raise(refunded()), |r| r.reset());
        check_upgrade::<Min<New>, Min<Old>>(1, |r| _ = r.lower(refunded()), |r| r.reset());
    }
}

#[test]
fn lists() {
    type Orders<V> = List<LwwRegister<V>>;
    let write = |list: <Orders<New> as Crdt>::Editor<'_>| {
        [New::Paid, refunded(), New::Sent(3)].into_iter().for_each(|order| list.push().set(order));
    };
    check_upgrade::<Orders<New>, Orders<Old>>(1, write, |list| list.remove(1));
}

#[test]
fn sets() {
    let elements = || [New::Paid, refunded(), New::Sent(3)];
    check_upgrade::<OrSet<New>, OrSet<Old>>(1, |s| s.extend(elements()), |s| _ = s.remove(&refunded()));
    if EXHAUSTIVE {
        check_upgrade::<RwSet<New>, RwSet<Old>>(1, |s| s.extend(elements()), |s| s.clear());
        type Sets<V> = OrMap<String, GSet<V>>;
        check_upgrade::<Sets<New>, Sets<Old>>(1, |s| s.entry("a").extend(elements()), |s| _ = s.remove("a"));
    }
}

#[test]
fn maps() {
    if EXHAUSTIVE {
        check_upgrade::<LwwMap<String, New>, LwwMap<String, Old>>(
            2,
            |map| {
                map.insert("a".to_owned(), New::Paid);
                map.extend(["b", "c"].map(|key| (key.to_owned(), refunded())));
            },
            |map| map.clear(),
        );
        // Here the key is unreadable, and both builds know the value.
        check_upgrade::<OrMap<u8, LwwMap<New, u8>>, OrMap<u8, LwwMap<Old, u8>>>(
            1,
            |map| map.entry(&1).extend([(refunded(), 1), (New::Paid, 2)]),
            |map| _ = map.remove(&1),
        );
    }
    check_upgrade::<OrMap<New, PnCounter>, OrMap<Old, PnCounter>>(
        1,
        |map| {
            map.entry(&New::Paid).add(1);
            map.entry(&refunded()).add(5);
        },
        |map| _ = map.remove(&refunded()),
    );
    if EXHAUSTIVE {
        type Deep<K, V> = OrMap<String, OrMap<K, MvRegister<V>>>;
        check_upgrade::<Deep<New, New>, Deep<Old, Old>>(
            3,
            |map| {
                for name in ["a", "b"] {
                    map.entry(name).entry(&New::Paid).set(refunded());
                }
                map.entry("b").entry(&New::Sent(1)).set(New::Paid);
                map.entry("b").entry(&refunded()).set(New::Paid);
            },
            |map| map.clear(),
        );
    }
}

#[derive(Crdt, Debug)]
struct Shop<V: std::hash::Hash + Eq + Clone + 'static> {
    sold: PnCounter,
    state: LwwRegister<V>,
    orders: OrMap<String, Ordered<V>>,
}

#[derive(Crdt, Debug)]
struct Ordered<V: std::hash::Hash + Eq + Clone + 'static> {
    state: LwwRegister<V>,
    seen: OrSet<V>,
    by_state: OrMap<V, OrSet<u8>>,
}

#[test]
fn structs() {
    check_upgrade::<Shop<New>, Shop<Old>>(
        5,
        |shop| {
            shop.sold.add(4);
            shop.state.set(refunded());
            for (name, state) in [("x", refunded()), ("y", New::Paid)] {
                shop.orders.entry(name).state.set(state.clone());
                shop.orders.entry(name).seen.insert(state.clone());
                shop.orders.entry(name).by_state.entry(&state).extend([1, 2]);
            }
        },
        |shop| {
            shop.state.clear();
            shop.orders.clear();
        },
    );
}

/// The largest entry comes first. Each entry is a number, then a user's value.
struct Largest;

impl<V: 'static> Order<(u16, V)> for Largest {
    fn precedes(ids: &Ids, new: (LocalDot, &(u16, V)), old: (LocalDot, &(u16, V))) -> bool {
        (new.1.0, ids.dot(new.0)) > (old.1.0, ids.dot(old.0))
    }
}

impl<V: serde::Serialize + serde::de::DeserializeOwned + 'static> WireOrder<(u16, V)> for Largest {
    fn encode((size, value): &(u16, V), out: &mut Writer) -> Result<(), EncodeError> {
        out.number(*size);
        out.value(value)
    }

    fn decode(input: &mut Reader<'_>) -> Result<(u16, V), DecodeError> {
        let size = u16::try_from(input.number()?).map_err(|_| DecodeError::Malformed { rule: "a size" })?;
        Ok((size, input.value()?))
    }
}

#[test]
fn register_cells_with_a_custom_order() {
    type Sized<V> = Place<(u16, V), Largest>;
    check_upgrade::<Sized<New>, Sized<Old>>(1, |place| place.write((300, refunded())), |place| place.clear());
    if EXHAUSTIVE {
        check_upgrade::<OrMap<u8, Sized<New>>, OrMap<u8, Sized<Old>>>(
            2,
            |map| {
                (0..3).for_each(|key| {
                    map.entry(&key).write((key.into(), [New::Paid, refunded()][usize::from(key > 0)].clone()))
                })
            },
            |map| map.clear(),
        );
    }
}
