//! Schema evolution and migrations, and garbage collection with external writers, forks and replaced nodes.

use std::time::Duration;

use crdt_core::codec::{InitialError, Limits};
use crdt_core::{
    BoundedCounter, Crdt, Delta, Doc, Fork, LwwMap, OrMap, OrSet, PnCounter, Replica, Text, UndoLog,
};
use crdt_sync::certs::Ca;
use crdt_sync::error::UpdateError;
use crdt_sync::status::Blocker;
use crdt_sync::store::{FaultyStore, RedbStore};
use crdt_sync::{Builder, Config, Node, NodeError, Notice, Replicated};
use tokio::time::{sleep, timeout};

use crate::net::support::{LIMIT, fast_net, loopback, pace, until};

#[derive(Crdt)]
struct Shop {
    admins: OrSet<u64>,
    banned: OrSet<u64>,
    cart: OrMap<u64, PnCounter>,
    stock: BoundedCounter,
}

#[derive(Crdt)]
struct Moved {
    owners: OrSet<u64>,
    admins: OrSet<u64>,
}

fn builder<T: Replicated>(ca: &Ca, name: &str) -> Builder<T> {
    Node::builder().listen(loopback()).identity(ca.issue(name).unwrap()).net(fast_net())
}

async fn shop(ca: &Ca, name: &str, peers: &[&Node<Shop>]) -> Node<Shop> {
    builder(ca, name).peers(peers.iter().map(|peer| peer.local_addr())).start().await.unwrap()
}

fn count(node: &Node<Shop>, key: u64) -> i128 {
    node.read(|shop| shop.cart.get(&key).map_or(0, PnCounter::value)).unwrap()
}

fn blockers(node: &Node<Shop>) -> Vec<Blocker> {
    node.status().unwrap().engine.blockers
}

/// The error names the field, before any data is sent.
#[tokio::test]
async fn a_peer_with_a_moved_field_is_rejected_unless_the_type_check_is_off() {
    let ca = Ca::generate("test").unwrap();
    let old = shop(&ca, "a", &[]).await;
    let token = old.update(|shop| shop.banned.insert(7)).unwrap().token;
    let new = builder::<Moved>(&ca, "b").peers([old.local_addr()]).start().await.unwrap();
    let errors = || new.status().unwrap().peers.into_iter().filter_map(|peer| peer.last_error);
    until("the error names the field", || errors().any(|error| error.to_string().contains("`admins`"))).await;
    assert_eq!(new.read(Doc::live_len), Ok(0));
    assert!(!new.readiness().is_ready());
    assert_eq!(blockers(&old), [], "a refused node is no member");

    let (here, there) = tokio::io::duplex(64);
    let ends = tokio::join!(old.attach("b").unwrap().run(here), new.attach("a").unwrap().run(there));
    assert!([ends.0, ends.1].into_iter().all(|end| end.unwrap_err().to_string().contains("`admins`")));

    let mut config = Config::new("test");
    config.check_type = false;
    let unchecked =
        builder::<Moved>(&ca, "c").config(config).peers([old.local_addr()]).start().await.unwrap();
    unchecked.wait_for(&token, LIMIT).await.unwrap();
    assert!(unchecked.read(|moved| moved.admins.contains(&7)).unwrap());
}

#[tokio::test(start_paused = true)]
#[cfg(feature = "host")]
async fn a_moved_field_stops_only_its_named_document() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = shop(&ca, "a", &[]).await;
    let b = shop(&ca, "b", &[&a]).await;
    let old = b.host().open::<Shop>("site").await.unwrap();
    let mut notices = old.subscribe();
    assert_eq!(b.asked(LIMIT).await, Ok(true));
    let new = a.host().open::<Moved>("site").await.unwrap();
    new.update(|moved| moved.admins.insert(7)).unwrap();
    let refusal = async {
        loop {
            if let Notice::Refused { error, .. } = notices.next().await.unwrap() {
                return error.to_string();
            }
        }
    };
    assert!(timeout(LIMIT, refusal).await.unwrap().contains("`admins`"));
    b.wait_for(&a.update(|shop| shop.admins.insert(1)).unwrap().token, LIMIT).await.unwrap();
    assert_eq!(old.read(Doc::live_len), Ok(0));

    let errors = || [old.status(), new.status()].map(|status| status.unwrap().peers.remove(0).last_error);
    until("both have an error", || errors().iter().all(Option::is_some)).await;
    assert!(errors().iter().flatten().all(|error| error.to_string().contains("`admins`")));
    assert!(b.readiness().is_ready());
}

