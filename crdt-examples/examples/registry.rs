//! A service registry on three nodes, with an `OrSet` of instances for each service. A load balancer routes to the reachable ones.
//!
//! `cargo run -p crdt-examples --example registry`

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use crdt_core::editor::OrMapEditor;
use crdt_core::{OrMap, OrSet};
use crdt_sync::{Identity, Node, NodeError};
use tokio::time::timeout;

/// The name of a pod's node, and the address of its service.
type Instance = (String, SocketAddr);
pub(crate) type Registry = OrMap<String, OrSet<Instance>>;
type Editor<'a> = OrMapEditor<'a, String, OrSet<Instance>>;
type Routes = BTreeMap<String, BTreeSet<SocketAddr>>;

/// The cluster stops waiting for a crashed pod after this time. The pod can still rejoin later.
const EVICT_AFTER: Duration = Duration::from_secs(600);

/// Writes only if the instance is missing.
pub(crate) fn register(registry: &Editor<'_>, service: &str, instance: &Instance) {
    if !registry.entry(service).contains(instance) {
        registry.entry(service).insert(instance.clone());
    }
}

/// A service ends with its last instance.
pub(crate) fn retain_pods(registry: &Editor<'_>, keep: impl Fn(&str) -> bool) {
    for instances in registry.values() {
        instances.retain(|(pod, _)| keep(pod));
    }
}

/// Skips the unreachable pods, because a crashed pod cannot remove its instance.
pub(crate) fn routes(registry: &Registry, is_here: impl Fn(&str) -> bool) -> Routes {
    let mut routes = Routes::new();
    for (service, instances) in registry.iter() {
        for (_, address) in instances.iter().filter(|(pod, _)| is_here(pod)) {
            routes.entry(service.clone()).or_default().insert(*address);
        }
    }
    routes
}

/// Keeps a pod registered until its shutdown, even if a node that does not know the pod prunes it.
pub(crate) async fn advertise(
    pod: Node<Registry>,
    service: &str,
    address: SocketAddr,
) -> Result<(), NodeError> {
    let instance = (pod.name().to_owned(), address);
    let mut changes = pod.subscribe();
    loop {
        pod.update(|registry| register(&registry, service, &instance))?;
        if !changes.changed().await {
            return Ok(());
        }
    }
}

/// Removes the pods that are not on the member list, such as those that stopped before this node started. Call it once a minute
/// on each ready node.
pub(crate) fn prune(node: &Node<Registry>) -> Result<(), NodeError> {
    let observed = node.read(|registry| registry.observe())?; // spares a pod that joins during this call
    let status = node.status()?;
    let is_member = |pod: &str| pod == status.name || status.members.iter().any(|member| member.name == pod);
    node.update_observed(&observed, |registry| retain_pods(&registry, is_member)).map(drop)
}

/// The loop of a load balancer, which ends here at the expected routes. It wakes for writes and for member events.
pub(crate) async fn balance_until(gateway: &Node<Registry>, expected: &str) -> Result<(), Box<dyn Error>> {
    let mut events = gateway.subscribe();
    loop {
        let status = gateway.status()?;
        let routes = gateway.read(|registry| routes(registry, |pod| status.is_here(pod)))?;
        if format!("{routes:?}") == expected {
            println!("{routes:?}");
            return Ok(());
        }
        timeout(Duration::from_secs(60), events.next()).await?.ok_or("the node has ended")?;
    }
}

pub(crate) async fn start(
    name: &str,
    secret: &str,
    peers: &[SocketAddr],
) -> Result<Node<Registry>, Box<dyn Error>> {
    let identity = Identity::from_secret("registry", name, secret)?;
    let builder = Node::builder().listen("127.0.0.1:0".parse()?).identity(identity).peers(peers);
    Ok(builder.evict_after(EVICT_AFTER).start().await?)
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let secret = Identity::new_secret();
    let gateway = start("gateway", &secret, &[]).await?;
    let one = start("one", &secret, &[gateway.local_addr()]).await?;
    let two = start("two", &secret, &[gateway.local_addr()]).await?;
    tokio::spawn(advertise(one.clone(), "web", "192.0.2.1:80".parse()?));
    tokio::spawn(advertise(two.clone(), "web", "192.0.2.2:80".parse()?));
    balance_until(&gateway, r#"{"web": {192.0.2.1:80, 192.0.2.2:80}}"#).await?;

    // A partition looks like a crash: the route ends after `Config::missed_after`, ten seconds. It returns with the pod.
    two.cut(None);
    balance_until(&gateway, r#"{"web": {192.0.2.1:80}}"#).await?;
    prune(&gateway)?;
    two.heal();
    balance_until(&gateway, r#"{"web": {192.0.2.1:80, 192.0.2.2:80}}"#).await?;

    // A graceful shutdown ends the route at once.
    one.shutdown().await;
    two.shutdown().await;
    balance_until(&gateway, "{}").await
}
