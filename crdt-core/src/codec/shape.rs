//! The shape (schema) of a type, and version 5 of the format, which stores the shape with a document.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use siphasher::sip128::SipHasher24;

use super::{DecodeError, HiddenRecords, Limits, Reader, Wire, Writer};
use crate::doc::Doc;
use crate::view::LEDGER_TAG;

/// The first byte of version 5: a shape, then a document in another version.
const NAMED: u8 = 5;

const CHECKSUM_LEN: usize = 16;

/// The header of the pseudo-field that holds a file's checksum: its tag, its length, a cleared position flag and an
/// empty name. It is the last part of the shape. No real field has this tag, so releases without checksums skip it.
const CHECKSUM_HEADER: [u8; 7] = {
    let tag = LEDGER_TAG;
    [
        tag as u8 | 0x80,
        (tag >> 7) as u8 | 0x80,
        (tag >> 14) as u8 | 0x80,
        (tag >> 21) as u8,
        2 + CHECKSUM_LEN as u8,
        0,
        0,
    ]
};

const STRUCT: &str = "struct";

/// The schema of a document: the replicated types that make it up, and the fields of its structs.
///
/// Different types can have entries with equal bytes, such as [`Max`](crate::Max) and [`Min`](crate::Min), or two fields
/// of one type. The shape tells them apart. It does not include the types of keys and values.
///
/// ```
/// use crdt_core::codec::Wire;
/// use crdt_core::{Max, Min};
///
/// let stored = Max::<u8>::shape().to_bytes();
/// assert!(Max::<u8>::shape().check(&stored).is_ok());
/// assert!(Min::<u8>::shape().check(&stored).is_err());
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(alias = "schema")]
pub struct Shape {
    /// The type's name. An empty name matches every shape.
    name: &'static str,
    parts: Vec<Part>,
}

/// A field of a struct, or the values of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Part {
    tag: u32,
    /// Whether the tag is the position of a field. The insertion of another field changes such a tag.
    is_position: bool,
    /// Whether the struct reads as empty without this field. This flag is not encoded.
    is_required: bool,
    name: &'static str,
    shape: Shape,
}

impl Shape {
    /// Returns the shape of a type without replicated parts. The name must never change.
    #[must_use]
    pub fn named(name: &'static str) -> Self {
        Self { name, parts: Vec::new() }
    }

    /// Returns the shape of a container whose values have the shape `values`.
    #[must_use]
    pub fn container(name: &'static str, values: Self) -> Self {
        Self {
            name,
            parts: Vec::from([Part {
                tag: 0,
                is_position: false,
                is_required: false,
                name: "",
                shape: values,
            }]),
        }
    }

