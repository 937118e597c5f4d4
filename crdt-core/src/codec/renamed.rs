//! Finds a field that loses its value, because its type writes one name and reads another.
//!
//! A type may also skip a field on purpose, or normalise its value. Serde reports none of this, so the check changes the
//! bytes of each field that does not come back, and decodes them again.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use super::parts::{Field, contains_all_parts, parts_with_fields, sorted_parts};
use super::probe::Findings;
use super::value::value_len;

/// The maximum number of names to examine. Each costs a decoding of the whole value, and a map can have any number of keys.
const MAX_EXAMINED: usize = 64;
/// A binary of one byte that is not UTF-8. A type that reads it either fails, or shows it.
const GARBAGE: [u8; 3] = [0xc4, 1, 0xff];

/// The MessagePack bytes of a value, before and after its type has read them.
pub(super) struct RoundTrip<'a> {
    pub(super) written: &'a [u8],
    pub(super) again: &'a [u8],
    /// The result of the probe that has read `written`.
    pub(super) findings: &'a Findings,
    /// Decodes other bytes with the same type, and encodes the result.
    pub(super) reencode: &'a dyn Fn(&[u8]) -> Option<Vec<u8>>,
}

impl RoundTrip<'_> {
    /// Returns the written name of a field that is lost in this way.
    pub(super) fn renamed_field(&self) -> Option<String> {
        if self.written == self.again {
            return None;
        }
        let kept = sorted_parts(self.again);
        let parts = parts_with_fields(self.written);
        let mut examined = Vec::new();
        let mut field = Field::default();
        let mut ignored_value = 0..0;
        for &(part, innermost) in &parts {
            // The parts inside an ignored field count as its own.
            if !ignored_value.contains(&self.key_end(innermost)) {
                field = innermost;
                ignored_value = self.known_names(field).map_or(0..0, |_| self.value_range(field));
            }
            let names = self.known_names(field);
            if kept.binary_search(&part).is_ok() || examined.contains(&(field.key, names)) {
                continue;
            }
            let Ok(name) = rmp_serde::from_slice::<String>(field.key) else { continue };
            let is_renamed = match names {
                Some(names) => {
                    let is_written =
                        |key: &[u8]| parts.iter().any(|(_, other)| *other == Field { key, ..field });
                    let mut keys = names.iter().filter_map(|name| rmp_serde::to_vec(name).ok());
                    keys.any(|key| !is_written(&key) && self.returns_under(&key, field, part))
                }
                None => self.findings.is_guessed && self.is_never_read(field),
            };
            if is_renamed {
                return Some(name);
            }
            examined.push((field.key, names));
            if examined.len() == MAX_EXAMINED {
                break;
            }
        }
        None
    }

    /// Returns the names that the struct of this field reads, if it has ignored the field.
    fn known_names(&self, field: Field<'_>) -> Option<&'static [&'static str]> {
        let address = field.key.as_ptr_range().end.addr();
        let index = self.findings.ignored.binary_search_by_key(&address, |ignored| ignored.address).ok()?;
        Some(self.findings.ignored[index].known_names)
    }

    /// Returns whether the type reads a field under another key: its `lost` part returns, or replaces the default. Neither
    /// happens to a field that the type skips on purpose.
    fn returns_under(&self, key: &[u8], field: Field<'_>, lost: u64) -> bool {
        let end = self.key_end(field);
        self.reencode_with(end - field.key.len()..end, key)
            .is_some_and(|read| sorted_parts(&read).contains(&lost) || !contains_all_parts(&read, self.again))
    }

    /// Returns whether the value of a field has no effect. No probe sees the fields that serde has buffered.
    fn is_never_read(&self, field: Field<'_>) -> bool {
        self.reencode_with(self.value_range(field), &GARBAGE)
            .is_some_and(|read| sorted_parts(&read) == sorted_parts(self.again))
    }

    fn reencode_with(&self, replaced: Range<usize>, bytes: &[u8]) -> Option<Vec<u8>> {
        (self.reencode)(&[&self.written[..replaced.start], bytes, &self.written[replaced.end..]].concat())
    }

    fn value_range(&self, field: Field<'_>) -> Range<usize> {
        let start = self.key_end(field);
        start..start + value_len(&self.written[start..], usize::MAX).unwrap_or(0)
    }

    /// Returns the offset after the key of a field, or 0 outside of all maps.
    fn key_end(&self, field: Field<'_>) -> usize {
        if field.key.is_empty() {
            return 0;
        }
        field.key.as_ptr_range().end.addr() - self.written.as_ptr().addr()
    }
}
