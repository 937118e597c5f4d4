//! Several processes: joins, a crash and a rolling deployment.

use std::collections::{BTreeMap, BTreeSet};
use std::net::UdpSocket;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use serde_json::{Value, json};

use super::pod::{ANY_PORT, Pod, SECRET, until};

/// A client with a cookie. It predicts the shop from its own requests, without any CRDT.
#[derive(Default)]
struct Client {
    cookie: String,
    rounds: u32,
    prices: BTreeMap<String, u32>,
    unsold: BTreeSet<String>,
    stock: i32,
    revenue: u32,
}

impl Client {
    /// Writes each type, and sends each request to the next pod.
    fn trade(&mut self, pods: &[Pod]) {
        self.rounds += 1;
        let mut pods = pods.iter().cycle().skip(self.rounds as usize);
        let mut write =
            |client: &mut Self, request: &str, body| client.write(pods.next().expect("a pod"), request, body);
        let item = format!("item{}", self.rounds % 3);
        let cents = 100 * self.rounds;
        let other = format!("item{}", (self.rounds + 1) % 3);

        write(self, &format!("PUT /items/{item}"), json!(cents));
        write(self, "POST /stock", json!(9));
        write(self, "POST /stock", json!(-2));
        assert_eq!(write(self, &format!("POST /items/{item}/sales"), Value::Null), cents);
        assert_eq!(write(self, &format!("POST /items/{item}/sales"), json!("valid")), cents - 30);
        write(self, &format!("PUT /items/{other}"), json!(1));
        write(self, "PUT /banner", json!(format!("round {}", self.rounds)));
        self.unsold.remove(&item);
        self.unsold.insert(other.clone());
        self.prices.extend([(item, cents), (other.clone(), 1)]);
        if self.rounds.is_multiple_of(4) {
            write(self, &format!("DELETE /items/{other}"), Value::Null);
            self.unsold.remove(&other);
            self.prices.remove(&other);
        }
        self.stock += 5;
        self.revenue += 2 * cents - 30;
    }

    fn check(&self, pods: &[Pod]) {
        let expected = json!({
            "banner": format!("round {}", self.rounds),
            "prices": self.prices,
            "unsold": self.unsold,
            "stock": self.stock,
            "revenue": self.revenue,
        });
        for pod in pods {
            let mut shop = self.read(pod);
            shop.as_object_mut().expect("an object").remove("coupons");
            assert_eq!(shop, expected);
        }
    }

    fn write(&mut self, pod: &Pod, request: &str, body: Value) -> Value {
        self.read(pod);
        let reply = pod.send(request, self.cookie.as_bytes(), &body.to_string());
        let value = reply.json();
        self.cookie = reply.cookie.expect("a write sets the cookie");
        value
    }

    /// Repeats a read whose wait has timed out, which can happen on a busy machine.
    fn read(&self, pod: &Pod) -> Value {
        let mut shop = Value::Null;
        until("the pod has the last write", || {
            let reply = pod.send("GET /shop", self.cookie.as_bytes(), "");
            shop = reply.json();
            !reply.deletes_cookie()
        });
        shop
    }
}

fn start(folder: &Path, name: &str, peers: &str, extra: &[(&str, &str)]) -> Pod {
    let store = folder.join(name);
    let variables = [
        ("SHOP_NAME", name),
        ("SHOP_SECRET", SECRET),
        ("SHOP_PEERS", peers),
        ("SHOP_STORE", store.to_str().expect("UTF-8")),
        ("SHOP_HTTP", ANY_PORT),
        ("SHOP_LISTEN", ANY_PORT),
    ];
    Pod::try_start(&[&variables, extra].concat()).expect("the pod starts")
}

fn join(folder: &Path, name: &str, pods: &mut Vec<Pod>) {
    let peers: Vec<&str> = pods.iter().map(|pod| pod.udp.as_str()).collect();
    let pod = start(folder, name, &peers.join(","), &[]);
    pod.wait_ready();
    pods.push(pod);
}

/// Starts a pod whose only peer never responds, with a switch that was set this long ago.
fn start_first(folder: &Path, silent: &UdpSocket, seconds_ago: u64, stop_notice: &str) -> Pod {
    let set_at = SystemTime::UNIX_EPOCH.elapsed().expect("a clock").as_secs() - seconds_ago;
    let peer = silent.local_addr().expect("an address").to_string();
    start(folder, "a", &peer, &[("SHOP_FIRST_START", &set_at.to_string()), ("SHOP_STOP_NOTICE", stop_notice)])
}

