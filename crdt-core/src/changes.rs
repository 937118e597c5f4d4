//! Change sets: the keys, list items and text ranges that deltas have changed.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;
use core::hash::Hash;

use foldhash::fast::RandomState;
use hashbrown::HashSet;
use once_cell::race::OnceBox;

use crate::clock::CausalContext;
use crate::doc::{Delta, Doc, Journal};
use crate::dot::Dot;
#[cfg(feature = "json")]
use crate::json::{JsonEntry, Touched};
use crate::sort;
#[cfg(feature = "derive")]
use crate::text::{Text, TextChange, TextEntry};
use crate::view::Crdt;

/// The entries that were added to a document and removed from it, from a [`Journal`] or from `Node::watch` of `crdt-sync`.
///
/// An entry is a typed path with a payload. Match on the path to locate the change, then read the current value from
/// the document:
///
/// | type | its entry |
/// |---|---|
/// | a derived struct `Shop` | the enum `ShopEntry`, with a variant for each field |
/// | `OrMap`, `LwwMap`, the expiring maps, `RwSet` | a pair of the key and the rest |
/// | `OrSet`, `GSet` | the element |
/// | `List` | a [`ListEntry`](crate::entry::ListEntry), with the id of its item |
/// | `Text`, `Json` | an argument for `text` or `json`, which need the features `derive` and `json`, respectively |
/// | counters, registers, flags | only the payload |
///
/// Every path whose value changed has an entry here, including after a removal. The value at a listed path can also be
/// unchanged, for example if a write lost to a concurrent one. If a [required
/// field](derive@crate::Crdt#required-fields) is listed, read its whole struct again, because that field determines
/// whether the others are visible.
///
/// ```
/// use crdt_core::{Crdt, Doc, Journal, LwwMap, Replica, Text};
///
/// #[derive(Crdt)]
/// struct Page {
///     settings: LwwMap<String, u32>,
///     note: Text,
/// }
///
/// let (mut me, mut page, mut journal) = (Replica::random(), Doc::<Page>::new(), Journal::default());
/// let _ = page.update(&mut me, |page| {
///     page.settings.insert("width".to_owned(), 80);
///     page.note.push_str("the cat");
/// });
/// let _ = journal.update(&mut page, &mut me, |page| {
///     page.settings.remove("width");
///     page.note.replace(4..7, "dog");
/// });
///
/// let changes = journal.changes(&page);
/// let keys = changes.keys(|_, entry| if let PageEntry::Settings((key, _)) = entry { Some(key) } else { None });
/// assert_eq!(keys, ["width"]);
/// let splices = changes.text(&page.note, |_, entry| if let PageEntry::Note(text) = entry { Some(text) } else { None });
/// assert_eq!((splices[0].at, splices[0].removed, splices[0].inserted.as_str()), (4, 3, "dog"));
/// ```
pub struct Changes<T: Crdt> {
    added: Added<T>,
    removed: Delta<T>,
    is_complete: bool,
}

enum Added<T: Crdt> {
    Listed(Delta<T>),
    /// All entries of a document that is not empty. They are copied on their first use.
    All {
        copy: OnceBox<Delta<T>>,
        read_doc: Box<ReadDoc<T>>,
    },
}

/// Passes a document to its argument, and returns the result.
type ReadDoc<T> = dyn Fn(fn(&Doc<T>) -> Delta<T>) -> Delta<T> + Send + Sync;

impl<T: Crdt> Journal<T> {
    /// Returns the net changes. `doc` is the document after the last recorded delta.
    #[must_use]
    pub fn changes(mut self, doc: &Doc<T>) -> Changes<T> {
        sort::by_dot(&mut self.removed);
        Changes {
            added: Added::Listed(doc.entries_of(&self.added)),
            removed: Delta::new(self.removed, CausalContext::default()),
            is_complete: !self.has_unreadable,
        }
    }
}

