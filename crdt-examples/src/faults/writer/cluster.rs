//! Several nodes, and a record of their messages.

use std::thread::sleep;
use std::time::{Duration, Instant};

use crdt_core::clock::CausalContext;
use crdt_sync::certs::Ca;
use crdt_sync::{Identity, Token};

use super::messages::{Order, Place, Said, Start, View};
use super::oracle::Record;
use super::process::Process;

/// The number of elements that one incarnation of a node can write. Incarnation `n` writes elements from `n * RANGE`.
pub const RANGE: u64 = 1 << 32;
/// The timeout for the final convergence.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The nodes by number, and a record of their messages.
pub struct Cluster {
    ca: Ca,
    members: Vec<Member>,
    record: Record,
}

struct Member {
    identity: Identity,
    process: Option<Process>,
    /// The index of the node's latest incarnation in the record.
    incarnation: usize,
}

impl Cluster {
    /// Creates nodes with these names. None of them runs yet.
    ///
    /// # Errors
    /// If the certificates cannot be made.
    pub fn new(names: &[&str]) -> Result<Self, String> {
        let ca = Ca::generate("writers").map_err(error_text)?;
        let mut members = Vec::new();
        for name in names {
            let identity = ca.issue(name).map_err(error_text)?;
            members.push(Member { identity, process: None, incarnation: 0 });
        }
        Ok(Self { ca, members, record: Record::default() })
    }

    /// Starts a node. If `through` is not empty, this command runs the node. The first message of the node is
    /// its address.
    ///
    /// # Errors
    /// If the process does not start.
    pub fn start(&mut self, node: usize, place: Place, through: &[String]) -> Result<(), String> {
        let start = self.record.start(node);
        let member = &mut self.members[node];
        let cert = member.identity.cert_pem().to_owned();
        let key = member.identity.key_pem().to_owned();
        let ca = self.ca.cert_pem().to_owned();
        let first = start as u64 * RANGE;
        let mut process = Process::spawn(through)?;
        process.order(&Order::Start(Start { ca, cert, key, place, first }))?;
        member.incarnation = start;
        member.process = Some(process);
        Ok(())
    }

    /// Kills a node, as a power failure does. Does nothing if the node is down.
    ///
    /// # Errors
    /// If the node had ended by itself, or sent an impossible message.
    pub fn kill(&mut self, node: usize) -> Result<(), String> {
        let Some(process) = self.members[node].process.take() else { return Ok(()) };
        let start = self.members[node].incarnation;
        self.record.end(start);
        for message in process.kill()? {
            self.record.hear(start, message)?;
        }
        Ok(())
    }

    /// Records the new messages of all nodes.
    ///
    /// # Errors
    /// If a message is impossible.
    pub fn listen(&mut self) -> Result<(), String> {
        for member in &self.members {
            for message in member.process.iter().flat_map(Process::heard) {
                self.record.hear(member.incarnation, message)?;
            }
        }
        Ok(())
    }

    /// Returns the next message of a node.
    ///
    /// # Errors
    /// If the node has ended, sends nothing for a minute, or sends an impossible message.
    pub fn next(&mut self, node: usize) -> Result<Said, String> {
        let name = self.name(node).to_owned();
        let message = self.process(node)?.next().map_err(|error| format!("{name}: {error}"))?;
        self.record.hear(self.members[node].incarnation, message.clone())?;
        Ok(message)
    }

    /// Waits until these nodes have stored all of these updates. Returns the time that it took.
    ///
    /// # Errors
    /// If it takes longer than the limit.
    pub fn hold(
        &mut self,
        nodes: &[usize],
        updates: &CausalContext,
        limit: Duration,
    ) -> Result<Duration, String> {
        let started_at = Instant::now();
        for node in nodes {
            self.process(*node)?.order(&Order::Await(Token::new(updates.clone())))?;
        }
        for node in nodes {
            while self.next(*node)? != Said::Reached {
                if started_at.elapsed() > limit {
                    return Err(format!("{} lacks updates after {limit:?}", self.name(*node)));
                }
            }
        }
        Ok(started_at.elapsed())
    }

    /// Returns the state that a node shows.
    ///
    /// # Errors
    /// If the node does not answer.
    pub fn view(&mut self, node: usize) -> Result<View, String> {
        self.process(node)?.order(&Order::Show)?;
        loop {
            if let Said::View(view) = self.next(node)? {
                return Ok(view);
            }
        }
    }

    /// Ends all writes, waits until the nodes are equal, and checks their elements. Returns the number of
    /// elements.
    ///
    /// # Errors
    /// Names an element that is lost or came back, or reports that the nodes stay different.
    pub fn settle(&mut self) -> Result<usize, String> {
        for node in 0..self.members.len() {
            self.process(node)?.order(&Order::Stop)?;
        }
        for node in 0..self.members.len() {
            while self.next(node)? != Said::Stopped {}
        }
        let started_at = Instant::now();
        loop {
            let mut views = Vec::new();
            for node in 0..self.members.len() {
                views.push(self.view(node)?);
            }
            if views.iter().all(|view| view.fingerprint == views[0].fingerprint) {
                for view in &views {
                    self.record.check(&view.elements)?;
                }
                let equal = views.iter().all(|view| view.elements == views[0].elements);
                return if equal {
                    Ok(views[0].elements.len())
                } else {
                    Err("equal fingerprints hide a difference".into())
                };
            }
            if started_at.elapsed() > TIMEOUT {
                return Err(format!("the nodes are not equal after {TIMEOUT:?}"));
            }
            sleep(Duration::from_millis(20));
        }
    }

    /// Returns the process of a node.
    ///
    /// # Errors
    /// If the node is down.
    pub fn process(&mut self, node: usize) -> Result<&mut Process, String> {
        let Member { identity, process, .. } = &mut self.members[node];
        process.as_mut().ok_or_else(|| format!("{} is down", identity.name()))
    }

    /// Returns the name of a node.
    #[must_use]
    pub fn name(&self, node: usize) -> &str {
        self.members[node].identity.name()
    }

    /// Returns the record of all messages.
    #[must_use]
    pub fn record(&self) -> &Record {
        &self.record
    }

    /// Marks the node's store as replaced. Updates that only this node had acknowledged can be lost.
    pub fn forget_own(&mut self, node: usize) {
        self.record.forget_own(node);
    }
}

fn error_text(error: impl ToString) -> String {
    error.to_string()
}
