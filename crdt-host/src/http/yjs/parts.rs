//! Stores a Yjs document as a set of updates, called parts, and compacts them.
//!
//! A merge is one atomic update that adds the union of some parts and removes exactly their keys. Nothing else removes
//! a part. Hosts therefore need no coordination: concurrent merges cause duplicates, but no loss.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use crdt_core::Json;
use crdt_core::entry::JsonEntry;
use crdt_core::json::{Request, Value};
use crdt_sync::{Node, Watch};
use ring::rand::{SecureRandom, SystemRandom};

use super::messages::MAX_RANGES;
use super::update::bytes::Error;
use super::update::causal::Frontier;
use super::update::encode::Removed;
use super::update::ranges::{Ranges, Vector};
use crate::http::limits::heavy;
use crate::http::message::problem::Problem;

/// A document with more parts than this is compacted.
const MAX_PARTS: usize = 32;
/// A document is also compacted if its parts exceed 1.5 times its merged size by this much.
const SLACK_BYTES: usize = 16 << 10;
/// The size of an update excluding the base64 of its part, and the extra size per removed key.
const UPDATE_OVERHEAD: usize = 256;
const KEY_OVERHEAD: usize = 32;

pub(super) struct Parts {
    node: Node<Json>,
    watch: Watch<Json>,
    removed: Removed,
    /// The bytes of each valid part.
    sizes: BTreeMap<String, usize>,
    union: Ranges,
    frontier: Frontier,
    /// The encoded size of the union when last measured, plus the size of all later additions.
    estimated_bytes: usize,
}

pub(super) struct StoredPart {
    pub(super) part: Vec<u8>,
    /// An update with the runs that were waiting for the part.
    pub(super) unblocked: Option<Vec<u8>>,
}

/// Selects the parts to merge.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MergeScope {
    /// Some or all parts, but only if they are too many or too large.
    Excess,
    All,
}

impl Parts {
    /// The first [`refresh`](Self::refresh) loads the parts.
    pub(super) fn new(node: Node<Json>, removed: Removed) -> Self {
        Self {
            watch: node.watch(),
            node,
            removed,
            sizes: BTreeMap::new(),
            union: Ranges::default(),
            frontier: Frontier::default(),
            estimated_bytes: 0,
        }
    }

    /// Loads the parts that have arrived from the store or from peers, in key order, and passes their new content to
    /// `broadcast`. Returns whether any part arrived.
    pub(super) fn refresh(&mut self, mut broadcast: impl FnMut(&[u8])) -> Result<bool, Problem> {
        let had_parts = !self.is_empty();
        let mut arrived = BTreeMap::new();
        let read = self.watch.try_next(|doc, changes| {
            for key in
                changes.keys(|_, entry| if let JsonEntry::Map((key, _)) = entry { Some(key) } else { None })
            {
                match doc.get(key) {
                    Some(_) if self.sizes.contains_key(key) => {}
                    Some(part) => drop(arrived.insert(key.clone(), part.value())),
                    None => drop(self.sizes.remove(key)),
                }
            }
        });
        // A removal of all parts only empties the document, but means the same for its clients.
        let is_emptied = had_parts && self.is_empty() && arrived.is_empty();
        if self.node.is_deleted() || is_emptied {
            return Err(deleted());
        }
        read?;
        let has_arrived = !arrived.is_empty();
        let bytes: usize = arrived.values().map(|part| base64_of(part).len()).sum();
        heavy::run(bytes > heavy::BYTES, || {
            // Broadcast one combined update. Keys are random, so individual parts would reach the clients out of order.
            let mut delta = Ranges::default();
            for (key, value) in arrived {
                let Some((part, size)) = decode(&value) else {
                    tracing::warn!(
                        document = ?self.node.document(),
                        ?key,
                        hint = "the value was probably written as JSON without --yjs; Yjs clients do not receive it",
                        "a value of a Yjs document is no update"
                    );
                    continue;
                };
                self.sizes.insert(key, size);
                delta.add(delta.news(&self.union.news(&part)));
            }
            if delta.len() > 0 {
                let update = delta.encode(self.removed);
                broadcast(&update);
                self.estimated_bytes += update.len();
                if let Some(ready) = self.add(delta) {
                    broadcast(&ready);
                }
            }
        });
        Ok(has_arrived)
    }

