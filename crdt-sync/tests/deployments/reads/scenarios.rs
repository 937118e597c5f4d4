//! Indexes beside clocks, other builds and the end of a named document.

use std::time::Duration;

use crdt_core::{ExpiringLwwMap, LwwMap, LwwRegister, OrMap};
#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::{Index, NodeError};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use crate::disk::{Disk, try_open};
use crate::network::simulate;
use crate::pod::{address, builder, identity, pass};

const MINUTE: Duration = Duration::from_secs(60);

fn keys<V: 'static>(index: &Index<u16, V, u8>) -> Result<Vec<u16>, NodeError> {
    Ok(index.all().page(10, |key, _| *key)?.items)
}

#[test]
fn a_range_watch_reports_an_expiry_within_a_second() {
    simulate(1, async |_| {
        let node = builder::<ExpiringLwwMap<u16, u64>>(0).start().await.unwrap();
        node.update(|leases| [1, 2].map(|key| leases.insert(key, 0, MINUTE * u32::from(key)))).unwrap();
        let written = Instant::now();
        // The watch outlives the handle of its index.
        let mut watch =
            node.index(|map| map, |_, _| Some(0u8)).unwrap().all().watch(9, |key, _| *key).unwrap();
        assert_eq!(watch.next().await, Some(vec![1, 2]));
        for (left, minutes) in [(vec![2], 1), (vec![], 2)] {
            assert_eq!(timeout(3 * MINUTE, watch.next()).await, Ok(Some(left)));
            assert!(written.elapsed() - MINUTE * minutes <= Duration::from_secs(1));
        }
    });
}

#[test]
fn a_key_returns_to_an_index_when_the_clock_is_set_back() {
    simulate(1, async |network| {
        let node = builder::<ExpiringLwwMap<u16, u64>>(0).start().await.unwrap();
        let index = node.index(|map| map, |_, _| Some(0)).unwrap();
        node.update(|leases| leases.insert(1, 0, MINUTE)).unwrap();
        for (ahead, expected) in [(0, vec![1]), (2, vec![]), (0, vec![1])] {
            network.simulation.set_clock_ahead(node.name(), MINUTE * ahead);
            assert_eq!(keys(&index), Ok(expected));
        }
    });
}

#[test]
fn an_index_lists_a_key_whose_value_only_a_newer_build_can_read() {
    #[derive(Clone, Serialize, Deserialize)]
    enum Before {
        Red,
    }
    #[derive(Clone, Serialize, Deserialize)]
    enum After {
        Red,
        Blue,
    }
    simulate(1, async |_| {
        let old = builder::<OrMap<u16, LwwRegister<Before>>>(0).start().await.unwrap();
        let new = builder::<OrMap<u16, LwwRegister<After>>>(1).start().await.unwrap();
        let index = old.index(|map| map, |_, colour| Some(u8::from(colour.get().is_some()))).unwrap();
        new.update(|map| [(1, After::Red), (2, After::Blue)].map(|(key, it)| map.entry(&key).set(it)))
            .unwrap();
        pass(3).await;
        assert_eq!(old.read(|map| (map.len(), map.unreadable_len())), Ok((2, 1)));
        assert_eq!(keys(&index), Ok(vec![2, 1]));
        assert_eq!(old.snapshot().unwrap().fingerprint(), old.read(|map| map.fingerprint()).unwrap());

        new.update(|map| map.remove(&2)).unwrap();
        pass(1).await;
        assert_eq!(keys(&index), Ok(vec![1]));
    });
}

#[test]
#[cfg(feature = "host")]
fn an_index_of_a_named_document_survives_its_shutdown_and_ends_with_its_deletion() {
    simulate(1, async |_| {
        let host = Host::builder().listen(address(0)).identity(identity("host-0")).keep_all();
        let host = host.store(try_open(&Disk::default()).unwrap()).start().await.unwrap();
        let open = async || host.open::<LwwMap<u16, u64>>("prices").await.unwrap();
        let prices = open().await;
        let (index, snapshots) = (prices.index(|map| map, |_, _| Some(0)).unwrap(), prices.snapshots());
        let mut first = index.all().watch(9, |key, _| *key).unwrap();
        prices.update(|prices| prices.insert(1, 0)).unwrap();
        prices.shutdown().await;
        drop(prices);
        pass(600).await;
        assert_eq!((first.next().await, first.next().await), (Some(vec![1]), None));

        let prices = open().await;
        let mut second = index.all().watch(9, |key, _| *key).unwrap();
        prices.update(|prices| prices.insert(2, 0)).unwrap();
        pass(1).await;
        assert_eq!(second.next().await, Some(vec![1, 2]));

        host.delete("prices").await.unwrap();
        assert_eq!(timeout(MINUTE, second.next()).await, Ok(None));
        assert_eq!(
            (keys(&index), snapshots.latest().err()),
            (Err(NodeError::Deleted), Some(NodeError::Deleted))
        );
    });
}
