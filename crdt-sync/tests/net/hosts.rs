//! Hosts under difficult conditions: restarts, little memory, large documents, and documents of unknown types.

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::{BoundedCounter, Json, LwwMap, OrMap, OrSet, Text};
use crdt_sync::certs::Ca;
use crdt_sync::proto::{PeerState, PeerStatus};
use crdt_sync::store::FaultyStore;
use crdt_sync::{GoneForGood, Host, Node, Replicated};

use crate::net::documents::{Board, add_card, builder, card_count, host};
use crate::net::support::{LIMIT, Set, add, fast_net, noise, pace, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retired_host_is_rejected_after_all_others_restarted() {
    let (ca, disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let a = builder(&ca, "a", &[]).store(disk.clone()).start().await.unwrap();
    let b = host(&ca, "b", &[&a]).await;
    let is_live = |peer: &PeerStatus| peer.state == PeerState::Live;
    until("they are linked", || a.status().engine.peers.iter().any(is_live)).await;
    b.shutdown().await;
    drop(b);
    until("it is retired", || a.retire("b", GoneForGood).is_ok()).await;
    a.shutdown().await;
    drop(a);

    let a = builder(&ca, "a", &[]).store(disk).start().await.unwrap();
    let b = host(&ca, "b", &[&a]).await;
    let has_retired_error = || {
        let errors = b.status().peers.into_iter().filter_map(|peer| peer.last_error);
        errors.map(|error| error.to_string()).any(|error| error.contains("retired for good"))
    };
    until("it is told why", has_retired_error).await;
    until("the link is closed", || a.status().links.is_empty()).await;
}

/// A successor takes over the retired host's escrow rights in each document.
#[tokio::test(start_paused = true)]
async fn a_successor_spends_the_rights_of_a_retired_host_in_named_documents() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let slow = |name, peers: &[&Host]| {
        let mut net = fast_net();
        net.rest_after = Duration::from_secs(5);
        builder(&ca, name, peers).net(net).store(FaultyStore::default())
    };
    let a = slow("a", &[]).start().await.unwrap();
    let b = slow("b", &[&a]).start().await.unwrap();
    let names = ["pens", "ink"];
    let mut shops: Vec<Node<BoundedCounter>> = Vec::new();
    for name in names {
        let there = a.open::<BoundedCounter>(name).await.unwrap();
        let token = there.update(|stock| stock.add(20)).unwrap().token;
        let here = b.open::<BoundedCounter>(name).await.unwrap();
        here.wait_for(&token, LIMIT).await.unwrap();
        shops.push(here);
    }
    a.abort();
    until("it is retired", || b.retire("a", GoneForGood).is_ok()).await;
    for shop in &shops {
        until("its units are here", || shop.try_update(|stock| stock.sub(20)).is_ok()).await;
        assert!(shop.try_update(|stock| stock.sub(1)).is_err());
    }
}

/// Writes a document on a phone, and reads it on a tablet. They never meet, and the server knows no type.
async fn relay<T: Replicated>(hosts: (&Host, &Host), name: &str, write: impl Fn(&Node<T>)) -> [Node<T>; 2] {
    let writer = hosts.0.open::<T>(name).await.unwrap();
    write(&writer);
    write(&writer);
    let token = writer.token().unwrap();
    writer.replicated(&token, 1, LIMIT).await.unwrap();
    let reader = hosts.1.open::<T>(name).await.unwrap();
    reader.wait_for(&token, LIMIT).await.unwrap();
    assert_eq!(writer.fingerprint(), reader.fingerprint());
    [writer, reader]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_keeps_documents_of_any_type_without_opening_them() {
    let (ca, disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let server = builder(&ca, "server", &[]).keep_all().store(disk.clone()).start().await.unwrap();
    let (phone, tablet) = (host(&ca, "phone", &[&server]).await, host(&ca, "tablet", &[&server]).await);
    let hosts = (&phone, &tablet);
    let edit = |json: &Node<Json>| {
        json.try_update(|json| {
            json.entry("title")?.set("Garden")?;
            json.entry("notes")?.text()?.push_str("Buy seeds. ");
            json.entry("cards")?.push()?.set([("name", "dig")])
        })
        .unwrap();
    };
    let [here, there] = relay::<Json>(hosts, "json", edit).await;
    let read = |json: &Node<Json>| json.read(|json| json.value()).unwrap();
    assert_eq!(read(&there), read(&here));
    assert!(format!("{:?}", read(&there)).contains("Buy seeds. Buy seeds."));
    let [_, there] = relay::<Set>(hosts, "set", |set| _ = add(set, "x")).await;
    assert_eq!(there.read(|set| set.len()), Ok(1));
    let write =
        |map: &Node<LwwMap<String, u64>>| _ = map.update(|map| map.insert("volume".into(), 11)).unwrap();
    let [_, there] = relay(hosts, "map", write).await;
    assert_eq!(there.read(|map| map.get("volume").copied()), Ok(Some(11)));
    // The entries of this type end with a field of a struct.
    let write = |boards: &Node<OrMap<String, Board>>| {
        boards.update(|boards| boards.entry("a").cards.insert("tea".into())).unwrap();
    };
    let [_, there] = relay(hosts, "boards", write).await;
    assert_eq!(there.read(|boards| boards.get("a").map(|board| board.cards.len())), Ok(Some(1)));
    let [_, there] =
        relay::<Text>(hosts, "text", |text| _ = text.update(|text| text.push_str("word ")).unwrap()).await;
    assert_eq!(there.read(|text| text.to_string()), Ok("word word ".to_owned()));

    // The server restarts, and holds the only copies of the documents.
    server.shutdown().await;
    drop((server, phone, tablet));
    let server = builder(&ca, "server", &[]).keep_all().store(disk).start().await.unwrap();
    let laptop = host(&ca, "laptop", &[&server]).await;
    let json = laptop.open::<Json>("json").await.unwrap();
    assert!(json.asked(LIMIT).await.unwrap());
    until("the document is here", || read(&json) == read(&here)).await;
}

/// Both servers already have the document when they reconnect, so they open no substream for it.
#[tokio::test(start_paused = true)]
async fn a_change_after_a_new_link_reaches_the_other_server_too() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let one = builder(&ca, "one", &[]).keep_all().start().await.unwrap();
    let two = builder(&ca, "two", &[&one]).keep_all().start().await.unwrap();
    let phone = host(&ca, "phone", &[&one]).await;
    let board = phone.open::<Board>("a").await.unwrap();
    add_card(&board, "first");
    until("both servers have it", || two.documents() == ["a"]).await;
    one.cut(Some("two"));
    until("the link is gone", || two.status().links.is_empty()).await;
    one.heal();
    until("the link is back", || !two.status().links.is_empty()).await;
    // The phone keeps the document in the memory of the first server.
    let token = add_card(&board, "second");
    board.replicated(&token, 1, LIMIT).await.unwrap();
    tokio::time::sleep(Duration::from_millis(500)).await;
    drop(one);
    let tablet = host(&ca, "tablet", &[&two]).await;
    let there = tablet.open::<Board>("a").await.unwrap();
    there.wait_for(&token, LIMIT).await.unwrap();
    assert_eq!(card_count(&there), 2);
}

/// A backup brings the old state of each document, and peers have newer ones. The host has memory for few of them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_backup_of_many_documents_needs_little_memory() {
    const DOCUMENTS: usize = 300;
    const LIMIT_BYTES: usize = 30 * 10_000;
    let (ca, disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let server = builder(&ca, "server", &[]).keep_all().start().await.unwrap();
    let start = |disk: FaultyStore, peers: &[&Host]| {
        let mut net = fast_net();
        (net.rest_after, net.awake_bytes) = (Duration::from_millis(300), LIMIT_BYTES);
        builder(&ca, "other", peers).net(net).keep_all().store(disk).start()
    };
    let other = start(disk.clone(), &[]).await.unwrap();
    let names: Vec<String> = (0..DOCUMENTS).map(|at| format!("boards/{at}")).collect();
    for host in [&server, &other] {
        for name in &names {
            add_card(&host.open::<Board>(name).await.unwrap(), host.name());
        }
    }
    until("the store has all", || other.resting() == DOCUMENTS).await;
    drop(other);
    let other = start(disk, &[&server]).await.unwrap();
    let mut most = 0;
    let differs = |name: &String| {
        let (server, other) = (server.clone(), other.clone());
        let name = name.clone();
        async move {
            let (one, two) =
                (server.open::<Board>(&name).await.unwrap(), other.open::<Board>(&name).await.unwrap());
            (card_count(&one), card_count(&two)) != (2, 2)
        }
    };
    let done = async {
        // Nothing is opened here while the hosts compare.
        let mut quiet = 0;
        while quiet < 20 {
            most = most.max(other.awake_bytes());
            quiet = if most > 0 && other.resting() == DOCUMENTS { quiet + 1 } else { 0 };
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(3 * LIMIT, done).await.expect("all documents are compared");
    assert!(most > 0 && most < 2 * LIMIT_BYTES, "{most} bytes");
    for name in names.iter().step_by(37) {
        assert!(!differs(name).await, "{name}");
    }
}

/// Small documents change while a large one is in transit. Their updates must not suffer head-of-line blocking.
#[tokio::test(start_paused = true)]
async fn small_documents_overtake_a_large_one_on_the_same_link() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let server = host(&ca, "server", &[]).await;
    let phone = host(&ca, "phone", &[&server]).await;
    let mut small: BTreeMap<String, [Node<Board>; 2]> = BTreeMap::new();
    for at in 0..50 {
        let name = format!("boards/{at}");
        let pair = [phone.open::<Board>(&name).await.unwrap(), server.open::<Board>(&name).await.unwrap()];
        pair[1].wait_for(&add_card(&pair[0], "first"), LIMIT).await.unwrap();
        small.insert(name, pair);
    }
    let large = phone.open::<OrSet<String>>("large").await.unwrap();
    let there = server.open::<OrSet<String>>("large").await.unwrap();
    let filler = noise(0, 100_000);
    let mut last = large.token().unwrap();
    for at in 0..20 {
        // Each update takes most of a megabyte.
        last = large
            .update(|set| (0..9).for_each(|part| set.insert(format!("{at} {part} {filler}"))))
            .unwrap()
            .token;
    }
    let tokens = small.values().map(|[here, _]| add_card(here, "second"));
    let tokens: Vec<_> = tokens.collect();
    for ([_, there], token) in small.values().zip(&tokens) {
        there.wait_for(token, LIMIT).await.unwrap();
    }
    let arrived = there.read(|set| set.len()).unwrap();
    assert!(arrived < 180, "all of the large document came first");
    there.wait_for(&last, LIMIT).await.unwrap();
    assert_eq!(there.read(|set| set.len()), Ok(180));
}
