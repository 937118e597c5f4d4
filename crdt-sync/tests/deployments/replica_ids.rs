//! The reuse of replica ids under the default settings.

use std::time::Duration;

use crdt_core::{BoundedCounter, Crdt, Doc, GCounter, Json, List, LwwMap, OrMap, PnCounter};
use tokio::time::Instant;

use crate::network::simulate;
use crate::pod::{address, builder, pass, unseeded};

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Crdt)]
struct Site {
    hits: OrMap<u8, PnCounter>,
}

#[derive(Crdt)]
struct Shop {
    sold: GCounter,
    stock: BoundedCounter,
}

#[derive(Crdt)]
struct Page {
    views: GCounter,
    content: Json,
}

#[test]
fn restarts_add_no_entry_to_a_counter_even_if_the_first_link_is_late() {
    for outage_seconds in [0, 2] {
        simulate(1, async |network| {
            let seed = builder::<Site>(0).start().await.unwrap();
            seed.update(|site| site.hits.entry(&0).add(1)).unwrap();
            for number in 1..=6 {
                network.routes().far_side.insert(address(number));
                let pod = builder::<Site>(number).start().await.unwrap();
                let heal = async {
                    pass(outage_seconds).await;
                    network.routes().far_side.clear();
                };
                tokio::join!(heal, pod.wait_ready(MINUTE)).1.unwrap();
                pod.update(|site| site.hits.entry(&0).add(1 << number)).unwrap();
                assert!(pod.shutdown().await);
            }
            assert_eq!(seed.read(|site| site.hits[&0].value()), Ok(127));
            assert_eq!(seed.read(Doc::live_len), Ok(2), "after {outage_seconds} s");
        });
    }
}

#[test]
fn restarts_add_no_entry_to_a_counter_with_few_links() {
    simulate(1, async |_| {
        let seed = builder::<Site>(0).few_links().start().await.unwrap();
        seed.update(|site| site.hits.entry(&0).add(1)).unwrap();
        for number in 1..=6 {
            let pod = builder::<Site>(number).few_links().start().await.unwrap();
            pod.wait_ready(MINUTE).await.unwrap();
            pod.update(|site| site.hits.entry(&0).add(1 << number)).unwrap();
            assert!(pod.shutdown().await);
        }
        assert_eq!(seed.read(|site| site.hits[&0].value()), Ok(127));
        assert_eq!(seed.read(Doc::live_len), Ok(2));
    });
}

#[test]
fn an_offline_start_waits_for_an_id_only_on_request() {
    simulate(1, async |_| {
        let started_at = Instant::now();
        let device = builder::<GCounter>(1).start().await.unwrap();
        device.update(|count| count.add(2)).unwrap();
        assert_eq!((device.read(|count| count.value()), started_at.elapsed()), (Ok(2), Duration::ZERO));

        builder::<GCounter>(2).reuse_replica_ids().start().await.unwrap();
        assert_eq!(started_at.elapsed().as_secs(), 2);
    });
}

#[test]
fn a_counter_beside_escrow_rights_starts_without_the_reuse() {
    const { assert!(List::<Site>::HAS_COUNTER && !OrMap::<u8, LwwMap<u8, u8>>::HAS_COUNTER) };
    simulate(1, async |_| {
        let shop = unseeded::<Shop>(0).start().await.unwrap();
        assert_eq!(shop.wait_ready(MINUTE).await, Ok(()));
        let page = unseeded::<Page>(1).start().await.unwrap();
        assert_eq!(page.wait_ready(MINUTE).await, Ok(()));
    });
}
