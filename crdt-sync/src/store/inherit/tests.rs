//! A takeover neither duplicates nor loses rights, even if the store fails or the node was renamed, cloned or retired.

use crdt_core::{BoundedCounter, ReplicaId};

use super::PRUNE_THRESHOLD;
use crate::proto::{Batch, GoneForGood, Stored, TestNode};
use crate::store::{DiskFault, FaultyStore, Store, StoreError};

type Shop = TestNode<BoundedCounter>;

/// Returns the rights that this incarnation can spend.
fn rights(shop: &Shop) -> u128 {
    shop.engine.status().replica.map_or(0, |id| shop.engine.doc().rights(id))
}

/// Returns a node that has stored ten rights, and its disk.
fn stocked(name: &str) -> (Shop, FaultyStore) {
    let mut disk = FaultyStore::default();
    let mut shop = Shop::recover(name, 1, &mut disk);
    shop.engine.update(shop.now, |stock| stock.add(10)).unwrap();
    shop.save(&mut disk);
    (shop, disk)
}

/// A store that lists incarnations, but has no space for data.
struct FullStore(FaultyStore);

impl Store for FullStore {
    fn place(&self) -> String {
        self.0.place()
    }

    fn load(&mut self) -> Result<Stored, StoreError> {
        self.0.load()
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        self.0.fail(Some(DiskFault::Full));
        let result = self.0.commit(batch);
        self.0.fail(None);
        result
    }

    fn begin_start(&mut self, name: &str, ids: &[ReplicaId]) -> Result<Option<Vec<ReplicaId>>, StoreError> {
        self.0.begin_start(name, ids)
    }

    fn forget_starts(&mut self, name: &str, ids: &[ReplicaId]) -> Result<(), StoreError> {
        self.0.forget_starts(name, ids)
    }
}

#[test]
fn a_store_forgets_no_predecessor_before_the_takeover_is_durable() {
    let (_, mut disk) = stocked("a");
    for serial in 0..PRUNE_THRESHOLD as u8 {
        let shop = Shop::recover("a", 3 + serial, &mut FullStore(disk.clone()));
        assert!(!shop.engine.covers_durably(&shop.engine.token()), "the disk has rejected the takeover");
    }
    assert_eq!(rights(&Shop::recover("a", 2, &mut disk)), 10);
}

#[test]
fn a_second_sale_does_not_release_the_first_one_before_it_is_durable() {
    let (mut shop, mut disk) = stocked("a");
    let mut peer = Shop::new("b", 2);
    shop.link(&mut peer);
    for amount in [1, 2] {
        shop.engine.try_update(shop.now, |stock| stock.sub(amount)).unwrap();
        shop.exchange(&mut peer);
        assert_eq!(peer.engine.doc().value(), 10);
    }
    shop.save(&mut disk);
    shop.exchange(&mut peer);
    assert_eq!(peer.engine.doc().value(), 7);
}

/// Returns the node `new`, which runs from the store of `old` and has its rights, that store, and a linked peer.
fn renamed() -> (Shop, FaultyStore, Shop) {
    let (mut old, mut disk) = stocked("old");
    let mut peer = Shop::new("peer", 2);
    old.link(&mut peer);
    old.save(&mut disk);
    old.unlink(&mut peer);
    let mut new = Shop::recover("new", 3, &mut disk);
    new.save(&mut disk);
    new.link(&mut peer);
    assert_eq!(rights(&new), 10);
    (new, disk, peer)
}

#[test]
fn the_retirement_of_both_names_of_a_store_returns_its_rights_once() {
    let (mut new, _, mut peer) = renamed();
    new.unlink(&mut peer);
    for name in ["old", "new"] {
        peer.engine.retire(name, GoneForGood, peer.now).unwrap();
    }
    peer.run(|_| ());
    assert_eq!(rights(&peer), 10);
}

/// Its successor gets these rights.
#[test]
fn a_store_that_knows_of_its_retirement_inherits_no_rights() {
    // Only the former name has ended, so the store stays valid under the new one.
    for (name, expected) in [("old", 0), ("new", 10)] {
        let (mut new, mut disk, _) = renamed();
        new.engine.retire("old", GoneForGood, new.now).unwrap();
        new.save(&mut disk);
        let restarted = Shop::recover(name, 4, &mut disk);
        assert_eq!((restarted.engine.doc().value(), rights(&restarted)), (10, expected), "{name}");
    }
}

#[test]
fn stranded_rights_move_after_their_transfer_id_is_durable_and_count_after_the_transfer_is() {
    let (_, disk) = stocked("a");
    let mut backup = disk.as_of(0);
    let mut shop = Shop::recover("a", 2, &mut backup);
    shop.save(&mut backup);
    let reclaim = |shop: &mut Shop| shop.engine.machine().escrow_mut().reclaim_stock(shop.now);
    for expected in [0, 10] {
        shop.run(|shop| assert_eq!(reclaim(shop), None));
        assert_eq!(rights(&shop), expected);
        shop.save(&mut backup);
    }
    assert_eq!(reclaim(&mut shop), Some(10));
    assert_eq!(reclaim(&mut shop), Some(0));
}

/// The operator has confirmed that earlier incarnations have ended. That does not cover a clone that appears later.
#[test]
fn the_rights_of_a_running_clone_are_not_stranded() {
    let (_, mut disk) = stocked("a");
    let mut cloned_disk = disk.cloned();
    let mut peer = Shop::new("b", 2);
    let mut clone = Shop::recover("a", 3, &mut cloned_disk);
    clone.engine.update(clone.now, |stock| stock.add(100)).unwrap();
    clone.save(&mut cloned_disk);
    clone.link(&mut peer);
    clone.unlink(&mut peer);

    let mut shop = Shop::recover("a", 4, &mut disk);
    shop.engine.machine().escrow_mut().reclaim_rights(shop.now);
    shop.link(&mut peer);
    shop.run(|shop| {
        shop.save(&mut disk);
        shop.exchange(&mut peer);
        assert!(rights(shop) <= 10, "the clone can still sell its 100 units");
        assert_eq!(shop.engine.status().stranded_rights, 0);
    });
    assert_eq!(shop.engine.doc().value(), 110);
}

/// Two members would take the same rights.
#[test]
fn only_the_lowest_name_reclaims_the_rights_of_a_former_replica_host() {
    let (mut former, _) = stocked("former");
    let mut shops = [Shop::new("a", 2), Shop::new("b", 3)];
    for shop in &mut shops {
        former.link(shop);
        former.unlink(shop);
        shop.engine.machine().exempt_members(vec!["former".to_owned()], shop.now);
    }
    let [a, b] = &mut shops;
    a.link(b);
    let has_ended = shops.each_mut().map(|shop| shop.engine.machine().escrow_mut().reclaim_stock(shop.now));
    assert_eq!(has_ended, [None, Some(0)]);
    let [a, b] = &mut shops;
    a.run(|a| a.exchange(b));
    assert_eq!(a.engine.machine().escrow_mut().reclaim_stock(a.now), Some(10));
    assert_eq!(shops.each_ref().map(rights), [10, 0]);
}
