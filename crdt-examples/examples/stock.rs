//! 100 units, three regions: each sells without asking the others, and restarts lose no unit.
//!
//! `cargo run -p crdt-examples --example stock`

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crdt_core::BoundedCounter;
use crdt_sync::certs::Ca;
use crdt_sync::store::RedbStore;
use crdt_sync::{Node, TryError};
use tokio::time::sleep;

type Region = Node<BoundedCounter>;
type Outcome<T> = Result<T, Box<dyn Error>>;

const REGIONS: [&str; 3] = ["tokyo", "london", "paris"];
const SECOND: Duration = Duration::from_secs(1);

/// A cluster in one process. In production, each region is a process of its own.
struct Shop {
    ca: Ca,
    directory: PathBuf,
}

impl Shop {
    /// Starts a region from its file, or with a new one.
    async fn start(&self, name: &str, peers: &[Region]) -> Outcome<Region> {
        let store = RedbStore::open(self.directory.join(name))?;
        let peers = peers.iter().map(Node::local_addr);
        let node = Node::builder().listen("127.0.0.1:0".parse()?).identity(self.ca.issue(name)?).peers(peers);
        Ok(node.store(store).start().await?)
    }

    async fn start_all(&self) -> Outcome<Vec<Region>> {
        let mut regions = Vec::new();
        for name in REGIONS {
            regions.push(self.start(name, &regions).await?);
        }
        Ok(regions)
    }
}

/// Sells one unit. The stock cannot fall below zero, because a region needs a right for each unit.
fn sell(region: &Region) -> Outcome<bool> {
    match region.try_update(|stock| stock.sub(1)) {
        Ok(_) => Ok(true),
        // The region has asked its peers for rights. They are here a moment later, if there are any.
        Err(TryError::Closure(_)) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Sells up to `units` in one region. Stops when no right has come for three seconds.
async fn sell_many(region: &Region, units: u32) -> Outcome<u32> {
    let mut sold = 0;
    let mut last = Instant::now();
    while sold < units && last.elapsed() < 3 * SECOND {
        if sell(region)? {
            sold += 1;
            last = Instant::now();
        } else {
            sleep(SECOND / 100).await;
        }
    }
    Ok(sold)
}

async fn stop_all(regions: Vec<Region>) {
    for region in regions {
        region.shutdown().await;
    }
}

async fn run(directory: &Path) -> Outcome<()> {
    let shop = Shop { ca: Ca::generate("shop")?, directory: directory.to_owned() };
    let regions = shop.start_all().await?;
    regions[0].update(|stock| stock.add(100))?;
    let mut sold = 0;
    for region in &regions {
        sold += sell_many(region, 10).await?;
    }
    println!("three regions sold {sold} of 100");
    assert_eq!(sold, 30);

    // All regions stop. The first one starts again alone, and sells at once from the rights in its file.
    stop_all(regions).await;
    let tokyo = shop.start("tokyo", &[]).await?;
    assert!(sell(&tokyo)?, "a region alone sells after a restart");
    sold += 1;
    println!("tokyo sold one more while it was alone");

    // The others come back too, and everything is sold.
    tokyo.shutdown().await;
    drop(tokyo);
    let regions = shop.start_all().await?;
    for region in regions.iter().rev() {
        sold += sell_many(region, 100).await?;
    }
    println!("after the restart, all {sold} are sold");
    assert_eq!(sold, 100);
    for region in &regions {
        assert!(!sell(region)?, "there is no unit number 101");
    }
    stop_all(regions).await;
    Ok(())
}

#[tokio::main]
async fn main() -> Outcome<()> {
    let directory = std::env::temp_dir().join(format!("crdt-stock-{}", std::process::id()));
    fs::create_dir_all(&directory)?;
    let outcome = run(&directory).await;
    fs::remove_dir_all(&directory)?;
    outcome
}
