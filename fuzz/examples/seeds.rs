//! Writes the seeds of the fuzz targets: `cargo run --example seeds`, in `fuzz/`.
//!
//! The seeds are valid inputs, so that a short run starts from states that would otherwise take a long run to reach.

use std::fs;
use std::io::Result;
use std::path::Path;
use std::time::Duration;

use crdt_core::codec::cross_schema;
use crdt_core::{BoundedCounter, Delta, Doc, Dot, Json, OrSet, Replica, ReplicaId, Side, Text, UndoLog};
use crdt_fuzz::bytes::{SEPARATOR, random};
use crdt_fuzz::decode::{self, Visit};
use crdt_fuzz::shapes::Shape;
use crdt_fuzz::{frames, history};
use crdt_sync::proto::{Now, PeerId};
use serde_json::json;

fn main() -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds");
    write(&root.join("decode"), decode_seeds())?;
    write(&root.join("links"), member_seeds())?;
    write(&root.join("files"), file_seeds())?;
    write(&root.join("operations"), programs(12, 240))?;
    write(&root.join("guests"), programs(24, 600))?;
    write(&root.join("schedules"), programs(24, 200))
}

fn write(folder: &Path, seeds: Vec<(String, Vec<u8>)>) -> Result<()> {
    fs::create_dir_all(folder)?;
    for (name, bytes) in seeds {
        fs::write(folder.join(name), bytes)?;
    }
    Ok(())
}

/// Returns deltas of every type. Each has a two-byte prefix that selects the type and the options.
fn decode_seeds() -> Vec<(String, Vec<u8>)> {
    let mut seeds = Vec::new();
    for kind in 0..decode::KINDS {
        for (what, bytes) in decode::with_type(kind, Honest).into_iter().flatten() {
            seeds.push((format!("{kind:02}-{what}"), [&[kind, 0x50], &bytes[..]].concat()));
        }
    }
    seeds.push(("06-rights".into(), [&[decode::BOUNDED, 0], &rights()[..]].concat()));
    seeds.push(("08-stem".into(), [&[8, 0], &stem()[..]].concat()));
    let contexts = history::doc::<OrSet<u8>>().context();
    let two = rmp_serde::to_vec(&(&contexts, &contexts)).expect("a set has bytes");
    seeds.push(("04-contexts".into(), [&[decode::CONTEXTS, 0], &two[..]].concat()));
    let one = rmp_serde::to_vec(&contexts).expect("a set has bytes");
    seeds.push(("05-walk".into(), [&[decode::WALK, 1], &one[..]].concat()));
    let digest = history::doc::<OrSet<u8>>().digest().encode();
    seeds.push(("07-digest".into(), [&[decode::DIGEST, 0], &digest[..]].concat()));
    seeds
}

/// Returns a counter whose writer has added rights and transferred some.
fn rights() -> Vec<u8> {
    let mut me = Replica::new(ReplicaId::from_u128(3));
    let mut doc = Doc::<BoundedCounter>::default();
    let made = doc.try_update(&mut me, |stock| {
        stock.add(10);
        stock.transfer(ReplicaId::from_u128(0x0eed), 3)?;
        stock.sub(2)
    });
    made.expect("there are rights").1.encode().expect("it has bytes")
}

/// Returns a text insertion with a deep path.
fn stem() -> Vec<u8> {
    let mut me = Replica::new(ReplicaId::from_u128(3));
    let mut doc = Doc::<Json>::default();
    let mut split = || {
        doc.update(&mut me, |json| {
            let text = json.entry("a").and_then(|value| value.text()).expect("it is a text");
            text.insert(text.len() / 2, "ab");
        })
    };
    (0..48).map(|_| split()).reduce(|_, newer| newer).expect("48 deltas").encode().expect("it has bytes")
}

