//! A donor process that is killed during a state transfer.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use crdt_sync::certs::Ca;
use crdt_sync::proto::Config;
use crdt_sync::{Identity, Node};

use crate::net::proxy::{Conditions, IDEAL, Proxy};
use crate::net::support::{LIMIT, Set, add, fast_net, loopback, noise, peers, until};

const TEST: &str =
    "net::donor::a_donor_that_is_killed_in_the_middle_is_replaced_by_another_while_writes_go_on";
/// Environment variables for the child process: the address of its peer, and its identity in PEM.
const CHILD_ENV: [&str; 4] =
    ["CRDT_SYNC_DONOR_PEER", "CRDT_SYNC_DONOR_CA", "CRDT_SYNC_DONOR_CERT", "CRDT_SYNC_DONOR_KEY"];
const SIZE: usize = 6_000;

/// The log is too short for the data, so that every new node needs a state transfer.
fn short_log() -> Config {
    let mut config = Config::new("test");
    (config.max_update_bytes, config.log_bytes) = (64 << 10, 64 << 10);
    config.walk_timeout = Duration::from_secs(2);
    config.walk_retry = Duration::from_millis(100);
    config
}

async fn run(identity: Identity, listen: SocketAddr, seeds: &[SocketAddr]) -> Node<Set> {
    let node = Node::builder().listen(listen).identity(identity).peers(seeds).net(fast_net());
    node.config(short_log()).start().await.expect("a node starts on loopback")
}

/// Receives all data from its peer, prints its address, and serves other nodes.
async fn serve([peer, ca, cert, key]: [String; 4]) {
    let identity = Identity::from_pem(&ca, &cert, &key).unwrap();
    let node = run(identity, loopback(), &[peer.parse().unwrap()]).await;
    until("it has everything", || node.read(|set| set.len()) == Ok(SIZE)).await;
    println!("donor at {}", node.local_addr());
    tokio::time::sleep(6 * LIMIT).await;
}

/// A process that is killed when the test ends, even after a failure.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn spawn_donor(peer: SocketAddr, ca: &Ca) -> (KillOnDrop, ChildStdout) {
    let identity = ca.issue("donor").unwrap();
    let env_values = [&peer.to_string(), ca.cert_pem(), identity.cert_pem(), identity.key_pem()];
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.args(["--exact", TEST, "--nocapture"])
        .envs(CHILD_ENV.into_iter().zip(env_values))
        .stdout(Stdio::piped());
    let mut child = test.spawn().expect("the test itself can be run");
    let out = child.stdout.take().expect("it is piped");
    (KillOnDrop(child), out)
}

fn read_address(out: ChildStdout) -> SocketAddr {
    let mut lines = BufReader::new(out).lines().map_while(Result::ok);
    let parsed = lines.find_map(|line| Some(line.split("donor at ").nth(1)?.parse()));
    parsed.expect("it starts").expect("an address")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_donor_that_is_killed_in_the_middle_is_replaced_by_another_while_writes_go_on() {
    let env_values = CHILD_ENV.map(std::env::var);
    if let [Ok(peer), Ok(ca), Ok(cert), Ok(key)] = env_values {
        return serve([peer, ca, cert, key]).await;
    }
    let ca = Ca::generate("test").unwrap();
    let other = run(ca.issue("other").unwrap(), loopback(), &[]).await;
    for first in (0..SIZE).step_by(100) {
        let element = |n| format!("{n} {}", noise(n, 100));
        other.update(|set| (first..first + 100).for_each(|n| set.insert(element(n)))).unwrap();
    }
    let (mut donor, out) = spawn_donor(other.local_addr(), &ca);
    let donor_at = tokio::task::spawn_blocking(|| read_address(out)).await.unwrap();
    other.cut(None);
    until("the donor is alone", || peers(&other) == 0).await;

    // Each element has more than 100 bytes, so less than half of them pass.
    let proxy = Proxy::start(donor_at, 1).await;
    proxy.set_conditions(Conditions {
        bytes_per_second: 500_000.0,
        downstream_budget: 100 * SIZE as u64 / 2,
        ..IDEAL
    });
    let new = run(ca.issue("new").unwrap(), loopback(), &[proxy.address, other.local_addr()]).await;
    let limits = || new.status().unwrap().engine.limits;
    until("a chunk", || limits().iter().any(|line| line.limit == "max_pending_bytes" && line.used > 0)).await;
    add(&new, "written in the middle");
    let before = new.read(|set| set.len()).unwrap();
    donor.0.kill().unwrap();
    donor.0.wait().unwrap();
    add(&new, "written when the donor was gone");
    add(&other, "written elsewhere");
    assert_eq!(before, 1, "only its own write showed when the donor was killed");
    other.heal();
    until("everything is there", || new.read(|set| set.len()) == Ok(SIZE + 3)).await;
    until("and there", || new.fingerprint() == other.fingerprint()).await;
    until("the end of the transfer", || !new.status().unwrap().engine.partial).await;
}
