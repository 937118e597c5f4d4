//! Deletion and expiry of named documents, over real links.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use crdt_sync::certs::Ca;
use crdt_sync::host::{DeleteError, DeletionMark};
use crdt_sync::pipe::PipeError;
use crdt_sync::proto::{Batch, Config, Engine, Now, PeerId, Stored};
use crdt_sync::store::{DiskFault, DocumentInfo, FaultyStore, NamedBatch, Store, StoreError};
use crdt_sync::{Access, Host, HostBuilder, NodeError, Pipe, WaitError};

use crate::net::documents::builder;
use crate::net::support::{LIMIT, Set, add, fast_net, has, next_rejection, share, until};

/// Configures a host that stores all documents, evicts them quickly, and purges tombstones after `retention_secs`.
fn server(ca: &Ca, name: &str, peers: &[&Host], retention_secs: u64) -> HostBuilder {
    let mut net = fast_net();
    (net.rest_after, net.keep_tombstones) = (Duration::from_millis(100), Duration::from_secs(retention_secs));
    builder(ca, name, peers).net(net).keep_all()
}

async fn pair(retention_secs: u64) -> (Host, Host) {
    let ca = Ca::generate("test").unwrap();
    let a = server(&ca, "a", &[], retention_secs).store(FaultyStore::default()).start().await.unwrap();
    let b = server(&ca, "b", &[&a], retention_secs).store(FaultyStore::default()).start().await.unwrap();
    a.deletions_replicated(1, LIMIT).await.unwrap();
    b.deletions_replicated(1, LIMIT).await.unwrap();
    (a, b)
}

