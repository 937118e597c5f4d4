//! Writes the stores of this folder. Build it as a program with the libraries of version 0.1.9 and their feature `sim`, run it in
//! an empty folder, and compress the files with `gzip -9n`.

#[path = "../../../store/disk.rs"]
mod disk;

use std::net::SocketAddr;
use std::time::Duration;

use crdt_core::{Crdt, GCounter, LwwMap, LwwRegister, OrSet, PnCounter};
use crdt_sync::{Host, Identity, Node, Simulation};
use tokio::time::sleep;

use self::disk::{Disk, try_open};

#[derive(Crdt)]
struct App {
    hits: GCounter,
    balance: PnCounter,
    last: LwwRegister<usize>,
    tags: OrSet<u8>,
    settings: LwwMap<u8, usize>,
    journal: OrSet<usize>,
    padding: LwwRegister<String>,
}

fn address(number: u8) -> SocketAddr {
    SocketAddr::from(([127, 0, 2, number + 1], 4433))
}

async fn start(number: u8, is_host: bool, disk: &Disk) -> Node<App> {
    let identity = Identity::from_secret("shop", &format!("r{number}"), &"00".repeat(32)).unwrap();
    let (store, peers) = (try_open(disk).unwrap(), (0..3).map(address));
    if is_host {
        let host = Host::builder().listen(address(number)).identity(identity).peers(peers).store(store);
        host.keep_all().start().await.unwrap().open_draft("app").await.unwrap()
    } else {
        Node::builder()
            .listen(address(number))
            .identity(identity)
            .peers(peers)
            .store(store)
            .start()
            .await
            .unwrap()
    }
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() {
    let network = Simulation::install(1);
    for (kind, members) in [("cluster", 3), ("alone", 1)] {
        for program in ["node", "host"] {
            let mut pods = Vec::new();
            for number in 0..members {
                let disk = Disk::default();
                pods.push((start(number, program == "host", &disk).await, disk));
            }
            sleep(Duration::from_secs(10)).await;
            assert!(pods.iter().all(|(node, _)| node.readiness().is_ready()));
            let write = pods[0].0.update(|app| {
                app.journal.insert(0);
                app.hits.add(1);
            });
            write.unwrap();
            sleep(Duration::from_secs(10)).await;
            for (node, disk) in pods {
                node.host().shutdown().await;
                network.unbind(node.local_addr());
                std::fs::write(format!("{kind}-{program}-{}.redb", node.name()), disk.bytes()).unwrap();
            }
        }
    }
}
