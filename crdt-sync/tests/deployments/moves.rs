//! Four hosts move their documents back and forth, while a client of each host sells units.
//!
//! `crdt-host/tests/program/placement/moves.rs` has the same scenario with real processes.

use std::cell::Cell;
use std::time::Duration;

use crdt_core::Json;
use crdt_core::json::{self, Kind, Kinds};
use crdt_sync::host::{Dependence, Lookup, OpenError, Placement};
use crdt_sync::sim::SimRng;
use crdt_sync::store::FaultyStore;
use crdt_sync::{Host, NodeError, Reason, TryError};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep, timeout};

use crate::network::{Network, simulate};
use crate::pod::{address, identity};
use crate::seeds;
use crate::size::size;

const HOSTS: [&str; 4] = ["paris", "oslo", "lima", "quito"];
const RULES: [&str; 2] = ["eu/ = paris oslo", "eu/ = lima quito"];
/// The first document has a stock. The first sale creates each of the others, as a counter.
const DOCUMENTS: [&str; 3] = ["eu/0", "eu/1", "eu/2"];
const STOCK: i64 = 100_000;
/// The time limit of each wait within a request.
const REQUEST_LIMIT: Duration = Duration::from_secs(10);
/// The time limit of each step of the scenario.
const STEP_LIMIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

struct Shop {
    hosts: Vec<Host>,
    /// The acknowledged sales of each document.
    sold: [Cell<i64>; DOCUMENTS.len()],
    is_open: Cell<bool>,
}

impl Shop {
    async fn start() -> Self {
        let mut hosts = Vec::new();
        for (number, name) in (0..).zip(HOSTS) {
            let host = Host::builder().listen(address(number)).identity(identity(name));
            let host = host.keep_all_as::<Json>().list_only(|json: &Json| json.kind().is_some());
            let host = host.placement(placement(0)).store(FaultyStore::default());
            hosts.push(host.peers((0..number).map(address)).start().await.unwrap());
        }
        let shop = Self { hosts, sold: Default::default(), is_open: Cell::new(true) };
        shop.until("the links", || shop.hosts.iter().all(|host| host.status().links.len() == 3)).await;
        let stock = shop.hosts[0].open_draft::<Json>(DOCUMENTS[0]).await.unwrap();
        let kinds = Kinds::default().with("/tea", Kind::Stock).unwrap();
        let written = stock.try_update(|json| json.with_kinds(&kinds).at("/tea")?.add(STOCK)).unwrap();
        stock.replicated(&written.token, 1, REQUEST_LIMIT).await.unwrap();
        shop
    }

    /// Sells single units of each document in turn, until the shop closes.
    async fn serve(&self, host: usize, mut rng: SimRng) {
        let pause = Duration::from_millis(rng.random_range(5..50));
        let max_delay_ms = *[0, 0, 20, 300].choose(&mut rng).unwrap();
        for (name, sold) in DOCUMENTS.iter().zip(&self.sold).cycle().take_while(|_| self.is_open.get()) {
            let delay = Duration::from_millis(rng.random_range(0..=max_delay_ms));
            let is_sold = sell(&self.hosts[host], name, 1, delay).await;
            sold.set(sold.get() + i64::from(is_sold));
            sleep(pause).await;
        }
    }

    /// Moves the documents three times, and then closes the shop. The hosts get each placement one after the other.
    async fn move_documents(&self, network: &Network, rng: &mut SimRng) {
        let max_latency_ms = *[1, 5, 40].choose(rng).unwrap();
        let max_pause_ms = *[1, 20, 100, 500].choose(rng).unwrap();
        network.routes().loss_percent = *[0, 0, 5].choose(rng).unwrap();
        for (rules, order) in [(1, [0, 2, 1, 3]), (0, [1, 0, 3, 2]), (1, [3, 1, 0, 2])] {
            let former = &self.hosts[2 - 2 * rules..][..2];
            self.until("the writes", || former[0].documents() == DOCUMENTS).await;
            for host in order {
                network.routes().latency = Duration::from_millis(rng.random_range(1..=max_latency_ms));
                self.hosts[host].place(placement(rules)).unwrap();
                sleep(Duration::from_millis(rng.random_range(0..=max_pause_ms))).await;
            }
            self.until("the handover", || former.iter().all(has_handed_over)).await;
        }
        self.is_open.set(false);
    }

