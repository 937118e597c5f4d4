//! Handshakes on a hard path. With the feature `aws-lc-rs`, the first TLS message needs two packets.

use std::net::SocketAddr;
use std::time::Duration;

use crdt_sync::NetConfig;
use crdt_sync::sim::SimRng;
use rand::{RngExt, SeedableRng};

use crate::model::App;
use crate::network::simulate;
use crate::pod::{address, builder};

/// The UDP payload that an MTU of 1,280 leaves with IPv6.
const MAX_PAYLOAD: usize = 1_232;

#[test]
fn pods_behind_one_address_pass_admission_control_despite_loss_reordering_and_a_small_mtu() {
    for seed in 0..10 {
        simulate(seed, async |network| {
            let mut rng = SimRng::seed_from_u64(seed);
            network.simulation.route(move |_, _, bytes| {
                let latency = Duration::from_millis(rng.random_range(10..30));
                (bytes <= MAX_PAYLOAD && rng.random_bool(0.85)).then_some(latency)
            });
            let mut net = NetConfig::default();
            net.handshakes_per_ip = 2;
            net.dial_members = false;
            let server = builder::<App>(0).net(net.clone()).start().await.unwrap();
            let mut pods = Vec::new();
            for number in 1..=6 {
                let listen = SocketAddr::new(address(1).ip(), 5_000 + u16::from(number));
                pods.push(builder::<App>(number).listen(listen).net(net.clone()).start().await.unwrap());
            }
            for pod in &pods {
                let token = pod.update(|app| app.hits.add(1)).unwrap().token;
                assert_eq!(server.wait_for(&token, Duration::from_secs(30)).await, Ok(()), "seed {seed}");
            }
            assert_eq!(server.read(|app| app.hits.value()).unwrap(), 6);
            assert!(server.status().unwrap().connections.asked_for_proof > 0, "seed {seed} needs no Retry");
        });
    }
}