    /// Stores the new content of an update as a part, and returns it. The document may grow to `max_bytes`.
    ///
    /// An update without new content writes nothing, because clients resend all removals on each connection. It still
    /// gets a part if it `creates` the document, or if the idempotency key of `request` must be stored.
    pub(super) fn write(
        &mut self,
        update: &Ranges,
        max_bytes: usize,
        creates: bool,
        request: Option<&Request>,
    ) -> Result<Option<StoredPart>, Problem> {
        let delta = self.union.news(update);
        if delta.len() == 0 && request.is_none() && !(creates && self.is_empty()) {
            return Ok(None);
        }
        let part = delta.encode(self.removed);
        let mut estimate = self.estimated_bytes + part.len();
        let may_exceed = estimate > max_bytes || self.union.len() + delta.len() > MAX_RANGES;
        if may_exceed && !delta.only_removes_from(&self.union) {
            estimate = heavy::run(true, || self.measure_with(delta.clone(), max_bytes))?;
        }
        self.store(&part, &[], request)?;
        self.estimated_bytes = estimate;
        Ok(Some(StoredPart { part, unblocked: self.add(delta) }))
    }

    /// Merges parts. Returns the size of the new part, which fits into `update_bytes`.
    pub(super) fn merge(&mut self, scope: MergeScope, update_bytes: usize) -> Result<Option<usize>, Problem> {
        if scope == MergeScope::Excess
            && self.sizes.len() <= MAX_PARTS
            && self.sizes.values().sum::<usize>() <= SLACK_BYTES
        {
            return Ok(None);
        }
        // The watch does not report a part that was added and removed between two polls.
        self.node.read(|doc| self.sizes.retain(|key, _| doc.get(key).is_some()))?;
        let whole = self.union.encode(self.removed);
        self.estimated_bytes = whole.len();
        let mut keys = select_parts(&self.sizes, whole.len(), scope);
        if keys.len() == self.sizes.len() {
            // This frees the removed content.
            self.union = Ranges::read(&whole, usize::MAX)?;
        }
        while !keys.is_empty() {
            let Some(part) = self.union_of(keys.clone())? else { break };
            if keys.len() == 1 && part.len() >= self.sizes[&keys[0]] {
                break;
            }
            if part.len().div_ceil(3) * 4 + UPDATE_OVERHEAD + KEY_OVERHEAD * keys.len() <= update_bytes {
                return self.store(&part, &keys, None).map(|()| Some(part.len()));
            }
            keys.truncate(keys.len() - keys.len().div_ceil(8));
        }
        Ok(None)
    }

    /// Returns whether a merge of all parts would drop removed content.
    pub(super) fn has_garbage(&self) -> bool {
        self.removed == Removed::Dropped && heavy::run(self.is_large(), || self.union.has_removed_content())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sizes.is_empty()
    }

    /// Returns whether a pass over the document takes about a millisecond or more.
    pub(super) fn is_large(&self) -> bool {
        self.estimated_bytes > 16 * heavy::BYTES || self.union.len() > heavy::ENTRIES / 4
    }

    pub(super) fn estimated_bytes(&self) -> usize {
        self.estimated_bytes
    }

    pub(super) fn union(&self) -> &Ranges {
        &self.union
    }

    pub(super) fn difference(&self, known: &Vector) -> Vec<u8> {
        heavy::run(self.is_large(), || self.union.difference(known, self.removed))
    }

    /// Returns the stored bytes that an update would add. A removal is free.
    pub(super) fn growth(&self, update: &Ranges) -> usize {
        let delta = self.union.news(update);
        if delta.only_removes_from(&self.union) {
            0
        } else {
            delta.encode(self.removed).len().div_ceil(3) * 4
        }
    }

    /// Returns the stored bytes that a merge would free after an update, because it removes their content.
    pub(super) fn freed_by(&self, update: &Ranges) -> usize {
        let delta = self.union.news(update);
        let unmerged = self.union.encode(self.removed).len() + delta.encode(self.removed).len();
        self.measure_with(delta, usize::MAX).map_or(0, |merged| unmerged.saturating_sub(merged) / 3 * 4)
    }