/// Returns the frames of a peer that joins, writes and leaves, and its stored membership list.
fn member_seeds() -> Vec<(String, Vec<u8>)> {
    let mut node = frames::member("node");
    let mut peer = frames::member("peer");
    let link = PeerId(0);
    let mut now = Now::default();
    let mut sent = vec![b"member".to_vec()];
    let mut roster = Vec::new();
    node.connected(link, "peer", now);
    peer.connected(link, "node", now);
    peer.update(now, |set| set.insert(1)).expect("a small update");
    for round in 0..8 {
        if round == 7 {
            peer.leave(now);
        }
        while let Some(frame) = peer.poll_transmit(link, 8192, now) {
            node.handle_frame(link, &frame, now).expect("an honest frame");
            sent.push(frame);
        }
        while let Some(frame) = node.poll_transmit(link, 8192, now) {
            peer.handle_frame(link, &frame, now).expect("an honest frame");
        }
        if let Some(batch) = peer.poll_persist() {
            roster = batch.members.unwrap_or(roster);
            peer.persisted(now);
        }
        now = now.after(Duration::from_secs(1));
        peer.handle_timeout(now);
    }
    vec![("member".into(), sent.join(SEPARATOR)), ("roster".into(), [b"roster", SEPARATOR, &roster].concat())]
}

/// Returns an undo log, and small values as JSON.
fn file_seeds() -> Vec<(String, Vec<u8>)> {
    let mut log = UndoLog::new();
    let id = ReplicaId::from_u128(3);
    let token = history::undoable(&mut log).token();
    let mut text = Doc::<Text>::default();
    let _ = text.update(&mut Replica::new(id), |text| text.insert(0, "ab"));
    let values = [
        ("token", json!(token)),
        ("anchor", json!(text.anchor(1, Side::After))),
        ("dot", json!(Dot::new(id, 7))),
    ];
    let values =
        values.map(|(name, json)| (name.into(), [b"value", SEPARATOR, json.to_string().as_bytes()].concat()));
    let log = [b"undo", SEPARATOR, &rmp_serde::to_vec(&log).expect("a log has bytes")].concat();
    values.into_iter().chain([("undo".into(), log)]).collect()
}

/// Returns pseudo-random inputs that cover every step and every edit. Any byte string is a valid program.
fn programs(count: u64, len: usize) -> Vec<(String, Vec<u8>)> {
    (1..=count).map(|seed| (format!("{seed:02}"), random(seed, len))).collect()
}

/// Produces valid encodings of a type, in each format.
struct Honest;

impl Visit for Honest {
    type Output = Vec<(&'static str, Vec<u8>)>;

    fn visit<T: Shape>(self) -> Self::Output {
        let mut me = Replica::new(ReplicaId::from_u128(3));
        let mut doc = Doc::<T>::default();
        let write = doc.update(&mut me, |editor| T::scribble(&editor, 3));
        let mut group = doc.update(&mut me, |editor| T::reset(&editor));
        group.merge(doc.update(&mut me, |editor| T::scribble(&editor, 6)));
        let known = history::doc::<T>();
        doc.merge_from(&known);
        let removal = doc.update(&mut me, |editor| T::reset(&editor));
        let bytes = |delta: Delta<T>| delta.encode().expect("it has bytes");
        let state = known.to_delta();
        let mut seeds = vec![
            ("write", bytes(write)),
            ("group", bytes(group)),
            ("compact", state.encode_compact().expect("it has bytes")),
            ("state", cross_schema::encode(&state).expect("it has bytes")),
            ("removal", bytes(removal)),
        ];
        let many = doc.update(&mut me, |editor| (0..4).for_each(|salt| T::scribble(&editor, salt)));
        let old = cross_schema::encode_doc(&known).expect("it has bytes");
        if state.encode().expect("it has bytes")[0] == 6 {
            seeds.extend([("many", bytes(many)), ("old-document", old)]);
        }
        let document = known.encode_content().expect("it has bytes");
        // Add the format versions that only whole documents use: for entries with the same key, and for texts.
        seeds.extend((document[0] > 2).then_some(("document", document)));
        seeds
    }
}
