//! Type checks when a program opens a store that was written with a different document type.

use crdt_core::codec::Wire;
use crdt_core::{Crdt, LwwRegister, Max, Min, OrMap, OrSet};
#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::certs::Ca;
#[cfg(feature = "host")]
use crdt_sync::host::OpenError;
use crdt_sync::proto::{Config, Engine, Now, RecoverError, Stored};
use crdt_sync::store::RedbStore;
use crdt_sync::{Node, Replicated, StartError};

use crate::net::support::fast_net;
use crate::store::file::path;

#[derive(Crdt)]
struct Price {
    gross: LwwRegister<u64>,
}

/// A new field at the top. The entries of both fields look alike.
#[derive(Crdt)]
struct Moved {
    net: LwwRegister<u64>,
    gross: LwwRegister<u64>,
}

#[derive(Crdt)]
struct Tagged {
    #[crdt(tag = 2)]
    net: LwwRegister<u64>,
    #[crdt(tag = 1)]
    gross: LwwRegister<u64>,
}

async fn start<T: Replicated>(file: &str) -> Result<Node<T>, StartError> {
    let node = Node::builder().listen(([127, 0, 0, 1], 0).into()).net(fast_net());
    let node = node.identity(Ca::generate("shop").unwrap().issue("tokyo").unwrap());
    node.store(RedbStore::open(path(file)).unwrap()).start().await
}

#[tokio::test]
async fn a_node_rejects_a_file_whose_fields_have_moved_and_suggests_a_fix() {
    let node = start::<Price>("moved.redb").await.unwrap();
    node.update(|price| price.gross.set(119)).unwrap();
    assert!(node.shutdown().await);

    let error =
        start::<Moved>("moved.redb").await.expect_err("it would show the gross price as the net price");
    assert!(matches!(error, StartError::Recover { error: RecoverError::OtherType { .. }, .. }), "{error}");
    for part in ["moved.redb", "`gross` had the number 1, and now has 2", "#[crdt(tag = N)]"] {
        assert!(error.to_string().contains(part), "{error}");
    }

    let node = start::<Tagged>("moved.redb").await.unwrap();
    node.update(|price| price.net.set(100)).unwrap();
    assert!(node.shutdown().await);
    let rolled_back = start::<Price>("moved.redb").await.unwrap();
    assert_eq!(rolled_back.read(|price| price.gross.get().copied()), Ok(Some(119)));
}

#[derive(Crdt)]
struct PriceWithCurrency {
    gross: LwwRegister<u64>,
    #[crdt(required)]
    currency: LwwRegister<String>,
}

#[tokio::test]
async fn a_node_reports_and_keeps_the_records_that_a_new_required_field_hides() {
    let node = start::<OrMap<u32, Price>>("required.redb").await.unwrap();
    node.update(|prices| (0..3).for_each(|id| prices.entry(&id).gross.set(100 + u64::from(id)))).unwrap();
    assert!(node.shutdown().await);

    for id in 0..3 {
        let node = start::<OrMap<u32, PriceWithCurrency>>("required.redb").await.unwrap();
        assert_eq!(node.status().unwrap().engine.hidden_records, 3 - id as usize);
        node.update(|prices| prices.drop_leftovers()).unwrap();
        node.update(|prices| prices.entry(&id).currency.set("EUR".into())).unwrap();
        assert_eq!(node.read(|prices| prices[&id].gross.get().copied()), Ok(Some(100 + u64::from(id))));
        assert!(node.shutdown().await);
    }
    let node = start::<OrMap<u32, PriceWithCurrency>>("required.redb").await.unwrap();
    assert_eq!((node.status().unwrap().engine.hidden_records, node.read(|prices| prices.len())), (0, Ok(3)));
}

#[cfg(feature = "host")]
async fn host() -> Host {
    let host = Host::builder().listen(([127, 0, 0, 1], 0).into()).net(fast_net());
    let host = host.identity(Ca::generate("shop").unwrap().issue("tokyo").unwrap());
    host.store(RedbStore::open(path("typed.redb")).unwrap()).start().await.unwrap()
}

#[tokio::test]
#[cfg(feature = "host")]
async fn a_named_document_has_the_type_of_its_last_write() {
    let first = host().await;
    let highest = first.open::<Max<u64>>("highest").await.unwrap();
    highest.update(|highest| highest.raise(9)).unwrap();
    let _unwritten = first.open::<Max<u64>>("unwritten").await.unwrap();
    assert!(first.shutdown().await);

    let second = host().await;
    let error = second.open::<Min<u64>>("highest").await.expect_err("another type");
    assert!(matches!(error, OpenError::Recover { error: RecoverError::OtherType { .. }, .. }), "{error}");
    assert!(second.open::<Min<u64>>("unwritten").await.is_ok());
    let highest = second.open::<Max<u64>>("highest").await.unwrap();
    assert_eq!(highest.read(|highest| highest.get().copied()), Ok(Some(9)));
}

/// Starts an engine from a store, edits its document, and stores everything.
fn run<T: Wire>(
    (stored, members): &mut (Stored, Vec<u8>),
    check_type: bool,
    edit: impl FnOnce(T::Editor<'_>),
) -> Result<(), RecoverError> {
    let (mut config, now) = (Config::new("shop"), Now::default());
    (config.name, config.check_type) = ("tokyo".to_owned(), check_type);
    let mut engine = Engine::<T>::recover(config, [stored.records.len() as u8; 32], now, stored)?;
    engine.recall(members)?;
    engine.update(now, edit).unwrap();
    while let Some(batch) = engine.poll_persist() {
        stored.apply(&batch);
        if let Some(new) = batch.members {
            *members = new;
        }
        engine.persisted(now);
    }
    Ok(())
}

#[test]
fn the_recorded_type_is_cleared_on_request_or_when_the_document_is_empty() {
    let mut store = Default::default();
    run::<Max<u64>>(&mut store, true, |highest| _ = highest.raise(9)).unwrap();
    assert!(run::<OrSet<u64>>(&mut store, true, |_| {}).is_err());
    run::<OrSet<u64>>(&mut store, false, |_| {}).unwrap();
    run::<Min<u64>>(&mut store, true, |_| {}).expect("a reader records nothing");

    run::<OrSet<u64>>(&mut store, true, |set| set.clear()).unwrap();
    let recorded = store.1.clone();
    run::<Max<u64>>(&mut store, true, |_| {}).expect("the document is empty");
    let names_a_set = |members: &[u8]| members.windows(5).any(|bytes| bytes == b"OrSet");
    assert!(names_a_set(&recorded) && !names_a_set(&store.1), "peers may send entries of the new type");
}
