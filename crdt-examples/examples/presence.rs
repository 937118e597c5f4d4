//! Shows the online users and their activity. Values of members that cannot be reached are hidden. No
//! heartbeats are necessary, and no host stores the document.
//!
//! `cargo run -p crdt-examples --example presence`

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use crdt_core::{LwwRegister, OrMap};
use crdt_sync::{Host, Node, NodeError, Reason, certs::Ca};

/// The activity of each user, by the name of the node.
type Presence = OrMap<String, LwwRegister<String>>;

/// The first part of the name keeps the document out of all stores.
const ROOM: &str = "volatile/notes/42";

fn show(node: &Node<Presence>, doing: &str) -> Result<(), NodeError> {
    let name = node.name().to_owned();
    node.update(|all| all.entry(&name).set(doing.to_owned())).map(drop)
}

/// Returns all users that can be reached, with their activity.
fn online(node: &Node<Presence>) -> Result<Vec<String>, NodeError> {
    let status = node.status()?;
    // A node without any connection can keep its last member list, so it shows only its own user.
    let is_isolated = node.readiness().reasons.iter().any(|reason| matches!(reason, Reason::Isolated { .. }));
    let is_online = |name: &str| if is_isolated { name == status.name } else { status.is_here(name) };
    node.read(|all| {
        let here = all.sorted().into_iter().filter(|(name, _)| is_online(name));
        here.filter_map(|(name, doing)| Some(format!("{name} {}", doing.get()?))).collect()
    })
}

/// Waits until a node shows this.
async fn until(node: &Node<Presence>, expected: &[&str]) -> Result<(), Box<dyn Error>> {
    let shown = async {
        while online(node)? != expected {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    };
    tokio::time::timeout(Duration::from_secs(60), shown).await?
}

/// Starts the host of one user, and opens the room.
async fn enter(ca: &Ca, name: &str, peers: &[SocketAddr]) -> Result<Node<Presence>, Box<dyn Error>> {
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let host = Host::builder().listen(any).identity(ca.issue(name)?).peers(peers).start().await?;
    Ok(host.open(ROOM).await?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let ca = Ca::generate("notes")?;
    let ann = enter(&ca, "ann", &[]).await?;
    let bob = enter(&ca, "bob", &[ann.local_addr()]).await?;
    show(&ann, "writes")?;
    show(&bob, "reads")?;
    until(&ann, &["ann writes", "bob reads"]).await?;
    until(&bob, &["ann writes", "bob reads"]).await?;

    // Bob goes offline. He shows only himself at once, although his member list still has Ann.
    bob.cut(None);
    until(&bob, &["bob reads"]).await?;
    bob.heal();
    until(&bob, &["ann writes", "bob reads"]).await?;

    bob.host().shutdown().await;
    drop(bob);
    until(&ann, &["ann writes"]).await?;

    // His last value is still there, and shows until he sets a new one.
    let bob = enter(&ca, "bob", &[ann.local_addr()]).await?;
    show(&bob, "is back")?;
    until(&ann, &["ann writes", "bob is back"]).await?;
    println!("{}", online(&ann)?.join(", "));
    Ok(())
}