async fn elements(host: &Host, name: &str) -> Vec<String> {
    host.open::<Set>(name).await.unwrap().read(|set| set.iter().cloned().collect()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_for_a_lost_update_ends_with_its_document_or_its_host() {
    let host = server(&Ca::generate("test").unwrap(), "a", &[], 3_600).start().await.unwrap();
    let lost: crdt_sync::Token = "v1.ASNFZ4mrze8BI0VniavN7w.1-17".parse().unwrap();
    for (name, cause) in [("deleted", NodeError::Deleted), ("stopped", NodeError::Stopped)] {
        let document = host.open::<Set>(name).await.unwrap();
        add(&document, "x");
        let end = async {
            match cause {
                NodeError::Deleted => assert!(host.delete(name).await.unwrap()),
                _ => _ = host.shutdown().await,
            }
        };
        // The first poll registers the wait.
        let (waited, ()) = tokio::join!(biased; document.wait_for(&lost, LIMIT), end);
        assert_eq!(waited, Err(WaitError::Node(cause)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_evicted_and_volatile_documents_are_deleted_on_all_hosts() {
    let (a, b) = pair(3_600).await;
    for name in ["resting", "volatile/resting", "open"] {
        share(&a, name, "old").await;
    }
    let open = b.open::<Set>("open").await.unwrap();
    let mut changes = open.subscribe();
    until("two documents rest", || a.resting() >= 2 && b.resting() == 2).await;
    let before = a.deletion_mark("open");
    for name in a.documents() {
        assert!(a.delete(&name).await.unwrap());
        assert!(!a.delete(&name).await.unwrap());
    }
    assert_eq!(b.wait_for_deletions("open", a.deletion_mark("open"), LIMIT).await, Ordering::Equal);
    assert_eq!(b.compare_deletions("open", DeletionMark::from_bytes(before.to_bytes())), Ordering::Greater);
    assert!(open.is_deleted() && has(&open, "old"));
    assert_eq!(open.update(|set| set.insert("late".to_owned())).err(), Some(NodeError::Deleted));
    while changes.next().await.is_some() {}
    a.deletions_replicated(1, LIMIT).await.unwrap();
    assert_eq!((a.document_count(), b.document_count()), (0, 0));
    for name in ["resting", "volatile/resting", "open"] {
        share(&b, name, "new").await;
        assert_eq!(elements(&a, name).await, ["new"]);
    }
}

/// After the delayed deletion, the next document gets no old content.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_is_persisted_after_the_disk_recovers() {
    let (ca, disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let host = builder(&ca, "a", &[]).store(disk.clone()).start().await.unwrap();
    let cart = host.open::<Set>("cart").await.unwrap();
    cart.durable(&add(&cart, "old"), LIMIT).await.unwrap();
    assert_eq!(cart.delete_if(|cart| cart.is_empty()).await, Ok(false));
    disk.fail(Some(DiskFault::Full));
    assert_eq!(cart.delete_if(|cart| cart.contains("old")).await, Ok(true));
    assert!(matches!(host.deletions_durable(LIMIT).await, Err(WaitError::NotDurable { .. })));
    assert!(host.open::<Set>("cart").await.is_err(), "the store still has the old cart");
    disk.fail(None);
    until("the store has removed it", || disk.clone().documents().unwrap().unwrap().is_empty()).await;
    assert!(elements(&host, "cart").await.is_empty());
    assert_eq!(cart.delete_if(|_| true).await, Ok(false), "the name has another document");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_document_returns_if_an_absent_member_has_extended_it() {
    let (a, b) = pair(3_600).await;
    for name in ["extended", "ended"] {
        share(&a, name, "old").await;
    }
    a.cut(None);
    until("the link is gone", || a.status().links.is_empty()).await;
    for name in ["extended", "ended"] {
        assert!(a.expire(name, Some(Duration::ZERO)).await.unwrap());
    }
    assert!(b.expire("extended", Some(Duration::from_secs(3_600))).await.unwrap());
    assert!(a.documents().is_empty() && !a.contains("ended") && a.document_count() == 0);
    a.heal();
    until("both have deleted it", || [&a, &b].iter().all(|host| host.deletion_mark("ended").has_deletion()))
        .await;
    assert_eq!(elements(&a, "extended").await, ["old"]);
    assert_eq!((a.expires_at("extended"), a.expires_at("ended")), (b.expires_at("extended"), None));
    assert_eq!(a.documents(), ["extended"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_tombstone_is_purged_only_after_all_members_have_it() {
    let (a, b) = pair(1).await;
    share(&a, "cart", "old").await;
    a.cut(None);
    until("the link is gone", || a.status().links.is_empty()).await;
    assert!(a.delete("cart").await.unwrap());
    tokio::time::sleep(Duration::from_millis(2_500)).await;
    assert_eq!(a.tombstone_count(), 1);
    a.heal();
    until("all is gone", || [&a, &b].iter().all(|host| host.tombstone_count() + host.document_count() == 0))
        .await;
}

/// The peers report why they reject the backup.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_older_than_a_purged_tombstone_is_rejected() {
    let (ca, disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let a = server(&ca, "a", &[], 1).start().await.unwrap();
    let b = server(&ca, "b", &[&a], 1).store(disk.clone()).start().await.unwrap();
    share(&a, "cart", "old").await;
    a.deletions_replicated(1, LIMIT).await.unwrap();
    let backup = disk.as_of(0);
    // The deletion must have a later time than the copy.
    tokio::time::sleep(Duration::from_millis(2)).await;
    assert!(a.delete("cart").await.unwrap());
    until("it is purged", || a.tombstone_count() == 0).await;
    b.shutdown().await;
    let b = server(&ca, "b", &[&a], 1).store(backup).start().await.unwrap();
    until("it is told why", || {
        let mut errors = b.status().peers.into_iter().filter_map(|peer| peer.last_error);
        errors.any(|error| error.to_string().contains("older than the tombstones"))
    })
    .await;
    assert_eq!((a.document_count(), b.document_count()), (0, 1));
    b.shutdown().await;
    let b = server(&ca, "b", &[&a], 1).store(disk).start().await.unwrap();
    share(&b, "other", "new").await;
}

/// A custom store that predates tombstones, and so implements none of their methods.
struct OldStore(FaultyStore);

impl Store for OldStore {
    fn place(&self) -> String {
        self.0.place()
    }

    fn load(&mut self) -> Result<Stored, StoreError> {
        self.0.load()
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        self.0.commit(batch)
    }

    fn documents(&mut self) -> Result<Option<BTreeMap<String, DocumentInfo>>, StoreError> {
        self.0.documents()
    }

    fn load_document(&mut self, name: &str) -> Result<Stored, StoreError> {
        self.0.load_document(name)
    }

    fn commit_documents(&mut self, documents: &[NamedBatch]) -> Result<(), StoreError> {
        self.0.commit_documents(documents)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_tombstones_cannot_resurrect_a_deleted_document() {
    let (ca, disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let a = server(&ca, "a", &[], 3_600).start().await.unwrap();
    let b = server(&ca, "b", &[&a], 3_600).store(disk.clone()).start().await.unwrap();
    share(&a, "cart", "old").await;
    b.shutdown().await;
    assert!(a.delete("cart").await.unwrap());
    add(&a.open::<Set>("cart").await.unwrap(), "new");
    let b = server(&ca, "b", &[], 3_600).store(OldStore(disk)).start().await.unwrap();
    let cart = b.open::<Set>("cart").await.unwrap();
    let mut notices = cart.subscribe();
    b.add_peer(a.local_addr()).unwrap();
    assert!(next_rejection(&mut notices).await.2.to_string().contains("the document was deleted"));
    assert_eq!(elements(&a, "cart").await, ["new"]);
    assert_eq!(elements(&b, "cart").await, ["old"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletion_needs_tombstone_support_on_all_members_and_a_restart_remembers_it() {
    let (ca, disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let a = server(&ca, "a", &[], 3_600).store(disk.clone()).start().await.unwrap();
    add(&a.open::<Set>("cart").await.unwrap(), "old");
    let b = builder(&ca, "b", &[&a]).store(OldStore(FaultyStore::default())).start().await.unwrap();
    until("it is a member", || a.check_deletion().is_err()).await;
    let refusal = Err(DeleteError::OldMembers { names: vec!["b".to_owned()] });
    assert_eq!((&a.delete("cart").await, &a.expire("cart", None).await), (&refusal, &refusal));
    b.shutdown().await;
    let b = server(&ca, "b", &[&a], 3_600).start().await.unwrap();
    until("it has announced them", || a.check_deletion().is_ok()).await;
    b.shutdown().await;
    a.shutdown().await;
    let a = server(&ca, "a", &[], 3_600).store(disk).start().await.unwrap();
    assert_eq!(a.delete("cart").await, Ok(true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_may_only_read_deletes_nothing_on_others() {
    let ca = Ca::generate("test").unwrap();
    let a = server(&ca, "a", &[], 3_600).access(|_, _| Access::Read).start().await.unwrap();
    let b = server(&ca, "b", &[&a], 3_600).store(FaultyStore::default()).start().await.unwrap();
    add(&a.open::<Set>("cart").await.unwrap(), "old");
    // An evicted document does not know its permissions, so the local deletion succeeds.
    until("the reader has it at rest", || b.resting() == 1).await;
    b.delete("cart").await.unwrap();
    b.deletions_replicated(1, LIMIT).await.unwrap();
    assert_eq!((elements(&a, "cart").await, a.tombstone_count()), (vec!["old".to_owned()], 0));
}

/// Sends a client replica's first message. Returns the pipe if the host accepts the message.
async fn connect_client(
    host: &Host,
    client: &mut Engine<Set>,
    mark: Option<DeletionMark>,
) -> Result<Pipe, PipeError> {
    let pipe = host.open_draft::<Set>("cart").await.unwrap().attach("ann").unwrap();
    assert!(mark.is_none_or(|mark| pipe.resume(mark).is_some()));
    client.disconnected(PeerId(0), Now::default());
    client.connected(PeerId(0), "a", Now::default());
    pipe.take(&client.poll_message(PeerId(0), 1_200, Now::default()).unwrap()).await.map(|()| pipe)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_with_a_deleted_copy_is_rejected_even_after_the_tombstone_is_purged() {
    let host = server(&Ca::generate("test").unwrap(), "a", &[], 1).start().await.unwrap();
    let (cart, mark) = (host.open::<Set>("cart").await.unwrap(), host.deletion_mark("cart"));
    add(&cart, "old");
    let (link, now) = (PeerId(0), Now::default());
    let mut client = Engine::<Set>::new(Config::new("test"), [1; 32], now).unwrap();
    let pipe = connect_client(&host, &mut client, None).await.unwrap();
    while !client.doc().contains("old") {
        client.handle_message(link, &pipe.next().await.unwrap(), now).unwrap();
        while let Some(message) = client.poll_message(link, 1_200, now) {
            pipe.take(&message).await.unwrap();
        }
    }
    host.delete("cart").await.unwrap();
    assert_eq!(pipe.next().await, Err(PipeError::Deleted));
    assert_eq!(connect_client(&host, &mut client, Some(mark)).await.err(), Some(PipeError::Deleted));
    until("the tombstone is gone", || host.tombstone_count() == 0).await;
    assert_eq!(connect_client(&host, &mut client, Some(mark)).await.err(), Some(PipeError::Deleted));
    assert!(host.documents().is_empty());
}
