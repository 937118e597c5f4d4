//! A running node with its input and output.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, BufRead, Read, Write, stdin, stdout};
use std::net::SocketAddr;
use std::thread;

use crdt_examples::cli::one_line;
use crdt_examples::shop::{Shop, View};
use crdt_host::figures::Figures;
use crdt_host::signals::{self, Signal, Signals};
use crdt_sync::store::RedbStore;
use crdt_sync::{Event, GoneForGood, LinkState, Node, Notice, PeerState};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::args::Settings;
use super::certificates;
use super::command::{self, Command};
use super::http;

/// The length limit for an input line.
const MAX_LINE: u64 = 64 << 10;

/// Runs a node until a command or a signal stops it.
pub(crate) fn run(settings: &Settings) -> Result<(), String> {
    let identity = certificates::load(settings)?;
    let runtime = tokio::runtime::Runtime::new().map_err(error_text)?;
    let ended = runtime.block_on(async {
        // From here on, a signal causes a graceful shutdown.
        let signals = Signals::new().map_err(error_text)?;
        let http_server = match settings.http {
            Some(address) => Some(HttpServer::prepare(address).await?),
            None => None,
        };
        let mut node = Node::<Shop>::builder()
            .listen(settings.listen)
            .identity(identity)
            .peers(&settings.peers)
            .allow_from(&settings.allow);
        let is_service = settings.service || signals::has_no_input();
        // The replica id handoff can delay startup by two seconds, which pays off only for a long-running service.
        if is_service {
            node = node.reuse_replica_ids();
        }
        if let Some(dir) = &settings.data {
            fs::create_dir_all(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
            let file = dir.join(format!("{}.redb", settings.name));
            node = node.store(RedbStore::open(file).map_err(error_text)?);
        }
        let node = node.start().await.map_err(error_text)?;
        let session = Session { node: &node, settings, is_service };
        let ended = session.run(http_server, signals).await;
        if !node.shutdown().await {
            let _ = session.print("* stopped; no running node has confirmed the last writes\n");
        }
        ended
    });
    // If a disk hangs, its thread never ends. The program ends without it.
    runtime.shutdown_background();
    ended
}

/// The listener and the metrics, created before the node.
struct HttpServer {
    listener: TcpListener,
    metrics: Figures,
}

impl HttpServer {
    async fn prepare(address: SocketAddr) -> Result<Self, String> {
        let listener = TcpListener::bind(address)
            .await
            .map_err(|error| format!("cannot serve HTTP on {address}: {error}"))?;
        let metrics = Figures::default();
        metrics::set_global_recorder(metrics.clone()).map_err(error_text)?;
        Ok(Self { listener, metrics })
    }

    /// Starts to serve the endpoints. Returns their address.
    fn serve(self, node: Node<Shop>) -> Result<SocketAddr, String> {
        let address = self.listener.local_addr().map_err(error_text)?;
        tokio::spawn(http::serve(self.listener, node, self.metrics));
        Ok(address)
    }
}

/// A node with the settings of this run.
struct Session<'a> {
    node: &'a Node<Shop>,
    settings: &'a Settings,
    /// Whether the node runs as a service. It then ignores errors of its output, and continues after the end
    /// of its input.
    is_service: bool,
}

