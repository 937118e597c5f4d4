//! One random history: three to eight members in a full mesh, and two client replicas. All of them write.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::link::Link;
use super::model::Model;
use super::node::{Limits, Message, Node, Start};

const TICK: Duration = Duration::from_millis(10);
/// The time of the writes and the faults. The nodes link before it.
const BUSY: Range<Duration> = Duration::from_secs(1)..Duration::from_secs(6);
const LONGEST_FAULT: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(60);
/// The first bytes of a frame *after*: the version of the protocol and the kind.
const AFTER: [u8; 2] = [1, 35];

/// The hard cases that the histories have reached.
#[derive(Debug, Default)]
pub(super) struct Reached {
    histories: usize,
    checked_states: usize,
    /// The frames that have overtaken updates, by the versions of the sender and the receiver.
    overtaking_frames: BTreeMap<(usize, usize), usize>,
}

impl Reached {
    /// Asserts that each version has sent overtaking frames to each version. Without them, the links alone keep the order.
    pub(super) fn assert_overtaking(&self, versions: usize) {
        println!("{self:?}");
        // The replay of a few seeds can lack a pair.
        if self.histories >= 10 {
            assert_eq!(self.overtaking_frames.len(), versions * versions, "{self:?}");
        }
    }
}

/// Plays the history of a seed. Each of the versions runs on at least one member.
pub(super) fn play(seed: u64, versions: &[Start], reached: &mut Reached) -> Result<(), String> {
    reached.histories += 1;
    let mut history = History::new(seed, versions, reached);
    while history.now < BUSY.end + LONGEST_FAULT || !history.is_converged() && history.now < TIMEOUT {
        history.advance()?;
    }
    history.check_final()
}

struct Process {
    engine: Box<dyn Node>,
    version: usize,
    /// The fingerprint of the last checked state.
    fingerprint: u128,
    frozen_until: Option<Duration>,
}

struct History<'a> {
    /// The members, then a client that moves between members, then a client with links to two members.
    nodes: Vec<Process>,
    members: usize,
    links: Vec<Link>,
    last_connection: u64,
    frame_budget: usize,
    model: Model,
    now: Duration,
    rng: ChaCha12Rng,
    reached: &'a mut Reached,
}

impl<'a> History<'a> {
    fn new(seed: u64, versions: &[Start], reached: &'a mut Reached) -> Self {
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        // From six members on, a mesh uses confirmations in place of direct acknowledgements.
        let members = pick(&mut rng, &[3, 3, 4, 4, 5, 6, 7, 8]);
        let limits = Limits {
            log_bytes: pick(&mut rng, &[2 << 10, 12 << 10, 1 << 20, 1 << 20]),
            held_bytes: pick(&mut rng, &[400, 1 << 20]),
            walk_entries: pick(&mut rng, &[4, 256]),
        };
        let mut nodes = Vec::new();
        for node in 0..members + 2 {
            let version = if node < versions.len() { node } else { rng.random_range(0..versions.len()) };
            let name = (node < members).then(|| name_of(node));
            let engine = versions[version](name.as_deref(), limits, rng.random());
            nodes.push(Process { fingerprint: engine.fingerprint(), engine, version, frozen_until: None });
        }

        let mesh = (0..members).flat_map(|b| (0..b).map(move |a| [a, b]));
        let clients = [[2, members], [0, members + 1], [1, members + 1]];
        let mut links = Vec::new();
        for ends in mesh.chain(clients) {
            links.push(Link::new(ends, Duration::from_millis(pick(&mut rng, &[10, 20, 150]))));
        }
        Self {
            nodes,
            members,
            links,
            last_connection: 0,
            frame_budget: pick(&mut rng, &[100, 16 << 10]),
            model: Model::default(),
            now: Duration::ZERO,
            rng,
            reached,
        }
    }

    fn advance(&mut self) -> Result<(), String> {
        self.now += TICK;
        if BUSY.contains(&self.now) {
            self.act()?;
        }
        for node in 0..self.nodes.len() {
            self.tick(node)?;
        }
        for link in 0..self.links.len() {
            if self.now == BUSY.end + LONGEST_FAULT {
                self.links[link].time_per_byte = Duration::ZERO;
            }
            self.reconnect(link);
            self.transmit(link, 0)?;
            self.transmit(link, 1)?;
        }
        Ok(())
    }

