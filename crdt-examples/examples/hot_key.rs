//! Two nodes increment one counter as fast as they can, first without delay and then over a link with a
//! round trip of 200 ms. No write fails, the sum is exact, and a write takes as long in both cases.
//!
//! `cargo run --release -p crdt-examples --example hot_key`

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use crdt_core::{OrMap, PnCounter};
use crdt_sync::{Node, certs::Ca};

type Votes = OrMap<String, PnCounter>;

const WRITES: usize = 5_000;
const PATIENCE: Duration = Duration::from_secs(60);

/// Passes packets on after a delay.
fn forward(from: Arc<UdpSocket>, delay: Duration, pass_on: impl Fn(&[u8], SocketAddr) + Send + 'static) {
    let (sender, packets) = mpsc::channel::<(Instant, Vec<u8>, SocketAddr)>();
    thread::spawn(move || {
        let mut buffer = [0; 65_536];
        while let Ok((len, source)) = from.recv_from(&mut buffer) {
            if sender.send((Instant::now() + delay, buffer[..len].to_vec(), source)).is_err() {
                return;
            }
        }
    });
    thread::spawn(move || {
        for (due, packet, source) in packets {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            pass_on(&packet, source);
        }
    });
}

/// A slow line to `target` for one dialling node. Returns the address to dial.
fn slow_line(target: SocketAddr, delay: Duration) -> std::io::Result<SocketAddr> {
    let near = Arc::new(UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?);
    let far = Arc::new(UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?);
    let address = near.local_addr()?;
    let dialler = Arc::new(Mutex::new(None));
    let known = dialler.clone();
    let to_target = far.clone();
    let to_dialler = near.clone();
    forward(near, delay, move |packet, source| {
        *known.lock().unwrap_or_else(PoisonError::into_inner) = Some(source);
        let _ = to_target.send_to(packet, target); // a lost packet is sent again
    });
    forward(far, delay, move |packet, _| {
        let address = *dialler.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(address) = address {
            let _ = to_dialler.send_to(packet, address);
        }
    });
    Ok(address)
}

/// Increments the counter and returns the time that each write took.
fn vote(node: &Node<Votes>) -> Result<Vec<Duration>, crdt_sync::NodeError> {
    let mut times = Vec::with_capacity(WRITES);
    for _ in 0..WRITES {
        let begin = Instant::now();
        node.update(|votes| votes.entry("cats").add(1))?;
        times.push(begin.elapsed());
    }
    Ok(times)
}

/// Lets both nodes write at once. Returns the median and the 99th percentile of the write times.
async fn measure(round_trip: Duration) -> Result<(Duration, Duration), Box<dyn Error>> {
    let ca = Ca::generate("votes")?;
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let node = || Node::<Votes>::builder().listen(any).reuse_replica_ids();
    let tokyo = node().identity(ca.issue("tokyo")?).start().await?;
    let line = slow_line(tokyo.local_addr(), round_trip / 2)?;
    let london = node().identity(ca.issue("london")?).peers([line]).start().await?;

    // Both are linked before the clock starts.
    let hello = tokyo.update(|votes| votes.entry("dogs").add(1))?;
    london.wait_for(&hello.token, PATIENCE).await?;

    let one = tokyo.clone();
    let other = london.clone();
    let writers = [thread::spawn(move || vote(&one)), thread::spawn(move || vote(&other))];
    let mut times = Vec::new();
    for writer in writers {
        times.extend(writer.join().expect("the writer does not panic")?);
    }
    times.sort_unstable();

    // Each node waits for the writes of the other one. Nothing is lost.
    tokyo.wait_for(&london.token()?, PATIENCE).await?;
    london.wait_for(&tokyo.token()?, PATIENCE).await?;
    for node in [&tokyo, &london] {
        let sum = node.read(|votes| votes.get("cats").map(PnCounter::value))?;
        assert_eq!(sum, Some(2 * WRITES as i128));
    }
    Ok((times[times.len() / 2], times[times.len() * 99 / 100]))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let slow = Duration::from_millis(200);
    for round_trip in [Duration::ZERO, slow] {
        let (median, p99) = measure(round_trip).await?;
        println!("round trip {round_trip:>5?}: median {median:?}, 99th percentile {p99:?}, no error");
        assert!(median < slow / 10, "a write waits for no other node");
    }
    Ok(())
}