impl<T: Crdt> Changes<T> {
    /// Returns the changes of [`Journal::of_all`], but copies the entries only if they are read. `read_doc` must pass
    /// `doc` to its argument, and `doc` must not change while the result exists.
    #[doc(hidden)]
    #[must_use]
    pub fn of_all(doc: &Doc<T>, read_doc: Box<ReadDoc<T>>) -> Self {
        let added = match doc.live_len() {
            0 => Added::Listed(Delta::default()),
            _ => Added::All { copy: OnceBox::new(), read_doc },
        };
        Self { added, removed: Delta::default(), is_complete: doc.unreadable_len() == 0 }
    }

    /// Returns the new entries, sorted by dot. Each character of a text is one entry.
    #[must_use]
    pub fn added(&self) -> &[(Dot, T::Entry)] {
        self.added_delta().entries()
    }

    /// Returns the entries that were removed or replaced, with their former content.
    #[must_use]
    pub fn removed(&self) -> &[(Dot, T::Entry)] {
        self.removed.entries()
    }

    /// Returns whether nothing has changed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let has_added_nothing = matches!(&self.added, Added::Listed(added) if added.is_empty());
        self.is_complete && has_added_nothing && self.removed.is_empty()
    }

    /// Returns `false` if entries that this build [cannot read](Doc::unreadable_len) were added or removed. Such
    /// entries can make an unlisted key visible, so read the whole document in that case.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns each result of `pick` once, such as the key of a map or the id of a list item.
    ///
    /// `pick` gets the removed entries and then the added ones. Of neighbouring characters in a text, it may get only one.
    pub fn keys<'a, K: Hash + Eq + Clone>(
        &'a self,
        pick: impl FnMut(Dot, &'a T::Entry) -> Option<K>,
    ) -> Vec<K> {
        let mut seen = HashSet::with_hasher(RandomState::default());
        self.select_entries(pick).map(|(_, key, _)| key).filter(|key| seen.insert(key.clone())).collect()
    }

    /// Returns the changes of one text, in the order in which an editor component applies them. `now` is the current
    /// text, or an empty one if the text was removed. `pick` selects the text's entries.
    #[cfg(feature = "derive")]
    pub fn text<'a>(
        &'a self,
        now: &Text,
        pick: impl FnMut(Dot, &'a T::Entry) -> Option<&'a TextEntry>,
    ) -> Vec<TextChange> {
        let entries: Vec<_> =
            self.select_entries(pick).map(|(dot, entry, is_added)| (dot, entry.clone(), is_added)).collect();
        now.changes_from_entries(&entries)
    }

    /// Returns the changed paths of one [`Json`](crate::Json), as a tree. `pick` selects its entries.
    #[cfg(feature = "json")]
    pub fn json<'a>(&'a self, pick: impl FnMut(Dot, &'a T::Entry) -> Option<&'a JsonEntry>) -> Touched {
        let mut root = Touched::default();
        for (dot, entry, is_added) in self.select_entries(pick) {
            root.add(dot, entry, is_added);
        }
        root
    }

    fn added_delta(&self) -> &Delta<T> {
        match &self.added {
            Added::Listed(added) => added,
            Added::All { copy, read_doc } => {
                copy.get_or_init(|| Box::new(read_doc(|doc| doc.entries_of(&doc.context()))))
            }
        }
    }

    /// Returns the results of `pick` with their dots, and whether their entries were added.
    fn select_entries<'a, R>(
        &'a self,
        mut pick: impl FnMut(Dot, &'a T::Entry) -> Option<R>,
    ) -> impl Iterator<Item = (Dot, R, bool)> {
        let tagged = |delta: &'a Delta<T>, is_added| delta.entries.iter().map(move |entry| (entry, is_added));
        let all = tagged(&self.removed, false).chain(tagged(self.added_delta(), true));
        all.filter_map(move |((dot, entry), is_added)| Some((*dot, pick(*dot, entry)?, is_added)))
    }
}

impl<T: Crdt> fmt::Debug for Changes<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("Changes");
        out.field("added", self.added_delta()).field("removed", &self.removed).finish_non_exhaustive()
    }
}
