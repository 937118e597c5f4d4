//! Several processes: joins, a crash, a rolling deployment, a scale-out and a restore.

use std::collections::{BTreeMap, BTreeSet};
use std::net::UdpSocket;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::pod::{ANY_PORT, Pod, Reply, SECRET, open, until};

/// A client with a cookie. It predicts the shop from its own requests, without any CRDT.
#[derive(Default)]
struct Client {
    cookie: String,
    rounds: u32,
    prices: BTreeMap<String, u32>,
    unsold: BTreeSet<String>,
    sales: BTreeMap<String, u32>,
    stock: i32,
    revenue: u32,
}

impl Client {
    /// Creates the coupon that `trade` uses.
    fn new(pod: &Pod) -> Self {
        let mut client = Self::default();
        client.write(pod, "PUT /coupons/valid", json!({ "cents": 30, "ttl_seconds": u64::MAX }));
        client
    }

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
        *self.sales.entry(item.clone()).or_default() += 2;
        self.unsold.remove(&item);
        self.unsold.insert(other.clone());
        self.prices.extend([(item, cents), (other.clone(), 1)]);
        if self.rounds.is_multiple_of(4) {
            write(self, &format!("DELETE /items/{other}"), Value::Null);
            self.unsold.remove(&other);
            self.sales.remove(&other);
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
            "sales": self.sales,
            "stock": self.stock,
            "revenue": self.revenue,
            "coupons": { "valid": 30 },
        });
        for pod in pods {
            assert_eq!(self.read(pod), expected);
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

fn start(folder: &Path, name: &str, extra: &[(&str, &str)]) -> Pod {
    let store = folder.join(name);
    let variables = [
        ("SHOP_NAME", name),
        ("SHOP_SECRET", SECRET),
        ("SHOP_STORE", store.to_str().expect("UTF-8")),
        ("SHOP_HTTP", ANY_PORT),
        ("SHOP_LISTEN", ANY_PORT),
    ];
    Pod::try_start(&[&variables, extra].concat()).expect("the pod starts")
}

fn join(folder: &Path, name: &str, pods: &mut Vec<Pod>) {
    let peers: Vec<&str> = pods.iter().map(|pod| pod.udp.as_str()).collect();
    let pod = start(folder, name, &[("SHOP_PEERS", &peers.join(","))]);
    pod.wait_ready();
    pods.push(pod);
}

/// Starts the pod `shop-N` at the address with that index. As in the manifest, it lists all pods, including itself.
fn start_listed(folder: &Path, number: usize, addresses: &[String]) -> Pod {
    let peers = addresses.join(",");
    let variables = [("SHOP_LISTEN", &*addresses[number]), ("SHOP_PEERS", &peers), ("SHOP_ADMIN_PORT", "0")];
    start(folder, &format!("shop-{number}"), &variables)
}

fn free_addresses<const N: usize>() -> [String; N] {
    let sockets = [(); N].map(|()| UdpSocket::bind(ANY_PORT).expect("a free port"));
    sockets.map(|socket| socket.local_addr().expect("an address").to_string())
}

#[test]
fn three_pods_keep_all_values_through_a_crash_and_a_rolling_deployment() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let mut pods = vec![start(folder, "a", &[])];
    pods[0].wait_ready();
    let mut client = Client::new(&pods[0]);
    client.write(&pods[0], "PUT /coupons/expired", json!({ "cents": 30, "ttl_seconds": 0 }));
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
}

/// Kubernetes starts the new pods at once, and gives the first one its new list only after they are ready.
#[test]
fn one_pod_grows_to_three_and_then_survives_the_loss_of_its_disk() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let addresses = free_addresses::<3>();
    let mut pods = vec![start_listed(folder, 0, &addresses[..1])];
    pods[0].wait_ready();
    let mut client = Client::new(&pods[0]);
    client.trade(&pods);

    pods.extend([1, 2].map(|number| start_listed(folder, number, &addresses)));
    for pod in &pods {
        pod.wait_ready();
        assert_eq!(pod.get("/shop").json()["revenue"], client.revenue, "a ready pod has the data");
    }
    pods.remove(0).stop();
    client.trade(&pods);

    let new_disk = tempfile::tempdir().unwrap();
    pods.push(start_listed(new_disk.path(), 0, &addresses));
    pods[2].wait_ready();
    assert_eq!(pods[2].get("/shop").json()["revenue"], client.revenue, "a ready pod has the data");
    client.trade(&pods);
    client.check(&pods);
}

#[test]
fn a_restored_cluster_serves_without_a_former_member_and_can_retire_it() {
    let [old, new] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let addresses = free_addresses::<4>();
    let mut pods = Vec::from([0, 1, 2, 3].map(|number| start_listed(old.path(), number, &addresses)));
    pods.iter().for_each(Pod::wait_ready);
    let mut client = Client::new(&pods[0]);
    client.trade(&pods);
    client.check(&pods);

    // Without today's file, the next start takes a backup. It lists `shop-3`, which the new cluster lacks.
    pods.remove(0).stop();
    drop(pods);
    std::fs::remove_dir_all(old.path().join("shop-0.backups")).unwrap();
    let backup = start_listed(old.path(), 0, &addresses).expect_log("backup written file=");

    std::fs::copy(backup, new.path().join("shop-0")).unwrap();
    let pods = [2, 1, 0].map(|number| start_listed(new.path(), number, &addresses[..3]));
    for pod in &pods {
        pod.wait_ready();
        assert_eq!(pod.get("/shop").json()["revenue"], client.revenue, "a ready pod has the backup");
    }
    client.trade(&pods);
    client.check(&pods);

    let admin = pods[2].expect_log("listening admin=");
    assert!(admin.starts_with("127.0.0.1:"), "{admin}");
    let retire = |name: &str| Reply::read(open(&admin, &format!("DELETE /members/{name}"), b"", "")).status;
    assert_eq!(pods[2].send("DELETE /members/shop-3", b"", "").status, 404, "clients lack the route");
    assert_eq!(["shop-1", "unknown", "shop-3"].map(retire), [409, 409, 200]);
    let mut former = start_listed(old.path(), 3, &addresses);
    former.expect_log("retired");
    // A rejection before the pod serves ends its process.
    until("the former member is out of service", || former.has_failed() || former.is_unready_as("retired"));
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
    let free = free_addresses::<3>();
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
    let mut client = Client::new(&pods[0]);
    client.trade(&pods);
    client.check(&pods);
}

#[test]
fn an_empty_pod_waits_for_its_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let silent = UdpSocket::bind(ANY_PORT).unwrap();
    // `wait_ready` fails during the notice, which must not turn the shutdown into an error.
    let peer = silent.local_addr().unwrap().to_string();
    let pod = start(folder.path(), "a", &[("SHOP_PEERS", &peer), ("SHOP_STOP_NOTICE", "1")]);
    assert!(pod.expect_log("waiting for the cluster").contains("not ready"));
    assert_eq!([pod.get("/ready").status, pod.get("/shop").status, pod.get("/live").status], [503, 503, 200]);
    assert_eq!(pod.send("PUT /banner", b"", r#""early""#).status, 503);
    until("there are metrics", || pod.get("/metrics").body.contains("crdt_sync_ready{node=\"a\"} 0"));
    pod.stop();
}
