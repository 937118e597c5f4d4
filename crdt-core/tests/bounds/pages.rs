//! The search for tombstones in pages, compared with the search in one step.

use crdt_core::clock::CausalContext;
use crdt_core::{Crdt, Doc, GCounter, Garbage, Json, List, LwwMap, OrMap, RwSet, TombstoneCount};

use crate::support::replica;

const KEYS: u32 = 300;

#[derive(Clone, Crdt)]
struct Shop {
    bans: RwSet<u32>,
    prices: LwwMap<u32, u32>,
    sales: OrMap<u8, OrMap<u32, GCounter>>,
    shelves: List<LwwMap<u32, u32>>,
    notes: Json,
}

/// Returns a shop in which each third key is removed, and its dots before that removal.
fn shop() -> (Doc<Shop>, CausalContext) {
    let mut me = replica(1);
    let mut shop = Doc::<Shop>::new();
    let _ = shop.update(&mut me, |shop| {
        let shelf = shop.shelves.push();
        for key in 0..KEYS {
            shop.bans.remove(&key);
            shop.prices.insert(key, key);
            shelf.insert(key, key);
            shop.sales.entry(&(key as u8 % 2)).entry(&key).add(1);
            shop.notes
                .entry(&key.to_string())
                .and_then(|note| note.add(1))
                .expect("a counter under a new key");
        }
    });
    let before = shop.context();
    let _ = shop.update(&mut me, |shop| {
        for key in (0..KEYS).step_by(3) {
            shop.prices.remove(&key);
            shop.shelves.entry(0).remove(&key);
            shop.sales.entry(&(key as u8 % 2)).remove(&key);
            shop.notes.remove(&key.to_string());
        }
    });
    (shop, before)
}

#[test]
fn a_collection_in_pages_removes_the_same_tombstones_in_short_steps() {
    for page in [1, 7, 50] {
        let (mut shop, _) = shop();
        let mut expected = shop.clone();
        expected.merge(expected.collect_removed_keys(&expected.context(), usize::MAX));
        assert!(expected.live_len() + KEYS as usize <= shop.live_len());

        let mut garbage = Garbage::from(shop.context());
        loop {
            while !shop.search_tombstones(&mut garbage, page) {}
            let batch = shop.collect_next(&mut garbage, usize::MAX);
            assert!(
                batch.dead().len() <= 2 * page as u64 + 2,
                "{} dots in pages of {page}",
                batch.dead().len()
            );
            if !shop.merge(batch) {
                break;
            }
        }
        assert_eq!(shop.live_len(), expected.live_len());
    }
}

#[test]
fn a_count_in_pages_finds_only_the_tombstones_that_a_round_could_free() {
    let count = |shop: &Doc<Shop>, watched: &CausalContext| {
        let mut count = TombstoneCount::default();
        let mut pages = 0;
        while !count.is_complete() {
            shop.continue_tombstone_count(&mut count, Some(watched), None, 10);
            pages += 1;
        }
        assert!(pages >= KEYS / 10);
        assert_eq!(count.estimate, shop.estimate_tombstones());
        (count.has_garbage, count.has_watched_garbage)
    };
    let (mut shop, before) = shop();
    assert_eq!(count(&shop, &before), (true, false));
    assert_eq!(count(&shop, &shop.context()), (true, true));
    shop.merge(shop.collect_removed_keys(&shop.context(), usize::MAX));
    assert_eq!(count(&shop, &shop.context()), (false, false), "the bans stay");
}
