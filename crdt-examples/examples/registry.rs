//! A service registry on three nodes, with an `OrSet` of addresses for each service. A load balancer follows its changes.
//!
//! `cargo run -p crdt-examples --example registry`

use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use crdt_core::{OrMap, OrSet};
use crdt_sync::{Identity, Node, Watch};
use tokio::time::timeout;

type Registry = OrMap<String, OrSet<SocketAddr>>;

struct Balancer {
    watch: Watch<Registry>,
    routes: BTreeMap<String, Vec<SocketAddr>>,
}

impl Balancer {
    /// Waits for changes, and reads only the services that they name. Returns `None` when the node has ended.
    async fn follow(&mut self) -> Option<()> {
        let Self { watch, routes } = self;
        let changed = watch.next(|registry, changes| {
            for service in changes.keys(|_, (service, _)| Some(service)) {
                match registry.get(service) {
                    Some(addresses) => {
                        routes.insert(service.clone(), addresses.sorted().into_iter().copied().collect())
                    }
                    None => routes.remove(service),
                };
            }
        });
        changed.await
    }

    async fn until(&mut self, routes: &str) -> Result<(), Box<dyn Error>> {
        while format!("{:?}", self.routes) != routes {
            timeout(Duration::from_secs(60), self.follow()).await?.ok_or("the node has ended")?;
        }
        println!("{routes}");
        Ok(())
    }
}

async fn start(name: &str, secret: &str, peers: &[SocketAddr]) -> Result<Node<Registry>, Box<dyn Error>> {
    let identity = Identity::from_secret("registry", name, secret)?;
    Ok(Node::builder().listen("127.0.0.1:0".parse()?).identity(identity).peers(peers).start().await?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let secret = Identity::new_secret();
    let gateway = start("gateway", &secret, &[]).await?;
    let one = start("one", &secret, &[gateway.local_addr()]).await?;
    let two = start("two", &secret, &[gateway.local_addr()]).await?;
    let mut balancer = Balancer { watch: gateway.watch(), routes: BTreeMap::new() };

    let first = "192.0.2.1:80".parse()?;
    let second = "192.0.2.2:80".parse()?;
    one.update(|registry| registry.entry("web").insert(first))?;
    two.update(|registry| registry.entry("web").insert(second))?;
    balancer.until(r#"{"web": [192.0.2.1:80, 192.0.2.2:80]}"#).await?;

    // The gateway cannot reach the second node, and removes its address. That node registers again meanwhile, which wins.
    two.cut(None);
    gateway.update(|registry| registry.entry("web").remove(&second))?;
    balancer.until(r#"{"web": [192.0.2.1:80]}"#).await?;
    two.update(|registry| registry.entry("web").insert(second))?;
    two.heal();
    balancer.until(r#"{"web": [192.0.2.1:80, 192.0.2.2:80]}"#).await?;

    // A service ends with its last address.
    one.update(|registry| registry.entry("web").remove(&first))?;
    two.update(|registry| registry.entry("web").remove(&second))?;
    balancer.until("{}").await
}
