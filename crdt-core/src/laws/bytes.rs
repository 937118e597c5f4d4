//! The laws for encodings, fingerprints and views.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::algebra::{ensure, ensure_same, ensure_same_delta, iter_dots};
use super::history::{History, SeededRng};
use super::subject::Subject;
use super::world::{Check, DeltaOf, DocOf, Observer, World, copy};
use crate::clock::CausalContext;
use crate::codec::{EncodeError, Limits, Wire};
use crate::doc::Delta;
use crate::dot::Dot;
use crate::few::Few;

/// Encodes and decodes a delta.
pub(super) fn encode_decode<T: Wire>(delta: &Delta<T>) -> Result<Delta<T>, String> {
    from_bytes(delta, delta.encode())
}

/// Encodes and decodes a delta in the compact format, which is smaller for many entries.
fn encode_decode_compact<T: Wire>(delta: &Delta<T>) -> Result<Delta<T>, String> {
    from_bytes(delta, delta.encode_compact())
}

fn from_bytes<T: Wire>(delta: &Delta<T>, bytes: Result<Vec<u8>, EncodeError>) -> Result<Delta<T>, String> {
    let bytes = bytes.map_err(|error| format!("{delta:?} cannot be encoded: {error}"))?;
    Delta::decode(&bytes, &Limits::default()).map_err(|error| format!("{delta:?} does not decode: {error}"))
}

pub(super) fn round_trip<S: Subject>(world: &mut World<'_, S>, history: &History) -> Check {
    world.play(history, &mut ())?;
    for update in &world.updates {
        let decoded = encode_decode(&update.delta)?;
        ensure_same_delta::<S>(
            "the bytes of a delta before and after a round trip",
            &decoded,
            &update.delta,
        )?;
        let bytes = update.delta.encode().unwrap_or_default();
        let cut =
            (0..bytes.len()).find(|len| DeltaOf::<S>::decode(&bytes[..*len], &Limits::default()).is_ok());
        ensure(
            format_args!("truncated input is accepted: the first {cut:?} bytes of {:?}", update.delta),
            cut.is_none(),
        )?;
    }
    for node in &world.nodes {
        let whole = node.doc.to_delta();
        for bytes in [node.doc.encode(), node.doc.encode_compact()] {
            let bytes =
                bytes.map_err(|error| format!("{whole:?} cannot be encoded as a document: {error}"))?;
            let decoded = DocOf::<S>::decode(&bytes, &Limits::default());
            let decoded =
                decoded.map_err(|error| format!("{whole:?} does not decode as a document: {error}"))?;
            ensure_same::<S>("a document before and after a round trip through bytes", &decoded, &node.doc)?;
            let reencoded = [decoded.encode(), decoded.encode_compact()].map(Result::ok);
            ensure(
                "a decoded document encodes to different bytes",
                reencoded.contains(&Some(bytes.clone())),
            )?;
            ensure_same_delta::<S>(
                "the encoding of a document, and of its full-state delta",
                &from_bytes(&whole, Ok(bytes))?,
                &whole,
            )?;
        }
        for decoded in [encode_decode(&whole)?, encode_decode_compact(&whole)?] {
            ensure_same_delta::<S>(
                "the bytes of a full-state delta before and after a round trip",
                &decoded,
                &whole,
            )?;
            ensure_same::<S>(
                "a document before and after a round trip through bytes",
                &decoded.into(),
                &node.doc,
            )?;
        }
    }
    Ok(())
}

/// Adds and removes entries in random orders. The value must depend only on the remaining entries.
pub(super) fn view<S: Subject>(world: &mut World<'_, S>, history: &History) -> Check {
    world.play(history, &mut ())?;
    let full = world.merge_all();
    let entries = world.updates.iter().flat_map(|update| update.delta.entries().iter().cloned());
    let entries: Vec<_> =
        entries.map(|entry| Delta::new(Few::One(Some(entry)), CausalContext::default())).collect();
    let removals: Vec<Dot> = iter_dots(full.to_delta().dead()).collect();
    let mut rng = SeededRng::new(world.settings.seed);
    for _ in 0..4 {
        let mut entries = entries.clone();
        let mut removals = removals.clone();
        rng.shuffle(&mut entries);
        rng.shuffle(&mut removals);
        let mut doc = DocOf::<S>::default();
        while !entries.is_empty() || !removals.is_empty() {
            // A view never receives an entry that is already dead. Most removals therefore wait until their
            // entry is live.
            let ready =
                removals.iter().position(|dot| entries.is_empty() || doc.is_live(*dot) || rng.below(30) == 0);
            let next = match ready {
                Some(at) if entries.is_empty() || rng.below(2) == 0 => {
                    Some(removal_of(removals.swap_remove(at)))
                }
                _ => entries.pop(),
            };
            world.merge(&mut doc, next.unwrap_or_default());
        }
        ensure_same::<S>("the results for shuffled entries, and for the original order", &doc, &full)?;
    }
    Ok(())
}

fn removal_of<T: Wire>(dot: Dot) -> Delta<T> {
    Delta::new(Few::default(), [dot].into_iter().collect())
}

/// Checks that fingerprints, encodings and `==` agree on which states are equal. Stores all three for each state so
/// far.
pub(super) struct FingerprintCheck<S: Subject>(Vec<(u128, Vec<u8>, DocOf<S>)>);

impl<S: Subject> Default for FingerprintCheck<S> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<S: Subject> Observer<S> for FingerprintCheck<S> {
    fn on_step(&mut self, world: &World<'_, S>, at: usize) -> Check {
        let doc = &world.nodes[at].doc;
        let fingerprint = doc.fingerprint();
        let bytes = doc.encode_content().map_err(|error| format!("{error}"))?;
        for (other_fingerprint, other_bytes, other) in &self.0 {
            let equal = [fingerprint == *other_fingerprint, bytes == *other_bytes, doc == other];
            let agree = equal == [true; 3] || equal == [false; 3];
            if !agree {
                return Err(format!(
                    "comparing fingerprints, bytes and states must give one result, but gives {equal:?} for {:?} and {:?}",
                    doc.to_delta(),
                    other.to_delta()
                ));
            }
        }
        self.0.push((fingerprint, bytes, copy(doc)));
        Ok(())
    }
}
