//! An `automerge` document with its sync protocol, over TCP.
//!
//! The crate has no transport. Here each end of a link has one thread that sends and one that receives.
//!
//! - Each message follows its length.
//! - `writes` and `transactions` also run with one exchange after the last write. The table has the figures of the
//!   faster way.
//! - A new link starts from the stored sync state of the previous link.
//! - The initial keys of `difference` are single writes too. With a history of few changes, the crate would send the
//!   whole document.

use std::io::{BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};

use anyhow::{Context, Result};
use automerge::sync::{Message, State, SyncDoc};
use automerge::transaction::Transactable;
use automerge::{Automerge, ChangeHash, ROOT, ReadDoc};
use crdt_engines_scenes::engine::Engine;
use crdt_engines_scenes::workload::{Content, Pair};
use tokio::sync::watch;

#[derive(Clone)]
pub(crate) struct AutomergeNode(Arc<Shared>);

struct Shared {
    name: String,
    replica: Mutex<Replica>,
    /// Wakes the sending threads.
    news: Condvar,
    /// Wakes the callers of `reach`.
    merged: watch::Sender<()>,
}

#[derive(Default)]
struct Replica {
    doc: Automerge,
    /// All links since the start, with the closed ones.
    links: Vec<Link>,
    is_held: bool,
    bytes_sent: u64,
}

struct Link {
    peer: String,
    stream: TcpStream,
    state: State,
    is_open: bool,
    /// Whether the peer has not answered the last changes. Later changes then collect for one message.
    is_waiting: bool,
}

impl Engine for AutomergeNode {
    type Cluster = ();
    type Mark = Vec<ChangeHash>;

    fn cluster(_short_log: bool) -> Result<()> {
        Ok(())
    }

    async fn start((): &(), name: &str) -> Result<Self> {
        let name = name.to_owned();
        let merged = watch::Sender::new(());
        Ok(Self(Arc::new(Shared { name, replica: Mutex::default(), news: Condvar::new(), merged })))
    }

    async fn link(&self, other: &Self) -> Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        self.attach(TcpStream::connect(listener.local_addr()?)?, other)?;
        other.attach(listener.accept()?.0, self)
    }

    async fn unlink(&self, other: &Self) -> Result<()> {
        for link in self.lock().links.iter_mut().chain(&mut other.lock().links) {
            link.is_open = false;
            // The other end can have closed the connection already.
            link.stream.shutdown(Shutdown::Both).ok();
        }
        self.0.news.notify_all();
        other.0.news.notify_all();
        Ok(())
    }

    async fn write(&self, pairs: &[Pair]) -> Result<()> {
        let mut replica = self.lock();
        let mut transaction = replica.doc.transaction();
        for (key, value) in pairs {
            transaction.put(ROOT, key.as_str(), value.as_str())?;
        }
        transaction.commit();
        if !replica.is_held && replica.links.iter().any(|link| link.is_open && !link.is_waiting) {
            self.0.news.notify_all();
        }
        Ok(())
    }

    fn hold(&self, is_held: bool) {
        self.lock().is_held = is_held;
        self.0.news.notify_all();
    }

    fn mark(&self) -> Result<Self::Mark> {
        Ok(self.lock().doc.get_heads())
    }

    async fn reach(&self, heads: &Self::Mark) -> Result<()> {
        let mut merged = self.0.merged.subscribe();
        while !self.has(heads) {
            merged.changed().await?;
        }
        Ok(())
    }

    fn bytes_sent(&self) -> Result<u64> {
        Ok(self.lock().bytes_sent)
    }

    async fn content(&self) -> Result<Content> {
        let replica = self.lock();
        let mut content = Content::new();
        for item in replica.doc.map_range(ROOT, ..) {
            let value = item.value.into_value();
            content.insert(item.key.into_owned(), value.as_str().context("a value is no string")?.to_owned());
        }
        Ok(content)
    }
}

impl AutomergeNode {
    /// Starts one end of a link. It keeps the part of an earlier sync state that the crate lets a program store.
    fn attach(&self, stream: TcpStream, peer: &Self) -> Result<()> {
        stream.set_nodelay(true)?;
        let input = stream.try_clone()?;
        let output = stream.try_clone()?;
        let peer = peer.0.name.clone();
        let mut replica = self.lock();
        let state = match replica.links.iter().rfind(|link| link.peer == peer) {
            Some(earlier) => State::decode(&earlier.state.encode())?,
            None => State::new(),
        };
        let index = replica.links.len();
        replica.links.push(Link { peer, stream, state, is_open: true, is_waiting: false });
        self.spawn(index, move |node| node.receive(index, input));
        self.spawn(index, move |node| node.send(index, output));
        Ok(())
    }

    fn spawn(&self, index: usize, work: impl FnOnce(&Self) -> Result<()> + Send + 'static) {
        let node = self.clone();
        std::thread::spawn(move || {
            if let Err(error) = work(&node)
                && node.lock().links[index].is_open
            {
                eprintln!("a link of automerge failed: {error:#}");
                std::process::exit(1);
            }
        });
    }

    fn receive(&self, index: usize, stream: TcpStream) -> Result<()> {
        let mut stream = BufReader::new(stream);
        loop {
            let mut length = [0; 4];
            stream.read_exact(&mut length)?;
            let mut bytes = vec![0; u32::from_le_bytes(length) as usize];
            stream.read_exact(&mut bytes)?;
            let message = Message::decode(&bytes)?;
            {
                let Replica { doc, links, .. } = &mut *self.lock();
                doc.receive_sync_message(&mut links[index].state, message)?;
                links[index].is_waiting = false;
            }
            self.0.merged.send_replace(());
            self.0.news.notify_all();
        }
    }

    fn send(&self, index: usize, mut stream: TcpStream) -> Result<()> {
        while let Some(message) = self.next_message(index) {
            let bytes = message.encode();
            let frame = [&u32::try_from(bytes.len())?.to_le_bytes()[..], &bytes].concat();
            stream.write_all(&frame)?;
            self.lock().bytes_sent += frame.len() as u64;
        }
        Ok(())
    }

    /// Waits for the next message of a link. Returns `None` when the link is closed.
    fn next_message(&self, index: usize) -> Option<Message> {
        let mut replica = self.lock();
        while replica.links[index].is_open {
            let Replica { doc, links, is_held, .. } = &mut *replica;
            let link = &mut links[index];
            if !*is_held
                && !link.is_waiting
                && let Some(message) = doc.generate_sync_message(&mut link.state)
            {
                link.is_waiting = !message.changes.is_empty();
                return Some(message);
            }
            replica = self.0.news.wait(replica).expect("no thread panics");
        }
        None
    }

    fn has(&self, heads: &[ChangeHash]) -> bool {
        self.lock().doc.get_missing_deps(heads).is_empty()
    }

    fn lock(&self) -> MutexGuard<'_, Replica> {
        self.0.replica.lock().expect("no thread panics")
    }
}
