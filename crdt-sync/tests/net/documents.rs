//! Hosts with many documents.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crdt_core::{Crdt, LwwMap, OrSet, PnCounter};
use crdt_sync::certs::Ca;
use crdt_sync::error::UpdateError;
use crdt_sync::host::OpenError;
use crdt_sync::store::MemoryStore;
use crdt_sync::{Access, Host, HostBuilder, LinkError, Node, NodeError, Notice};

use crate::net::support::{LIMIT, Set, add, fast_net, has, loopback, pace, until};

#[derive(Crdt)]
pub(crate) struct Board {
    pub(crate) cards: OrSet<String>,
    votes: PnCounter,
}

/// Configures a host that evicts idle documents after 300 ms, to keep the tests fast.
pub(crate) fn builder(ca: &Ca, name: &str, peers: &[&Host]) -> HostBuilder {
    let peers: Vec<_> = peers.iter().map(|peer| peer.local_addr()).collect();
    let mut net = fast_net();
    net.rest_after = Duration::from_millis(300);
    Host::builder().listen(loopback()).identity(ca.issue(name).unwrap()).peers(peers).net(net)
}

pub(crate) async fn host(ca: &Ca, name: &str, peers: &[&Host]) -> Host {
    builder(ca, name, peers).start().await.expect("a host starts on loopback")
}

pub(crate) fn add_card(board: &Node<Board>, card: &str) -> crdt_sync::Token {
    board.update(|board| board.cards.insert(card.to_owned())).expect("a small update").token
}

pub(crate) fn card_count(board: &Node<Board>) -> usize {
    board.read(|board| board.cards.len()).expect("not from within")
}

