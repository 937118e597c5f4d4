//! Wrote the files in this folder, with `rmp-serde`, `tokio` and the libraries of release 0.1.7 (commit 4db1795f).
//! `gzip -9n` compressed the store. Never replace the files with those of a later commit.
//!
//! Each `.msgpack` file lists frames that Lima has received, with the index of their sender.
//!
//! - `mesh`: the hellos of Tokyo and Oslo, and two writes of Tokyo
//! - `pull`: an ack and the frame *pull* of Oslo, which has only the first write
//! - `offer`: Tokyo counts to 5, shuts down, and offers its replica id
//! - `grant`: Tokyo's response to the request for that id
//! - `summary`: Tokyo's hello, and the summary of its archive; `pod-0` is retired, and `pod-1` to `pod-299` have departed
//! - `archive`: Tokyo's response to the pull of that archive
//! - `lima.redb.gz`: the store of Lima with that archive, during a join that awaits the writes of Tokyo

use std::time::Duration;

use crdt_core::{GCounter, OrMap};
use crdt_sync::Node;
use crdt_sync::certs::Ca;
use crdt_sync::proto::{Config, Engine, GoneForGood, Now, PeerId, Stored};
use crdt_sync::store::{RedbStore, Store};

type Counts = OrMap<String, GCounter>;
type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const TOKYO: usize = 0;
const OSLO: usize = 1;
const LIMA: usize = 2;

struct Mesh {
    engines: Vec<Engine<Counts>>,
    received: Vec<(usize, Vec<u8>)>,
    now: Now,
}

impl Mesh {
    fn new() -> Result<Self> {
        let now = Now { mono: Duration::ZERO, wall_ms: 1_700_000_000_000 };
        let mut mesh = Self { engines: Vec::new(), received: Vec::new(), now };
        for name in ["tokyo", "oslo", "lima"] {
            mesh.start(name)?;
        }
        Ok(mesh)
    }

    fn start(&mut self, name: &str) -> Result<usize> {
        let mut config = Config::new("released");
        config.name = name.to_owned();
        config.reuse_replica_ids = true;
        let index = self.engines.len();
        let mut seed = [index as u8; 32];
        seed[0] ^= (index >> 8) as u8;
        self.engines.push(Engine::new(config, seed, self.now)?);
        Ok(index)
    }

    fn connect(&mut self, a: usize, b: usize) {
        for (node, peer) in [(a, b), (b, a)] {
            let name = self.engines[peer].config().name.clone();
            self.engines[node].connected(PeerId(peer as u64), &name, self.now);
        }
    }

    fn flush(&mut self, from: usize, to: usize) -> Result {
        while let Some(frame) = self.engines[from].poll_transmit(PeerId(to as u64), 16 << 10, self.now) {
            self.engines[to].handle_frame(PeerId(from as u64), &frame, self.now)?;
            if to == LIMA {
                self.received.push((from, frame));
            }
        }
        Ok(())
    }

    fn settle(&mut self, a: usize, b: usize) -> Result {
        for _ in 0..8 {
            self.wait(a, 100);
            self.wait(b, 0);
            self.flush(a, b)?;
            self.flush(b, a)?;
        }
        Ok(())
    }

    fn wait(&mut self, node: usize, millis: u64) {
        self.now = self.now.after(Duration::from_millis(millis));
        self.engines[node].handle_timeout(self.now);
    }

    fn add(&mut self, node: usize, key: &str) -> Result {
        self.engines[node].update(self.now, |counts| counts.entry(key).add(5))?;
        Ok(())
    }

    fn save(&mut self, name: &str) -> Result {
        let frames = std::mem::take(&mut self.received);
        Ok(std::fs::write(format!("{name}.msgpack"), rmp_serde::to_vec(&frames)?)?)
    }
}

fn pull() -> Result {
    let mut mesh = Mesh::new()?;
    let pairs = [(TOKYO, OSLO), (TOKYO, LIMA), (OSLO, LIMA)];
    for (a, b) in pairs {
        mesh.connect(a, b);
    }
    for (a, b) in pairs.repeat(2) {
        mesh.settle(a, b)?;
    }
    mesh.add(TOKYO, "delivered")?;
    mesh.flush(TOKYO, OSLO)?;
    mesh.add(TOKYO, "delayed")?;
    mesh.flush(TOKYO, LIMA)?;
    mesh.save("mesh")?;

    mesh.add(LIMA, "parked")?;
    mesh.flush(LIMA, OSLO)?;
    mesh.wait(OSLO, 100);
    mesh.flush(OSLO, LIMA)?;
    mesh.save("pull")
}

fn handoff() -> Result {
    let mut mesh = Mesh::new()?;
    mesh.connect(TOKYO, LIMA);
    mesh.settle(TOKYO, LIMA)?;
    mesh.add(TOKYO, "visits")?;
    mesh.engines[TOKYO].leave(mesh.now);
    mesh.flush(TOKYO, LIMA)?;
    mesh.save("offer")?;

    mesh.flush(LIMA, TOKYO)?;
    mesh.flush(TOKYO, LIMA)?;
    mesh.save("grant")
}

fn archive() -> Result {
    let mut mesh = Mesh::new()?;
    for number in 0..300 {
        let pod = mesh.start(&format!("pod-{number}"))?;
        mesh.connect(TOKYO, pod);
        mesh.settle(TOKYO, pod)?;
        mesh.engines[pod].depart();
        mesh.settle(TOKYO, pod)?;
        mesh.engines[TOKYO].disconnected(PeerId(pod as u64), mesh.now);
    }
    mesh.engines[TOKYO].retire("pod-0", GoneForGood, mesh.now)?;
    // The retirement settles, and the member list forgets most pods.
    for _ in 0..100 {
        mesh.wait(TOKYO, 60_000);
    }
    let config = mesh.engines[LIMA].config().clone();
    mesh.engines[LIMA] = Engine::recover(config, [2; 32], mesh.now, &Stored::default())?;
    mesh.connect(TOKYO, LIMA);
    mesh.settle(TOKYO, LIMA)?;
    let longest = (0..mesh.received.len()).max_by_key(|index| mesh.received[*index].1.len());
    let response = mesh.received.split_off(longest.ok_or("no frame")?);
    mesh.save("summary")?;
    mesh.received = response;
    mesh.save("archive")?;

    let batch = mesh.engines[LIMA].poll_persist().ok_or("no batch")?;
    Ok(RedbStore::open("lima.redb")?.commit(&batch)?)
}

/// Lima is frozen, and Tokyo's log is too short, so the join cannot end.
async fn interrupt_join() -> Result {
    let ca = Ca::generate("released")?;
    let builder = || Node::<Counts>::builder().listen(([127, 0, 0, 1], 0).into());
    let mut config = Config::new("released");
    config.max_update_bytes = 2048;
    config.log_bytes = 4096;
    let tokyo = builder().identity(ca.issue("tokyo")?).config(config.clone()).start().await?;
    for _ in 0..1_000 {
        tokyo.update(|counts| counts.entry("visits").add(1))?;
    }
    let lima = builder().identity(ca.issue("lima")?).config(config).store(RedbStore::open("lima.redb")?);
    let lima = lima.peers([tokyo.local_addr()]).frozen().start().await?;
    tokio::time::sleep(Duration::from_secs(3)).await;
    lima.shutdown().await;
    RedbStore::compact_file("lima.redb")?;
    Ok(())
}

#[tokio::main]
async fn main() -> Result {
    pull()?;
    handoff()?;
    archive()?;
    interrupt_join().await
}
