//! Keys and values that a build reads only in part.

use std::collections::HashMap;

use crdt_core::clock::CausalContext;
use crdt_core::codec::{Limits, Wire, cross_schema};
use crdt_core::{Delta, Doc, List, LwwMap, LwwRegister, OrMap, OrSet, Text, UndoLog};
use serde::{Deserialize, Serialize};

use super::{load, pass, replica};

#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
struct Old {
    rate: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
struct New {
    rate: u8,
    #[serde(default)]
    limit: u8,
}

fn new(rate: u8) -> New {
    New { rate, limit: 99 }
}

fn chunks<T: Wire>(doc: &Doc<T>) -> Vec<Delta<T>> {
    let mut walk = doc.walk(&CausalContext::default(), 0).in_runs();
    std::iter::from_fn(|| walk.next_chunk(doc, 2, usize::MAX, |_| 0)).collect()
}

/// Passes a document through an older build, in each format and by each way. Returns it as that build has it.
fn relay<N: Wire + PartialEq, O: Wire + Clone>(doc: &Doc<N>) -> Doc<O> {
    let forms = |doc: &Doc<O>| {
        [doc.encode_content(), cross_schema::encode_doc(doc), doc.encode_compact_content(), doc.encode()]
    };
    let whole = doc.to_delta();
    for bytes in [
        doc.encode(),
        cross_schema::encode_doc(doc),
        doc.encode_compact_content(),
        whole.encode(),
        cross_schema::encode(&whole),
    ] {
        let bytes = bytes.expect("it has bytes");
        let (old, delta) =
            (load::<O>(&bytes), Delta::<O>::decode(&bytes, &Limits::default()).expect("it is a delta"));
        assert_eq!((old.unreadable_len(), delta.unreadable_len()), (0, 0));
        assert_eq!(delta.entries().len(), whole.entries().len());
        let (mut merged, mut group) = (Doc::<O>::default(), Delta::default());
        merged.merge_from(&old);
        chunks(&old).iter().for_each(|chunk| group.merge(pass(chunk)));
        let news = Doc::<O>::default().news_in(delta.clone());
        let copies = [old.clone(), merged, Doc::from(delta.clone()), Doc::from(group), Doc::from(news)];
        for bytes in copies.iter().flat_map(forms).chain([delta.encode(), delta.encode_compact()]) {
            assert!(*load::<N>(&bytes.expect("it has bytes")) == **doc);
        }
    }
    load(&doc.encode_content().expect("it has bytes"))
}

#[test]
fn a_new_field_in_a_value_passes_an_older_build() {
    let mut map = Doc::<LwwMap<u8, New>>::default();
    let _ = map.update(&mut replica(1), |map| (0..5).for_each(|key| map.insert(key, new(key))));
    assert_eq!(relay::<_, LwwMap<u8, Old>>(&map).get(&3), Some(&Old { rate: 3 }));

    let mut list = Doc::<List<LwwRegister<New>>>::default();
    let _ = list.update(&mut replica(1), |list| (0..3).for_each(|rate| list.push().set(new(rate))));
    assert_eq!(relay::<_, List<LwwRegister<Old>>>(&list)[2].get(), Some(&Old { rate: 2 }));
}

#[test]
fn keys_that_differ_in_a_new_field_stay_apart() {
    let mut texts = Doc::<OrMap<New, Text>>::default();
    let _ = texts.update(&mut replica(1), |texts| {
        texts.entry(&new(1)).push_str("one");
        texts.entry(&New { rate: 1, limit: 7 }).push_str("two");
        texts.entry(&new(2)).push_str("thrée");
    });
    let old = relay::<_, OrMap<Old, Text>>(&texts);
    assert!(old.len() == 2 && old[&Old { rate: 2 }] == "thrée");
}

#[test]
fn a_variant_that_is_read_as_another_one_keeps_its_name() {
    #[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
    enum Mode {
        #[serde(other)]
        Other,
    }
    let mut set = Doc::<OrSet<String>>::default();
    let _ = set.update(&mut replica(1), |set| set.insert("Standby".to_owned()));
    assert!(relay::<_, OrSet<Mode>>(&set).contains(&Mode::Other));
}

#[test]
fn the_bytes_follow_their_entry_into_a_transfer_and_an_undo_log_and_go_with_it() {
    let mut map = Doc::<LwwMap<u16, New>>::default();
    let _ = map.update(&mut replica(1), |map| map.insert(0, new(0)));
    let _ = map.update(&mut replica(2), |map| (1..3000).for_each(|key| map.insert(key, new(1))));
    let (mut old, mut log) = (load::<LwwMap<u16, Old>>(&map.encode_content().unwrap()), UndoLog::new());
    let (before, mut walk) = (old.clone(), old.walk(&CausalContext::default(), usize::MAX));
    let removal = log.update(&mut old, &mut replica(3), |map| map.retain(|key, _| *key == 7));
    walk.before_merge(&before, &removal).unwrap();
    let mut receiver = Doc::<LwwMap<u16, New>>::default();
    while let Some(chunk) = walk.next_chunk(&old, 500, usize::MAX, |_| 0) {
        receiver.merge(pass(&chunk));
    }
    assert!(*receiver == *map);
    let first = before.walk(&CausalContext::default(), 0).next_chunk(&before, 500, 100, |_| 0).unwrap();
    assert!(first.entries().len() < 10, "the bytes count towards the size of a chunk");

    old.merge(old.collect_tombstones(&old.context()));
    assert!(old.live_len() == 1 && old.stats().bytes < before.stats().bytes / 10);
    let mut upgraded = load::<LwwMap<u16, New>>(&old.encode_content().unwrap());
    assert_eq!(upgraded.get(&7), Some(&new(1)));

    let (mut old, mut log) = (load::<LwwMap<u16, Old>>(&upgraded.encode_content().unwrap()), UndoLog::new());
    upgraded.merge(pass(&log.update(&mut old, &mut replica(4), |map| map.remove(&7))));
    let mut log: UndoLog<LwwMap<u16, New>> =
        rmp_serde::from_slice(&rmp_serde::to_vec(&log).unwrap()).unwrap();
    log.undo(&mut upgraded, &mut replica(5));
    assert_eq!(upgraded.get(&7), Some(&new(1)));
}

#[test]
fn an_added_field_and_another_order_need_no_copy() {
    let mut old = Doc::<LwwMap<u8, Old>>::default();
    let _ = old.update(&mut replica(1), |map| map.insert(1, Old { rate: 1 }));
    let (bytes, upgraded) =
        (old.encode_content().unwrap(), load::<LwwMap<u8, New>>(&old.encode_content().unwrap()));
    assert!(upgraded.encode_content().unwrap().len() > bytes.len(), "it is written with the new field");

    let mut doc = Doc::<LwwRegister<HashMap<u8, u8>>>::default();
    let delta = doc.update(&mut replica(1), |register| register.set((0..50).map(|key| (key, key)).collect()));
    let decoded: Doc<LwwRegister<HashMap<u8, u8>>> = Doc::from(pass(&delta));
    assert_eq!(decoded.stats().bytes, Doc::from(delta).stats().bytes);
}
