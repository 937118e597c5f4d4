//! One document for each region. Only the hosts of a region write it, and an observer reports on all of them.
//!
//! `cargo run -p crdt-examples --example regions`

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use crdt_core::{Crdt, OrSet, PnCounter};
use crdt_sync::proto::UpdateError;
use crdt_sync::{Access, Host, Node, NodeError, certs::Ca};

const PATIENCE: Duration = Duration::from_secs(60);
const REGIONS: [&str; 2] = ["asia", "europe"];

#[derive(Crdt)]
struct Sales {
    orders: OrSet<String>,
    total: PnCounter,
}

/// A host like `europe.1` writes the document `sales/europe`. All others read it, and so does the observer. All hosts
/// have this rule.
fn access(peer: &str, document: &str) -> Access {
    let region = peer.split('.').next().unwrap_or_default();
    match document.strip_prefix("sales/") {
        Some(of) if of == region => Access::Write,
        Some(_) => Access::Read,
        None => Access::None,
    }
}

async fn start(ca: &Ca, name: &str, peers: &[&Host]) -> Result<Host, Box<dyn Error>> {
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let peers = peers.iter().map(|peer| peer.local_addr());
    Ok(Host::builder().listen(any).identity(ca.issue(name)?).peers(peers).access(access).start().await?)
}

fn sell(sales: &Node<Sales>, order: &str, price: u64) -> Result<crdt_sync::Token, NodeError> {
    let written = sales.update(|sales| {
        sales.orders.insert(order.to_owned());
        sales.total.add(price);
    });
    written.map(|written| written.token)
}

/// Reads all regions as of one moment on this host. The writers continue.
async fn report(regions: &[Node<Sales>]) -> Result<Vec<(usize, i128)>, NodeError> {
    for sales in regions {
        sales.freeze()?;
    }
    // A failed read is returned only after the loop below, so that no region stays frozen.
    let lines =
        regions.iter().map(|sales| sales.read(|sales| (sales.orders.len(), sales.total.value()))).collect();
    for sales in regions {
        sales.thaw().await?;
    }
    lines
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let ca = Ca::generate("shop")?;
    let asia = start(&ca, "asia.1", &[]).await?;
    let europe = start(&ca, "europe.1", &[&asia]).await?;
    let observer = start(&ca, "observer", &[&asia, &europe]).await?;
    let here = asia.open::<Sales>("sales/asia").await?;
    let there = europe.open::<Sales>("sales/europe").await?;
    let tokens = [sell(&here, "order 1", 30)?, sell(&there, "order 2", 12)?];

    let mut regions = Vec::new();
    for (region, token) in REGIONS.iter().zip(&tokens) {
        let sales = observer.open::<Sales>(&format!("sales/{region}")).await?;
        sales.wait_for(token, PATIENCE).await?;
        regions.push(sales);
    }
    assert_eq!(report(&regions).await?, [(1, 30), (1, 12)]);

    // Neither the observer nor another region can write.
    let refused = |sales: &Node<Sales>| sell(sales, "order 3", 1).expect_err("this host may only read");
    assert_eq!(refused(&regions[0]), NodeError::Update(UpdateError::ReadOnly));
    let copy = asia.open::<Sales>("sales/europe").await?;
    copy.wait_for(&tokens[1], PATIENCE).await?;
    assert_eq!(refused(&copy), NodeError::Update(UpdateError::ReadOnly));
    println!("{} regions, each with its own writers", regions.len());
    Ok(())
}
