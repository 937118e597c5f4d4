//! Tests in network namespaces: the program `network-test` as its users run it, and peer discovery.

use std::process::{Command, Output};
use std::time::Duration;

use crdt_core::OrSet;
use crdt_sync::{Identity, Node};

/// Returns whether a bridge and a veth pair can be created in a namespace, with these options of `unshare`.
fn can_create_network(options: &[&str]) -> bool {
    let make = "ip link add name bridge type bridge && ip link add name one type veth peer name other && nsenter --version";
    let mut command = Command::new("unshare");
    command.args(options).args(["--net", "sh", "-c", make]);
    command.output().is_ok_and(|output| output.status.success())
}

/// If network namespaces are unavailable, the program must report that. Otherwise all scenarios must pass.
#[test]
fn no_acknowledged_write_is_lost_in_a_real_network() {
    let Output { status, stdout, stderr } =
        Command::new(env!("CARGO_BIN_EXE_network-test")).output().expect("the test runs");
    let (out, err) = (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
    if !can_create_network(&[]) && !can_create_network(&["--user", "--map-root-user"]) {
        assert_eq!(status.code(), Some(77), "{err}\n{out}");
        assert!(err.starts_with("network-test: this machine allows no network namespaces: "), "{err}");
        return;
    }
    assert!(status.success() && err.is_empty(), "{status}: {err}\n{out}");
    let durable = out.lines().find_map(|line| line.trim_start().strip_prefix("acknowledged as durable"));
    let durable: u64 = durable.expect("it is reported").trim().parse().expect("a number");
    assert!(out.contains("\n10 scenes in ") && durable > 300, "{out}");
    assert!(out.ends_with("and the nodes of each scene are equal.\n"), "{out}");
}

/// Runs the test in `$0` on three hosts of one LAN. The third one has another secret. It begins in a namespace of its own.
const LAN: &str = r#"
    ip link add name lan type bridge mcast_snooping 0 && ip link set lan up
    for n in 1 2 3; do
        wire="ip link set lo up; ip link add name wire type veth peer name port$n netns $$"
        join="nsenter --target $$ --net ip link set port$n master lan up; ip address add 192.0.2.$n/24 dev wire; ip link set wire up"
        LAN_HOST=$n unshare --net sh -ec "$wire; $join; exec \"\$0\" --exact nodes_on_one_lan_find_each_other" "$0" &
        hosts="$hosts $!"
    done
    for host in $hosts; do wait "$host"; done
"#;

#[test]
fn nodes_on_one_lan_find_each_other() {
    if let Ok(host) = std::env::var("LAN_HOST") {
        return tokio::runtime::Runtime::new().expect("a runtime").block_on(run_host(&host));
    }
    let ways = [&[][..], &["--user", "--map-root-user"]];
    // Skip if namespaces are unavailable. The test above checks the error for such a machine.
    let Some(options) = ways.into_iter().find(|options| can_create_network(options)) else { return };
    let program = std::env::current_exe().expect("this program");
    let output =
        Command::new("unshare").args(options).args(["--net", "sh", "-ec", LAN]).arg(program).output();
    let Output { status, stdout, stderr } = output.expect("the hosts run");
    let (out, err) = (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
    assert!(status.success() && out.matches("1 passed").count() == 3, "{err}\n{out}");
}

async fn run_host(host: &str) {
    let has_other_secret = host == "3";
    let identity = Identity::from_secret("lan", host, &if has_other_secret { "b" } else { "a" }.repeat(64));
    let node = Node::<OrSet<String>>::builder().listen(([0, 0, 0, 0], 0).into()).find_peers();
    let node = node.identity(identity.expect("a secret")).start().await.expect("the node starts");
    node.update(|names| names.insert(host.to_owned())).expect("a small update");
    let names =
        || node.read(|names| names.sorted().into_iter().cloned().collect::<Vec<_>>()).expect("a read");
    let has_found_peer = || {
        let connections = node.status().expect("a status").connections;
        if has_other_secret { connections.dialled > 0 } else { names().len() > 1 }
    };
    let discovery = async {
        while !has_found_peer() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), discovery).await.expect("no node was found");
    // Keep running, because the other nodes may still be discovering peers.
    tokio::time::sleep(Duration::from_secs(if has_other_secret { 1 } else { 8 })).await;
    assert_eq!(names(), if has_other_secret { vec!["3"] } else { vec!["1", "2"] });
    node.shutdown().await;
}
