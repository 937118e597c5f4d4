//! Real nodes on loopback, beside a plain map as their oracle.

use std::sync::Arc;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;

use crate::figures::{Figure, Figures, Job, Part, Reading, costs};
use crate::options::Options;
use crate::ours::Ours;
use crate::registry::{
    AFTERMATH, Arrivals, Entries, PATIENCE, Registry, Start, WRITE_PAUSE, key, name, value,
};

/// The entries of each node. With fewer, a small fleet would overwrite values within one round of gossip.
const SERVICES: usize = 5;

pub(crate) fn measure<R: Registry>(job: Job, options: &Options) -> Result<Figures> {
    let mut fleet = Fleet::<R>::start(job, options)?;
    let mut figures = Figures::from([(Figure::StartTime, fleet.begun.elapsed().as_secs_f64())]);
    if job.part == Part::Replaced {
        figures = fleet.replace()?;
        fleet.check().context("after the replacements")?;
    }
    sleep(options.idle);
    let idle = fleet.idle()?;
    let before = fleet.reading()?;
    let delays = fleet.write()?;
    sleep(AFTERMATH);
    figures.extend(costs(job.nodes, idle, [before, fleet.reading()?], delays));
    fleet.check().context("after the writes")?;
    for (_, node) in &fleet.nodes {
        for (figure, size) in node.sizes()? {
            let largest = figures.entry(figure).or_default();
            *largest = largest.max(size);
        }
    }
    Ok(figures)
}

/// Lets all nodes write faster than the machine can deliver, and then adds a node.
pub(crate) fn overload(job: Job, options: &Options) -> Result<Figures> {
    let mut fleet = Fleet::<Ours>::new(job, options);
    for number in 0..job.nodes {
        fleet.add(number)?;
        // Otherwise the start would be an overload of its own.
        fleet.await_mesh()?;
    }
    fleet.check().context("after the start")?;
    eprintln!("{job}: started in {:.0?}", fleet.begun.elapsed());
    sleep(options.idle);
    let before = fleet.reading()?;
    let [duplicates_before, lost_before] = fleet.faults()?;
    fleet.flood()?;
    let written = Instant::now();
    fleet.check().context("after the writes")?;
    let agreement = written.elapsed();
    sleep(options.idle);
    let after = fleet.reading()?;
    let [duplicates, lost] = fleet.faults()?;
    fleet.add(job.nodes)?;
    fleet.check().context("after the join")?;
    fleet.await_mesh()?;
    let joined = fleet.reading()?;
    let nodes = job.nodes as f64;
    let deliveries = options.busy_writes as f64 * (nodes - 1.0);
    Ok(Figures::from([
        (Figure::WriteBytes, (after.sent - before.sent) / deliveries),
        (Figure::Heap, after.heap / 1e3 / nodes),
        (Figure::Resident, after.resident / 1e3 / nodes),
        (Figure::Duplicates, (duplicates - duplicates_before) / deliveries),
        (Figure::AgreementTime, agreement.as_secs_f64()),
        (Figure::LostLinks, (lost - lost_before) / nodes),
        (Figure::JoinTime, joined.seconds - after.seconds),
        (Figure::JoinBytes, (joined.sent - after.sent) / 1e3),
    ]))
}

struct Fleet<'a, R> {
    job: Job,
    options: &'a Options,
    begun: Instant,
    /// The running nodes with their numbers, from old to new. The first is the seed, and stays.
    nodes: Vec<(usize, R)>,
    oracle: Entries,
}

impl<'a, R: Registry> Fleet<'a, R> {
    fn new(job: Job, options: &'a Options) -> Self {
        Self { job, options, begun: Instant::now(), nodes: Vec::new(), oracle: Entries::new() }
    }

    fn start(job: Job, options: &'a Options) -> Result<Self> {
        let mut fleet = Self::new(job, options);
        for number in 0..job.nodes {
            fleet.add(number)?;
        }
        fleet.check().context("after the start")?;
        // The data can converge before the mesh is complete. Later handshakes would count as idle traffic.
        fleet.await_mesh()?;
        Ok(fleet)
    }

