//! The rotation of the shared secret, under writes.

use std::time::Duration;

use crdt_sync::{Identity, Node};

use crate::model::App;
use crate::network::simulate;
use crate::pod::{address, pass, until_ready};

/// Returns a pod's identity after this many of the manual's steps.
fn identity(number: u8, steps: u8) -> Identity {
    let (old, new) = ("01".repeat(32), "02".repeat(32));
    let signed = |secret| Identity::from_secret("shop", &format!("pod-{number}"), secret).unwrap();
    match steps {
        0 => signed(&old),
        1 => signed(&old).also_trust_secret(&new).unwrap(),
        2 => signed(&new).also_trust_secret(&old).unwrap(),
        _ => signed(&new),
    }
}

async fn join(pods: &mut Vec<Node<App>>, number: u8, steps: u8) {
    let builder = Node::builder().listen(address(number)).identity(identity(number, steps));
    let pod = builder.peers(pods.last().map(Node::local_addr)).start().await.unwrap();
    until_ready(&pod).await;
    pods.push(pod);
}

/// Adds 1 on each pod. Every write must reach all pods within a second.
async fn write_everywhere(pods: &[Node<App>]) {
    for writer in pods {
        let token = writer.update(|app| app.hits.add(1)).unwrap().token;
        for reader in pods {
            reader.wait_for(&token, Duration::from_secs(1)).await.unwrap();
        }
    }
}

fn hits(pod: &Node<App>) -> u128 {
    pod.read(|app| app.hits.value()).unwrap()
}

#[test]
fn reloads_rotate_the_secret_and_the_last_step_disconnects_a_thief() {
    for seed in 0..3 {
        simulate(seed, async |_| {
            let mut pods = Vec::new();
            for number in 0..4 {
                join(&mut pods, number, 0).await;
            }
            pass(10).await;
            let thief = pods.pop().unwrap();
            for step in 1..=3 {
                assert_eq!(thief.status().unwrap().links.len(), 3);
                for (pod, number) in pods.iter().zip(0..) {
                    pod.reload(identity(number, step)).unwrap();
                    write_everywhere(&pods).await;
                }
            }
            let stolen = hits(&thief);
            thief.update(|app| app.hits.add(1_000)).unwrap();
            write_everywhere(&pods).await;
            pass(60).await;
            assert_eq!(Vec::from_iter(pods.iter().map(hits)), [30; 3]);
            assert_eq!((hits(&thief), thief.status().unwrap().links.len()), (stolen + 1_000, 0));
        });
    }
}

#[test]
fn three_rolling_deployments_rotate_the_secret_of_pods_without_stores() {
    simulate(1, async |_| {
        let mut pods = Vec::new();
        for number in 0..12 {
            join(&mut pods, number, number / 3).await;
            if pods.len() > 3 {
                assert!(pods.remove(0).shutdown().await);
                write_everywhere(&pods).await;
            }
        }
        assert_eq!(Vec::from_iter(pods.iter().map(hits)), [27; 3]);
    });
}
