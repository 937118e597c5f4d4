//! Prints the sizes of forks, replica ids, counters and JSON values for `docs/reference/limits.md`.
//!
//! `cargo run -p crdt-benches --bin sizes`
//!
//! The program counts encoded and allocated bytes, so it needs neither optimisation nor an idle machine.

use crdt_benches::Failure;
use crdt_core::codec::Wire;
use crdt_core::{Crdt, Doc, Dot, Fork, Json, LwwRegister, OrMap, OrSet, PnCounter, Replica, ReplicaId};
use crdt_sync::proto::{Config, Engine, Now, PeerId, Record, Stored};

type Set = OrSet<u32>;

fn main() -> Result<(), Failure> {
    println!("| case | bytes |\n|---|---:|");
    forks()?;
    for ids in [250, 16_000, 20_000] {
        replica_ids(ids)?;
    }
    for writers in [1, 10, 100] {
        counters(writers);
    }
    json();
    Ok(())
}

fn forks() -> Result<(), Failure> {
    let registers = size_after_forks::<LwwRegister<u32>>(10_000, |register, number| register.set(number))?;
    println!("| 10,000 forks that set an `LwwRegister<u32>` | {registers} |");
    let doc = build_doc::<LwwRegister<u32>>(10_000, |register, number| register.set(number));
    println!("| the same with a new `Replica` for each | {} |", doc.encode()?.len());
    let counter = size_after_forks::<PnCounter>(300, |counter, _| counter.add(1))?;
    println!("| 300 forks that add 1 to a `PnCounter` | {counter} |");
    Ok(())
}

/// Returns the encoded size of a document that forks have edited one after another.
fn size_after_forks<T: Wire + Clone>(
    forks: u32,
    edit: impl Fn(T::Editor<'_>, u32),
) -> Result<usize, Failure> {
    let mut doc = Doc::<T>::new();
    for number in 0..forks {
        let mut fork = Fork::of(&doc);
        fork.update(|root| edit(root, number));
        doc.merge(fork.into_delta());
    }
    Ok(doc.encode()?.len())
}

fn replica_ids(ids: u32) -> Result<(), Failure> {
    let row = |place: &str, bytes| print_each(&format!("one of {ids} ids: {place}"), bytes, ids);
    row("memory of a document", heap_bytes(build_doc::<Set>(ids, |set, _| set.insert(7))));
    row("the same with a live entry", heap_bytes(build_doc::<Set>(ids, |set, number| set.insert(number))));

    let mut old = restarted_engine(ids)?;
    let mut disk = Stored::default();
    let mut new = start(2, &disk)?;
    link(PeerId(0), [&mut old, &mut new])?;
    while let Some(batch) = new.poll_persist() {
        disk.apply(&batch);
        new.persisted(Now::default());
    }
    let mut new = start(3, &disk)?;
    if new.status().replicas != ids as usize {
        return Err("the store of a new node lacks replica ids".into());
    }
    row("stored state", disk.state.iter().map(Vec::len).sum());
    row("new link between equal nodes, each direction", link(PeerId(1), [&mut old, &mut new])? / 2);
    row("memory of a node", heap_bytes(new));
    Ok(())
}

/// Starts an engine whose log is too small to affect the measurements.
fn start(seed: u8, disk: &Stored) -> Result<Engine<Set>, Failure> {
    let mut config = Config::new("sizes");
    config.max_update_bytes = 1_024;
    config.log_bytes = 1_024;
    Ok(Engine::recover(config, [seed; 32], Now::default(), disk)?)
}

/// Returns a node whose earlier incarnations have each overwritten the same element.
fn restarted_engine(ids: u32) -> Result<Engine<Set>, Failure> {
    let mut disk = Stored::default();
    disk.apply(&start(0, &disk)?.poll_persist().ok_or("a new node stores no state")?);
    let mut doc = Doc::<Set>::new();
    for index in 0..ids {
        let bytes = doc.update(&mut Replica::new(id(index)), |set| set.insert(7)).encode()?.into();
        disk.records.push(Record { index: index.into(), number: Dot::new(id(index), 1), bytes });
    }
    start(1, &disk)
}

/// Links two engines for five seconds of virtual time. Returns the bytes of their frames.
fn link(peer: PeerId, [mut from, mut to]: [&mut Engine<Set>; 2]) -> Result<usize, Failure> {
    let mut now = Now::default();
    let mut bytes = 0;
    from.connected(peer, "new", now);
    to.connected(peer, "old", now);
    for _ in 0..100 {
        from.handle_timeout(now);
        while let Some(frame) = from.poll_transmit(peer, 65_536, now) {
            to.handle_frame(peer, &frame, now)?;
            bytes += frame.len();
        }
        if let Some(digest) = from.poll_datagram(peer, now) {
            to.handle_datagram(peer, &digest, now)?;
        }
        (from, to) = (to, from);
        now = now.after(std::time::Duration::from_millis(50));
    }
    from.disconnected(peer, now);
    to.disconnected(peer, now);
    Ok(bytes)
}

fn counters(writers: u32) {
    const KEYS: u32 = 1_000;
    let map = build_doc::<OrMap<u32, PnCounter>>(writers, |map, _| {
        for key in 0..KEYS {
            map.entry(&key).add(1);
        }
    });
    print_each(
        &format!("counter in an `OrMap`, for each of {writers} writers"),
        heap_bytes(map),
        KEYS * writers,
    );
    let json = build_doc::<Json>(writers, |root, _| {
        for key in 0..KEYS {
            root.entry(&key.to_string()).and_then(|it| it.add(1)).expect("the key has a counter");
        }
    });
    print_each("the same in `Json`", heap_bytes(json), KEYS * writers);
}

fn json() {
    const VALUES: u32 = 10_000;
    let map = build_doc::<Json>(1, |root, _| {
        for key in 0..VALUES {
            root.entry(&key.to_string()).and_then(|it| it.set(key)).expect("the root is a map");
        }
    });
    print_each("number in a large `Json` map", heap_bytes(map), VALUES);
    let list = build_doc::<Json>(1, |root, _| root.set(Vec::from_iter(0..VALUES)).expect("the list is flat"));
    print_each("number in a large `Json` list", heap_bytes(list), VALUES);
}

/// Returns a document that each writer has edited once.
fn build_doc<T: Crdt>(writers: u32, edit: impl Fn(T::Editor<'_>, u32)) -> Doc<T> {
    let mut doc = Doc::<T>::new();
    for number in 0..writers {
        let _ = doc.update(&mut Replica::new(id(number)), |root| edit(root, number));
    }
    doc
}

/// Returns a distinct, scattered id for each number. Multiplication by an odd factor is a bijection.
fn id(number: u32) -> ReplicaId {
    ReplicaId::from_u128(u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835))
}

/// Returns the bytes that dropping the value frees.
fn heap_bytes<T>(value: T) -> usize {
    allocation_counter::measure(|| drop(value)).bytes_current.unsigned_abs() as usize
}

fn print_each(case: &str, bytes: usize, count: u32) {
    println!("| {case} | {:.1} |", bytes as f64 / f64::from(count));
}
