//! Schema evolution: detects stored records that a newly required field would hide.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

use super::unread::{NO_LIMITS, Tracer};
use super::{Reader, Shape, Step, Trace, Wire, Writer};
use crate::clock::CausalContext;
use crate::doc::Doc;

/// Records that are hidden, because they were stored before their struct gained a [required
/// field](derive@crate::Crdt#required-fields).
///
/// They look like the [leftovers](crate::OrMap::leftovers) of removed records. Only the stored [`Shape`] tells them apart, so
/// save files with [`Doc::encode`]. After a load that finds such records, maps drop no leftovers until the next load.
/// Write the field to bring a record back, or `remove` its key. `Display` writes one line for a log.
///
/// ```
/// use crdt_core::codec::{HiddenRecords, Limits};
/// use crdt_core::{Crdt, Doc, LwwRegister, OrMap, Replica, Text};
///
/// #[derive(Crdt)]
/// struct OldCard {
///     title: Text,
/// }
/// #[derive(Crdt)]
/// struct Card {
///     title: Text,
///     #[crdt(required)]
///     author: LwwRegister<String>,
/// }
///
/// let (mut me, mut old) = (Replica::random(), Doc::<OrMap<u32, OldCard>>::default());
/// let _ = old.update(&mut me, |cards| cards.entry(&1).title.push_str("Dig"));
/// let mut cards = Doc::<OrMap<u32, Card>>::decode(&old.encode()?, &Limits::default())?;
/// assert_eq!(HiddenRecords::of(&cards).map(|hidden| hidden.records), Some(1));
///
/// let keys: Vec<u32> = cards.leftovers().map(|(key, _)| *key).collect();
/// let _ = cards.update(&mut me, |cards| keys.iter().for_each(|key| cards.entry(key).author.set("?".into())));
/// assert!(cards[&1].title == "Dig" && HiddenRecords::of(&cards).is_none());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HiddenRecords {
    /// The number of records. It includes the leftovers of their struct.
    pub records: usize,
    /// The new required fields, such as `cards.author`.
    pub fields: Vec<String>,
    /// The shape of the type without these fields.
    pub(super) shape: Shape,
}

impl HiddenRecords {
    /// Returns the records that are still hidden. Takes constant time if the load found none, and otherwise scans all
    /// entries.
    #[must_use]
    pub fn of<T: Wire>(doc: &Doc<T>) -> Option<Self> {
        Self::find(doc, doc.source()?.shape.as_deref()?)
    }

    /// Finds hidden records after a load, and protects them from being dropped as leftovers. `stored` is the [encoded
    /// shape](Shape::to_bytes) that was saved with the data. [`Doc::decode`] calls this for the bytes of
    /// [`Doc::encode`].
    ///
    /// It reads entries only if the type has a new required field.
    #[doc(hidden)]
    pub fn protect<T: Wire>(doc: &mut Doc<T>, stored: &[u8]) -> Option<Self> {
        let hidden = Self::find(doc, stored)?;
        doc.source_mut().shape = Some(hidden.shape.to_bytes().into());
        Some(hidden)
    }

    #[cold]
    fn find<T: Wire>(doc: &Doc<T>, stored: &[u8]) -> Option<Self> {
        Self::from_leftovers(T::shape(), stored, T::trace, &|each| {
            let mut tombstones = Vec::new();
            T::tombstones(doc, &mut |dots| tombstones.extend(dots.iter().map(|dot| doc.ids().dot(*dot))));
            let tombstones: CausalContext = tombstones.into_iter().collect();
            let Ok(()) = doc.try_for_each_run::<core::convert::Infallible>(|(dot, entry)| {
                if T::standing(Some(doc), entry, *dot).is_cut && !tombstones.contains(*dot) {
                    let mut bytes = Writer::default();
                    // An encoding error only truncates the path, so it is safe to ignore.
                    let _ = T::encode_entry(entry, &mut bytes);
                    each(bytes.bytes());
                }
                Ok(())
            });
        })
    }

    /// Counts the records among `leftovers` whose struct has a required field that the `stored` shape lacks.
    fn from_leftovers(
        mut shape: Shape,
        stored: &[u8],
        tracer: Tracer,
        leftovers: &EntrySource<'_>,
    ) -> Option<Self> {
        let mut fields = Vec::new();
        let mut records = BTreeSet::new();
        shape.remove_new_required(stored, (&[], false), &mut fields).ok()?;
        if fields.is_empty() {
            return None;
        }
        leftovers(&mut |entry| {
            let mut trace = Trace::default();
            let _ = tracer(&mut Reader::new(entry, &NO_LIMITS), &mut trace);
            records.extend(fields.iter().find_map(|field| record_prefix(&trace.path, field)));
        });
        let fields = fields.iter().map(|field| field.join(".")).collect();
        (!records.is_empty()).then_some(Self { records: records.len(), fields, shape })
    }
}

impl fmt::Display for HiddenRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} stored records are hidden, because they lack the new required field `{}`; write it for each key of \
             `leftovers`, or remove `#[crdt(required)]` until all records have it",
            self.records,
            self.fields.join("` or `")
        )
    }
}

/// Passes the encoded bytes of each entry to a callback.
type EntrySource<'a> = dyn Fn(&mut dyn FnMut(&[u8])) + 'a;

/// Returns the prefix of `path` that identifies the record containing `field`, or `None` if the path leads elsewhere.
fn record_prefix(path: &[Step], field: &[&str]) -> Option<Vec<String>> {
    let (_, outer) = field.split_last()?;
    let mut names = path.iter().enumerate().filter_map(|(index, step)| match step {
        Step::Field { name, .. } => Some((index, name)),
        Step::Key(_) => None,
    });
    let is_inside = outer.iter().all(|outer| names.next().is_some_and(|(_, name)| name == outer));
    let end = names.next().map_or(path.len(), |(index, _)| index);
    is_inside.then(|| path[..end].iter().map(ToString::to_string).collect())
}
