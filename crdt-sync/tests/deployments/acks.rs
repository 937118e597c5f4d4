//! The time that a caller waits for the acks of nodes without a store.

use std::time::Duration;

use crdt_sync::Node;
use tokio::time::Instant;

use crate::model::App;
use crate::network::simulate;
use crate::pod::{builder, pass};

const LATENCY: Duration = Duration::from_millis(2);

async fn time_replicated(node: &Node<App>) -> Duration {
    let written = node.update(|app| app.hits.add(1)).unwrap();
    let started_at = Instant::now();
    node.replicated(&written.token, 1, Duration::from_secs(10)).await.unwrap();
    started_at.elapsed()
}

#[test]
fn replicated_takes_one_round_trip_in_each_kind_of_document() {
    simulate(1, async |network| {
        network.routes().latency = LATENCY;
        let here = builder::<App>(0).start().await.unwrap();
        let there = builder::<App>(1).start().await.unwrap();
        #[cfg_attr(not(feature = "host"), expect(unused_mut, reason = "there is no named document"))]
        let mut documents = vec![(here.clone(), there.clone())];
        #[cfg(feature = "host")]
        for name in ["named", "volatile/named"] {
            documents.push((here.host().open(name).await.unwrap(), there.host().open(name).await.unwrap()));
        }
        for (writer, peer) in documents {
            time_replicated(&writer).await;
            pass(10).await;
            let waited = time_replicated(&writer).await;
            assert!(waited < 4 * LATENCY, "{:?} waits {waited:?}", writer.document());
            assert_eq!(peer.read(|app| app.hits.value()).unwrap(), 2);
        }
    });
}
