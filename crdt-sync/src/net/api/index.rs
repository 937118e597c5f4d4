//! Indexes: the records of a map in the order of any function, and their queries.

use std::any::Any;
use std::cmp::Ordering;
use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use crdt_core::view::Indexable;
use serde::Serialize;
use tokio::sync::Notify;

use super::node::Node;
use super::sort_keys::HasPrefix;
use super::value_watch::{Publisher, ValueWatch};
use crate::net::error::NodeError;
use crate::net::reads::index::{MapIndex, Reader, Sortable};
use crate::net::reads::range_watches::{Observer, RangeWatch};
use crate::net::reads::rows::Records;
use crate::net::reads::window::Window;
use crate::net::replicated::Replicated;

/// The records of a map with keys `K` and values `V`, ordered by a *sort key* `I`, from [`Node::index`]. Records with equal
/// sort keys are ordered by their keys.
///
/// | to | call |
/// |---|---|
/// | select records | [`all`](Index::all), [`range`](Index::range) or [`prefix`](Index::prefix) |
/// | read a page of them, or the top ten | [`Query::page`], after [`rev`](Query::rev) or [`after`](Query::after) if needed |
/// | follow them | [`Query::watch`] |
/// | look records up by their sort key | [`find`](Index::find) |
///
/// A query sees all writes that the node has applied, and omits expired keys. The index is only in this node's memory. Clones
/// share it, and it is freed with the last clone, query and watch. Like a clone of the node, an index keeps the node running.
pub struct Index<K, V, I> {
    source: Arc<dyn Source<K, V, I>>,
}

/// A range of an [`Index`], with a direction and a cursor. It reads nothing until you call [`page`](Query::page),
/// [`count`](Query::count) or [`watch`](Query::watch).
#[must_use = "a query reads nothing until you call `page`, `count` or `watch`"]
pub struct Query<K, V, I> {
    source: Arc<dyn Source<K, V, I>>,
    window: Window<K, I>,
}

/// The result of [`Query::page`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Page<R, K, I> {
    /// The results of the closure, in the order of the query.
    pub items: Vec<R>,
    /// The cursor for [`Query::after`], or `None` on the last page. It is the sort key and the key of the last item.
    pub next: Option<(I, K)>,
}