#[tokio::test(start_paused = true)]
async fn documents_of_any_type_share_one_link_and_stay_apart() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let server = host(&ca, "server", &[]).await;
    let phone = host(&ca, "phone", &[&server]).await;

    let early = phone.open::<Set>("boards/1").await.unwrap();
    let token = add(&early, "written before the server has it");
    let remote = server.open::<Set>("boards/1").await.unwrap();
    remote.wait_for(&token, LIMIT).await.unwrap();
    early.replicated(&token, 1, LIMIT).await.unwrap();

    let (other, votes) =
        (phone.open::<Set>("boards/2").await.unwrap(), phone.open::<PnCounter>("votes").await);
    let (votes, votes_there) = (votes.unwrap(), server.open::<PnCounter>("votes").await.unwrap());
    add(&other, "private");
    votes.update(|votes| votes.add(3)).unwrap();
    let token = votes_there.update(|votes| votes.add(4)).unwrap().token;
    votes.wait_for(&token, LIMIT).await.unwrap();
    until("both votes", || votes_there.read(|votes| votes.value()) == Ok(7)).await;
    assert_eq!(votes.read(|votes| votes.value()), Ok(7));
    assert!(!server.status().engine.frozen, "nobody has frozen the host");

    assert_eq!(remote.read(|set| set.len()), Ok(1), "a document has only its own data");
    assert!(other.status().unwrap().engine.peers.is_empty(), "the server never opened it");
    assert_eq!(votes.status().unwrap().links.len(), 1);
    assert_eq!(votes.status().unwrap().connections.made, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn documents_continue_after_a_lost_link() {
    let ca = Ca::generate("test").unwrap();
    let server = host(&ca, "server", &[]).await;
    let phone = host(&ca, "phone", &[&server]).await;
    let (local, remote) = (phone.open::<Set>("a").await.unwrap(), server.open::<Set>("a").await.unwrap());
    remote.wait_for(&add(&local, "first"), LIMIT).await.unwrap();
    local.cut(None);
    until("the link is gone", || remote.status().unwrap().links.is_empty()).await;
    until("the conversation ended with it", || remote.status().unwrap().engine.peers.is_empty()).await;
    let (offline, online) = (add(&local, "offline"), add(&remote, "online"));
    local.heal();
    remote.wait_for(&offline, LIMIT).await.unwrap();
    local.wait_for(&online, LIMIT).await.unwrap();
    assert_eq!(local.fingerprint(), remote.fingerprint());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fault_in_one_document_stops_neither_the_link_nor_the_others() {
    let ca = Ca::generate("test").unwrap();
    let server = host(&ca, "server", &[]).await;
    let phone = host(&ca, "phone", &[&server]).await;
    let (good, there) = (phone.open::<Set>("good").await.unwrap(), server.open::<Set>("good").await.unwrap());
    let bad = phone.open::<LwwMap<String, u8>>("bad").await.unwrap();
    let mut notices = bad.subscribe();
    let wrong = server.open::<OrSet<u64>>("bad").await.unwrap();
    bad.update(|map| map.insert("volume".to_owned(), 11)).unwrap();
    wrong.update(|set| set.insert(u64::MAX)).unwrap();
    let refused = async {
        loop {
            if let Some(Notice::Refused { name, error, .. }) = notices.next().await {
                return (name, error);
            }
        }
    };
    let (name, error) = tokio::time::timeout(LIMIT, refused).await.expect("somebody is told");
    assert_eq!(name, "server");
    assert!(matches!(error, LinkError::Protocol(_) | LinkError::RefusedByPeer { .. }), "{error}");
    there.wait_for(&add(&good, "still here"), LIMIT).await.unwrap();
    assert_eq!(good.status().unwrap().connections.made, 1, "the same link");
    assert_eq!(bad.read(|map| map.len()), Ok(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_a_host_whose_first_document_has_no_name() {
    let ca = Ca::generate("test").unwrap();
    let start = |name: &str| Node::<Set>::builder().listen(loopback()).identity(ca.issue(name).unwrap());
    let tokyo = start("tokyo").net(fast_net()).start().await.unwrap();
    let paris = start("paris").net(fast_net()).peers([tokyo.local_addr()]).start().await.unwrap();
    let (votes, there) = (
        tokyo.host().open::<PnCounter>("votes").await.unwrap(),
        paris.host().open::<PnCounter>("votes").await,
    );
    let there = there.unwrap();
    let token = votes.update(|votes| votes.add(1)).unwrap().token;
    there.wait_for(&token, LIMIT).await.unwrap();
    paris.wait_for(&add(&tokyo, "x"), LIMIT).await.unwrap();
    drop(tokyo);
    there.wait_for(&votes.update(|votes| votes.add(1)).unwrap().token, LIMIT).await.unwrap();
    assert_eq!(there.read(|votes| votes.value()), Ok(2), "a document keeps its host alive");
    drop(votes);
    until("the last handle ended the host", || paris.status().unwrap().links.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn opening_and_forgetting_have_clear_errors() {
    let ca = Ca::generate("test").unwrap();
    let host = host(&ca, "a", &[]).await;
    let open = async |name: &str| host.open::<Set>(name).await.map(drop).unwrap_err();
    assert_eq!(open("").await, OpenError::Name { len: 0 });
    assert_eq!(open(&"é".repeat(128)).await, OpenError::Name { len: 256 });
    let set = host.open::<Set>("a").await.unwrap();
    add(&set, "x");
    let other = host.open::<PnCounter>("a").await.map(drop);
    assert_eq!(other, Err(OpenError::OtherType { name: "a".to_owned() }));
    assert!(has(&host.open::<Set>("a").await.unwrap(), "x"), "another handle of the same document");

    assert_eq!(host.forget("a").await, Err(OpenError::InUse { name: "a".to_owned() }));
    let mut changes = set.subscribe();
    drop(set);
    assert!(!changes.changed().await, "a subscription ends with the handles");
    assert_eq!(host.forget("a").await, Ok(true));
    assert_eq!(host.forget("a").await, Ok(false));
    let again = host.open::<PnCounter>("a").await.unwrap();
    assert_eq!(again.read(|votes| votes.value()), Ok(0));

    host.shutdown().await;
    assert_eq!(open("b").await, OpenError::Host(NodeError::Stopped));
    assert_eq!(again.update(|votes| votes.add(1)).unwrap_err(), NodeError::Stopped);
}

#[tokio::test(start_paused = true)]
async fn idle_documents_are_evicted_and_reloaded_by_the_next_change() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let server = host(&ca, "server", &[]).await;
    let phone = host(&ca, "phone", &[&server]).await;
    let here = phone.open::<Board>("a").await.unwrap();
    let there = server.open::<Board>("a").await.unwrap();
    there.wait_for(&add_card(&here, "first"), LIMIT).await.unwrap();
    add_card(&there, "second");
    let replica_id = there.status().unwrap().engine.replica;
    until("both are silent", || here.status().unwrap().engine.peers.is_empty()).await;
    drop(there);
    until("it rests", || server.resting() == 1).await;

    // A change on the phone makes the server load the document, without a call of `open`.
    let token = add_card(&here, "third");
    here.replicated(&token, 1, LIMIT).await.unwrap();
    until("it rests again", || server.resting() == 1).await;
    let there = server.open::<Board>("a").await.unwrap();
    assert_eq!(card_count(&there), 3);
    let later = add_card(&there, "fourth");
    assert_eq!(there.status().unwrap().engine.replica, replica_id, "the same id writes after a rest");
    here.wait_for(&later, LIMIT).await.unwrap();
    assert_eq!(here.status().unwrap().engine.replicas, 2);
}

#[tokio::test(start_paused = true)]
async fn a_server_keeps_documents_without_their_type_for_devices_that_never_meet() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let store = MemoryStore::default();
    let one = builder(&ca, "one", &[]).keep_all().store(store.clone()).start().await.unwrap();
    let two = builder(&ca, "two", &[&one]).keep_all().start().await.unwrap();
    let phone = host(&ca, "phone", &[&one]).await;
    let board = phone.open::<Board>("a").await.unwrap();
    let plain = phone.open::<Set>("plain").await.unwrap();
    add(&plain, "x");
    let token = add_card(&board, "tea");
    board.replicated(&token, 1, LIMIT).await.unwrap();
    until("the other server has both", || two.documents() == ["a", "plain"]).await;
    phone.shutdown().await;

    let tablet = host(&ca, "tablet", &[&two]).await;
    let board = tablet.open::<Board>("a").await.unwrap();
    assert!(board.asked(LIMIT).await.unwrap());
    board.wait_for(&token, LIMIT).await.unwrap();
    assert_eq!(card_count(&board), 1);

    // A server that opens the document with its type continues with the same content.
    let typed = two.open::<Board>("a").await.unwrap();
    assert_eq!(card_count(&typed), 1);
    typed.replicated(&add_card(&typed, "milk"), 2, LIMIT).await.unwrap();
    assert_eq!(card_count(&board), 2);

    one.shutdown().await;
    let again = builder(&ca, "one", &[]).store(store).start().await.unwrap();
    assert_eq!(card_count(&again.open::<Board>("a").await.unwrap()), 2);
}

/// A peer without access learns nothing about the document. A forbidden write fails at its writer.
#[tokio::test(start_paused = true)]
async fn a_peer_reads_and_writes_only_permitted_documents() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let is_anna_trusted = Arc::new(AtomicBool::new(true));
    let trust = is_anna_trusted.clone();
    let rule = move |peer: &str, document: &str| match (peer, document) {
        ("ben", "public") => Access::Read,
        ("anna", _) if trust.load(Ordering::Relaxed) => Access::Write,
        _ => Access::None,
    };
    let server = builder(&ca, "server", &[]).access(rule).start().await.unwrap();
    let (anna, ben) = (host(&ca, "anna", &[&server]).await, host(&ca, "ben", &[&server]).await);
    let (public, secret) =
        (server.open::<Board>("public").await.unwrap(), server.open::<Board>("secret").await.unwrap());
    let token = add_card(&public, "hello");
    add_card(&secret, "password");

    let seen = ben.open::<Board>("public").await.unwrap();
    seen.wait_for(&token, LIMIT).await.unwrap();
    let refused = seen.update(|board| board.cards.insert("no".to_owned())).unwrap_err();
    assert_eq!(refused, NodeError::Update(UpdateError::ReadOnly));
    let forbidden = ben.open::<Board>("secret").await.unwrap();
    assert!(!forbidden.asked(Duration::from_millis(300)).await.unwrap());
    assert_eq!(card_count(&forbidden), 0);
    add_card(&forbidden, "mine");

    let trusted = anna.open::<Board>("secret").await.unwrap();
    assert!(trusted.asked(LIMIT).await.unwrap());
    secret.wait_for(&add_card(&trusted, "new password"), LIMIT).await.unwrap();
    assert_eq!((card_count(&trusted), card_count(&secret)), (2, 2), "nothing came from the other peer");

    is_anna_trusted.store(false, Ordering::Relaxed);
    server.recheck_access();
    add_card(&secret, "the next password");
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_eq!(card_count(&trusted), 2, "nothing new goes to a peer without access");
}