impl Session<'_> {
    async fn run(&self, http_server: Option<HttpServer>, mut signals: Signals) -> Result<(), String> {
        let node = self.node;
        let mut events = node.subscribe();
        let (sender, mut lines) = mpsc::channel(1);
        // Reading blocks, and cannot be cancelled. The thread ends with the process.
        thread::spawn(move || read_lines(&sender));
        let mut shown = facts(node)?;
        let hint = if self.is_service { "" } else { "; type help" };
        self.print(&format!("{} listens on {}{hint}\n", node.name(), node.local_addr()))?;
        if let Some(pages) = http_server {
            self.print(&format!("{} answers on http://{}\n", node.name(), pages.serve(node.clone())?))?;
        }
        // Links that were made before the subscription have no event.
        let mut linked = BTreeSet::new();
        for peer in node.status().map_err(error_text)?.engine.peers {
            if peer.state != PeerState::Greeting && linked.insert(peer.name.clone()) {
                self.print(&format!("* {} is here\n", peer.name))?;
            }
        }
        let mut has_input = true;
        loop {
            tokio::select! {
                line = lines.recv(), if has_input => match line {
                    Some(Ok(line)) => match command::parse(&line) {
                        Ok(Some(Command::Quit)) => return Ok(()),
                        Ok(Some(command)) => self.execute(command)?,
                        Ok(None) => {}
                        Err(error) => self.print(&format!("{}\n", one_line(&error)))?,
                    },
                    _ if self.is_service => has_input = false,
                    Some(Err(error)) => return Err(error_text(error)),
                    None => return Ok(()),
                },
                notice = events.next() => {
                    let Some(notice) = notice else { return Ok(()) };
                    if let Some(change) = describe_notice(&notice, &mut linked) {
                        self.print(&change)?;
                    }
                }
                signal = signals.next() => match signal {
                    Signal::HangUp if self.is_service => self.reload()?,
                    Signal::HangUp | Signal::Stop => return Ok(()),
                },
            }
            let now = facts(node)?;
            self.print(&difference(&shown, &now))?;
            shown = now;
        }
    }

    fn execute(&self, command: Command) -> Result<(), String> {
        let node = self.node;
        match command {
            Command::Change(change) => {
                if let Err(error) = node.update(|shop| change.apply(&shop)) {
                    self.print(&format!("not written: {error}\n"))?;
                }
            }
            Command::Show => {
                let facts = facts(node)?;
                let lines: String = facts.iter().map(|fact| format!("  {}\n", one_line(fact))).collect();
                self.print(if lines.is_empty() { "  nothing yet\n" } else { &lines })?;
            }
            Command::Status => self.print(&status(node)?)?,
            Command::Cut(peer) => node.cut(peer.as_deref()),
            Command::Heal => node.heal(),
            Command::Reload => self.reload()?,
            Command::Retire(member) => {
                let retired = node.retire(&member, GoneForGood);
                self.print(&retired.map_or_else(
                    |error| format!("* {member} stays: {error}\n"),
                    |()| format!("* all nodes refuse {member} from now on\n"),
                ))?;
            }
            Command::Help => self.print(command::HELP)?,
            Command::Quit => {}
        }
        Ok(())
    }

    /// Loads the certificate from the files again.
    fn reload(&self) -> Result<(), String> {
        let message = certificates::load(self.settings)
            .and_then(|identity| self.node.reload(identity).map_err(error_text))
            .map_or_else(
                |error| format!("* the certificate stays: {}\n", one_line(&error)),
                |()| "* new certificate\n".to_owned(),
            );
        self.print(&message)
    }

    fn print(&self, message: &str) -> Result<(), String> {
        let mut out = stdout().lock();
        match out.write_all(message.as_bytes()).and_then(|()| out.flush()) {
            Err(error) if !self.is_service => Err(error_text(error)),
            _ => Ok(()),
        }
    }
}

/// Forwards input lines until the input ends.
fn read_lines(lines: &mpsc::Sender<io::Result<String>>) {
    let mut stdin = stdin().lock();
    loop {
        let mut line = Vec::new();
        let read = stdin.by_ref().take(MAX_LINE).read_until(b'\n', &mut line);
        if matches!(read, Ok(0)) {
            return;
        }
        let line = read.map(|_| String::from_utf8_lossy(&line).into_owned());
        let failed = line.is_err();
        let is_closed = lines.blocking_send(line).is_err();
        if is_closed || failed {
            return;
        }
    }
}

fn status(node: &Node<Shop>) -> Result<String, String> {
    let status = node.status().map_err(error_text)?;
    let mut lines = vec![
        node.readiness().to_string(),
        format!("fingerprint {:032x}", node.fingerprint().map_err(error_text)?),
        format!("{} updates, {} bytes of them in the log", status.engine.updates, status.engine.log_bytes),
        format!("sent {} bytes in {} frames", status.traffic.bytes_sent, status.traffic.frames_sent),
    ];
    for peer in status.engine.peers {
        let lag =
            peer.lag_updates.map_or_else(|| "reconciling".to_owned(), |lag| format!("{lag} updates behind"));
        lines.push(format!("{}: {:?}, {lag}", peer.name, peer.state));
    }
    for peer in status.peers.into_iter().filter(|peer| peer.state != LinkState::Up) {
        let name = peer.name.or(peer.configured).unwrap_or_default();
        let reason = peer.last_error.map_or_else(String::new, |error| format!(", {error}"));
        lines.push(format!("{name}: {:?}{reason}", peer.state));
    }
    Ok(lines.iter().map(|line| format!("  {line}\n")).collect())
}

/// Returns the text for an event. Changes of the document are found by a comparison instead.
fn describe_notice(notice: &Notice, linked: &mut BTreeSet<String>) -> Option<String> {
    match notice {
        Notice::Event(Event::PeerUp { name, .. }) => {
            let is_new = linked.insert(name.to_string());
            if is_new { Some(format!("* {name} is here\n")) } else { None }
        }
        Notice::Event(Event::PeerDown { name, .. }) => {
            linked.remove(&name.to_string());
            Some(format!("* {name} is gone\n"))
        }
        Notice::Refused { name, error, .. } => Some(format!("* no link to {name}: {error}\n")),
        Notice::Health(health) => Some(format!("* {health}\n")),
        _ => None,
    }
}

/// Returns one line for each fact that was added or removed.
fn difference(before: &BTreeSet<String>, now: &BTreeSet<String>) -> String {
    let gone = before.difference(now).map(|fact| format!("- {}\n", one_line(fact)));
    gone.chain(now.difference(before).map(|fact| format!("+ {}\n", one_line(fact)))).collect()
}

fn facts(node: &Node<Shop>) -> Result<BTreeSet<String>, String> {
    node.read(|shop| View::from(&**shop).facts()).map_err(error_text)
}

fn error_text(error: impl ToString) -> String {
    error.to_string()
}
