//! A workload through a node with a file, a join, a restart and a link.

use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use crdt_core::editor::JsonEditor;
use crdt_core::{Json, json};
use crdt_sync::Node;
use crdt_sync::certs::Ca;
use crdt_sync::proto::{Config, Engine, Now, PeerId};
use crdt_sync::store::{RedbStore, Store};
use serde::Deserialize;
use serde_json::{Value, to_value};
use tokio::runtime::{Builder, Runtime};

use super::workload::{PATH, Step, Workload};
use super::{Figures, Outcome, check};
use crate::measure::{heap, nanos, process_nanos};

const PATIENCE: Duration = Duration::from_secs(600);
/// The writer waits for its file after this many edits.
const EDITS_PER_COMMIT: usize = 1_000;
/// The virtual time between two edits on a link.
const PAUSE: Duration = Duration::from_millis(200);
const LINK: PeerId = PeerId(0);

/// Measures the workload, and checks the value of each replica.
pub fn run(workload: &Workload) -> Outcome<Figures> {
    let ca = Ca::generate("peers")?;
    let directory = tempfile::tempdir()?;
    let [file, new_file] = ["writer", "new"].map(|name| directory.path().join(name));

    let (held, written) = heap(|| -> Outcome<_> {
        let writer = Running::start(&ca, "writer", &file, None)?;
        let edit = writer.edit(&workload.steps)?;
        Ok((writer, edit))
    });
    let (writer, edit) = written?;
    check("the writer", &writer.value()?, workload)?;
    let state = writer.node.read(|doc| doc.encode())??.len() as f64;
    let open_file = size(&file)?;

    let new = Running::start(&ca, "new", &new_file, Some(&writer))?;
    writer.runtime.block_on(new.node.wait_for(&writer.node.token()?, PATIENCE))?;
    let join = new.node.status()?.traffic.bytes_received as f64;
    check("the new node", &new.value()?, workload)?;
    new.stop()?;
    writer.stop()?;
    let files = [open_file, size(&file)?, size(&new_file)?];
    let stored = stored(&file)?;

    let (loaded_heap, loaded) = heap(|| -> Outcome<_> {
        let (load, loaded) = process_nanos(|| -> Outcome<_> {
            let restarted = Running::start(&ca, "writer", &file, None)?;
            Ok((restarted.value()?, restarted))
        });
        let (value, restarted) = loaded?;
        check("the restarted node", &value, workload)?;
        Ok((restarted, load))
    });
    let (restarted, load) = loaded?;
    restarted.stop()?;

    let update = update_on_link(workload)?;
    Ok(Figures { edit, update, state, join, stored, files, heap: held, load, loaded_heap })
}

fn apply(doc: JsonEditor<'_>, step: &Step) -> Result<(), json::Error> {
    let place = PATH.into_iter().try_fold(doc, |place, key| place.entry(key))?;
    match step {
        Step::Splice(edit) => {
            place.text().map(|text| text.replace(edit.at..edit.at + edit.removed, &edit.text))
        }
        Step::Insert { at, task } => place.insert(*at)?.set(*task),
        Step::Move { from, to } => place.move_item(*from, *to),
        Step::Records(records) => place.set(json::Value::deserialize(records).expect("both types hold JSON")),
    }
}

/// A node on loopback. Its tasks run on this thread, while the caller waits.
struct Running {
    node: Node<Json>,
    /// Nodes with a link share it. Its end frees the memory of their tasks, before the next measurement.
    runtime: Rc<Runtime>,
}

impl Running {
    fn start(ca: &Ca, name: &str, file: &Path, peer: Option<&Self>) -> Outcome<Self> {
        let runtime = match peer {
            Some(peer) => peer.runtime.clone(),
            None => Builder::new_current_thread().enable_all().build()?.into(),
        };
        let node = Node::builder().listen(SocketAddr::from(([127, 0, 0, 1], 0))).identity(ca.issue(name)?);
        let node = node.peers(peer.map(|peer| peer.node.local_addr())).store(RedbStore::open(file)?);
        Ok(Self { node: runtime.block_on(node.on_current_runtime().start())?, runtime })
    }

    /// Makes an update of each step. Returns the time of these calls, which encode the updates too.
    fn edit(&self, steps: &[Step]) -> Outcome<f64> {
        let mut time = 0.0;
        for steps in steps.chunks(EDITS_PER_COMMIT) {
            let update = |step| self.node.try_update(|doc| apply(doc, step)).map(drop);
            let (spent, written) = nanos(|| steps.iter().try_for_each(update));
            written?;
            time += spent;
            self.runtime.block_on(self.node.durable(&self.node.token()?, PATIENCE))?;
        }
        Ok(time)
    }

    fn value(&self) -> Outcome<Value> {
        Ok(self.node.read(|doc| to_value::<&Json>(doc))??)
    }

    fn stop(self) -> Outcome<()> {
        self.runtime.block_on(self.node.durable(&self.node.token()?, PATIENCE))?;
        self.runtime.block_on(self.node.shutdown());
        Ok(())
    }
}

fn size(file: &Path) -> Outcome<f64> {
    Ok(file.metadata()?.len() as f64)
}

/// Returns the bytes of the states and records in a file.
fn stored(file: &Path) -> Outcome<f64> {
    let stored = RedbStore::open(file)?.load()?;
    let states = stored.state.iter().chain(&stored.unfinished).map(Vec::len);
    Ok(states.chain(stored.records.iter().map(|record| record.bytes.len())).sum::<usize>() as f64)
}

/// Repeats the edits on two linked engines. Returns the bytes that the writer sends for one of the last edits.
fn update_on_link(workload: &Workload) -> Outcome<f64> {
    let mut now = Now { wall_ms: 1_700_000_000_000, ..Now::default() };
    let mut writer = Engine::<Json>::new(Config::new("peers"), [1; 32], now)?;
    let mut reader = Engine::<Json>::new(Config::new("peers"), [2; 32], now)?;
    writer.connected(LINK, "reader", now);
    reader.connected(LINK, "writer", now);
    let mut sizes = Vec::new();
    for step in &workload.steps {
        now = now.after(PAUSE);
        writer.handle_timeout(now);
        reader.handle_timeout(now);
        exchange(&mut writer, &mut reader, now)?;
        writer.try_update(now, |doc| apply(doc, step))?;
        sizes.push(exchange(&mut writer, &mut reader, now)?);
    }
    check("the linked engine", &to_value::<&Json>(reader.doc())?, workload)?;
    Ok(Workload::last_tenth(&sizes))
}

/// Passes frames in both directions until none is left. Returns the bytes of the writer.
fn exchange(writer: &mut Engine<Json>, reader: &mut Engine<Json>, now: Now) -> Outcome<usize> {
    let mut bytes = pass(writer, reader, now)?;
    while pass(reader, writer, now)? > 0 {
        bytes += pass(writer, reader, now)?;
    }
    Ok(bytes)
}

/// Passes all frames and datagrams in one direction. Returns the bytes of the frames, with the length before each.
fn pass(from: &mut Engine<Json>, to: &mut Engine<Json>, now: Now) -> Outcome<usize> {
    let mut bytes = 0;
    while let Some(frame) = from.poll_transmit(LINK, 64 << 10, now) {
        bytes += (frame.len().ilog2() / 7 + 1) as usize + frame.len();
        to.handle_frame(LINK, &frame, now)?;
    }
    while let Some(datagram) = from.poll_datagram(LINK, now) {
        to.handle_datagram(LINK, &datagram, now)?;
    }
    Ok(bytes)
}
