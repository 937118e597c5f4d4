//! The events of a document, computed once for all its followers.
//!
//! A feed has a copy of the document. It merges the difference into the copy, and gets patches from that merge. So an
//! event costs about the size of the change, and the document is locked only for the difference.

use std::collections::{HashMap, VecDeque};
use std::hash::{DefaultHasher, Hasher};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use crdt_core::{Doc, Json};
use crdt_sync::Node;

use super::heavy;

/// A place keeps this many bytes of earlier patches. A follower that is further behind gets the whole value.
const RECENT_BYTES: usize = 256 << 10;

/// The feeds of all documents with followers.
#[derive(Debug, Default)]
pub(super) struct Feeds(Mutex<HashMap<String, Weak<tokio::sync::Mutex<Feed>>>>);

#[derive(Debug, Default)]
struct Feed {
    /// `None` until the host has the document.
    copy: Option<Doc<Json>>,
    /// By JSON Pointer.
    places: HashMap<String, Place>,
}

#[derive(Debug, Default)]
struct Place {
    followers: Weak<()>,
    /// The number of changes so far.
    version: u64,
    /// The patches of the last changes, as JSON without the brackets of the list.
    recent: VecDeque<String>,
    recent_bytes: usize,
    /// The present value as JSON and its hash, once a follower has needed them.
    value: Option<(Arc<str>, u64)>,
}

/// The position of one follower in a feed.
pub(super) struct Cursor {
    feed: Arc<tokio::sync::Mutex<Feed>>,
    at: String,
    wants_changes: bool,
    /// Keeps the place in the feed.
    follower: Option<Arc<()>>,
    version: Option<u64>,
    /// The hash of the last whole value.
    hash: Option<u64>,
}

impl Feeds {
    pub(super) fn follow(&self, name: &str, at: String, wants_changes: bool) -> Cursor {
        let mut feeds = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let feed = feeds.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let feed = Arc::default();
            feeds.retain(|_, feed| feed.strong_count() > 0);
            feeds.insert(name.to_owned(), Arc::downgrade(&feed));
            feed
        });
        Cursor { feed, at, wants_changes, follower: None, version: None, hash: None }
    }
}

impl Cursor {
    /// Returns the name and the data of an event if the value has changed. Returns `None` if the host has stopped.
    pub(super) async fn next(
        &mut self,
        node: Option<&Node<Json>>,
    ) -> Option<Option<(&'static str, Arc<str>)>> {
        let mut feed = self.feed.lock().await;
        if let Some(node) = node {
            feed.refresh(node)?;
        }
        let Feed { copy, places } = &mut *feed;
        if self.follower.is_none() {
            places.retain(|_, place| place.followers.strong_count() > 0);
        }
        let place = places.entry(self.at.clone()).or_default();
        place.followers = Arc::downgrade(self.follower.insert(place.followers.upgrade().unwrap_or_default()));
        let behind = self.version.replace(place.version).map(|last| (place.version - last) as usize);
        Some(match behind {
            Some(0) => None,
            Some(behind) if self.wants_changes => {
                let patches = match place.recent.len().checked_sub(behind) {
                    Some(from) => place.recent.make_contiguous()[from..].join(","),
                    None => format!(
                        r#"{{"op":"set","at":"","value":{}}}"#,
                        place.value(copy.as_ref(), &self.at).0
                    ),
                };
                Some(("changes", format!("[{patches}]").into()))
            }
            _ => {
                let (value, hash) = place.value(copy.as_ref(), &self.at);
                (self.hash.replace(hash) != Some(hash)).then_some(("value", value))
            }
        })
    }
}

impl Feed {
    /// Brings the copy up to date, and records the patches. Returns `None` if the host has stopped.
    fn refresh(&mut self, node: &Node<Json>) -> Option<()> {
        let Some(copy) = &mut self.copy else {
            self.copy = Some(heavy::run(true, || node.read(Doc::clone)).ok()?);
            // A draft has no value yet.
            if self.copy.as_ref().is_some_and(|copy| copy.kind().is_some()) {
                self.places.values_mut().for_each(Place::replace);
            }
            return Some(());
        };
        let delta = node.read(|doc| doc.difference(copy)).ok()?;
        if delta.is_empty() {
            return Some(());
        }
        self.places.retain(|_, place| place.followers.strong_count() > 0);
        let (pointers, places): (Vec<_>, Vec<_>) =
            self.places.iter_mut().map(|(at, place)| (at.as_str(), place)).unzip();
        heavy::run(delta.context().len() > heavy::ENTRIES as u64 / 16, || {
            let all = copy.merge_with_patches(delta, &pointers).into_iter().zip(places);
            all.filter(|(patches, _)| !patches.is_empty())
                .for_each(|(patches, place)| place.push(&one_line(&patches)));
        });
        Some(())
    }
}

impl Place {
    /// Notes a change without patches.
    fn replace(&mut self) {
        *self = Self { followers: self.followers.clone(), version: self.version + 1, ..Self::default() };
    }

    fn push(&mut self, list: &str) {
        while self.recent_bytes > RECENT_BYTES {
            self.recent_bytes -= self.recent.pop_front().map_or(0, |patches| patches.len());
        }
        let patches = &list[1..list.len() - 1];
        self.recent.push_back(patches.to_owned());
        self.recent_bytes += patches.len();
        (self.version, self.value) = (self.version + 1, None);
    }

    fn value(&mut self, doc: Option<&Doc<Json>>, at: &str) -> (Arc<str>, u64) {
        let is_heavy = doc.is_some_and(|doc| doc.live_len() > heavy::ENTRIES);
        let value = || {
            let (json, mut hasher) = (one_line(&doc.and_then(|doc| doc.pointer(at))), DefaultHasher::new());
            hasher.write(json.as_bytes());
            (json.into(), hasher.finish())
        };
        self.value.get_or_insert_with(|| heavy::run(is_heavy, value)).clone()
    }
}

/// Returns JSON without the characters that some clients take for the end of a line.
fn one_line(value: &impl serde::Serialize) -> String {
    let json = serde_json::to_string(value).expect("JSON values have string keys and finite numbers");
    json.replace('\u{85}', "\\u0085").replace('\u{2028}', "\\u2028").replace('\u{2029}', "\\u2029")
}
