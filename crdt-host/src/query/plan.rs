//! The query planner, which chooses an index and the ranges to scan in it.
//!
//! An index has one expression: the composite key of its columns. The equality fields come first, followed by the sort
//! fields or one range field. A range may include rows that do not match, because the selector rechecks each row.

use std::collections::BTreeMap;

use data_encoding::HEXLOWER;
use ring::digest::{SHA256, digest};

use super::key::{Column, Field, OTHER};
use super::selector::Predicate;
use super::syntax::Query;

/// Index keys are truncated to this length, so that long strings do not multiply the size of the file.
const INDEXED_BYTES: usize = 256;
/// An index has at most this many fields with `$in`, because each one at least doubles the ranges.
const MAX_IN_FIELDS: usize = 4;

/// The SQL of an index. User input is embedded as hexadecimal literals, because SQLite cannot match an index to bound
/// parameters.
#[derive(Clone, Debug)]
pub(super) struct Index {
    /// A hash of the other fields.
    pub(super) id: String,
    pub(super) expression: String,
    /// The `WHERE` clause of the partial index, which selects the names with the prefix.
    pub(super) predicate: String,
}

/// The use of an index by one query.
#[derive(Debug)]
pub(super) struct Plan<'a> {
    pub(super) index: Index,
    /// The composite keys of the equality fields. With `$in`, there are several, and each has its own range.
    pub(super) key_prefixes: Vec<Vec<u8>>,
    /// Whether the rows of a range are in query order, up to the truncation of index keys.
    pub(super) is_ordered: bool,
    /// The first column after the equality fields, which tests in `required` can bound.
    range_column: Column,
    required: Vec<(&'a Field, &'a Predicate)>,
}

impl<'a> Plan<'a> {
    /// Plans a query. Returns `None` if no index is better than a scan by name.
    pub(super) fn for_query(query: &'a Query) -> Option<Self> {
        let required = query.selector.required();
        let (mut columns, key_prefixes) = equal_fields(&required);
        let needs_order = !query.is_by_name() && !query.has_totals();
        let ranged = required.iter().find(|(_, test)| !needs_order && matches!(test, Predicate::Between(..)));
        if columns.is_empty() && ranged.is_none() && !needs_order {
            return None;
        }
        let ranged = ranged.map(|(field, _)| *field).filter(|field| **field != query.order[0].field);
        let rest = ranged.map_or_else(|| query.order.clone(), |field| vec![Column::ascending(field.clone())]);
        let range_column = rest[0].clone();
        columns.extend(rest);
        let index = Index::new(&query.prefix, &columns);
        Some(Self { index, key_prefixes, is_ordered: ranged.is_none(), range_column, required })
    }

    /// Returns the lowest and the highest index key to scan. `from` is the sort key of a bookmark, or empty.
    pub(super) fn range(&self, key_prefix: &[u8], from: &[u8]) -> (Vec<u8>, Vec<u8>) {
        let mut low = [key_prefix, if self.is_ordered { from } else { &[] }].concat();
        // No key begins with this byte.
        let mut high = [key_prefix, &[u8::MAX]].concat();
        for (_, test) in self.required.iter().filter(|(field, _)| **field == self.range_column.field) {
            let (first, last) = match test {
                Predicate::Between(first, last) if self.range_column.is_descending => {
                    (last.inverted(), first.inverted())
                }
                Predicate::Between(first, last) => (first.clone(), last.clone()),
                _ => continue,
            };
            low = low.max(first.bytes(key_prefix));
            high = high.min(last.bytes(key_prefix));
        }
        (truncate_key(&low, 0).to_vec(), truncate_key(&high, 0).to_vec())
    }
}

impl Index {
    fn new(prefix: &str, columns: &[Column]) -> Self {
        let columns = serde_json::to_vec(columns).expect("columns are plain data");
        let expression = format!("keys(name, checksum, value, X'{}')", HEXLOWER.encode(&columns));
        // UTF-8 has no byte FF.
        let predicate = format!("name >= X'{0}' AND name < X'{0}ff'", HEXLOWER.encode(prefix.as_bytes()));
        let id =
            HEXLOWER.encode(&digest(&SHA256, format!("{expression}{predicate}").as_bytes()).as_ref()[..16]);
        Self { id, expression, predicate }
    }
}

/// Truncates `keys` to the part that an index stores after a prefix of `prefix_len` bytes.
pub(super) fn truncate_key(keys: &[u8], prefix_len: usize) -> &[u8] {
    &keys[..keys.len().min(INDEXED_BYTES.saturating_sub(prefix_len))]
}

/// Returns the equality columns, of which at most one has several values, and all combinations of their keys.
fn equal_fields(required: &[(&Field, &Predicate)]) -> (Vec<Column>, Vec<Vec<u8>>) {
    let mut fields = BTreeMap::new();
    let mut has_several = false;
    let mut in_fields = 0;
    for (field, test) in required {
        let keys = match test {
            Predicate::Equal(key) => vec![key.as_slice()],
            Predicate::In(keys) if keys.is_empty() => Vec::new(),
            Predicate::In(keys) if in_fields < MAX_IN_FIELDS && (!has_several || keys.len() == 1) => {
                has_several |= keys.len() > 1;
                in_fields += 1;
                // All lists share one key, and any of them can contain a matching item.
                keys.iter().map(Vec::as_slice).chain([&[OTHER][..]]).collect()
            }
            _ => continue,
        };
        fields.insert(*field, keys);
    }
    let mut prefixes = vec![Vec::new()];
    for keys in fields.values() {
        let extend = |prefix: &Vec<u8>| {
            keys.iter().map(|key| truncate_key(&[&prefix[..], key].concat(), 0).to_vec()).collect::<Vec<_>>()
        };
        prefixes = prefixes.iter().flat_map(extend).collect();
    }
    // Long values can be truncated to the same key.
    prefixes.dedup();
    (fields.into_keys().cloned().map(Column::ascending).collect(), prefixes)
}
