//! An insert-only map whose references stay valid.

use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cell::{Cell, OnceCell, RefCell};
use core::fmt;
use core::hash::{BuildHasher, Hash};

use foldhash::fast::RandomState;

use super::Native;
use crate::sort;

/// Up to this many keys, `drain` does not restore the insertion order.
const MAX_UNORDERED_DRAIN: usize = 32;

/// An insert-only map. It inserts through a shared reference, and its references stay valid.
///
/// It holds the scratch buffers of nested values, so that editors for two keys of one map can exist at the same time.
#[doc(alias = "insert-only map")]
pub struct Frozen<K, V> {
    /// The first key and its value are stored inline, because most edits write under one key.
    key: OnceCell<K>,
    value: V,
    others: OnceCell<Box<Trie<K, V>>>,
}

/// A four-way trie over the bits of a keyed hash. A lookup visits about `log2(len) / 2` nodes.
struct Trie<K, V> {
    hasher: RandomState,
    root: OnceCell<Box<Node<K, V>>>,
    len: Cell<usize>,
    /// The hash of each key, by insertion index. It is unset until [`Frozen::key_at`] needs it.
    hashes: OnceCell<Native<RefCell<Vec<u64>>>>,
}

struct Node<K, V> {
    key: K,
    value: V,
    /// The insertion index. Iteration sorts by it, because a node's position depends on a random hash and edits must be
    /// deterministic.
    index: usize,
    children: [OnceCell<Box<Self>>; 4],
}

impl<K, V: Default> Default for Frozen<K, V> {
    fn default() -> Self {
        Self { key: OnceCell::new(), value: V::default(), others: OnceCell::new() }
    }
}

impl<K: Hash + Eq, V: Default> Frozen<K, V> {
    /// Returns the value of `key`, if there is one.
    #[must_use]
    pub fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        if self.key.get()?.borrow() == key {
            return Some(&self.value);
        }
        self.others.get()?.cell(key).get().map(|node| &node.value)
    }

    /// Returns the value of `key`. Inserts a default value if the key is missing.
    pub fn get_or_default<Q>(&self, key: &Q) -> &V
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        match self.key.get() {
            Some(first) if first.borrow() == key => return &self.value,
            Some(_) => {}
            None => {
                // The check above has shown that the cell is empty.
                _ = self.key.set(key.to_owned());
                return &self.value;
            }
        }
        let others = self.others.get_or_init(Box::default);
        let node = others.cell(key).get_or_init(|| {
            let key = key.to_owned();
            let index = others.len.replace(others.len.get() + 1);
            if let Some(hashes) = others.hashes.get() {
                hashes.borrow_mut().push(others.hasher.hash_one(&key));
            }
            Box::new(Node::new(key, index))
        });
        &node.value
    }

    /// Returns the key at this index in the order of insertion. The first call visits all keys.
    pub(crate) fn key_at(&self, index: usize) -> Option<&K> {
        let Some(index) = index.checked_sub(1) else { return self.key.get() };
        let others = self.others.get()?;
        let mut hashes = others.hashes.get_or_init(|| Native::new(RefCell::default)).borrow_mut();
        if hashes.is_empty() {
            self.for_each(|key, _| hashes.push(others.hasher.hash_one(key)));
        }
        // The list begins with the inline key.
        let mut hash = *hashes.get(index + 1)?;
        let mut node = others.root.get()?;
        while node.index != index {
            node = node.children[(hash & 3) as usize].get()?;
            hash = hash.rotate_right(2);
        }
        Some(&node.key)
    }
}

impl<K: Hash + Eq, V> Trie<K, V> {
    /// Returns the cell for the node of `key`. The cell is empty if there is no such node.
    fn cell<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> &OnceCell<Box<Node<K, V>>>
    where
        K: Borrow<Q>,
    {
        let mut hash = self.hasher.hash_one(key);
        let mut cell = &self.root;
        while let Some(node) = cell.get()
            && node.key.borrow() != key
        {
            cell = &node.children[(hash & 3) as usize];
            hash = hash.rotate_right(2);
        }
        cell
    }
}

impl<K, V> Trie<K, V> {
    fn drain(self, each: &mut dyn FnMut(K, &mut V)) {
        let mut stack: Vec<_> = self.root.into_inner().into_iter().collect();
        // Freeing many nodes in insertion order releases large contiguous blocks, which the delta can reuse.
        let mut ordered = Vec::new();
        ordered.resize_with(if self.len.get() > MAX_UNORDERED_DRAIN { self.len.get() } else { 0 }, || None);
        let mut consume = |node: Box<Node<K, V>>| {
            let Node { key, mut value, .. } = *node;
            each(key, &mut value);
        };
        while let Some(mut node) = stack.pop() {
            stack.extend(node.children.iter_mut().filter_map(OnceCell::take));
            match ordered.get_mut(node.index) {
                Some(slot) => *slot = Some(node),
                None => consume(node),
            }
        }
        for node in ordered.into_iter().flatten() {
            consume(node);
        }
    }
}

impl<K, V> Default for Trie<K, V> {
    fn default() -> Self {
        Self {
            hasher: RandomState::default(),
            root: OnceCell::new(),
            len: Cell::new(0),
            hashes: OnceCell::new(),
        }
    }
}

impl<K, V: Default> Node<K, V> {
    fn new(key: K, index: usize) -> Self {
        Self { key, value: V::default(), index, children: [const { OnceCell::new() }; 4] }
    }
}

impl<K, V> Frozen<K, V> {
    /// Returns the number of keys.
    pub(crate) fn len(&self) -> usize {
        usize::from(self.key.get().is_some()) + self.others.get().map_or(0, |others| others.len.get())
    }

    /// Returns whether any key satisfies `predicate`. Visits the keys in no particular order, and stops at the first
    /// match.
    pub(crate) fn any(&self, predicate: &mut dyn FnMut(&K) -> bool) -> bool {
        fn any_in_subtree<K, V>(
            cell: &OnceCell<Box<Node<K, V>>>,
            predicate: &mut dyn FnMut(&K) -> bool,
        ) -> bool {
            cell.get().is_some_and(|node| {
                predicate(&node.key) || node.children.iter().any(|it| any_in_subtree(it, predicate))
            })
        }
        self.key.get().is_some_and(&mut *predicate)
            || self.others.get().is_some_and(|it| any_in_subtree(&it.root, predicate))
    }

    /// Calls `each` for every key and value, in the order of insertion.
    pub fn for_each<'a>(&'a self, mut each: impl FnMut(&'a K, &'a V)) {
        if let Some(key) = self.key.get() {
            each(key, &self.value);
        }
        let mut nodes: Vec<_> = self.others.get().and_then(|others| others.root.get()).into_iter().collect();
        let mut visited = 0;
        while let Some(node) = nodes.get(visited) {
            nodes.extend(node.children.iter().filter_map(OnceCell::get));
            visited += 1;
        }
        sort::by_key(&mut nodes, |node| node.index);
        for node in nodes {
            each(&node.key, &node.value);
        }
    }

    /// Passes every key and value to `each`, in no particular order. The map must not be used afterwards.
    pub fn drain(&mut self, mut each: impl FnMut(K, &mut V)) {
        if let Some(key) = self.key.take() {
            each(key, &mut self.value);
        }
        if let Some(others) = self.others.take() {
            others.drain(&mut each);
        }
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for Frozen<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_map();
        self.for_each(|key, value| _ = out.entry(key, value));
        out.finish()
    }
}
