//! Cases that need many pods, an exact order of events, a failing disk or many days.
//!
//! They are outside the service's folder, so that a copy of that folder needs no dependencies for tests.

#[path = "../../../src/shop/backups.rs"]
mod backups;
#[path = "../../../src/shop/document.rs"]
mod document;
#[path = "../../../src/shop/http.rs"]
mod http;

use std::fs;
use std::time::Duration;

use crdt_core::Until;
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
fn a_renewed_coupon_survives_sweeps_on_all_pods() {
    let mut pods = Cluster::<Shop>::new(SimConfig::quic(3), 1).unwrap();
    for code in ["expired", "renewed"] {
        pods.write(0, |shop| shop.set_coupon(code, Until::new(10, 5)).unwrap()).unwrap();
    }
    pods.converge(MINUTE).unwrap();

    // Each pod has collected both codes. Only the first pod knows of the renewal when it removes them.
    pods.write(0, |shop| shop.set_coupon("renewed", Until::new(30, 5)).unwrap()).unwrap();
    for pod in 0..3 {
        for code in ["expired", "renewed"] {
            pods.write(pod, |shop| shop.remove_if_expired(code, 20)).unwrap();
        }
    }
    pods.converge(MINUTE).unwrap();
    for (_, pod) in pods.engines() {
        let shop = serde_json::to_value(&**pod.doc()).unwrap();
        assert_eq!(shop["coupons"], json!({ "renewed": { "deadline_ms": 30, "value": 5 } }));
    }
}

/// The status code of a failed request depends on this.
#[test]
fn anyhow_tells_an_error_of_the_node_from_that_of_a_rule() {
    assert!(TryError::<anyhow::Error>::Node(NodeError::Stopped).flatten().is::<NodeError>());
    assert!(!TryError::Closure(anyhow::anyhow!("sold out")).flatten().is::<NodeError>());
}