    fn act(&mut self) -> Result<(), String> {
        let node = self.rng.random_range(0..self.nodes.len());
        let link = self.rng.random_range(0..self.links.len());
        let end = self.now + self.rng.random_range(TICK..LONGEST_FAULT);
        match self.rng.random_range(0..400) {
            0..90 => self.write(node),
            90..95 => self.break_link(link, end)?,
            95..103 => self.links[link].stalled_until = end,
            103..105 => self.links[link].time_per_byte = Duration::from_millis(1),
            105..107 if node < self.members => {
                self.nodes[node].engine.freeze(self.now);
                self.nodes[node].frozen_until = Some(end);
            }
            _ => {}
        }
        self.check(node)
    }

    fn write(&mut self, node: usize) {
        let process = &mut self.nodes[node];
        if process.frozen_until.is_some() {
            return;
        }
        if let Some(write) = self.model.next_write(&process.engine.view(), self.rng.random_bool(0.7)) {
            process.engine.write(write, self.now);
        }
    }

    fn break_link(&mut self, link: usize, end: Duration) -> Result<(), String> {
        let Some(connection) = self.links[link].break_until(end) else { return Ok(()) };
        for node in self.links[link].ends {
            self.nodes[node].engine.disconnect(connection, self.now);
            self.check(node)?;
        }
        // The first client moves, and so brings writes whose dependencies its next member can lack.
        if self.links[link].ends[1] == self.members {
            self.links[link].ends[0] = self.rng.random_range(0..self.members);
        }
        Ok(())
    }

    fn reconnect(&mut self, link: usize) {
        let link = &mut self.links[link];
        if link.connection.is_some() || self.now < link.down_until {
            return;
        }
        self.last_connection += 1;
        link.connection = Some(self.last_connection);
        let [a, b] = link.ends;
        for (node, peer) in [(a, b), (b, a)] {
            let is_client = peer >= self.members;
            self.nodes[node].engine.connect(self.last_connection, &name_of(peer), is_client, self.now);
        }
    }

    fn tick(&mut self, node: usize) -> Result<(), String> {
        let process = &mut self.nodes[node];
        if process.frozen_until.is_some_and(|end| end <= self.now) {
            if !process.engine.thaw(self.now) {
                process.frozen_until = None;
            }
            self.check(node)?;
        }
        self.nodes[node].engine.tick(self.now).map_err(|reason| self.failure(node, &reason))?;
        self.check(node)
    }

    /// Sends and delivers the messages of one end of a link.
    fn transmit(&mut self, link: usize, side: usize) -> Result<(), String> {
        let Some(connection) = self.links[link].connection else { return Ok(()) };
        let sender = self.links[link].ends[side];
        let receiver = self.links[link].ends[1 - side];
        while self.links[link].has_capacity(side)
            && let Some(message) = self.nodes[sender].engine.send(connection, self.frame_budget, self.now)
        {
            self.links[link].push(side, message, self.now);
        }
        while let Some(message) = self.links[link].pop(side, self.now) {
            if matches!(&message, Message::Frame(bytes) if bytes.starts_with(&AFTER)) {
                let versions = (self.nodes[sender].version, self.nodes[receiver].version);
                *self.reached.overtaking_frames.entry(versions).or_default() += 1;
            }
            let received = self.nodes[receiver].engine.receive(connection, &message, self.now);
            received.map_err(|reason| self.failure(receiver, &reason))?;
            self.check(receiver)?;
        }
        Ok(())
    }

    /// Checks a node if its fingerprint has changed, because a bug can change a document without an event.
    fn check(&mut self, node: usize) -> Result<(), String> {
        let process = &mut self.nodes[node];
        let fingerprint = process.engine.fingerprint();
        if fingerprint == process.fingerprint {
            return Ok(());
        }
        process.fingerprint = fingerprint;
        self.reached.checked_states += 1;
        self.model.check(&process.engine.view()).map_err(|reason| self.failure(node, &reason))
    }

    fn is_converged(&self) -> bool {
        self.nodes.iter().all(|process| process.fingerprint == self.nodes[0].fingerprint)
    }

    fn check_final(&self) -> Result<(), String> {
        let first = self.nodes[0].engine.view();
        self.model.check_final(&first).map_err(|reason| self.failure(0, &reason))?;
        for (node, process) in self.nodes.iter().enumerate() {
            if process.engine.view() != first || process.fingerprint != self.nodes[0].fingerprint {
                return Err(self.failure(node, "the state differs from that of member 0"));
            }
        }
        Ok(())
    }

    fn failure(&self, node: usize, reason: &str) -> String {
        let role = if node < self.members { "member" } else { "guest" };
        let version = self.nodes[node].version;
        format!("{reason}, on {role} {node} (version {version}, {} members) at {:?}", self.members, self.now)
    }
}

fn name_of(node: usize) -> String {
    format!("node-{node}")
}

fn pick<T: Copy>(rng: &mut ChaCha12Rng, values: &[T]) -> T {
    values[rng.random_range(0..values.len())]
}
