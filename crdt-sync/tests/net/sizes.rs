//! Large documents and slow updates: a host stores known types compactly, and one busy document does not block others.

use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use crdt_core::{Crdt, Json, OrSet, PnCounter};
use crdt_sync::certs::Ca;
use crdt_sync::proto::{Batch, Stored};
use crdt_sync::store::{DocumentInfo, FaultyStore, NamedBatch, Store, StoreError};

#[cfg(feature = "host")]
use crate::net::documents::builder;
use crate::net::support::{LIMIT, Set, add, fast_net, pace, until};

#[derive(Crdt)]
struct Shop {
    sold: PnCounter,
    tags: OrSet<String>,
}

#[tokio::test(start_paused = true)]
#[cfg(feature = "host")]
async fn a_server_keeps_its_type_compactly_and_other_types_too() {
    pace();
    let (ca, mut disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let server = builder(&ca, "server", &[]).keep_all_as::<Json>().store(disk.clone()).start().await.unwrap();
    let writer = builder(&ca, "writer", &[&server]).start().await.unwrap();
    let (note, paste) = (writer.open::<Json>("note").await.unwrap(), "word ".repeat(4_000));
    let written = note.update(|json| json.at("/notes/body").unwrap().text().unwrap().push_str(&paste));
    note.replicated(&written.unwrap().token, 1, LIMIT).await.unwrap();
    let stored = disk.load_document("note").unwrap();
    let records = stored.records.iter().map(|record| record.bytes.len());
    let size: usize = stored.state.iter().map(Vec::len).chain(records).sum();
    assert!((paste.len()..3 * paste.len()).contains(&size), "{size} bytes");

    let shop = writer.open::<Shop>("shop").await.unwrap();
    let written = shop.update(|shop| (shop.sold.add(3), shop.tags.insert("new".to_owned())));
    shop.replicated(&written.unwrap().token, 1, Duration::from_secs(300)).await.unwrap();
    writer.shutdown().await;
    let reader = builder(&ca, "reader", &[&server]).start().await.unwrap();
    let shop = reader.open::<Shop>("shop").await.unwrap();
    until("it arrives", || shop.read(|shop| shop.sold.value() == 3 && shop.tags.contains("new")).unwrap())
        .await;
}

#[test]
#[cfg(feature = "host")]
fn a_long_change_does_not_stall_other_documents() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let (host, busy, other) = runtime.block_on(async {
        let mut net = fast_net();
        net.block_in_place = true;
        let host = builder(&Ca::generate("test").unwrap(), "a", &[]).net(net).store(FaultyStore::default());
        let host = host.start().await.unwrap();
        let (busy, other) =
            (host.open::<Set>("busy").await.unwrap(), host.open::<Set>("other").await.unwrap());
        (host, busy, other)
    });
    add(&busy, "waits for the store");
    let ((done, is_done), reader) = (mpsc::channel(), busy.clone());
    let change = busy.try_update(|_| {
        runtime.spawn(async move { reader.read(|set| set.len()) });
        runtime.spawn(async move {
            let token = other.update(|set| set.insert("x".to_owned())).unwrap().token;
            done.send(other.durable(&token, LIMIT).await)
        });
        is_done.recv_timeout(LIMIT)
    });
    assert!(matches!(change.unwrap().value, Ok(())));
    runtime.block_on(host.shutdown());
}

/// A store that discards all data. Each document commit signals `begins`, and then blocks until `gate` is unlocked.
struct GatedStore {
    begins: mpsc::Sender<()>,
    gate: Arc<tokio::sync::Mutex<()>>,
}

impl Store for GatedStore {
    fn place(&self) -> String {
        "gated".to_owned()
    }

    fn load(&mut self) -> Result<Stored, StoreError> {
        Ok(Stored::default())
    }

    fn commit(&mut self, _: &Batch) -> Result<(), StoreError> {
        Ok(())
    }

    fn documents(&mut self) -> Result<Option<BTreeMap<String, DocumentInfo>>, StoreError> {
        Ok(Some(BTreeMap::new()))
    }

    fn commit_documents(&mut self, _: &[NamedBatch]) -> Result<(), StoreError> {
        let _ = self.begins.send(());
        drop(self.gate.blocking_lock());
        Ok(())
    }
}

#[test]
#[cfg(feature = "host")]
fn a_long_change_that_begins_during_a_commit_does_not_stall_the_store() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let ((begins, has_begun), gate) = (mpsc::channel(), Arc::new(tokio::sync::Mutex::new(())));
    let mut net = fast_net();
    net.block_in_place = true;
    let store = GatedStore { begins, gate: gate.clone() };
    let host = builder(&Ca::generate("test").unwrap(), "a", &[]).net(net).store(store);
    let host = runtime.block_on(host.start()).unwrap();
    let gate_guard = gate.blocking_lock();
    let busy = runtime.block_on(host.open::<Set>("busy")).unwrap();
    let first = add(&busy, "is in the commit");
    has_begun.recv_timeout(LIMIT).unwrap();

    let ((done, is_done), same_host) = (mpsc::channel(), host.clone());
    let change = busy.try_update(|_| {
        drop(gate_guard);
        runtime.spawn(async move {
            let other = same_host.open::<Set>("other").await.unwrap();
            done.send(other.durable(&add(&other, "x"), LIMIT).await)
        });
        is_done.recv_timeout(LIMIT)
    });
    assert_eq!(change.unwrap().value, Ok(()));
    assert_eq!(runtime.block_on(busy.durable(&first, LIMIT)), Ok(()));
    runtime.block_on(host.shutdown());
}
