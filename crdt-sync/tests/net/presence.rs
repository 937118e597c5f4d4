//! Propagation of client presence between hosts.

use crdt_sync::Access;
use crdt_sync::certs::Ca;
use crdt_sync::pipe::{Presence, PresenceError};
use tokio::time::timeout;

use crate::net::documents::{builder, host};
use crate::net::support::{LIMIT, Set};

async fn changes(presence: &Presence) -> Vec<(String, Option<String>)> {
    let changes = timeout(LIMIT, presence.changes()).await.unwrap();
    changes.iter().map(|change| (change.user().to_owned(), change.value().map(str::to_owned))).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_gets_the_presence_of_the_documents_that_it_may_see() {
    let ca = Ca::generate("test").unwrap();
    let rule = |_: &str, document: &str| if document == "public" { Access::Read } else { Access::None };
    let server = builder(&ca, "server", &[]).access(rule).start().await.unwrap();
    let phone = host(&ca, "phone", &[&server]).await;
    let mut clients = Vec::new();
    for name in ["secret", "public"] {
        let ann = server.open::<Set>(name).await.unwrap().presence("ann");
        ann.set(Some(name)).unwrap();
        clients.push((ann, phone.open::<Set>(name).await.unwrap().presence("bob")));
    }
    let ((ann, bob), (_, outsider)) = (clients.pop().unwrap(), &clients[0]);
    assert_eq!(changes(&bob).await, [("ann".to_owned(), Some("public".to_owned()))]);
    // The secret value was set first, so it would be here by now.
    let local = phone.open::<Set>("secret").await.unwrap().presence("cy");
    local.set(Some("here")).unwrap();
    assert_eq!(changes(outsider).await, [("cy".to_owned(), Some("here".to_owned()))]);

    let largest = "x".repeat(Presence::MAX_BYTES);
    assert_eq!(bob.set(Some(&format!("{largest}x"))), Err(PresenceError::TooLarge));
    bob.set(Some(&largest)).unwrap();
    assert_eq!(changes(&ann).await, [("bob".to_owned(), Some(largest))]);
    drop(bob);
    assert_eq!(changes(&ann).await, [("bob".to_owned(), None)]);
}