    /// Returns the shape of a struct, for the derive macro. Each field has its tag, whether this is its position,
    /// its name, and its shape.
    #[doc(hidden)]
    #[must_use]
    pub fn of_fields(fields: &[(u32, bool, &'static str, Self)]) -> Self {
        let parts = fields.iter().cloned().map(|(tag, is_position, name, shape)| Part {
            tag,
            is_position,
            is_required: false,
            name,
            shape,
        });
        Self { name: STRUCT, parts: parts.collect() }
    }

    /// Marks the required fields of a struct, for the derive macro.
    #[doc(hidden)]
    #[must_use]
    pub fn with_required(mut self, tags: &[u32]) -> Self {
        for part in &mut self.parts {
            part.is_required = tags.contains(&part.tag);
        }
        self
    }

    /// Returns the shape to store with a document. It is that of the type, but lacks new required fields while they
    /// [hide records](HiddenRecords). So the next load finds these records again.
    #[must_use]
    pub fn of<T: Wire>(doc: &Doc<T>) -> Self {
        HiddenRecords::of(doc).map_or_else(T::shape, |hidden| hidden.shape)
    }

    /// Removes the required fields that a stored shape lacks, if they can hide a map key. Adds the path of each to
    /// `found`. `path` holds the names of the enclosing fields.
    pub(super) fn remove_new_required(
        &mut self,
        stored: &[u8],
        (path, is_in_map): (&[&'static str], bool),
        found: &mut Vec<Vec<&'static str>>,
    ) -> Result<(), DecodeError> {
        let mut input = Reader::new(stored, &Limits::TRUSTED);
        let mut tags = Vec::new();
        if read_name(&mut input)? != self.name {
            return Ok(());
        }
        let is_struct = self.name == STRUCT;
        // A list item is visible even without content, so a required field cannot hide it.
        let is_in_map = if is_struct { is_in_map } else { self.name != "List" };
        for _ in 0..input.count()? {
            let (tag, mut rest) = input.field()?;
            rest.number().and_then(|_| read_name(&mut rest))?;
            if let Some(part) = self.parts.iter_mut().find(|part| part.tag == tag && !tags.contains(&tag)) {
                let path: Vec<_> = path.iter().copied().chain(is_struct.then_some(part.name)).collect();
                part.shape.remove_new_required(rest.rest(), (&path, is_in_map), found)?;
                tags.push(tag);
            }
        }
        let is_new = |part: &mut Part| is_in_map && part.is_required && !tags.contains(&part.tag);
        found.extend(self.parts.extract_if(.., is_new).map(|part| [path, &[part.name]].concat()));
        Ok(())
    }

    /// Returns the bytes for [`check`](Shape::check).
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        self.encode_with_extra(0)
    }

    /// Returns the bytes of version 5 for an encoded document.
    pub(super) fn to_file(&self, document: &[u8]) -> Vec<u8> {
        let mut shape = self.encode_with_extra(1);
        shape.extend(CHECKSUM_HEADER);
        shape.extend(checksum(&shape, document));
        let mut out = Writer::default();
        out.raw(&[NAMED]);
        write_bytes(&shape, &mut out);
        out.raw(document);
        out.into_bytes()
    }

    /// Encodes the shape, with a part count that includes the `extra_parts` which the caller will append.
    fn encode_with_extra(&self, extra_parts: u64) -> Vec<u8> {
        let mut out = Writer::default();
        write_bytes(self.name.as_bytes(), &mut out);
        out.number(self.parts.len() as u64 + extra_parts);
        for part in &self.parts {
            let mut rest = Writer::default();
            rest.number(part.is_position);
            write_bytes(part.name.as_bytes(), &mut rest);
            rest.raw(&part.shape.to_bytes());
            out.number(part.tag);
            write_bytes(rest.bytes(), &mut out);
        }
        out.into_bytes()
    }

    /// Checks that this type can read the data of a type whose shape has these bytes. Fields may have been added,
    /// removed or renamed.
    ///
    /// # Errors
    /// [`DecodeError::OtherType`] if a part has another type, or if a field without `#[crdt(tag = N)]` has another
    /// position. Another error if the bytes are not a shape.
    pub fn check(&self, stored: &[u8]) -> Result<(), DecodeError> {
        match self.find_mismatch(stored, "")? {
            Some(reason) => Err(DecodeError::OtherType { reason }),
            None => Ok(()),
        }
    }

    /// Describes the first difference from a stored shape. `path` holds the names of the enclosing fields. The
    /// recursion depth depends only on `self`, so untrusted bytes cannot overflow the stack.
    fn find_mismatch(&self, stored: &[u8], path: &str) -> Result<Option<String>, DecodeError> {
        let mut input = Reader::new(stored, &Limits::TRUSTED);
        let name = read_name(&mut input)?;
        if name.is_empty() || self.name.is_empty() {
            return Ok(None);
        }
        if name != self.name {
            let place = if path.is_empty() { "the document".into() } else { format!("the field `{path}`") };
            let name: String = name.chars().take(64).collect();
            return Ok(Some(format!("{place} was written as {name:?}, and is read as {:?}", self.name)));
        }
        for _ in 0..input.count()? {
            let (tag, mut rest) = input.field()?;
            let was_position = rest.number()? == 1;
            let name = read_name(&mut rest)?;
            for part in &self.parts {
                let has_moved = was_position && part.is_position && part.name == name && part.tag != tag;
                if part.tag != tag && !has_moved {
                    continue;
                }
                let dot = if path.is_empty() || part.name.is_empty() { "" } else { "." };
                let path = format!("{path}{dot}{}", part.name);
                match part.shape.find_mismatch(rest.rest(), &path)? {
                    None if has_moved => {
                        let moved =
                            format!("the field `{path}` had the number {tag}, and now has {}", part.tag);
                        return Ok(Some(moved + "; if it is a new field with an old name, give it a tag"));
                    }
                    Some(reason) if !has_moved => return Ok(Some(reason)),
                    // A field with an old name and another type is a new field.
                    _ => {}
                }
            }
        }
        input.finish().map(|()| None)
    }
}

/// Decodes version 5 after the regular header decoder has failed with `error`. Verifies the checksum and the shape, and
/// returns the stored shape and the inner document. Returns `error` for any other version.
#[cold]
pub(super) fn decode_named<'a>(
    error: DecodeError,
    bytes: &'a [u8],
    shape: fn() -> Shape,
    limits: &Limits,
) -> Result<(&'a [u8], &'a [u8]), DecodeError> {
    if error != (DecodeError::Version { found: NAMED }) {
        return Err(error);
    }
    let mut input = Reader::new(bytes, limits);
    input.raw(1)?;
    let len = input.count()?;
    let stored = input.raw(len)?;
    let document = input.rest();
    if document.first() == Some(&NAMED) {
        return Err(DecodeError::Malformed { rule: "a document has one shape" });
    }
    if let Some((covered, sum)) = stored.split_last_chunk()
        && has_checksum_header(covered)
        && *sum != checksum(covered, document)
    {
        return Err(DecodeError::Checksum);
    }
    shape().check(stored)?;
    Ok((stored, document))
}

/// Returns whether `shape` ends with the checksum header. One wrong byte is tolerated, so that a file with a corrupt
/// header does not pass as a file without a checksum. The browser build requires an exact match, since the content of
/// such a file is intact.
fn has_checksum_header(shape: &[u8]) -> bool {
    if cfg!(crdt_client_only) {
        return shape.ends_with(&CHECKSUM_HEADER);
    }
    let pairs = shape.iter().rev().zip(CHECKSUM_HEADER.iter().rev());
    pairs.filter(|(found, expected)| found == expected).count() >= CHECKSUM_HEADER.len() - 1
}

fn checksum(shape: &[u8], document: &[u8]) -> [u8; CHECKSUM_LEN] {
    let hash = |key, bytes| SipHasher24::new_with_key(&key).hash(bytes).as_bytes();
    hash(hash([0; 16], shape), document)
}

fn write_bytes(bytes: &[u8], out: &mut Writer) {
    out.number(bytes.len() as u64);
    out.raw(bytes);
}

fn read_name<'a>(input: &mut Reader<'a>) -> Result<&'a str, DecodeError> {
    let len = input.count()?;
    str::from_utf8(input.raw(len)?).map_err(|_| DecodeError::Malformed { rule: "text is UTF-8" })
}
