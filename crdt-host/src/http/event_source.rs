//! The events of a document, computed once for all its followers.
//!
//! A feed has a copy of the document. It merges the difference into the copy, and gets patches from that merge. So an
//! event costs about the size of the change, and the document is locked only for the difference.
//!
//! An event id is `HASH` or, in a stream of changes, `HASH.TOPIC.VERSION`. The hash of the value is equal on all hosts.
//! The rest identifies a position in one feed of one process. The route appends a session token.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use crdt_core::{Delta, Doc, Json};
use crdt_sync::{Node, NodeError};
use ring::digest::{SHA256, digest};
use tokio::sync::Semaphore;

use super::limits::heavy;

/// A topic retains this many bytes of recent patches. A follower that is further behind gets the whole value.
const RECENT_BYTES: usize = 256 << 10;
/// The id of a change has a hash only if the value has at most about this size. Hashing costs the size of the value.
const HASHED_BYTES: usize = 16 << 10;
/// How long a feed outlives a disconnected follower of changes, so that the follower can resume.
const LINGER: Duration = Duration::from_secs(60);
/// The maximum number of disconnected followers whose feeds linger. Each can retain a copy of a document.
const MAX_LINGERING: usize = 256;

/// The feeds of all documents with followers.
#[derive(Debug)]
pub(crate) struct Feeds {
    by_name: Mutex<HashMap<String, Weak<tokio::sync::Mutex<Feed>>>>,
    lingering: Arc<Semaphore>,
}

#[derive(Debug, Default)]
struct Feed {
    /// `None` until the host has the document.
    copy: Option<Doc<Json>>,
    /// The followed values, by JSON Pointer.
    topics: HashMap<String, Topic>,
}

/// The change history of the value at one JSON Pointer.
#[derive(Debug)]
struct Topic {
    /// A random id that distinguishes this topic's versions from those of other topics and processes.
    id: u64,
    followers: Weak<()>,
    /// The number of changes so far.
    version: u64,
    /// The patches of the last changes, as JSON without the brackets of the list.
    recent: VecDeque<String>,
    recent_bytes: usize,
    /// The current value as JSON and its hash, computed on demand.
    value: Option<(Arc<str>, u128)>,
    /// Estimates the value's size: that of the last serialized value plus all later patches.
    value_bytes: usize,
}

/// The position of one follower in a feed.
pub(crate) struct Cursor {
    feed: Arc<tokio::sync::Mutex<Feed>>,
    lingering: Arc<Semaphore>,
    pointer: String,
    wants_changes: bool,
    /// The last event that the client got on an earlier connection.
    last_id: Option<String>,
    /// Keeps the topic alive.
    follower: Option<Arc<()>>,
    version: Option<u64>,
    /// The hash of the last whole value.
    hash: Option<u128>,
}

/// One server-sent event.
pub(crate) struct FeedEvent {
    pub(crate) id: String,
    pub(crate) name: &'static str,
    pub(crate) data: Arc<str>,
}

impl Default for Feeds {
    fn default() -> Self {
        Self { by_name: Mutex::default(), lingering: Arc::new(Semaphore::new(MAX_LINGERING)) }
    }
}

impl Feeds {
    pub(crate) fn follow(
        &self,
        name: &str,
        pointer: String,
        wants_changes: bool,
        last_id: Option<String>,
    ) -> Cursor {
        let mut feeds = self.by_name.lock().unwrap_or_else(PoisonError::into_inner);
        let feed = feeds.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let feed = Arc::default();
            feeds.retain(|_, feed| feed.strong_count() > 0);
            feeds.insert(name.to_owned(), Arc::downgrade(&feed));
            feed
        });
        let lingering = self.lingering.clone();
        Cursor { feed, lingering, pointer, wants_changes, last_id, follower: None, version: None, hash: None }
    }
}

impl Cursor {
    /// Returns an event if the value has changed.
    ///
    /// # Errors
    /// If the node has stopped.
    pub(crate) async fn next(&mut self, node: Option<&Node<Json>>) -> Result<Option<FeedEvent>, NodeError> {
        let feed = self.feed.clone();
        let mut feed = feed.lock().await;
        match node {
            Some(node) => feed.refresh(node)?,
            None => feed.replace(None),
        }
        let Feed { copy, topics } = &mut *feed;
        if self.follower.is_none() {
            topics.retain(|_, topic| topic.followers.strong_count() > 0);
        }
        let topic = topics.entry(self.pointer.clone()).or_insert_with(Topic::new);
        topic.followers = Arc::downgrade(self.follower.insert(topic.followers.upgrade().unwrap_or_default()));
        if let Some(id) = self.last_id.take() {
            self.resume(&id, topic, copy.as_ref());
        }
        Ok(self.advance(topic, copy.as_ref()))
    }

    /// Continues after the event with this id. After an unknown id, the follower begins with the whole value.
    fn resume(&mut self, id: &str, topic: &mut Topic, doc: Option<&Doc<Json>>) {
        let (hash, position) = id.split_once('.').unwrap_or((id, ""));
        let version = position.strip_prefix(&format!("{:x}.", topic.id)).and_then(|rest| rest.parse().ok());
        self.hash = u128::from_str_radix(hash, 16).ok();
        if self.hash.is_some_and(|hash| hash == topic.value(doc, &self.pointer).1) {
            self.version = Some(topic.version);
        } else {
            self.version = version.filter(|version| self.wants_changes && *version <= topic.version);
        }
    }