#[tokio::test]
#[cfg(feature = "host")]
async fn a_store_with_only_remote_updates_rejects_a_moved_field() {
    for writes_first in [true, false] {
        let (ca, folder) = (Ca::generate("test").unwrap(), tempfile::tempdir().unwrap());
        let store = || RedbStore::open(folder.path().join("b")).unwrap();
        let a = shop(&ca, "a", &[]).await;
        let b = builder::<Shop>(&ca, "b").store(store()).start().await.unwrap();
        let named = (a.host().open("site").await.unwrap(), b.host().open("site").await.unwrap());
        let write = || [&a, &named.0].map(|node| node.update(|shop| shop.banned.insert(7)).unwrap().token);
        let tokens = writes_first.then(write);
        b.add_peer(a.local_addr()).unwrap();
        assert_eq!(b.asked(LIMIT).await, Ok(true));
        for (node, token) in [&b, &named.1].into_iter().zip(tokens.unwrap_or_else(write)) {
            node.wait_for(&token, LIMIT).await.unwrap();
        }
        assert!(b.shutdown().await);
        a.shutdown().await;

        let b = builder::<Shop>(&ca, "b").store(store()).start().await.unwrap();
        assert!(b.host().open::<Moved>("site").await.unwrap_err().to_string().contains("`admins`"));
        b.shutdown().await;
        let error = builder::<Moved>(&ca, "b").store(store()).start().await.unwrap_err();
        assert!(error.to_string().contains("`admins`"));
    }
}

#[derive(Crdt)]
struct Recipe {
    #[crdt(required)]
    authors: OrSet<u64>,
    steps: Text,
    jars: PnCounter,
}

