//! The engines of `crdt-sync` with their default settings, in virtual time.

use std::time::Duration;

use crdt_core::codec::Wire;
use crdt_core::{GCounter, GSet, LwwMap};
use crdt_sync::proto::{Config, Engine, Now, PeerId};

use crate::Failure;
use crate::agenda::EventQueue;
use crate::frames::Traffic;
use crate::setup::{LATENCY, NODES, Run, SECOND, UPDATES, Update, Workload};

/// The handshakes end before this time, and the workload begins.
const BEGIN: u64 = SECOND / 10;
/// The count ends a second after the last update, so that it includes the last acknowledgements.
const END: u64 = BEGIN + (UPDATES as u64 + 1) * SECOND;

/// Returns the traffic of the workload. Fails if a node ends with a wrong value.
pub(crate) fn simulate(workload: Workload, run: &Run, seed: u8) -> Result<Traffic, Failure> {
    match workload {
        Workload::Set => drive::<GSet<u16>>(run, seed),
        Workload::Counter => drive::<GCounter>(run, seed),
        Workload::Map(_) => drive::<LwwMap<u16, u8>>(run, seed),
    }
}

trait Subject: Wire {
    fn write(editor: Self::Editor<'_>, update: &Update);

    /// Returns whether the value is the one for these last versions of all keys.
    fn matches_versions(&self, versions: &[u8]) -> bool;
}

impl Subject for GSet<u16> {
    fn write(set: Self::Editor<'_>, update: &Update) {
        set.insert(update.keys[0]);
    }

    fn matches_versions(&self, versions: &[u8]) -> bool {
        self.sorted().into_iter().copied().eq(0..versions.len() as u16)
    }
}

impl Subject for GCounter {
    fn write(counter: Self::Editor<'_>, _: &Update) {
        counter.add(1);
    }

    fn matches_versions(&self, versions: &[u8]) -> bool {
        self.value() == versions.iter().copied().map(u128::from).sum()
    }
}

/// The paper's values are empty. These have the same size in a frame, and show which write has won.
impl Subject for LwwMap<u16, u8> {
    fn write(map: Self::Editor<'_>, update: &Update) {
        for key in &update.keys {
            map.insert(*key, update.version);
        }
    }

    fn matches_versions(&self, versions: &[u8]) -> bool {
        let written = (0..).zip(versions).filter(|(_, version)| **version > 0);
        self.sorted().into_iter().map(|(key, version)| (*key, version)).eq(written)
    }
}

enum Event<'a> {
    Update(&'a Update),
    Timer,
    Frame(PeerId, Vec<u8>),
    Datagram(PeerId, Vec<u8>),
}

fn drive<T: Subject>(run: &Run, seed: u8) -> Result<Traffic, Failure> {
    let mut agenda = EventQueue::new();
    let mut engines = Vec::new();
    for node in 0..NODES {
        let mut engine =
            Engine::<T>::new(Config::new("paper"), [seed * NODES as u8 + node as u8; 32], time(0))?;
        for other in run.topology.neighbours(node) {
            engine.connected(PeerId(other as u64), &format!("node-{other}"), time(0));
        }
        engines.push(engine);
        agenda.add(0, (node, Event::Timer));
    }
    for update in &run.updates {
        agenda.add(BEGIN + update.at, (update.node, Event::Update(update)));
    }
    let mut traffic = Traffic::default();
    let mut timers = [None; NODES];
    while let Some((at, (node, event))) = agenda.next_until(END) {
        let engine = &mut engines[node];
        handle(engine, event, time(at), &mut traffic)?;
        for peer in engine.ready(time(at)) {
            while let Some(event) = poll(engine, PeerId(node as u64), peer, time(at)) {
                if at >= BEGIN
                    && let Event::Frame(_, bytes) | Event::Datagram(_, bytes) = &event
                {
                    traffic.count(bytes)?;
                }
                agenda.add(at + LATENCY, (peer.0 as usize, event));
            }
        }
        let due = engine.poll_timeout().map(|due| (due.as_nanos().div_ceil(1_000) as u64).max(at + 1));
        if let Some(due) = due
            && timers[node].replace(due) != Some(due)
        {
            agenda.add(due, (node, Event::Timer));
        }
    }
    if !engines.iter().all(|engine| engine.doc().matches_versions(&run.result)) {
        return Err("an engine has a wrong value at the end".into());
    }
    if engines.iter().map(|engine| engine.status().counters.sent).sum::<u64>() != traffic.updates {
        return Err("the engines report another number of sent updates than their frames have".into());
    }
    Ok(traffic)
}

fn handle<T: Subject>(
    engine: &mut Engine<T>,
    event: Event<'_>,
    now: Now,
    traffic: &mut Traffic,
) -> Result<(), Failure> {
    match event {
        Event::Update(update) => {
            let written = engine.update(now, |editor| T::write(editor, update))?;
            let id = written.update.ok_or("a write changed nothing")?;
            traffic.record_update(id, &engine.delta_of(id).ok_or("the log lacks a new update")?);
        }
        Event::Timer => engine.handle_timeout(now),
        Event::Frame(from, bytes) => engine.handle_frame(from, &bytes, now)?,
        Event::Datagram(from, bytes) => engine.handle_datagram(from, &bytes, now)?,
    }
    while engine.poll_event().is_some() {}
    engine.poll_refused().map_or(Ok(()), |(_, error)| Err(error.into()))
}

fn poll<T: Wire>(engine: &mut Engine<T>, from: PeerId, to: PeerId, now: Now) -> Option<Event<'static>> {
    let frame = engine.poll_transmit(to, 64 << 10, now).map(|bytes| Event::Frame(from, bytes));
    frame.or_else(|| engine.poll_datagram(to, now).map(|bytes| Event::Datagram(from, bytes)))
}

fn time(micros: u64) -> Now {
    Now { mono: Duration::ZERO, wall_ms: 1_700_000_000_000 }.after(Duration::from_micros(micros))
}