    /// Adds `delta` to the union. Returns an update with the runs that it has unblocked.
    fn add(&mut self, delta: Ranges) -> Option<Vec<u8>> {
        self.frontier.add(&mut self.union, delta).map(|ready| ready.encode(self.removed))
    }

    fn measure_with(&self, delta: Ranges, max_bytes: usize) -> Result<usize, Problem> {
        let mut union = self.union.clone();
        union.add(delta);
        let size = union.encode(self.removed).len();
        match size > max_bytes {
            true => Err(too_large(max_bytes)),
            false if union.len() > MAX_RANGES => Err(Error::TooManyRanges.into()),
            false => Ok(size),
        }
    }

    /// Returns `None` if another host has merged one of the parts meanwhile.
    fn union_of(&self, mut keys: Vec<String>) -> Result<Option<Vec<u8>>, Problem> {
        keys.sort_unstable();
        let mut union = Ranges::default();
        for key in keys {
            let value = self.node.read(|doc| doc.get(&key).map(Json::value))?;
            let Some((part, _)) = value.as_ref().and_then(decode) else { return Ok(None) };
            union.add(union.news(&part));
        }
        Ok(Some(union.encode(self.removed)))
    }

    fn store(&mut self, part: &[u8], replaced: &[String], request: Option<&Request>) -> Result<(), Problem> {
        let key = URL_SAFE_NO_PAD.encode(random::<9>());
        let written = self.node.try_update(|json| {
            if let Some(request) = request {
                json.run_once(request, || Ok::<_, Problem>(()))?;
            }
            for key in replaced {
                json.remove(key);
            }
            Ok::<_, Problem>(json.entry(&key)?.set(STANDARD.encode(part))?)
        });
        written.map_err(|error| if self.node.is_deleted() { deleted() } else { error.into() })?;
        self.sizes.insert(key, part.len());
        Ok(())
    }
}

/// Returns whether the parts of a stored document have content that another part removes.
pub(super) fn has_removed_content(doc: &Json) -> bool {
    if doc.size() < 2 {
        return false;
    }
    let mut union = Ranges::default();
    for (part, _) in doc.entries().filter_map(|(_, part)| decode(&part.value())) {
        union.add(union.news(&part));
    }
    union.has_removed_content()
}

/// Returns the keys to merge, smallest part first. As in size-tiered compaction, a part is skipped while it is more
/// than twice as large as all smaller ones together, so each byte is rewritten only a few times.
fn select_parts(sizes: &BTreeMap<String, usize>, merged_size: usize, scope: MergeScope) -> Vec<String> {
    let mut parts: Vec<_> = sizes.iter().map(|(key, size)| (*size, key)).collect();
    parts.sort_unstable();
    let mut sum: usize = sizes.values().sum();
    if scope == MergeScope::Excess && sum <= merged_size + merged_size / 2 + SLACK_BYTES {
        if parts.len() <= MAX_PARTS {
            return Vec::new();
        }
        while let Some((size, _)) = parts.pop_if(|(size, _)| *size > 2 * (sum - *size)) {
            sum -= size;
        }
    }
    parts.into_iter().map(|(_, key)| key.clone()).collect()
}

fn base64_of(value: &Value) -> &str {
    if let Value::String(text) = value { text } else { "" }
}

/// Decodes a part, and returns it with its size. A stored part is never rejected for its size (I13).
fn decode(value: &Value) -> Option<(Ranges, usize)> {
    let bytes = STANDARD.decode(base64_of(value)).ok()?;
    Some((Ranges::read(&bytes, usize::MAX).ok()?, bytes.len()))
}

pub(super) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the operating system has random numbers");
    bytes
}

pub(super) fn deleted() -> Problem {
    Problem::new(StatusCode::GONE, "the document was deleted")
}

pub(super) fn too_large(max_bytes: usize) -> Problem {
    let text = format!(
        "nothing was written: this Yjs document is limited to {max_bytes} bytes (--max-yjs-bytes, or maxBytes of a rule)"
    );
    Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text)
}
