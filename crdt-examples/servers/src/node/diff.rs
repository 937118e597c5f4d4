//! Compares the databases of two nodes.

use std::fmt::Write;
use std::path::Path;

use crdt_core::clock::CausalContext;
use crdt_core::{Dot, Holder};
use crdt_examples::shop::{Shop, place};
use crdt_sync::proto::{Config, Engine, Now, RecoverError};
use crdt_sync::store::{Difference, StoreFile};

use super::certificates::CLUSTER;

/// Up to this many different keys are listed. The others are only counted.
const MAX_LISTED_KEYS: usize = 100;

/// Compares the databases of two stopped nodes, and changes neither. Returns the differences as text.
pub(crate) fn compare(one: &Path, other: &Path) -> Result<String, String> {
    let mut here = open(one)?;
    let mut there = open(other)?;
    let mut documents = here.compare(&mut there).map_err(|error| error.to_string())?;
    let mut output = String::new();
    let mut is_same = true;
    let shop_here = load_shop(&mut here, one)?;
    let shop_there = load_shop(&mut there, other)?;
    if let (Some(here), Some(there)) = (shop_here, shop_there) {
        // The per-key comparison replaces the summary line for the unnamed document.
        documents.retain(|document| !document.name.is_empty());
        is_same = compare_shops(&mut output, (&here, &stem(one)), (&there, &stem(other)));
    }
    for Difference { name, kind, .. } in &documents {
        let document = if name.is_empty() { "without a name".to_owned() } else { format!("{name:?}") };
        push_line(&mut output, &format!("document {document}: {kind}"));
    }
    if is_same && documents.is_empty() {
        push_line(&mut output, "Both show the same.");
    }
    Ok(output)
}

fn open(path: &Path) -> Result<StoreFile, String> {
    if !path.exists() {
        return Err(format!("{}: no such file", path.display()));
    }
    // Errors of a store name its file.
    StoreFile::open(path).map_err(|error| error.to_string())
}

/// Returns the document without a name, or `None` if another program has written the file.
fn load_shop(file: &mut StoreFile, path: &Path) -> Result<Option<Engine<Shop>>, String> {
    let stored = file.load("").map_err(|error| error.to_string())?.unwrap_or_default();
    // Nothing is written, so the engine draws no replica id.
    match Engine::recover(Config::new(CLUSTER), [0; 32], Now::default(), &stored) {
        Ok(engine) => Ok(Some(engine)),
        Err(RecoverError::OtherCluster { .. }) => Ok(None),
        Err(error) => Err(format!("{}: {error}", path.display())),
    }
}

fn stem(path: &Path) -> String {
    path.file_stem().unwrap_or(path.as_os_str()).to_string_lossy().into_owned()
}

/// Lists the updates and keys that only one node has. Returns whether both show the same.
fn compare_shops(
    output: &mut String,
    (here, a): (&Engine<Shop>, &str),
    (there, b): (&Engine<Shop>, &str),
) -> bool {
    if here.vector().is_empty() && there.vector().is_empty() {
        return true;
    }
    for (engine, name) in [(here, a), (there, b)] {
        let updates = engine.vector().len();
        let entries = engine.doc().live_len();
        push_line(
            output,
            &format!("{name}: {updates} updates, {entries} entries, {:032x}", engine.fingerprint()),
        );
    }
    list_updates(output, &here.vector().difference(there.vector()), a);
    list_updates(output, &there.vector().difference(here.vector()), b);
    let found = here.doc().disagreements(there.doc());
    for it in found.iter().take(MAX_LISTED_KEYS) {
        let (holder, other) = if it.holder == Holder::Here { (a, b) } else { (b, a) };
        let why = if it.seen_by_other { "has replaced or removed it" } else { "has not received it" };
        push_line(
            output,
            &format!("{} ({}) is in {holder}; {other} {why}", place(&it.entry), format_dot(it.dot)),
        );
    }
    if found.len() > MAX_LISTED_KEYS {
        push_line(output, &format!("and {} more", found.len() - MAX_LISTED_KEYS));
    }
    found.is_empty()
}

/// Lists the ids of the updates that only one database has.
fn list_updates(output: &mut String, updates: &CausalContext, holder: &str) {
    for (id, numbers) in updates.iter() {
        for (first, last) in numbers.iter() {
            let range = if first == last { first.to_string() } else { format!("{first}-{last}") };
            push_line(
                output,
                &format!("only {holder} has update {}.{range}", short(&format!("{:032x}", id.as_u128()))),
            );
        }
    }
}

fn format_dot(dot: Dot) -> String {
    format!("{}.{}", short(&format!("{:032x}", dot.replica.as_u128())), dot.seq)
}

/// Returns the first characters of an id, which are enough to recognise it.
fn short(id: &str) -> &str {
    &id[..8]
}

fn push_line(output: &mut String, text: &str) {
    // Writing to a string cannot fail.
    let _ = writeln!(output, "{text}");
}
