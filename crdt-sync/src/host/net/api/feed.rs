//! The change feed: a paginated list of changed documents, in commit order.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::ControlFlow;
use std::time::Duration;

use crdt_core::Doc;

use super::host::Host;
use crate::host::net::document::factory::make;
use crate::host::net::tasks::feed::{self, FeedError, FeedPosition, StoredCopy};
use crate::net::document::guard::DocumentGuard;
use crate::net::document::held_locks::{HeldLock, LockMode};
use crate::net::document::typed::{AnyDocument, Document};
use crate::net::replicated::Replicated;
use crate::net::seam::HostLayer;
use crate::proto::Token;
use crate::proto::machine::Machine;
use crate::store::ChangeKind;

/// The maximum number of evicted documents to prefetch in one store access.
const MAX_PREFETCH: usize = 255;

/// A request for one page of changed documents, from [`Host::feed`].
#[must_use]
pub struct Feed<'a> {
    host: &'a Host,
    prefix: &'a str,
    filter: &'a (dyn Fn(&str) -> bool + Sync),
    after: Option<FeedPosition>,
    limit: usize,
    wait: Duration,
}

/// A page of changed documents.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FeedPage<R = ()> {
    /// The documents, in the order of their last changes. Each name occurs once.
    pub entries: Vec<FeedEntry<R>>,
    /// The cursor for the next page. Save it after processing the entries.
    pub position: FeedPosition,
    /// Whether more changes may already be available.
    pub has_more: bool,
}

/// A changed document.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FeedEntry<R = ()> {
    /// The name of the document.
    pub name: String,
    /// Its last change.
    pub kind: ChangeKind,
    /// The result of the closure of [`Feed::values`]. `None` if the document is gone, has another type, or is damaged.
    pub value: Option<R>,
}

/// # The feed of changes
impl Host {
    /// Returns a request for the changed documents whose names start with `prefix`. Without a [position](Feed::after),
    /// the feed begins with all documents.
    ///
    /// The feed contains durable changes of any origin, including deletions and expiry. Several changes to a document
    /// may be coalesced into one entry, and an entry may repeat. The feed omits `volatile/` documents, and loads no
    /// evicted document.
    ///
    /// The first request makes the store index all its names. The index retains the last 10,000 removed names, or as
    /// many as there are documents.
    ///
    /// ```
    /// use crdt_core::OrSet;
    /// use crdt_sync::{ChangeKind, Host, certs::Ca};
    /// use std::time::Duration;
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let identity = Ca::generate("shop")?.issue("tokyo")?;
    /// let host = Host::builder().listen("127.0.0.1:0".parse()?).identity(identity).start().await?;
    /// let position = host.feed("carts/").names().await?.position;
    /// host.open::<OrSet<u32>>("carts/ann").await?.update(|cart| cart.insert(7))?;
    ///
    /// let page = host.feed("carts/").after(position).wait(Duration::from_secs(60)).names().await?;
    /// assert_eq!((&*page.entries[0].name, page.entries[0].kind), ("carts/ann", ChangeKind::Changed));
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias("changes", "change data capture", "watch"))]
    pub fn feed<'a>(&'a self, prefix: &'a str) -> Feed<'a> {
        Feed { host: self, prefix, filter: &|_| true, after: None, limit: 1000, wait: Duration::ZERO }
    }
}

impl<'a> Feed<'a> {
    /// Returns the position after the last stored change. A reader that begins there skips the existing documents.
    ///
    /// # Errors
    /// If the store fails or the host was shut down.
    pub async fn end(self) -> Result<FeedPosition, FeedError> {
        feed::end(self.host.hub()).await
    }

    /// Continues after an earlier page with the same prefix and filter. Its position survives restarts of the host.
    pub fn after(self, position: impl Into<Option<FeedPosition>>) -> Self {
        Self { after: position.into(), ..self }
    }

    /// Leaves out the names for which the filter returns `false`.
    pub fn filter(self, filter: &'a (dyn Fn(&str) -> bool + Sync)) -> Self {
        Self { filter, ..self }
    }

    /// Sets the maximum number of entries per page, which is at least 1. Default 1,000.
    pub fn limit(self, limit: usize) -> Self {
        Self { limit: limit.max(1), ..self }
    }

    /// Long-polls for up to `wait` for the first entry. Meanwhile, the host batches store writes for at most 50 ms.
    pub fn wait(self, wait: Duration) -> Self {
        Self { wait, ..self }
    }

    /// Returns the page without values. A document that you then open can have changes that are not
    /// [durable](crate::Node::durable) yet. If a crash loses them, the feed does not report that.
    ///
    /// # Errors
    /// [`FeedError::Restart`] if the host cannot continue at the position. If the store fails or the host was shut down.
    pub async fn names(self) -> Result<FeedPage, FeedError> {
        let (rows, position, has_more) = self.rows().await?;
        let entries = rows.into_iter().map(|(_, name, kind)| FeedEntry { name, kind, value: None });
        Ok(FeedPage { entries: entries.collect(), position, has_more })
    }

