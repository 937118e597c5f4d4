//! Idle documents: a host's work scales with the changes, not with the number of documents.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use crdt_core::{Doc, LwwRegister, Replica, ReplicaId};
use crdt_sync::certs::Ca;
use crdt_sync::store::RedbStore;
use crdt_sync::{Host, HostBuilder};

use crate::net::support::{Set, add, fast_net, loopback, until};
use crate::store::file::path;

type Word = LwwRegister<String>;

fn builder(file: &Path, rest_after: Duration) -> HostBuilder {
    let mut net = fast_net();
    net.rest_after = rest_after;
    let identity = Ca::generate("test").unwrap().issue("a").unwrap();
    Host::builder().listen(loopback()).identity(identity).net(net).store(RedbStore::open(file).unwrap())
}

/// Imports a write that is concurrent with all others.
async fn write_concurrently(host: &Host, name: &str, writer: u128) {
    let mut replica = Replica::new(ReplicaId::from_u128(writer));
    let delta = Doc::<Word>::default().update(&mut replica, |word| word.set(writer.to_string()));
    host.open::<Word>(name).await.unwrap().import(delta).unwrap();
}

/// The runtime has one thread, so no task can count a document between the start and the next line.
#[tokio::test]
async fn a_restart_reuses_stored_summaries_and_recounts_changed_documents() {
    let (file, long) = (path("summaries.redb"), Duration::from_secs(600));
    let counting = || {
        let builder = builder(&file, long).count_conflicts::<Word>();
        builder.list_only(|word: &Word| word.get().is_some()).start()
    };
    let host = counting().await.unwrap();
    for (name, writer) in [("one", 1), ("one", 2), ("two", 1), ("two", 2), ("calm", 1)] {
        write_concurrently(&host, name, writer).await;
    }
    drop(host.open::<Word>("empty").await.unwrap());
    assert!(host.shutdown().await);

    let host = counting().await.unwrap();
    assert_eq!((host.status().conflicts.open, host.resting()), (2, 4));
    assert_eq!(host.documents(), ["calm", "one", "two"]);
    assert!(host.shutdown().await);

    // This program keeps no summaries, like an earlier release.
    let host = builder(&file, long).start().await.unwrap();
    for name in ["one", "two", "empty"] {
        host.open::<Word>(name).await.unwrap().update(|word| word.set("settled".to_owned())).unwrap();
    }
    write_concurrently(&host, "calm", 2).await;
    assert!(host.shutdown().await);

    let host = counting().await.unwrap();
    assert_eq!(host.status().conflicts.open, 0);
    until("the changed documents are counted", || host.status().conflicts.open == 1).await;
    assert_eq!(host.documents(), ["calm", "empty", "one", "two"]);
}

#[tokio::test]
async fn a_dormant_document_keeps_its_stats_and_can_still_change_or_be_evicted() {
    let host = builder(&path("dormant.redb"), Duration::from_secs(2)).start().await.unwrap();
    let [held, changed, _] = [
        host.open::<Set>("held").await.unwrap(),
        host.open::<Set>("changed").await.unwrap(),
        host.open::<Set>("empty").await.unwrap(),
    ];
    add(&host.open::<Set>("unused").await.unwrap(), "a");
    add(&held, "a");
    add(&changed, "a");
    until("the document without a handle rests", || host.resting() >= 1 && host.status().engine.log_len == 2)
        .await;
    assert_eq!(host.status().engine.updates, 3);
    add(&changed, "b");
    let status = host.status().engine;
    assert_eq!((status.updates, status.log_len), (4, 3));
    let evicted = host.resting();
    drop(held);
    until("the end of a handle lets a document rest", || host.resting() > evicted).await;
    assert_eq!(host.status().engine.updates, 4);
}

#[tokio::test]
async fn pages_of_names_are_parts_of_the_sorted_list() {
    let host = builder(&path("pages.redb"), Duration::from_millis(100)).start().await.unwrap();
    let mut names = BTreeSet::from(["a", "a/", "a/1", "a/10", "a/2", "a0", "b", "é"]);
    for name in &names {
        add(&host.open::<Set>(name).await.unwrap(), "x");
    }
    until("all documents rest", || host.resting() == names.len()).await;
    let _open = (host.open::<Set>("a/1").await.unwrap(), host.open_draft::<Set>("a/3").await.unwrap());
    assert!(host.forget("a/2").await.unwrap() && names.remove("a/2"));
    for prefix in ["", "a", "a/", "a/1", "c"] {
        for (after, limit) in [("", 9), ("", 2), ("a", 1), ("a/", 9), ("a/11", 2), ("z", 9), ("", 0)] {
            let all = names.iter().copied().filter(|name| name.starts_with(prefix) && *name > after);
            assert_eq!(host.documents_after(prefix, after, limit), all.take(limit).collect::<Vec<_>>());
        }
    }
    assert_eq!(host.all_documents(), Vec::from_iter(names));
}