    fn advance(&mut self, topic: &mut Topic, doc: Option<&Doc<Json>>) -> Option<FeedEvent> {
        let behind = self.version.replace(topic.version).map(|last| (topic.version - last) as usize);
        let (name, data) = match behind {
            Some(0) => return None,
            Some(behind) if self.wants_changes => {
                let patches = match topic.recent.len().checked_sub(behind) {
                    Some(from) => topic.recent.make_contiguous()[from..].join(","),
                    None => {
                        format!(r#"{{"op":"set","at":"","value":{}}}"#, topic.value(doc, &self.pointer).0)
                    }
                };
                ("changes", format!("[{patches}]").into())
            }
            _ => {
                let (value, hash) = topic.value(doc, &self.pointer);
                if self.hash.replace(hash) == Some(hash) {
                    return None;
                }
                ("value", value)
            }
        };
        let mut id = String::new();
        if topic.value.is_some() || topic.value_bytes <= HASHED_BYTES {
            id = format!("{:032x}", topic.value(doc, &self.pointer).1);
        }
        if self.wants_changes {
            id = format!("{id}.{:x}.{}", topic.id, topic.version);
        }
        Some(FeedEvent { id, name, data })
    }
}

impl Drop for Cursor {
    fn drop(&mut self) {
        if self.wants_changes
            && let Ok(permit) = self.lingering.clone().try_acquire_owned()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let guards = (permit, self.feed.clone(), self.follower.take());
            runtime.spawn(async move {
                let _guards = guards;
                tokio::time::sleep(LINGER).await;
            });
        }
    }
}

impl Feed {
    /// Brings the copy up to date, and records the patches.
    fn refresh(&mut self, node: &Node<Json>) -> Result<(), NodeError> {
        let delta = match &self.copy {
            Some(copy) => node.read(|doc| changes_since(copy, doc))?,
            None => None,
        };
        let (Some(copy), Some(delta)) = (&mut self.copy, delta) else {
            self.replace(Some(heavy::run(true, || node.read(Doc::clone))?));
            return Ok(());
        };
        if delta.is_empty() {
            return Ok(());
        }
        self.topics.retain(|_, topic| topic.followers.strong_count() > 0);
        let (pointers, topics): (Vec<_>, Vec<_>) =
            self.topics.iter_mut().map(|(at, topic)| (at.as_str(), topic)).unzip();
        heavy::run(delta.context().len() > heavy::ENTRIES as u64 / 16, || {
            for (patches, topic) in copy.merge_with_patches(delta, &pointers).into_iter().zip(topics) {
                if !patches.is_empty() {
                    topic.push(&to_json_line(&patches));
                }
            }
        });
        Ok(())
    }

    /// Replaces or removes the copy. Followers then get the whole value.
    fn replace(&mut self, new: Option<Doc<Json>>) {
        let old = std::mem::replace(&mut self.copy, new);
        // A draft has no value yet.
        if old.iter().chain(&self.copy).any(|doc| doc.kind().is_some()) {
            for topic in self.topics.values_mut() {
                topic.reset();
            }
        }
    }
}

impl Topic {
    fn new() -> Self {
        Self {
            id: RandomState::new().hash_one(()),
            followers: Weak::new(),
            version: 0,
            recent: VecDeque::new(),
            recent_bytes: 0,
            value: None,
            value_bytes: 0,
        }
    }

    /// Records a change that has no patches, which invalidates the history.
    fn reset(&mut self) {
        *self =
            Self { id: self.id, followers: self.followers.clone(), version: self.version + 1, ..Self::new() };
    }

    fn push(&mut self, list: &str) {
        while self.recent_bytes > RECENT_BYTES {
            self.recent_bytes -= self.recent.pop_front().map_or(0, |patches| patches.len());
        }
        let patches = &list[1..list.len() - 1];
        self.recent.push_back(patches.to_owned());
        self.recent_bytes += patches.len();
        self.value_bytes = self.value_bytes.saturating_add(patches.len());
        self.version += 1;
        self.value = None;
    }

    fn value(&mut self, doc: Option<&Doc<Json>>, at: &str) -> (Arc<str>, u128) {
        let is_heavy = doc.is_some_and(|doc| doc.live_len() > heavy::ENTRIES);
        let (json, hash) =
            self.value.get_or_insert_with(|| heavy::run(is_heavy, || json_and_hash(doc, at))).clone();
        self.value_bytes = json.len();
        (json, hash)
    }
}

fn to_json_line(value: &impl serde::Serialize) -> String {
    without_line_breaks(
        &serde_json::to_string(value).expect("JSON values have string keys and finite numbers"),
    )
}

/// Escapes the Unicode characters that some clients treat as line breaks.
pub(crate) fn without_line_breaks(json: &str) -> String {
    json.replace('\u{85}', "\\u0085").replace('\u{2028}', "\\u2028").replace('\u{2029}', "\\u2029")
}

/// Returns the changes that `copy` lacks, or `None` if `doc` does not descend from it. After a deletion, the name can
/// belong to a new document.
fn changes_since(copy: &Doc<Json>, doc: &Doc<Json>) -> Option<Delta<Json>> {
    if !doc.context().is_superset(&copy.context()) {
        return None;
    }
    Some(doc.difference(copy))
}

/// Returns the value at a pointer as one line of JSON, with the hash of that line.
fn json_and_hash(doc: Option<&Doc<Json>>, at: &str) -> (Arc<str>, u128) {
    let json = match doc.and_then(|doc| doc.pointer(at)) {
        Some(json) => to_json_line(json),
        None => to_json_line(&doc.and_then(|doc| doc.value_at(at))),
    };
    let hash = *digest(&SHA256, json.as_bytes()).as_ref().first_chunk().expect("SHA-256 has 32 bytes");
    (json.into(), u128::from_be_bytes(hash))
}
