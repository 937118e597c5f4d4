//! Sends the requests of many clients, and tracks the expected value of each counter.

use std::io::{Error, Result};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::client::Client;
use crate::server::Server;

const KEYS: usize = 1_000;

/// Each client sends its next request when it has the answer to the last one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) clients: usize,
    /// The additions in one request. A request without any is a read.
    pub(crate) additions: usize,
}

pub(crate) struct Measured {
    /// Additions or reads in a second.
    pub(crate) rate: f64,
    /// The median time of a request in seconds.
    pub(crate) latency: f64,
    /// The processor time of the server for an addition or a read, in seconds.
    pub(crate) processor_time: f64,
}

/// A server, and the values that it has acknowledged.
pub(crate) struct Counters {
    server: Server,
    expected: Vec<u64>,
}

impl Counters {
    /// Creates all counters.
    pub(crate) async fn new(server: Server) -> Result<Self> {
        let mut client = Client::connect(server.protocol, server.address).await?;
        for key in 0..KEYS {
            client.add(&[key]).await?;
        }
        Ok(Self { server, expected: vec![1; KEYS] })
    }

    pub(crate) async fn measure(&mut self, load: Load, time: Duration) -> Result<Measured> {
        let mut clients = Vec::new();
        for _ in 0..load.clients {
            clients.push(Client::connect(self.server.protocol, self.server.address).await?);
        }
        let before = self.server.processor_time()?;
        let begun = Instant::now();
        let mut tasks = JoinSet::new();
        for (seed, client) in (0..).zip(clients) {
            tasks.spawn(send(client, seed, load.additions, self.expected.clone(), begun + time));
        }
        let mut times = Vec::new();
        let start = self.expected.clone();
        while let Some(done) = tasks.join_next().await {
            let (own, counters) = done??;
            times.extend(own);
            for (key, value) in counters.into_iter().enumerate() {
                self.expected[key] += value - start[key];
            }
        }
        let seconds = begun.elapsed().as_secs_f64();
        let done = (times.len() * load.additions.max(1)) as f64;
        let processor_time = (self.server.processor_time()? - before) / done;
        times.sort_unstable();
        Ok(Measured { rate: done / seconds, latency: times[times.len() / 2].as_secs_f64(), processor_time })
    }

    /// Kills the server, starts it again, and compares each counter with its acknowledged additions.
    pub(crate) async fn check_after_crash(&mut self) -> Result<()> {
        self.server.crash().await?;
        let mut client = Client::connect(self.server.protocol, self.server.address).await?;
        for key in 0..KEYS {
            check(&mut client, key, &self.expected).await?;
        }
        Ok(())
    }
}

/// Sends requests for random keys until `end`. Returns their times, and the counters with the additions of this client.
async fn send(
    mut client: Client,
    seed: u64,
    additions: usize,
    mut counters: Vec<u64>,
    end: Instant,
) -> Result<(Vec<Duration>, Vec<u64>)> {
    let mut random = RandomKeys::new(seed);
    let mut times = Vec::new();
    loop {
        let keys: Vec<usize> = (0..additions).map(|_| random.next_key()).collect();
        let begun = Instant::now();
        match additions {
            0 => check(&mut client, random.next_key(), &counters).await?,
            _ => client.add(&keys).await?,
        }
        times.push(begun.elapsed());
        for key in keys {
            counters[key] += 1;
        }
        if begun >= end {
            return Ok((times, counters));
        }
    }
}

/// A linear congruential generator of the keys of one client.
struct RandomKeys {
    state: u64,
    increment: u64,
}

impl RandomKeys {
    fn new(seed: u64) -> Self {
        Self { state: seed, increment: 2 * seed + 1 }
    }

    fn next_key(&mut self) -> usize {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(self.increment);
        (self.state >> 33) as usize % KEYS
    }
}

async fn check(client: &mut Client, key: usize, expected: &[u64]) -> Result<()> {
    match (client.read(key).await?, expected[key]) {
        (found, expected) if found == expected => Ok(()),
        (found, expected) => Err(Error::other(format!("counter {key} is {found} instead of {expected}"))),
    }
}
