//! Graceful shutdowns of pods without a store, whose seed has gone.

use crdt_sync::{Host, Node};
use tokio::time::Instant;

use crate::model::App;
use crate::network::simulate;
use crate::pod::{address, builder, identity, pass, until_ready};

const KEYS: usize = 5_000;

fn fill(node: &Node<App>) {
    for key in 0..KEYS {
        node.update(|app| app.journal.insert(key)).unwrap();
    }
}

#[test]
fn a_node_delivers_its_writes_to_a_discovered_peer() {
    simulate(1, async |_| {
        let seed = builder::<App>(0).start().await.unwrap();
        let writer = builder::<App>(1).start().await.unwrap();
        let survivor = builder::<App>(2).start().await.unwrap();
        pass(3).await;
        assert!(seed.shutdown().await);
        fill(&writer);
        assert!(writer.shutdown().await);
        assert_eq!(survivor.read(|app| app.journal.len()), Ok(KEYS));
        assert_eq!(survivor.status().unwrap().engine.blockers, []);
    });
}

#[test]
fn a_host_delivers_its_documents_to_a_discovered_peer() {
    simulate(1, async |_| {
        let mut hosts = Vec::new();
        for number in 0..3 {
            let host = Host::builder().listen(address(number)).identity(identity(&format!("host-{number}")));
            hosts.push(host.keep_all().peers([address(0)]).start().await.unwrap());
        }
        pass(3).await;
        assert!(hosts[0].shutdown().await);
        fill(&hosts[1].open("app").await.unwrap());
        assert!(hosts[1].shutdown().await);
        assert_eq!(hosts[2].open::<App>("app").await.unwrap().read(|app| app.journal.len()), Ok(KEYS));
    });
}

#[test]
fn a_job_that_ends_before_its_first_link_delivers_its_writes() {
    simulate(1, async |_| {
        let seed = builder::<App>(0).start().await.unwrap();
        let job = builder::<App>(1).start().await.unwrap();
        fill(&job);
        assert!(job.shutdown().await);
        assert_eq!(seed.read(|app| app.journal.len()), Ok(KEYS));
        assert_eq!(seed.status().unwrap().engine.blockers, []);
    });
}

#[test]
fn a_node_without_a_reachable_peer_reports_its_loss_in_time() {
    simulate(1, async |_| {
        let lone = builder::<App>(1).start().await.unwrap();
        until_ready(&lone).await;
        let job = builder::<App>(2).start().await.unwrap();
        for node in [job, lone] {
            node.update(|app| app.hits.add(1)).unwrap();
            let started = Instant::now();
            assert!(!node.shutdown().await);
            assert!(started.elapsed().as_millis() < 2_500, "{:?}", started.elapsed());
        }
    });
}