#[tokio::test]
async fn an_undo_does_not_restore_the_losing_run_of_a_migration() {
    for removes_record in [false, true] {
        let (ca, mut log) = (Ca::generate("test").unwrap(), UndoLog::new());
        let start = |name| builder::<OrMap<u64, Recipe>>(&ca, name).start();
        let (loser, winner) = (start("a").await.unwrap(), start("b").await.unwrap());
        loser.update(|book| book.entry(&1).authors.insert(7)).unwrap();
        for (node, steps) in [(&loser, "Fry."), (&winner, "Boil well.")] {
            let run = node.migrate("steps", |_, new| {
                new.entry(&1).steps.push_str(steps);
                new.entry(&1).jars.add(10);
                Ok::<_, InitialError>(())
            });
            run.unwrap();
        }
        loser.update(|book| book.entry(&1).jars.add(1)).unwrap();
        let removal = loser.update_undoable(&mut log, |book| {
            if removes_record {
                book.clear();
            } else {
                book.entry(&1).steps.remove(0..3);
            }
        });
        removal.unwrap();
        loser.add_peer(winner.local_addr()).unwrap();
        loser.wait_for(&winner.token().unwrap(), LIMIT).await.unwrap();
        loser.undo(&mut log).unwrap();
        let shown = loser.read(|book| (book[&1].steps.to_string(), book[&1].jars.value()));
        assert_eq!(shown, Ok(("Boil well.".to_owned(), 11)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_count_stays_removed_when_its_outside_writer_adds_more() {
    let node = shop(&Ca::generate("test").unwrap(), "a", &[]).await;
    let (mut me, mut phone) = (Replica::random(), Doc::<Shop>::new());
    node.import(phone.update(&mut me, |shop| shop.admins.insert(1))).unwrap();
    assert_eq!(blockers(&node), []);
    node.import(phone.update(&mut me, |shop| shop.cart.entry(&1).add(5))).unwrap();
    node.update(|shop| shop.cart.clear()).unwrap();
    sleep(LIMIT).await;
    node.import(phone.update(&mut me, |shop| shop.cart.entry(&1).add(1))).unwrap();
    assert_eq!(count(&node, 1), 1);
}

#[tokio::test(start_paused = true)]
async fn a_removed_count_stays_removed_if_the_importing_node_cannot_read_its_key() {
    #[derive(Crdt)]
    struct Narrow {
        cart: OrMap<u8, PnCounter>,
        prices: LwwMap<u8, u8>,
    }
    #[derive(Crdt)]
    struct Wide {
        cart: OrMap<u16, PnCounter>,
        prices: LwwMap<u8, u16>,
    }

    pace();
    let ca = Ca::generate("test").unwrap();
    let old = builder::<Narrow>(&ca, "old").start().await.unwrap();
    let new = builder::<Wide>(&ca, "new").peers([old.local_addr()]).start().await.unwrap();
    let import = async |delta: Delta<Wide>| {
        let delta = Delta::<Narrow>::decode(&delta.encode().unwrap(), &Limits::default()).unwrap();
        assert_eq!(delta.unreadable_len(), 1);
        new.wait_for(&old.import(delta).unwrap().token, LIMIT).await.unwrap();
    };
    let mut me = Replica::random();
    let mut phone = Doc::<Wide>::new();

    // An unreadable register does not block garbage collection.
    import(phone.update(&mut me, |shop| shop.prices.insert(1, 300))).await;
    assert!(!old.status().unwrap().engine.blockers.contains(&Blocker::Guests));

    import(phone.update(&mut me, |shop| shop.cart.entry(&300).add(5))).await;
    new.update(|shop| shop.cart.clear()).unwrap();
    sleep(LIMIT).await;
    import(phone.update(&mut me, |shop| shop.cart.entry(&300).add(1))).await;
    assert_eq!(new.read(|shop| shop.cart[&300].value()), Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_fork_needs_no_tombstone_and_cannot_increment_a_bounded_counter() {
    let node = shop(&Ca::generate("test").unwrap(), "a", &[]).await;
    for added in [5, 1] {
        let mut draft = node.read(Fork::of).unwrap();
        node.update(|shop| shop.cart.clear()).unwrap();
        sleep(LIMIT).await;
        assert_eq!(node.read(Doc::live_len), Ok(0));
        draft.update(|shop| shop.cart.entry(&1).add(added));
        node.commit(draft).unwrap();
    }
    let mut draft = node.read(Fork::of).unwrap();
    draft.update(|shop| (shop.cart.entry(&1).add(10), shop.stock.add(3)));
    assert_eq!(node.commit(draft).unwrap_err(), NodeError::Update(UpdateError::StockInFork));
    assert_eq!(count(&node, 1), 1);
}

#[tokio::test]
async fn a_migration_of_different_data_counts_once_on_three_nodes() {
    let (ca, mut nodes) = (Ca::generate("test").unwrap(), Vec::new());
    for (name, admins) in [("a", 1), ("b", 2), ("c", 1)] {
        let node = shop(&ca, name, &[]).await;
        node.update(|shop| shop.admins.extend(0..admins)).unwrap();
        let migrate = || {
            node.migrate("credit", |old, new| {
                old.admins.sorted().into_iter().for_each(|admin| new.cart.entry(admin).add(100));
                Ok::<_, InitialError>(())
            })
        };
        assert!(migrate().unwrap().update.is_some() && migrate().unwrap().update.is_none());
        let token = node.update(|shop| shop.cart.entry(&0).add(1)).unwrap().token;
        nodes.push((node, token));
    }
    for (node, _) in &nodes[1..] {
        node.add_peer(nodes[0].0.local_addr()).unwrap();
    }
    for (node, _) in &nodes {
        for (_, token) in &nodes {
            node.wait_for(token, LIMIT).await.unwrap();
        }
        assert_eq!([0, 1].map(|admin| count(node, admin)), [103, 100]);
    }
}

#[tokio::test(start_paused = true)]
#[cfg(feature = "host")]
async fn tombstones_are_collected_after_a_node_without_a_store_shuts_down() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let survivor = shop(&ca, "b", &[]).await;
    let leaver = shop(&ca, "a", &[&survivor]).await;
    let named = survivor.host().open::<Shop>("named").await.unwrap();
    for (here, there) in [(&survivor, &leaver), (&named, &leaver.host().open("named").await.unwrap())] {
        here.wait_for(&there.update(|shop| shop.cart.entry(&1).add(1)).unwrap().token, LIMIT).await.unwrap();
    }
    assert!(leaver.shutdown().await);
    for node in [&survivor, &named] {
        node.update(|shop| shop.cart.clear()).unwrap();
    }
    until("both are freed", || [&survivor, &named].iter().all(|node| node.read(Doc::live_len) == Ok(0)))
        .await;
}

#[tokio::test(start_paused = true)]
async fn members_wait_for_a_node_that_has_returned_or_has_a_store() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = shop(&ca, "a", &[]).await;
    let away = || vec![Blocker::Away { name: "b".to_owned() }];
    for (has_store, is_orderly, expected) in
        [(false, true, vec![]), (false, false, away()), (false, true, vec![]), (true, true, away())]
    {
        let b = builder::<Shop>(&ca, "b").peers([a.local_addr()]);
        let b = if has_store { b.store(FaultyStore::default()) } else { b }.start().await.unwrap();
        a.wait_for(&b.update(|shop| shop.admins.insert(1)).unwrap().token, LIMIT).await.unwrap();
        assert!(!is_orderly || b.shutdown().await);
        b.abort();
        sleep(Duration::from_millis(100)).await;
        assert_eq!(blockers(&a), expected, "{has_store} {is_orderly}");
    }
}