#[test]
fn three_pods_keep_all_values_through_a_crash_and_a_rolling_deployment() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let silent = UdpSocket::bind(ANY_PORT).unwrap();
    let mut pods = vec![start_first(folder, &silent, 0, "0")];
    pods[0].wait_ready();
    let mut client = Client::default();
    let valid = json!({ "deadline_ms": u64::MAX, "value": 30 });
    client.write(&pods[0], "PUT /coupons/valid", valid.clone());
    client.write(&pods[0], "PUT /coupons/expired", json!({ "deadline_ms": 1, "value": 30 }));
    join(folder, "b", &mut pods);
    join(folder, "c", &mut pods);
    client.trade(&pods);
    client.check(&pods);

    drop(pods.remove(1));
    client.trade(&pods);
    join(folder, "b", &mut pods);
    client.check(&pods);

    // Each new pod has a new name and an empty store. The old pod takes writes until just before its SIGTERM.
    for name in ["d", "e", "f"] {
        client.trade(&pods);
        client.trade(&pods[..1]);
        pods.remove(0).stop();
        client.check(&pods);
        join(folder, name, &mut pods);
        assert_eq!(pods[2].get("/shop").json()["revenue"], client.revenue, "a ready pod has the data");
    }
    client.trade(&pods);
    client.check(&pods);
    for pod in &pods {
        until("the expired coupon is removed", || client.read(pod)["coupons"] == json!({ "valid": valid }));
    }
}

/// Runs the manual's commands, but only records the variables of each `cargo run`, because their ports may be in use.
fn variables_in_the_manual(folder: &Path) -> [String; 3] {
    let page = include_str!("../../../../../docs/start/production.md");
    let mut blocks = page.split("```").filter_map(|block| block.strip_prefix("sh\n"));
    let commands = blocks.find(|block| block.contains("cargo run --bin shop-service")).expect("a block");
    let script = format!(
        "openssl() {{ echo {SECRET}; }}; cargo() {{ env | grep ^SHOP_ > $SHOP_NAME.env; }}\n{commands}wait"
    );
    let status = Command::new("bash").args(["-ec", &script]).current_dir(folder).status();
    assert!(status.expect("there is bash").success());
    [1, 2, 3].map(|n| std::fs::read_to_string(folder.join(format!("shop{n}.env"))).expect("a started node"))
}

#[test]
fn the_commands_of_the_manual_start_a_cluster_of_three() {
    let folder = tempfile::tempdir().unwrap();
    let nodes = variables_in_the_manual(folder.path());
    let free = [(); 3].map(|()| UdpSocket::bind(ANY_PORT).unwrap());
    let free = free.map(|socket| socket.local_addr().unwrap().to_string());
    let mut pods = Vec::new();
    for (n, text) in (1..).zip(nodes) {
        let mut text = text.replace(&format!("127.0.0.1:808{n}\n"), &format!("{ANY_PORT}\n"));
        text = text.replace("SHOP_STORE=", &format!("SHOP_STORE={}/", folder.path().display()));
        // The manual's ports have four digits, so a delimiter tells them from the start of a free port.
        for (peer, address) in (1..).zip(&free) {
            for end in [',', '\n'] {
                text = text.replace(&format!("127.0.0.1:443{peer}{end}"), &format!("{address}{end}"));
            }
        }
        let variables: Vec<_> = text.lines().map(|line| line.split_once('=').unwrap()).collect();
        pods.push(Pod::try_start(&variables).unwrap());
    }
    for pod in &pods {
        pod.wait_ready();
    }
    let mut client = Client::default();
    client.write(&pods[0], "PUT /coupons/valid", json!({ "deadline_ms": u64::MAX, "value": 30 }));
    client.trade(&pods);
    client.check(&pods);
}

#[test]
fn an_empty_pod_waits_for_its_cluster_despite_a_forgotten_first_start_switch() {
    let folder = tempfile::tempdir().unwrap();
    let silent = UdpSocket::bind(ANY_PORT).unwrap();
    // `wait_ready` fails during the notice, which must not turn the shutdown into an error.
    let pod = start_first(folder.path(), &silent, 16 * 60, "1");
    assert!(pod.expect_log("waiting for the cluster").contains("not ready"));
    assert_eq!([pod.get("/ready").status, pod.get("/shop").status, pod.get("/live").status], [503, 503, 200]);
    assert_eq!(pod.send("PUT /banner", b"", r#""early""#).status, 503);
    until("there are metrics", || pod.get("/metrics").body.contains("crdt_sync_ready{node=\"a\"} 0"));
    pod.stop();
}