/// An index without the types of its document and its map.
trait Source<K, V, I>: Send + Sync {
    fn read(&self, read: &mut Reader<'_, K, V, I>) -> Result<(), NodeError>;

    fn add_watch(&self, watch: RangeWatch<K, V, I>);

    /// Returns the signal that wakes the document's task.
    fn wake(&self) -> &Arc<Notify>;

    /// Returns a handle that keeps the index, but not the node.
    fn keep(&self) -> Arc<dyn Any + Send + Sync>;
}

struct NodeIndex<T: Replicated, M: Indexable, I> {
    index: Arc<MapIndex<T, M, I>>,
    node: Node<T>,
}

/// # Indexes
impl<T: Replicated> Node<T> {
    /// Creates an index of a map or a set, and keeps it up to date.
    ///
    /// `select` names a field, as in `|shop| &shop.products`, or the whole document with `|map| map`. `sort_by` returns the
    /// sort key of a record, or `None` to leave it out. The value of a set's element is `()`.
    ///
    /// `sort_by` runs like the closure of [`Node::read`], some time after each change of a record. So its result must depend
    /// only on its arguments. If it panics, the watches of the index end, and each query panics until that record is changed.
    ///
    /// The call sorts all records, in short steps between which writes go on. Create an index once, at the start of the program.
    ///
    /// If writes arrive faster than an index can sort them, the node slows its writers down, including the replication from
    /// peers. So a query finds at most a few thousand writes unsorted.
    ///
    /// Two events block a query for longer, but no writer. After a join or another large state transfer, the first query waits
    /// until the new records are sorted. If many keys expire at once, the next query waits until they have left the index. If
    /// your service cannot afford that, query in `spawn_blocking`.
    ///
    /// ```
    /// use crdt_core::LwwMap;
    /// use crdt_sync::{Identity, Node};
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let identity = Identity::from_secret("shop", "tokyo", &Identity::new_secret())?;
    /// let node = Node::<LwwMap<String, u32>>::builder().listen("127.0.0.1:0".parse()?);
    /// let node = node.identity(identity).start().await?;
    /// let by_price = node.index(|prices| prices, |_item, cents| Some(*cents))?;
    /// node.update(|prices| prices.extend([("tea".into(), 300), ("pot".into(), 2500), ("cup".into(), 700)]))?;
    ///
    /// let first = by_price.all().page(2, |item, _cents| item.clone())?;
    /// assert_eq!(first.items, ["tea", "cup"]);
    /// let second = by_price.all().after(first.next).page(2, |item, _cents| item.clone())?;
    /// assert_eq!((second.items, second.next), (vec!["pot".to_owned()], None));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`NodeError::NotAField`] if `select` returns a map inside another map or a list. If the document was deleted, or the call
    /// comes from within the node's own `update` or `read`.
    #[doc(alias("sorted", "order", "paginate", "top", "range", "ZRANGE"))]
    pub fn index<M, I>(
        &self,
        select: impl FnOnce(&T) -> &M,
        sort_by: impl Fn(&M::Key, &M::Value) -> Option<I> + Send + Sync + 'static,
    ) -> Result<Index<M::Key, M::Value, I>, NodeError>
    where
        M: Indexable<Key: Ord + Send + Sync>,
        I: Ord + Clone + Send + Sync + 'static,
    {
        let field = self.read(|doc| T::locate_field(doc, select(doc)))?.ok_or(NodeError::NotAField)?;
        let index = MapIndex::new(self.typed(), self.name(), field, Box::new(sort_by));
        let source = NodeIndex { index, node: self.clone() };
        source.read(&mut |_| {})?;
        Ok(Index { source: Arc::new(source) })
    }
}

impl<K, V, I> Index<K, V, I>
where
    K: Ord + Clone + Send + Sync + 'static,
    V: 'static,
    I: Ord + Clone + Send + Sync + 'static,
{
    /// Selects all records.
    pub fn all(&self) -> Query<K, V, I> {
        self.select(|_| Ordering::Equal)
    }

    /// Selects the records whose sort keys are in a range. A range that ends before its start is empty.
    pub fn range(&self, range: impl RangeBounds<I>) -> Query<K, V, I> {
        let from = (range.start_bound().cloned(), Bound::Unbounded);
        let until = (Bound::Unbounded, range.end_bound().cloned());
        self.select(move |sort_key| {
            if !from.contains(sort_key) {
                Ordering::Less
            } else if until.contains(sort_key) {
                Ordering::Equal
            } else {
                Ordering::Greater
            }
        })
    }

    /// Selects the records whose sort keys begin with a prefix: the start of a `String` or a `Vec`, or the first part of a tuple.
    pub fn prefix<Q>(&self, prefix: &Q) -> Query<K, V, I>
    where
        I: HasPrefix<Prefix: Send + Sync + 'static>,
        Q: ToOwned<Owned = I::Prefix> + ?Sized,
    {
        let prefix = prefix.to_owned();
        self.select(move |sort_key| sort_key.compare_start(&prefix))
    }

    /// Returns the results of `read` for all records with this sort key, such as a barcode. Nodes write without coordination,
    /// so several records can have it.
    ///
    /// # Errors
    /// As [`Query::page`].
    #[doc(alias("get", "lookup"))]
    pub fn find<Q, R>(&self, sort_key: &Q, read: impl FnMut(&K, &V) -> R) -> Result<Vec<R>, NodeError>
    where
        Q: ToOwned<Owned = I> + ?Sized,
    {
        let wanted = sort_key.to_owned();
        Ok(self.select(move |sort_key| sort_key.cmp(&wanted)).page(usize::MAX, read)?.items)
    }

    fn select(&self, range: impl Fn(&I) -> Ordering + Send + Sync + 'static) -> Query<K, V, I> {
        let window = Window { range: Arc::new(range), after: None, is_reversed: false };
        Query { source: self.source.clone(), window }
    }
}

impl<K, V, I> Query<K, V, I>
where
    K: Ord + Clone + Send + Sync + 'static,
    V: 'static,
    I: Ord + Clone + Send + Sync + 'static,
{
    /// Reverses the order.
    #[doc(alias("reverse", "descending"))]
    pub fn rev(mut self) -> Self {
        self.window.is_reversed = !self.window.is_reversed;
        self
    }

    /// Continues after the [cursor](Page::next) of an earlier page, or starts at the beginning for `None`.
    ///
    /// A cursor is plain data, and is valid on every node and after any write. A record whose sort key does not change is on
    /// exactly one page. A record that moves past the cursor can be missed, or be listed twice.
    pub fn after(mut self, cursor: Option<(I, K)>) -> Self {
        self.window.after = cursor;
        self
    }

    /// Returns the results of `read` for the first `limit` records. The order and the records come from one state.
    ///
    /// `read` runs like the closure of [`Node::read`], so copy the data and keep `limit` small. After a large state transfer,
    /// the call first waits until the new records are sorted. A `limit` of 0 returns no items, and the query's own cursor.
    ///
    /// # Errors
    /// If the document was deleted, or the call comes from within the node's own `update` or `read`.
    #[doc(alias("take", "limit", "top"))]
    pub fn page<R>(&self, limit: usize, read: impl FnMut(&K, &V) -> R) -> Result<Page<R, K, I>, NodeError> {
        let (items, next) = self.read(|records| records.page(&self.window, limit, read))?;
        Ok(Page { items, next })
    }

    /// Returns the number of selected records, without reading them.
    ///
    /// # Errors
    /// As [`page`](Query::page).
    #[doc(alias = "len")]
    pub fn count(&self) -> Result<usize, NodeError> {
        self.read(|records| records.count(&self.window))
    }

    /// Follows the items of [`page`](Query::page). The watch wakes only if a change or an expiry makes them differ.
    ///
    /// `read` runs only after a change of these records, so many watches are cheap. Otherwise it works like the closure of
    /// [`Node::watch_value`]. The watch keeps its index up to date, but does not keep the node running.
    ///
    /// # Errors
    /// As [`page`](Query::page).
    pub fn watch<R: Clone + PartialEq + Send + Sync + 'static>(
        &self,
        limit: usize,
        mut read: impl FnMut(&K, &V) -> R + Send + 'static,
    ) -> Result<ValueWatch<Vec<R>>, NodeError> {
        let first = self.page(limit, &mut read)?.items;
        let (watch, publisher) = ValueWatch::new(first, (read, self.source.keep()), self.source.wake());
        self.source.add_watch(RangeWatch::new(self.window.clone(), limit, Box::new(publisher)));
        Ok(watch)
    }

