//! Removals by a build that cannot decode some keys and values. It has `u8` where the newer build has `u16`.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

mod handwritten;
mod histories;

use std::hash::Hash;

use crdt_core::codec::Wire;
use crdt_core::{
    Crdt, Doc, List, LwwMap, LwwRegister, Max, Min, MvRegister, OrMap, OrSet, PnCounter, RankedRegister,
    Resolve, ResolvedRegister, RwSet, SetFrom, UndoLog,
};

use crate::support::{pass, replica};

/// A number that only the newer build can decode.
const WIDE: u16 = 300;

#[derive(Crdt)]
struct Record<V: Hash + Ord + Clone + 'static> {
    lww: LwwRegister<V>,
    mv: MvRegister<V>,
    ranked: RankedRegister<(u8, V)>,
    resolved: ResolvedRegister<V, First>,
    max: Max<V>,
    min: Min<V>,
    set: OrSet<V>,
    rw: RwSet<V>,
    map: LwwMap<V, V>,
    counts: OrMap<V, PnCounter>,
}

#[derive(Crdt)]
struct Root<V: Hash + Ord + Clone + 'static> {
    top: Record<V>,
    by_key: OrMap<u8, Record<V>>,
    items: List<Record<V>>,
}

struct First;

impl<V: Clone + 'static> Resolve<V> for First {
    fn resolve(siblings: &[&V]) -> V {
        siblings[0].clone()
    }
}

type Old = Doc<Root<u8>>;
type New = Doc<Root<u16>>;

fn convert<A: Wire, B: Wire>(doc: &Doc<A>) -> Doc<B> {
    pass(&doc.to_delta()).into()
}

fn written_by(writer: u128, write: impl FnOnce(RecordEditor<'_, u16>)) -> New {
    let mut new = New::new();
    let _ = new.update(&mut replica(writer), |root| write(root.top));
    new
}

#[test]
fn retain_and_an_untouched_form_keep_undecodable_data() {
    let mut old: Old = convert(&written_by(1, |top| {
        for field in histories::FIELDS {
            histories::write(&top, field, WIDE);
        }
    }));
    let form = serde_json::json!({
        "lww": null, "mv": [], "ranked": null, "resolved": null, "set": [], "rw": [], "map": {}, "counts": {},
    });
    let delta = old.update(&mut replica(2), |root| {
        root.top.set_from(&form).unwrap();
        root.top.set.retain(|_| false);
        root.top.rw.retain(|_| false);
        root.top.map.retain(|_, _| false);
        root.top.counts.retain(|_, _| false);
    });
    assert!(delta.is_empty());
    assert_eq!(old.first_unreadable().as_ref(), old.unreadable().first());
}

#[test]
fn retain_and_a_form_remove_the_undecodable_siblings_of_a_visible_value() {
    let mut old: Old = convert(&written_by(1, |top| {
        top.map.extend([(1, WIDE), (2, WIDE)]);
        top.lww.set(WIDE);
    }));
    let _ = old.update(&mut replica(2), |root| {
        root.top.map.extend([(1, 1), (2, 2)]);
        root.top.lww.set(1);
    });
    assert_eq!(old.unreadable_len(), 3);
    let _ = old.update(&mut replica(3), |root| {
        root.top.map.retain(|key, _| *key == 1);
        root.top.set_from(&serde_json::json!({"map": {}, "lww": null})).unwrap();
    });
    assert_eq!(old.first_unreadable(), None);
}

#[test]
fn clear_keeps_the_tombstones_of_undecodable_keys() {
    let mut new = written_by(1, |top| top.counts.entry(&WIDE).add(5));
    let _ = new.update(&mut replica(2), |root| {
        root.top.counts.remove(&WIDE);
        root.top.rw.remove(&WIDE);
        root.top.map.insert(WIDE, 1);
        root.top.map.remove(&WIDE);
    });
    let mut old: Old = convert(&new);
    let _ = old.update(&mut replica(3), |root| {
        root.top.counts.clear();
        root.top.rw.clear();
        root.top.map.clear();
    });
    assert_eq!(old.unreadable_len(), 3);
}

#[test]
fn only_the_tombstone_of_an_affected_key_waits() {
    let mut new = written_by(1, |top| top.map.insert(1, WIDE));
    let _ = new.update(&mut replica(3), |root| {
        for field in histories::FIELDS {
            histories::write(&root.by_key.entry(&0), field, WIDE);
            histories::write(&root.items.push(), field, WIDE);
        }
    });
    new.merge_from(&written_by(2, |top| {
        top.map.extend((0..100).map(|key| (key, 0)));
        top.map.clear();
    }));
    let old: Old = convert(&new);
    let collected = old.collect_tombstones(&old.context());
    assert_eq!(collected.dead().len(), 99);
    new.merge(pass(&collected));
    assert!(new.top.map.is_empty());
}

#[test]
fn a_set_that_grows_and_shrinks_remembers_its_undecodable_elements() {
    for count in [1, 200] {
        let mut me = replica(2);
        let mut old: Old = convert(&written_by(1, |top| top.set.insert(WIDE)));
        let _ = old.update(&mut me, |root| root.top.set.extend(0..count));
        let _ = old.update(&mut me, |root| root.top.set.retain(|_| false));
        assert_eq!(old.update(&mut me, |root| root.top.set.clear()).dead().len(), 1);
    }
}

#[test]
fn only_the_newer_build_can_undo_the_removal() {
    let mut old: Doc<LwwMap<u8, u8>> = Doc::new();
    let mut new: Doc<LwwMap<u8, u16>> = Doc::new();
    old.merge(pass(&new.update(&mut replica(1), |map| map.insert(1, WIDE))));
    let mut log = UndoLog::new();
    new.merge(pass(&log.update(&mut old, &mut replica(2), |map| assert!(map.remove(&1) && !map.remove(&1)))));
    assert!(new.is_empty() && !log.undoes_all());
    let mut log: UndoLog<_> = serde_json::from_str(&serde_json::to_string(&log).unwrap()).unwrap();
    log.undo(&mut new, &mut replica(3));
    assert_eq!(new.get(&1), Some(&WIDE));
}

#[test]
fn the_removal_of_a_key_or_an_item_takes_its_undecodable_content() {
    for field in histories::FIELDS {
        let mut new = New::new();
        let _ = new.update(&mut replica(1), |root| {
            for key in 0..2 {
                histories::write(&root.by_key.entry(&key), field, WIDE);
                histories::write(&root.items.push(), field, WIDE);
            }
        });
        let mut old: Old = convert(&new);
        new.merge(pass(&old.update(&mut replica(2), |root| {
            root.items.remove(0);
            root.items.clear();
            root.by_key.retain(|key, _| *key == 0);
            root.by_key.clear();
        })));
        assert_eq!(new.live_len(), 0, "{field:?}");
    }
}