    /// Returns the page with the result of `read` for each document. Each result reflects a durable state. If `read`
    /// returns [`ControlFlow::Break`], the page ends after that document, for example to enforce a size limit.
    ///
    /// `read` can run twice for a document. It runs under the lock of the document, so it must not call the host.
    ///
    /// # Errors
    /// As [`names`](Feed::names).
    pub async fn values<T: Replicated, R>(
        self,
        mut read: impl FnMut(&Doc<T>) -> ControlFlow<R, R>,
    ) -> Result<FeedPage<R>, FeedError> {
        let hub = self.host.hub();
        let (rows, mut position, mut has_more) = self.rows().await?;
        let mut entries = Vec::new();
        let mut awaiting_commit = Vec::new();
        let mut copies = BTreeMap::new();
        for (index, (number, name, kind)) in rows.iter().cloned().enumerate() {
            let mut value = None;
            if kind == ChangeKind::Changed {
                if let Some((found, document, token)) = self.read_loaded(&name, &mut read) {
                    document.input(hub, |engine, now| engine.flush_store(&token, now));
                    awaiting_commit.push((entries.len(), number, document, token));
                    value = Some(found);
                } else {
                    if !copies.contains_key(&number) {
                        copies =
                            feed::read_copies(hub, self.prefetch_batch(&rows[index..]), make::<T>).await?;
                    }
                    let Some(found) = read_copy(copies.remove(&number), &mut read) else { continue };
                    value = found;
                }
            }
            let is_last = matches!(value, Some(ControlFlow::Break(_)));
            entries.push(Some(FeedEntry { name, kind, value: value.map(into_value) }));
            if is_last {
                position.after = number;
                has_more = true;
                break;
            }
            tokio::task::coop::consume_budget().await;
        }
        // If a state that was read in memory did not become durable, read the stored copy instead.
        for (index, number) in hub.enter(feed::await_store(hub, awaiting_commit)).await {
            let Some(entry) = entries[index].take() else { continue };
            let copy =
                feed::read_copies(hub, vec![(number, entry.name.clone())], make::<T>).await?.remove(&number);
            entries[index] =
                read_copy(copy, &mut read).map(|value| FeedEntry { value: value.map(into_value), ..entry });
        }
        position.seen = hub.enter(feed::last_sequence(hub)).await?;
        Ok(FeedPage { entries: entries.into_iter().flatten().collect(), position, has_more })
    }

    async fn rows(&self) -> Result<feed::Rows, FeedError> {
        let is_wanted = |name: &str| name.starts_with(self.prefix) && (self.filter)(name);
        feed::rows(self.host.hub(), self.after, &is_wanted, (self.limit, self.wait)).await
    }

    /// Reads a loaded document. Returns `None` unless a token describes its content.
    fn read_loaded<T: Replicated, R>(
        &self,
        name: &str,
        read: impl FnOnce(&Doc<T>) -> R,
    ) -> Option<(R, DocumentGuard, Token)> {
        let hub = self.host.hub();
        let (guard, typed) = hub.host.documents.find_typed(&hub.key_of(name))?;
        let document = downcast::<T>(&*typed)?;
        let engine = guard.read_lock(&document.engine);
        let untyped: &Machine = &*engine;
        if untyped.has_old_fragment() || untyped.is_frozen() {
            return None;
        }
        let _held = HeldLock::new(&document.engine, LockMode::Read);
        let value = read(engine.doc());
        let token = untyped.token();
        drop(engine);
        Some((value, guard, token))
    }

    /// Returns the first row, plus the following rows whose documents are evicted.
    fn prefetch_batch(&self, rows: &[(u64, String, ChangeKind)]) -> Vec<(u64, String)> {
        let later = rows.iter().skip(1).take(MAX_PREFETCH);
        let evicted = later
            .filter(|(_, name, kind)| *kind == ChangeKind::Changed && self.host.hub().find(name).is_none());
        rows.iter().take(1).chain(evicted).map(|(number, name, _)| (*number, name.clone())).collect()
    }
}

/// Applies `read` to a stored copy. Returns `None` if a later row supersedes the copy's row, and `Some(None)` if the
/// copy is unreadable or has another type.
fn read_copy<T: Replicated, R>(
    copy: Option<StoredCopy>,
    read: impl FnOnce(&Doc<T>) -> R,
) -> Option<Option<R>> {
    match copy? {
        StoredCopy::Replaced => None,
        StoredCopy::Unreadable => Some(None),
        StoredCopy::Read(copy) => Some(downcast::<T>(&*copy).map(|copy| read(copy.engine.read().doc()))),
    }
}

impl fmt::Debug for Feed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Feed")
            .field("prefix", &self.prefix)
            .field("after", &self.after)
            .finish_non_exhaustive()
    }
}

fn downcast<T: Replicated>(document: &dyn AnyDocument) -> Option<&Document<T>> {
    (document as &dyn Any).downcast_ref()
}

fn into_value<R>(flow: ControlFlow<R, R>) -> R {
    let (ControlFlow::Continue(value) | ControlFlow::Break(value)) = flow;
    value
}