    fn read<R>(&self, read: impl FnOnce(&Records<'_, K, V, I>) -> R) -> Result<R, NodeError> {
        let mut read = Some(read);
        let mut result = None;
        self.source.read(&mut |records| result = read.take().map(|read| read(records)))?;
        Ok(result.expect("an index calls its reader once"))
    }
}

impl<T: Replicated, M: Indexable<Key: Sortable>, I: Sortable> NodeIndex<T, M, I> {
    fn ensure_job(&self) {
        if let Some(job) = self.index.missing_job() {
            self.node.add_job(job);
        }
    }
}

impl<T: Replicated, M: Indexable<Key: Sortable>, I: Sortable> Source<M::Key, M::Value, I>
    for NodeIndex<T, M, I>
{
    fn read(&self, read: &mut Reader<'_, M::Key, M::Value, I>) -> Result<(), NodeError> {
        self.index.read(read)?;
        // A job ends with a panic, or with the shutdown of a named document that can be opened again.
        if self.node.check_running().is_ok() {
            self.ensure_job();
        }
        Ok(())
    }

    fn add_watch(&self, watch: RangeWatch<M::Key, M::Value, I>) {
        self.index.add_watch(watch);
        self.ensure_job();
    }

    fn wake(&self) -> &Arc<Notify> {
        self.node.typed().jobs.wake()
    }

    fn keep(&self) -> Arc<dyn Any + Send + Sync> {
        self.index.clone()
    }
}

/// The publisher owns the application's closure, and a handle that keeps the index.
impl<K, V, I, R, F> Observer<K, V, I> for Publisher<Vec<R>, (F, Arc<dyn Any + Send + Sync>)>
where
    K: Sortable,
    I: Sortable,
    R: PartialEq + Send + Sync,
    F: FnMut(&K, &V) -> R + Send,
{
    fn refresh(&self, records: &Records<'_, K, V, I>, window: &Window<K, I>, limit: usize) -> Option<(I, K)> {
        let mut last = None;
        self.publish(|(read, _)| {
            let (items, next) = records.page(window, limit, read);
            last = next;
            items
        });
        last
    }

    fn is_dropped(&self) -> bool {
        self.is_closed()
    }
}

impl<K, V, I> Clone for Index<K, V, I> {
    fn clone(&self) -> Self {
        Self { source: self.source.clone() }
    }
}

impl<K: Clone, V, I: Clone> Clone for Query<K, V, I> {
    fn clone(&self) -> Self {
        Self { source: self.source.clone(), window: self.window.clone() }
    }
}

impl<K, V, I> fmt::Debug for Index<K, V, I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Index").finish_non_exhaustive()
    }
}

impl<K, V, I> fmt::Debug for Query<K, V, I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Query").field("is_reversed", &self.window.is_reversed).finish_non_exhaustive()
    }
}
