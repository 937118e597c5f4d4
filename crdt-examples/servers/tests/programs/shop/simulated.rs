//! Cases that need many pods, an exact order of events, a failing disk or many days.
//!
//! They are outside the service's folder, so that a copy of that folder needs no dependencies for tests.

#[path = "../../../src/shop/backups.rs"]
mod backups;
#[path = "../../../src/shop/catalogue.rs"]
mod catalogue;
#[path = "../../../src/shop/document.rs"]
mod document;
#[path = "../../../src/shop/http.rs"]
mod http;

use std::fs;
use std::time::Duration;

use crdt_core::codec::Limits;
use crdt_core::{Crdt, Doc, LwwRegister, OrMap, RankedRegister, Replica, Until};
use crdt_sync::sim::{Cluster, SimConfig};
use crdt_sync::store::{DiskFault, FaultyStore, RedbStore, Store};
use crdt_sync::{Identity, Node, NodeError, Token, TryError};
use serde_json::json;

use self::document::Shop;
use self::http::{cookie, write};

const MINUTE: Duration = Duration::from_secs(60);
const DAY_MS: u64 = 86_400_000;

async fn start(store: impl Store + 'static) -> Node<Shop> {
    let identity = Identity::from_secret("shop", "a", &Identity::new_secret()).expect("a valid secret");
    let builder = Node::builder().listen(([127, 0, 0, 1], 0).into()).identity(identity);
    builder.store(store).start().await.expect("the node starts")
}

#[tokio::test]
async fn a_write_that_is_not_durable_is_accepted_but_not_confirmed() {
    let disk = FaultyStore::default();
    let node = start(disk.clone()).await;
    let restock = async || {
        let response = write(&node, |shop| {
            shop.stock.add(1);
            Ok(())
        });
        let response = response.await.unwrap();
        (response.status().as_u16(), response.headers().contains_key("set-cookie"))
    };
    assert_eq!(restock().await, (200, true));
    disk.fail(Some(DiskFault::Full));
    assert_eq!(restock().await, (202, true));
    assert_eq!(node.read(|shop| shop.stock.value()).unwrap(), 2);
}

#[tokio::test]
async fn the_first_backup_of_each_of_the_last_seven_days_stays() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("shop.redb");
    let backups = folder.path().join("shop.redb.backups");
    fs::create_dir(&backups).unwrap();
    fs::write(backups.join("notes.txt"), "").unwrap();
    let node = start(RedbStore::open(&store).unwrap()).await;
    // The names of these days do not sort by their numbers.
    for day in 95..105 {
        for now_ms in [day * DAY_MS, (day + 1) * DAY_MS - 1] {
            node.update(|shop| shop.banner.set(now_ms.to_string())).unwrap();
            backups::take_daily(&node, &store, now_ms).await.unwrap();
        }
    }
    assert_eq!(fs::read_dir(&backups).unwrap().count(), 8);
    assert!(backups.join("notes.txt").exists());
    for day in 98..105 {
        let copy = start(RedbStore::open(backups.join(format!("day-{day}.redb"))).unwrap()).await;
        assert_eq!(copy.read(|shop| shop.banner.get().cloned()).unwrap(), Some((day * DAY_MS).to_string()));
    }
}

#[test]
fn the_cookie_stays_small_after_1000_crashed_pods() {
    let mut config = SimConfig::quic(2);
    config.disk = Some((Duration::ZERO, Duration::from_millis(1)));
    let mut pods = Cluster::<Shop>::new(config, 1).unwrap();
    // A handshake after each restart would only slow the test down.
    pods.partition(&[&[0], &[1]]);
    for _ in 0..1_000 {
        pods.write(0, |shop| shop.banner.set("old".to_owned())).unwrap();
        pods.run_for(Duration::from_secs(2));
        pods.crash(0);
        pods.restart(0).unwrap();
    }
    let written = pods.write(0, |shop| shop.banner.set("new".to_owned())).unwrap();
    assert!(pods.engine(0).unwrap().token().updates().replicas() > 1_000, "each crash uses up an id");
    let cookie = cookie(&written).unwrap();
    assert!(cookie.len() < 100, "{cookie}");

    let token: Token = cookie.split(['=', ';']).nth(1).unwrap().parse().unwrap();
    assert!(!pods.engine(1).unwrap().covers(&token));
    pods.heal();
    pods.converge(MINUTE).unwrap();
    assert!(pods.engine(1).unwrap().covers(&token));
}

#[test]
fn an_expired_coupon_is_freed_and_one_that_a_partitioned_pod_renewed_stays() {
    let mut config = SimConfig::quic(3);
    config.names = true;
    let mut pods = Cluster::<Shop>::new(config, 1).unwrap();
    for code in ["expired", "renewed"] {
        pods.write(0, |shop| shop.set_coupon(code.to_owned(), 5, MINUTE).unwrap()).unwrap();
    }
    pods.run_for(MINUTE / 2);

    pods.partition(&[&[0, 1], &[2]]);
    pods.write(2, |shop| shop.set_coupon("renewed".to_owned(), 7, 60 * MINUTE).unwrap()).unwrap();
    pods.run_for(5 * MINUTE);
    pods.heal();
    pods.run_for(2 * MINUTE);
    for (_, pod) in pods.engines() {
        assert_eq!(pod.doc().live_len(), 2, "one discount and its deadline");
    }
    for pod in 0..3 {
        let prices = pods.write(pod, |shop| {
            shop.set_price("pen".to_owned(), 100).unwrap();
            shop.stock.add(2);
            ["expired", "renewed"].map(|code| shop.sell("pen", Some(code)).ok())
        });
        assert_eq!(prices.unwrap().value, [None, Some(93)]);
    }
}

#[test]
fn a_shop_with_coupons_under_tag_6_loads_without_them() {
    #[derive(Crdt)]
    struct OldShop {
        #[crdt(tag = 1)]
        banner: LwwRegister<String>,
        #[crdt(tag = 6)]
        coupons: OrMap<String, RankedRegister<Until<u32>>>,
    }

    let mut old = Doc::<OldShop>::new();
    let _ = old.update(&mut Replica::random(), |shop| {
        shop.banner.set("open".to_owned());
        shop.coupons.entry("spring").set(Until::new(u64::MAX, 5));
    });
    let new = Doc::<Shop>::decode(&old.encode().unwrap(), &Limits::default()).unwrap();
    let shop = serde_json::to_value(&*new).unwrap();
    assert_eq!((&shop["banner"], &shop["coupons"]), (&json!("open"), &json!({})));

    // A pod of the old build still has them, during a rollout and after a rollback.
    let old = Doc::<OldShop>::decode(&new.encode().unwrap(), &Limits::default()).unwrap();
    assert_eq!(old.coupons["spring"].at(0), Some(&5));
}

/// The status code of a failed request depends on this.
#[test]
fn anyhow_tells_an_error_of_the_node_from_that_of_a_rule() {
    assert!(TryError::<anyhow::Error>::Node(NodeError::Stopped).flatten().is::<NodeError>());
    assert!(!TryError::Closure(anyhow::anyhow!("sold out")).flatten().is::<NodeError>());
}