    /// Waits until each node has a link to all others, unless the nodes have few links.
    fn await_mesh(&self) -> Result<()> {
        for (number, node) in &self.nodes {
            retry(|| {
                let links = node.links()?;
                let is_linked =
                    self.options.few_links || links.is_none_or(|links| links + 1 == self.nodes.len());
                ensure!(is_linked, "{} lacks links", name(*number));
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Starts a node, and waits until the seed has its entries.
    fn add(&mut self, number: usize) -> Result<()> {
        let entries: Entries = keys(number).into_iter().map(|key| (key, value(0))).collect();
        self.oracle.extend(entries.clone());
        // No node inherits the address of another one, or shares its limit for handshakes.
        let [high, low] = u16::try_from(number)?.to_be_bytes();
        let node = R::start(Start {
            name: name(number),
            listen: ([127, 40 + self.job.contender as u8, high, low], 0).into(),
            seed: self.nodes.first().map(|(_, seed)| seed.address()),
            entries,
            has_store: self.job.part == Part::Replaced,
            options: self.options,
        })?;
        self.nodes.push((number, node));
        let last = key(number, SERVICES - 1);
        retry(|| {
            ensure!(self.seed().has(&last)?, "the seed lacks {last}");
            Ok(())
        })
    }

    /// Replaces the oldest node beside the seed, again and again. The next replacement does not wait for a stop.
    fn replace(&mut self) -> Result<Figures> {
        let begun = Instant::now();
        let stops = Mutex::new(Figures::new());
        let mut unretired = Vec::new();
        thread::scope(|scope| {
            for round in 1..=self.options.replacements {
                let started = Instant::now();
                self.add(self.job.nodes + round - 1)?;
                let (number, old) = self.nodes.remove(1);
                let keys = keys(number);
                self.oracle.retain(|key, _| !keys.contains(key));
                if round.is_multiple_of(2) {
                    scope.spawn(|| drop(old));
                    self.seed().deregister(&keys)?;
                } else {
                    old.deregister(&keys)?;
                    scope.spawn(|| {
                        for (figure, count) in old.stop() {
                            *stops.lock().entry(figure).or_default() += count;
                        }
                    });
                }
                if self.options.retire {
                    unretired.push(name(number));
                    unretired.retain(|name| self.seed().retire(name).is_err());
                }
                if round.is_multiple_of(100) {
                    eprintln!(
                        "{}: {round} replacements in {:.0?}",
                        self.job.contender.name(),
                        begun.elapsed()
                    );
                }
                sleep(self.options.pace.saturating_sub(started.elapsed()));
            }
            anyhow::Ok(())
        })?;
        for name in unretired {
            retry(|| self.seed().retire(&name))?;
        }
        let mut figures = stops.into_inner();
        figures.insert(Figure::ReplacementTime, begun.elapsed().as_secs_f64());
        figures.insert(Figure::DetectionTime, self.await_detection()?.as_secs_f64());
        Ok(figures)
    }

    /// Waits until each node lists only the running ones as present.
    fn await_detection(&self) -> Result<Duration> {
        let begun = Instant::now();
        for (number, node) in &self.nodes {
            while node.sizes()?[&Figure::Present] >= self.nodes.len() as f64 {
                ensure!(begun.elapsed() < 2 * PATIENCE, "{} lists former members as present", name(*number));
                sleep(Duration::from_secs(1));
            }
        }
        Ok(begun.elapsed())
    }

    /// Lets the nodes change their entries in turn. Returns the delay of each write at each other node.
    fn write(&mut self) -> Result<Vec<Duration>> {
        let arrivals: Vec<Arc<Mutex<Arrivals>>> = self.nodes.iter().map(|_| Arc::default()).collect();
        for ((_, node), arrivals) in self.nodes.iter().zip(&arrivals) {
            node.observe(arrivals.clone());
        }
        for write in 0..self.options.writes {
            let writer = write % self.nodes.len();
            let (number, node) = &self.nodes[writer];
            let key = key(*number, write / self.nodes.len() % SERVICES);
            let value = value(write + 1);
            let written = Instant::now();
            for receiver in arrivals[..writer].iter().chain(&arrivals[writer + 1..]) {
                receiver.lock().awaited.push((key.clone(), value.clone(), written));
            }
            node.set(&key, &value)?;
            self.oracle.insert(key, value);
            sleep(WRITE_PAUSE.saturating_sub(written.elapsed()));
        }
        retry(|| {
            let behind = arrivals.iter().filter(|node| !node.lock().awaited.is_empty()).count();
            ensure!(behind == 0, "{behind} nodes lack a write");
            Ok(())
        })?;
        Ok(arrivals.iter().flat_map(|node| node.lock().delays.clone()).collect())
    }

    /// Waits until each node shows exactly the entries of the oracle.
    fn check(&self) -> Result<()> {
        for (number, node) in &self.nodes {
            retry(|| {
                let shown = node.entries()?;
                for key in shown.keys().chain(self.oracle.keys()) {
                    let found = shown.get(key);
                    let right = self.oracle.get(key);
                    ensure!(found == right, "{} shows {found:?} for {key}, not {right:?}", name(*number));
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    fn idle(&self) -> Result<[Reading; 2]> {
        let before = self.reading()?;
        sleep(self.options.idle);
        // The count of the bytes takes processor time too, so it comes afterwards.
        let after = Reading::new(self.begun.elapsed(), 0);
        Ok([before, Reading { sent: self.reading()?.sent, ..after }])
    }

    fn reading(&self) -> Result<Reading> {
        let sent = self.nodes.iter().map(|(_, node)| node.bytes_sent()).sum::<Result<u64>>()?;
        Ok(Reading::new(self.begun.elapsed(), sent))
    }

    fn seed(&self) -> &R {
        &self.nodes[0].1
    }
}

impl Fleet<'_, Ours> {
    /// Lets the nodes write in turn. A late write does not delay the next ones.
    fn flood(&mut self) -> Result<()> {
        let begun = Instant::now();
        for write in 0..self.options.busy_writes {
            let (number, node) = &self.nodes[write % self.nodes.len()];
            let key = key(*number, write / self.nodes.len() % SERVICES);
            let value = value(write + 1);
            let due = Duration::from_secs_f64(write as f64 / self.options.busy_rate as f64);
            sleep(due.saturating_sub(begun.elapsed()));
            node.set(&key, &value)?;
            self.oracle.insert(key, value);
        }
        Ok(())
    }

    /// Returns the duplicates and the ended links of all nodes.
    fn faults(&self) -> Result<[f64; 2]> {
        let mut sums = [0.0; 2];
        for (_, node) in &self.nodes {
            let status = node.status()?;
            sums[0] += status.engine.counters.duplicates as f64;
            sums[1] += status.connections.made as f64 - status.links.len() as f64;
        }
        Ok(sums)
    }
}

fn keys(node: usize) -> Vec<String> {
    (0..SERVICES).map(|service| key(node, service)).collect()
}

/// Repeats a check until it passes. Returns its last error after [`PATIENCE`].
fn retry(check: impl Fn() -> Result<()>) -> Result<()> {
    let begun = Instant::now();
    loop {
        match check() {
            Err(_) if begun.elapsed() < PATIENCE => sleep(Duration::from_millis(10)),
            result => return result,
        }
    }
}
