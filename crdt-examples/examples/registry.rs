//! `OrSet`: concurrent insertions are all kept, and win against removals. Pods register their services for a load balancer.
//!
//! `cargo run --example registry`. `docs/start/production.md` has the checklist for production.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use crdt_core::editor::OrMapEditor;
use crdt_core::{Doc, OrMap, OrSet, Replica};
use crdt_sync::{Identity, Node, NodeError};

/// A gateway removes a pod while that pod registers again. The removal has not seen the new insertion, so the pod stays.
fn an_insertion_wins() {
    let (mut pod, mut on_pod) = (Replica::random(), Doc::<OrSet<&str>>::new());
    let (mut gateway, mut on_gateway) = (Replica::random(), on_pod.clone());
    on_gateway.merge(on_pod.update(&mut pod, |pods| pods.insert("one")));
    let removal = on_gateway.update(&mut gateway, |pods| pods.remove("one"));
    on_gateway.merge(on_pod.update(&mut pod, |pods| pods.insert("one")));
    on_pod.merge(removal);
    assert!(on_pod.contains("one") && on_gateway.contains("one"));
}

/// One set of instances for each service.
pub(crate) type Registry = OrMap<String, OrSet<Instance>>;
/// The name of a pod's node, and the address of its service.
type Instance = (String, SocketAddr);
type Editor<'a> = OrMapEditor<'a, String, OrSet<Instance>>;

/// Writes only if something differs. A pod that restarts under its name replaces its former address.
pub(crate) fn register(registry: &Editor<'_>, service: &str, instance: &Instance) {
    let instances = registry.entry(service);
    instances.retain(|other| other.0 != instance.0 || other == instance);
    if !instances.contains(instance) {
        instances.insert(instance.clone());
    }
}

/// Skips the unreachable pods, because a crashed pod cannot remove its instance. A crash usually shows after 15 to 20 s. It
/// takes 70 s or more if most pods crash, or if a deployment follows at once. A lower `Config::missed_after`, such as 2 s,
/// shortens these waits.
pub(crate) fn routes(registry: &Registry, service: &str, is_here: impl Fn(&str) -> bool) -> Vec<SocketAddr> {
    let instances = registry.get(service).map(OrSet::sorted).unwrap_or_default();
    instances.into_iter().filter(|(pod, _)| is_here(pod)).map(|(_, address)| *address).collect()
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    an_insertion_wins();

    let secret = Identity::new_secret();
    let gateway = start("gateway", &secret, &[]).await?;
    let mut events = gateway.subscribe(); // reports writes, and pods that come or go
    for (name, address) in [("one", "192.0.2.1:80"), ("two", "192.0.2.2:80")] {
        let pod = start(name, &secret, &[gateway.local_addr()]).await?;
        tokio::spawn(advertise(pod, "web", address.parse()?));
    }
    let mut web = Vec::new();
    while web.len() < 2 && events.next().await.is_some() {
        let status = gateway.status()?;
        web = gateway.read(|registry| routes(registry, "web", |pod| status.is_here(pod)))?;
    }
    println!("the service has the routes {web:?}");
    assert_eq!(web, ["192.0.2.1:80".parse()?, "192.0.2.2:80".parse()?]);
    Ok(prune(&gateway)?)
}

/// Keeps a pod registered until its shutdown, even if a node that does not know the pod prunes it.
pub(crate) async fn advertise(pod: Node<Registry>, service: &str, at: SocketAddr) -> Result<(), NodeError> {
    let mut changes = pod.subscribe();
    loop {
        pod.update(|registry| register(&registry, service, &(pod.name().to_owned(), at)))?;
        if !changes.changed().await {
            return Ok(());
        }
    }
}

/// Removes the instances of pods that the member list has dropped. Call it once a minute on each node.
pub(crate) fn prune(node: &Node<Registry>) -> Result<(), NodeError> {
    let observed = node.read(|registry| registry.observe())?; // spares a pod that joins during this call
    let status = node.status()?;
    let is_member = |pod: &str| pod == status.name || status.members.iter().any(|member| member.name == pod);
    node.update_observed(&observed, |registry| retain_pods(&registry, is_member)).map(drop)
}

pub(crate) fn retain_pods(registry: &Editor<'_>, keep: impl Fn(&str) -> bool) {
    for instances in registry.values() {
        instances.retain(|(pod, _)| keep(pod));
    }
}

pub(crate) async fn start(
    name: &str,
    secret: &str,
    peers: &[SocketAddr],
) -> Result<Node<Registry>, Box<dyn Error>> {
    let identity = Identity::from_secret("registry", name, secret)?;
    let builder = Node::builder().listen("127.0.0.1:0".parse()?).identity(identity).peers(peers);
    let node = builder.evict_after(Duration::from_secs(600)).start().await?;
    node.wait_ready(Duration::from_secs(60)).await?;
    Ok(node)
}
