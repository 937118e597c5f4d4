//! Authentication failures: which peers a node rejects, and at which stage of the handshake.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use crdt_sync::certs::{Ca, CertError};
use crdt_sync::{Identity, LinkError, Node, StartError};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;

use crate::net::raw::{self, alert};
use crate::net::support::{
    LIMIT, Set, add, fast_net, has, known_peer, loopback, next_rejection, pace, peers, reason_names, start,
    until,
};

/// Asserts that no data is exchanged with a node of this identity, whichever side dials.
async fn assert_rejected(stranger: impl Fn(&Ca) -> Identity) {
    let ca = Ca::generate("test").unwrap();
    let dialled = start(stranger(&ca), loopback(), &[]).await;
    let a = start(ca.issue("a").unwrap(), loopback(), &[dialled.local_addr()]).await;
    let dialler = start(stranger(&ca), loopback(), &[a.local_addr()]).await;
    add(&a, "secret");
    add(&dialler, "poison");
    add(&dialled, "poison");
    let failed = |node: &Node<Set>| node.status().unwrap().connections.dials_failed;
    until("each was tried a few times", || failed(&a) >= 3 && failed(&dialler) >= 3).await;
    until("a was told", || a.status().unwrap().connections.incoming_failed >= 3).await;
    let error = a.status().unwrap().peers[0].last_error.clone();
    assert!(matches!(&error, Some(LinkError::Handshake { .. })), "{error:?}");
    for node in [&a, &dialler, &dialled] {
        let status = node.status().unwrap();
        // The engines learned of no connection. They received no hello and no update.
        assert_eq!((status.connections.made, status.engine.counters.frames_in), (0, 0));
        assert!(status.engine.peers.is_empty());
    }
    let member = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    until("a member is in", || has(&member, "secret")).await;
    assert!(!has(&a, "poison") && !has(&dialler, "secret") && !has(&dialled, "secret"));
}

fn foreign_ca_identity(_: &Ca) -> Identity {
    Ca::generate("test").unwrap().issue("x").unwrap()
}

fn expired_identity(ca: &Ca) -> Identity {
    let past = SystemTime::now() - Duration::from_secs(30 * 24 * 3600);
    ca.issue_for("x", past, Duration::from_secs(24 * 3600)).unwrap()
}

fn foreign_cluster_identity(ca: &Ca) -> Identity {
    Ca::from_pem("other", ca.cert_pem(), &ca.key_pem()).unwrap().issue("x").unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_of_another_authority_is_rejected() {
    assert_rejected(foreign_ca_identity).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_an_untrusted_certificate_does_not_start_and_names_the_cause() {
    let (ca, other) = (Ca::generate("test").unwrap(), Ca::generate("test").unwrap());
    let foreign = other.issue("x").unwrap();
    let untrusted = Identity::from_pem(ca.cert_pem(), foreign.cert_pem(), foreign.key_pem()).unwrap();
    let mixed_up = ca.issue("x").unwrap();
    let mixed_up = Identity::from_pem(ca.cert_pem(), mixed_up.cert_pem(), foreign.key_pem()).unwrap();
    let cases = [
        (untrusted, "no trusted authority has signed"),
        (mixed_up, "the private key does not match the certificate"),
    ];
    for (identity, why) in cases {
        let refused = Node::<Set>::builder().listen(loopback()).identity(identity).start().await;
        let refused = refused.map(|_| ()).expect_err(why);
        assert!(matches!(refused, StartError::Identity { .. }), "{refused}");
        assert!(refused.to_string().contains(why), "{refused}");
    }
}

/// A node can always use its own data. Only links need a valid certificate.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_an_expired_or_future_certificate_starts_isolated_and_reports_why() {
    let ca = Ca::generate("test").unwrap();
    let tomorrow = SystemTime::now() + Duration::from_secs(24 * 3600);
    let early = ca.issue_for("x", tomorrow, Duration::from_secs(24 * 3600)).unwrap();
    for (identity, why) in
        [(expired_identity(&ca), "certificate_ended"), (early, "certificate_not_yet_valid")]
    {
        let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
        let x = start(identity, loopback(), &[a.local_addr()]).await;
        add(&x, "own");
        let reasons = || reason_names(&x.readiness());
        until("nobody takes it", || reasons() == ["isolated", why]).await;
        assert!(x.readiness().is_ready() && has(&x, "own"));
        assert_eq!(a.status().unwrap().connections.made, 0);
        x.reload(ca.issue("x").unwrap()).unwrap();
        until("it has a new one", || has(&a, "own")).await;
        until("nothing is wrong", || reasons().is_empty()).await;
    }
    // No node has ever accepted this certificate.
    let other = Ca::generate("test").unwrap();
    let foreign = expired_identity(&other);
    let untrusted = Identity::from_pem(ca.cert_pem(), foreign.cert_pem(), foreign.key_pem()).unwrap();
    let refused = Node::<Set>::builder().listen(loopback()).identity(untrusted).start().await;
    assert!(matches!(refused, Err(StartError::Identity { .. })));
}

/// No payload of the other cluster is read.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_another_cluster_of_the_same_authority_is_rejected() {
    assert_rejected(foreign_cluster_identity).await;
}

