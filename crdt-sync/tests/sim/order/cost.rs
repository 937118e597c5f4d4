//! The bytes and the latency of a write, while each node of a mesh writes 100 characters five times a second.

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::codec::Wire;
use crdt_core::{Json, LwwMap};
use crdt_sync::proto::Event;
use crdt_sync::sim::{Cluster, SimConfig};

use crate::size;

const LATENCY: Duration = Duration::from_millis(75);
const ROUND: Duration = Duration::from_millis(200);
const ROUNDS: usize = 15;

/// Returns the bytes of frames for each write and receiver. No update may take longer than its link.
fn bytes_of_a_write<T: Wire>(nodes: usize, write: fn(T::Editor<'_>, usize, String)) -> usize {
    let mut config = SimConfig::quic(nodes);
    config.names = true;
    config.latency = (LATENCY * 3 / 4, LATENCY);
    let mut cluster = Cluster::<T>::new(config, 1).expect("a valid configuration");
    cluster.run_for(Duration::from_secs(5));
    for node in 0..nodes {
        cluster.write(node, |doc| write(doc, node, String::new())).expect("a small write");
    }
    cluster.run_for(Duration::from_secs(3));

    let before = cluster.traffic().frame_bytes;
    let mut written_at = BTreeMap::new();
    for count in 0..ROUNDS * nodes {
        let node = count % nodes;
        let written = cluster.write(node, |doc| write(doc, node, format!("{count:0100}")));
        written_at.insert(written.expect("a small write").update, cluster.now());
        let end = cluster.now() + ROUND / nodes as u32;
        while let Some(step) = cluster.step(end) {
            for (_, event) in step.events {
                let Event::Applied { update, .. } = event else { continue };
                assert!(step.at - written_at[&Some(update)] <= LATENCY, "{update:?} has waited");
            }
        }
    }
    cluster.run_for(Duration::from_secs(1));
    assert!(cluster.is_converged());
    (cluster.traffic().frame_bytes - before) as usize / (ROUNDS * nodes * (nodes - 1))
}

#[test]
fn a_write_carries_no_copies_of_other_writes() {
    for &nodes in size(&[3, 10][..], &[3, 10, 30]) {
        let map =
            bytes_of_a_write::<LwwMap<u64, String>>(nodes, |map, node, text| map.insert(node as u64, text));
        let json = bytes_of_a_write::<Json>(nodes, |json, node, text| {
            json.set_at(&format!("/node-{node}"), text).expect("the root is an object");
        });
        println!("{nodes} nodes: {map} bytes for an LwwMap, {json} for a Json");
        assert!(map <= 260 && json <= 300, "{map} and {json} bytes with {nodes} nodes");
    }
}