    /// Checks that the last replica hosts have each sale once, and can sell all other units.
    async fn check(&self) {
        let expected = [STOCK - self.sold[0].get(), -self.sold[1].get(), -self.sold[2].get()];
        for host in &self.hosts[2..] {
            for (name, units) in DOCUMENTS.into_iter().zip(expected) {
                let node = host.open_draft::<Json>(name).await.unwrap();
                let shown = || node.read(|json| json.value_at("/tea")?.as_i64()).unwrap();
                self.until(&format!("{units} units in {name}"), || shown() == Some(units)).await;
            }
        }
        assert!(
            sell(&self.hosts[2], DOCUMENTS[0], expected[0], Duration::ZERO).await,
            "the other units cannot be sold"
        );
    }

    async fn until(&self, what: &str, holds: impl FnMut() -> bool) {
        let state =
            |host: &Host| format!("{}: {:?}, {:?}", host.name(), host.documents(), host.readiness().reasons);
        assert!(
            holds_within(STEP_LIMIT, holds).await,
            "waited in vain for {what}: {:#?}",
            self.hosts.iter().map(state).collect::<Vec<_>>()
        );
    }
}

fn placement(rules: usize) -> Placement {
    RULES[rules].parse().unwrap()
}

fn has_handed_over(host: &Host) -> bool {
    let is_handing_over = |reason: &Reason| matches!(reason, Reason::HandingOver { .. });
    host.documents().is_empty() && !host.readiness().reasons.iter().any(is_handing_over)
}

/// Makes the calls of `crdt-host` for a sale. Returns `true` if it is durable, and `false` if nothing was written.
///
/// On a busy machine, time passes between the opening of a document and the write. `delay` is that time.
async fn sell(host: &Host, name: &str, units: i64, delay: Duration) -> bool {
    if !may_write(host, name).await {
        return false;
    }
    let deadline = Instant::now() + REQUEST_LIMIT;
    while Instant::now() < deadline {
        let node = match host.open::<Json>(name).await {
            Err(OpenError::Elsewhere { .. }) => return false,
            node => node.unwrap(),
        };
        sleep(delay).await;
        match node.try_update(|json| json.at("/tea")?.add(-units)) {
            Err(TryError::Node(NodeError::Deleted)) => {}
            Err(TryError::Closure(json::Error::Rights { .. })) => {
                let _ = timeout(10 * POLL_INTERVAL, node.subscribe().changed()).await;
            }
            written => {
                node.durable(&written.unwrap().token, REQUEST_LIMIT).await.unwrap();
                return true;
            }
        }
    }
    false
}

/// Waits until the host has the document, or knows that it is new. Returns `false` in place of a redirect or a 503.
async fn may_write(host: &Host, name: &str) -> bool {
    let mut lookup = Lookup::new(name, Dependence::Merge);
    let has_arrived = host.expedited(name, holds_within(REQUEST_LIMIT, || !host.is_arriving(name))).await;
    if !has_arrived || !host.holds(name) {
        return false;
    }
    let is_current = holds_within(REQUEST_LIMIT, || host.look_up(&mut lookup).is_ok()).await;
    let is_known = || host.is_listed(name) || host.may_report_missing_after(&lookup);
    (is_current || lookup.is_optional()) && holds_within(REQUEST_LIMIT, is_known).await
}

async fn holds_within(limit: Duration, mut holds: impl FnMut() -> bool) -> bool {
    let poll = async {
        while !holds() {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(limit, poll).await.is_ok()
}

fn play(seed: u64) -> u64 {
    simulate(seed, async |network| {
        let mut rng = SimRng::seed_from_u64(seed);
        let shop = Shop::start().await;
        let [a, b, c, d] = [0, 1, 2, 3].map(|host| shop.serve(host, SimRng::seed_from_u64(rng.random())));
        tokio::join!(a, b, c, d, shop.move_documents(&network, &mut rng));
        shop.check().await;
    })
}

#[test]
fn acknowledged_writes_and_escrow_rights_survive_repeated_moves() {
    seeds::play_all(&Vec::from_iter(0..size(2, 200)), play);
}
