//! The path to the value of an unreadable entry.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use super::value::{check_utf8, write_value};
use super::{DecodeError, Reader};
use crate::clock::Stamp;

/// One step of the path to a value: a field of a struct, or a key of a map.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// A field of a derived struct.
    Field {
        /// Its tag in the encoded bytes.
        tag: u32,
        /// Its name in this build.
        name: &'static str,
    },
    /// A key, in MessagePack.
    Key(Box<[u8]>),
}

/// Shows a field as its name and a key as text: `"alice"`, `7`.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Field { name, .. } => f.write_str(name),
            Self::Key(key) => write_value(key, f),
        }
    }
}

/// Records the path, the timestamp and the structure of an unreadable entry: see [`Wire::trace`](super::Wire::trace).
#[derive(Clone, Debug, Default)]
pub struct Trace {
    pub(super) path: Vec<Step>,
    pub(super) stamp: Option<Stamp>,
    /// The length of the outermost field in bytes.
    pub(super) field: Option<usize>,
    /// Whether the end of the entry was assumed rather than parsed.
    pub(super) is_guess: bool,
    /// Whether the last key or value is an array or a map, or may be one.
    pub(super) is_compound: bool,
}

impl Trace {
    /// Skips a key and adds it to the path.
    ///
    /// # Errors
    /// If the next bytes are not a MessagePack value.
    pub fn key(&mut self, input: &mut Reader<'_>) -> Result<(), DecodeError> {
        let key = self.skip_value(input)?;
        self.path.push(Step::Key(key.into()));
        Ok(())
    }

    /// Skips a value.
    ///
    /// # Errors
    /// If the next bytes are not a MessagePack value.
    pub fn value(&mut self, input: &mut Reader<'_>) -> Result<(), DecodeError> {
        self.skip_value(input).map(drop)
    }

    /// Skips a value and returns its bytes. Rejects invalid UTF-8 in a string, because that is corruption and not a
    /// newer build's value.
    fn skip_value<'a>(&mut self, input: &mut Reader<'a>) -> Result<&'a [u8], DecodeError> {
        let len = input.value_len()?;
        let value = input.raw(len)?;
        self.is_compound = matches!(value.first(), Some(0x80..=0x9f | 0xdc..=0xdf));
        check_utf8(value).map(|()| value)
    }

    /// Reads a timestamp and records it as the entry's timestamp.
    ///
    /// # Errors
    /// If the input ends.
    pub fn stamp(&mut self, input: &mut Reader<'_>) -> Result<(), DecodeError> {
        self.stamp = Some(Stamp::from_bits(u64::from_be_bytes(input.array()?)));
        Ok(())
    }

    /// Enters a field that [`Writer::field`](super::Writer::field) wrote. Returns its tag, and a reader of
    /// its content.
    ///
    /// # Errors
    /// If the input ends before the field does.
    pub fn enter<'a>(&mut self, input: &mut Reader<'a>) -> Result<(u32, Reader<'a>), DecodeError> {
        let (tag, inner) = input.field()?;
        self.field.get_or_insert(inner.len());
        Ok((tag, inner))
    }

    /// Adds the entered field to the path.
    pub fn field(&mut self, tag: u32, name: &'static str) {
        self.path.push(Step::Field { tag, name });
    }

    /// Checks that no bytes of the entered field remain.
    ///
    /// # Errors
    /// [`DecodeError::Malformed`] if bytes remain.
    pub fn leave(&self, input: &Reader<'_>) -> Result<(), DecodeError> {
        if self.is_guess { Ok(()) } else { input.finish() }
    }

    /// Assumes that the entry ends with the unreadable value, as it does for most types.
    ///
    /// # Errors
    /// If there is any other error.
    pub fn guess<E>(&mut self, read: Result<E, DecodeError>) -> Result<(), DecodeError> {
        match read {
            Ok(_) => Ok(()),
            Err(DecodeError::Value { .. }) => {
                self.is_guess = true;
                self.is_compound = true;
                Ok(())
            }
            Err(error) => Err(error),
        }
    }
}