/// Returns the alert for a client that trusts every server and continues after the handshake.
async fn rejection_alert(a: &Node<Set>, tls: rustls::ClientConfig) -> Option<u64> {
    let endpoint = raw::endpoint(tls);
    // In TLS 1.3, the client finishes its handshake first, so the rejection can arrive after `connect` succeeds.
    let refused = match endpoint.connect(a.local_addr(), "node.crdt").unwrap().await {
        Err(error) => error,
        Ok(connection) => {
            if let Ok((mut send, _)) = connection.open_bi().await {
                let _ = send.write_all(&[1; 17]).await;
            }
            tokio::time::timeout(LIMIT, connection.closed()).await.expect("it is let in")
        }
    };
    alert(&refused)
}

/// No data is sent.
#[tokio::test(start_paused = true)]
async fn an_invalid_client_certificate_is_rejected_with_the_matching_alert() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap()).revoked(["bad"]);
    let a = a.start().await.unwrap();
    // The first authority has the same name as the real one, so the alert is "bad signature". The others are
    // "expired", "access denied" and "revoked". A missing certificate gives "certificate required".
    for (identity, expected) in [
        (foreign_ca_identity(&ca), 51),
        (expired_identity(&ca), 45),
        (foreign_cluster_identity(&ca), 49),
        (ca.issue("bad").unwrap(), 44),
    ] {
        assert_eq!(rejection_alert(&a, raw::client_tls(&identity)).await, Some(expected), "{identity:?}");
    }
    assert_eq!(rejection_alert(&a, raw::anonymous()).await, Some(116));
    until("a knows of all", || a.status().unwrap().connections.incoming_failed == 5).await;
    let status = a.status().unwrap();
    assert_eq!((status.connections.made, status.engine.counters.frames_in), (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_untrusted_server_is_rejected_before_it_sees_the_client_certificate() {
    let ca = Ca::generate("test").unwrap();
    for (identity, expected) in
        [(foreign_ca_identity(&ca), 51), (expired_identity(&ca), 45), (foreign_cluster_identity(&ca), 49)]
    {
        let verifier = Arc::new(raw::CountingVerifier::default());
        let server = raw::server(&identity, verifier.clone(), raw::ALPN);
        let _a = start(ca.issue("a").unwrap(), loopback(), &[server.local_addr().unwrap()]).await;
        let refused = server.accept().await.unwrap().await.expect_err("it is taken for a node");
        assert_eq!(alert(&refused), Some(expected), "{identity:?}: {refused}");
        assert_eq!(verifier.0.load(Ordering::Relaxed), 0, "a showed its certificate");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unexpected_member_at_an_address_is_rejected() {
    let ca = Ca::generate("test").unwrap();
    let paris = start(ca.issue("paris").unwrap(), loopback(), &[]).await;
    let mut paris_notices = paris.subscribe();
    let a = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap()).net(fast_net());
    let a = a.peer(paris.local_addr(), "london").start().await.unwrap();
    let mut notices = a.subscribe();
    let wrong = LinkError::WrongName { expected: "london".to_owned(), found: "paris".to_owned() };
    assert_eq!(next_rejection(&mut notices).await, ("paris".to_owned(), paris.local_addr(), wrong.clone()));
    let seed = a.status().unwrap().peers[0].clone();
    assert_eq!((seed.name.as_deref(), seed.last_error), (Some("london"), Some(wrong)));
    let (name, _, error) = next_rejection(&mut paris_notices).await;
    assert_eq!(name, "a");
    assert!(matches!(&error, LinkError::RefusedByPeer { reason } if reason.contains("london")), "{error}");
    assert_eq!((a.status().unwrap().connections.made, paris.status().unwrap().connections.made), (0, 0));
    assert_eq!(paris.status().unwrap().engine.counters.frames_in, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_expected_member_at_an_address_is_linked() {
    let ca = Ca::generate("test").unwrap();
    let london = start(ca.issue("london").unwrap(), loopback(), &[]).await;
    let a = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap()).net(fast_net());
    let a = a.peer(london.local_addr(), "london").start().await.unwrap();
    until("linked", || peers(&a) == 1 && peers(&london) == 1).await;
    assert_eq!(known_peer(&a, "london").unwrap().last_error, None);
}

#[test]
fn invalid_names_and_pem_files_are_rejected() {
    assert!(matches!(Ca::generate("a/b"), Err(CertError::Name { .. })));
    assert!(matches!(Ca::generate(""), Err(CertError::Name { .. })));
    let ca = Ca::generate("test").unwrap();
    assert!(matches!(ca.issue("münchen"), Err(CertError::Name { .. })));
    let node = ca.issue("a").unwrap();
    let parsed = Identity::from_pem(ca.cert_pem(), node.cert_pem(), node.key_pem()).unwrap();
    assert_eq!((parsed.cluster(), parsed.name()), ("test", "a"));
    let swapped = Identity::from_pem(ca.cert_pem(), node.key_pem(), node.cert_pem());
    assert!(matches!(swapped, Err(CertError::Pem { .. })));
    let authority = Identity::from_pem(ca.cert_pem(), ca.cert_pem(), &ca.key_pem());
    assert!(matches!(authority, Err(CertError::NoName)));
    assert!(!format!("{node:?}").contains("PRIVATE"));
    assert!(PrivateKeyDer::from_pem_slice(node.key_pem().as_bytes()).is_ok());
}

#[test]
fn programs_that_start_together_in_one_directory_share_an_authority() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().to_owned();
    let first = Ca::generate("test").unwrap();
    // The first program has begun to write the authority.
    let mut key = std::fs::File::create(dir.join("ca.key")).unwrap();
    key.lock().unwrap();
    let (sender, opened) = std::sync::mpsc::sync_channel(1);
    std::thread::scope(|threads| {
        threads.spawn(|| sender.send(Ca::open(&dir, "test").unwrap().cert_pem().to_owned()));
        assert!(opened.recv_timeout(Duration::from_millis(100)).is_err(), "the second program waits");
        std::fs::write(dir.join("ca.pem"), first.cert_pem()).unwrap();
        key.write_all(first.key_pem().as_bytes()).unwrap();
        drop(key);
        assert_eq!(opened.recv().unwrap(), first.cert_pem());
    });

    let node = Ca::open(&dir, "test").unwrap().issue("a").unwrap();
    node.save(&dir).unwrap();
    assert_eq!(Identity::load(&dir, "a").unwrap().key_pem(), node.key_pem());
    let text = |result: Result<(), CertError>| result.unwrap_err().to_string();
    assert!(text(node.save(&dir)).contains("a.key"), "the first key stays");
    std::fs::copy(dir.join("a.pem"), dir.join("b.pem")).unwrap();
    std::fs::copy(dir.join("a.key"), dir.join("b.key")).unwrap();
    assert!(text(Identity::load(&dir, "b").map(drop)).ends_with("is the certificate of a, not of b"));

    // A CA certificate without its key comes from another machine, so it must not be overwritten.
    std::fs::remove_file(dir.join("ca.key")).unwrap();
    assert!(text(Ca::open(&dir, "test").map(drop)).contains("ca.key"));
    assert_eq!(std::fs::read_to_string(dir.join("ca.pem")).unwrap(), first.cert_pem());
    assert!(!dir.join("ca.key").exists());

    let new = dir.join("made/by/it");
    let made = Ca::open(&new, "test").unwrap();
    assert_eq!(Ca::open(&new, "test").unwrap().cert_pem(), made.cert_pem());
}
