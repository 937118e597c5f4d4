//! The primitives of the Yjs (lib0) encoding: numbers, strings and values. Numbers are unsigned LEB128 varints.

use serde::de::IgnoredAny;

/// JavaScript's `Number.MAX_SAFE_INTEGER`.
const MAX_NUMBER: u64 = (1 << 53) - 1;
/// The nesting limit, because clients decode values recursively.
const MAX_DEPTH: usize = 128;
const TOO_DEEP: Error = Error::Invalid("a value has more than 128 levels");

/// The tag of an object among the values.
pub(super) const OBJECT: u8 = 118;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Error {
    Invalid(&'static str),
    TooManyRanges,
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// A cursor over the unread bytes.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(super) fn byte(&mut self) -> Result<u8> {
        Ok(self.take(1)?[0])
    }

    pub(crate) fn number(&mut self) -> Result<u64> {
        self.number_up_to(MAX_NUMBER)
    }

    fn number_up_to(&mut self, max: u64) -> Result<u64> {
        let mut number = 0;
        for shift in (0..56).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 127) << shift;
            if byte < 128 && number <= max {
                return Ok(number);
            }
        }
        Err(Error::Invalid("a number has more than 53 bits"))
    }

    /// Reads a count of items. Each takes at least one byte, so the count cannot exceed the remaining input.
    pub(crate) fn count(&mut self) -> Result<usize> {
        let count = usize::try_from(self.number()?).ok().filter(|count| *count <= self.0.len());
        count.ok_or(Error::Invalid("a count or length exceeds the remaining bytes"))
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8]> {
        let len = self.count()?;
        self.take(len)
    }

    pub(crate) fn string(&mut self) -> Result<&'a str> {
        std::str::from_utf8(self.bytes()?).map_err(|_| Error::Invalid("a string is not UTF-8"))
    }

    /// Skips a value at this depth, and returns its tag.
    pub(super) fn skip_value(&mut self, depth: usize) -> Result<u8> {
        let tag = self.byte()?;
        match tag {
            // true, false, null and undefined
            120 | 121 | 126 | 127 => {}
            // The sign of an integer takes one more bit.
            125 => _ = self.number_up_to(2 * MAX_NUMBER + 1)?,
            124 => _ = self.take(4)?,
            122 | 123 => _ = self.take(8)?,
            119 => _ = self.string()?,
            116 => _ = self.bytes()?,
            117 | OBJECT if depth >= MAX_DEPTH => return Err(TOO_DEEP),
            117 | OBJECT => {
                for _ in 0..self.count()? {
                    if tag == OBJECT {
                        self.string()?;
                    }
                    self.skip_value(depth + 1)?;
                }
            }
            _ => return Err(Error::Invalid("a value has an unknown tag")),
        }
        Ok(tag)
    }

    /// Returns the bytes that were read since an earlier copy of this reader.
    pub(super) fn consumed_since(self, start: Self) -> &'a [u8] {
        &start.0[..start.0.len() - self.0.len()]
    }

    pub(crate) fn finish(self) -> Result<()> {
        if self.0.is_empty() { Ok(()) } else { Err(Error::Invalid("trailing bytes after the end")) }
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len).ok_or(Error::Invalid("unexpected end of input"))?;
        self.0 = rest;
        Ok(taken)
    }
}

pub(crate) fn check_json(json: &str) -> Result<()> {
    serde_json::from_str::<IgnoredAny>(json).map_err(|_| Error::Invalid("a string is not JSON"))?;
    let mut bytes = json.bytes();
    let mut in_string = false;
    let mut depth = 0;
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b'[' | b'{' if depth == MAX_DEPTH => return Err(TOO_DEEP),
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
    }
    Ok(())
}

pub(crate) fn put_numbers(out: &mut Vec<u8>, numbers: &[u64]) {
    for mut number in numbers.iter().copied() {
        while number > 127 {
            out.push(number as u8 | 128);
            number >>= 7;
        }
        out.push(number as u8);
    }
}

/// Appends bytes with their length.
pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_numbers(out, &[bytes.len() as u64]);
    out.extend_from_slice(bytes);
}
