//! A program opens a file with another type than the one that wrote it.

use crdt_core::{Crdt, LwwRegister, Max, Min};
use crdt_sync::certs::Ca;
use crdt_sync::proto::RecoverError;
use crdt_sync::store::RedbStore;
use crdt_sync::{Host, Node, OpenError, Replicated, StartError};

use crate::file::path;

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
    let node = Node::builder().listen(([127, 0, 0, 1], 0).into());
    let node = node.identity(Ca::generate("shop").unwrap().issue("tokyo").unwrap());
    node.store(RedbStore::open(path(file)).unwrap()).start().await
}

#[tokio::test]
async fn a_node_refuses_a_file_whose_fields_have_moved_and_names_the_remedy() {
    let node = start::<Price>("moved.redb").await.unwrap();
    node.update(|price| price.gross.set(119)).unwrap();
    assert!(node.shutdown().await);

    let error =
        start::<Moved>("moved.redb").await.expect_err("it would show the gross price as the net price");
    assert!(matches!(error, StartError::Recover { error: RecoverError::OtherType { .. }, .. }), "{error}");
    for part in ["moved.redb", "`gross` had the number 1, and has 2", "#[crdt(tag = N)]"] {
        assert!(error.to_string().contains(part), "{error}");
    }

    let node = start::<Tagged>("moved.redb").await.unwrap();
    node.update(|price| price.net.set(100)).unwrap();
    assert!(node.shutdown().await);
    let rolled_back = start::<Price>("moved.redb").await.unwrap();
    assert_eq!(rolled_back.read(|price| price.gross.get().copied()), Ok(Some(119)));
}

async fn host() -> Host {
    let host = Host::builder().listen(([127, 0, 0, 1], 0).into());
    let host = host.identity(Ca::generate("shop").unwrap().issue("tokyo").unwrap());
    host.store(RedbStore::open(path("typed.redb")).unwrap()).start().await.unwrap()
}

#[tokio::test]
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
