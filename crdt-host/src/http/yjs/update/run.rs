//! A run: consecutive clocks of one client, which Yjs calls a struct.
//!
//! The low five bits of a run's first byte are its kind. The bits 128 and 64 announce the ids of its left and right neighbours.
//! Without both, its parent follows, and with the bit 32 a key. Then comes the content.

use super::bytes::{Error, OBJECT, Reader, Result, check_json, put_bytes, put_numbers};

/// Garbage-collected content of a removed parent (`GC` in Yjs). It has no neighbours either.
pub(super) const COLLECTED: u8 = 0;
pub(super) const REMOVED: u8 = 1;
const LEGACY_VALUES: u8 = 2;
const BYTES: u8 = 3;
const TEXT: u8 = 4;
const EMBED: u8 = 5;
const FORMAT: u8 = 6;
const CONTAINER: u8 = 7;
const VALUES: u8 = 8;
const SUBDOCUMENT: u8 = 9;
/// Clocks that the update lacks (`Skip` in Yjs).
pub(super) const GAP: u8 = 10;

const HAS_KEY: u8 = 32;
const HAS_RIGHT: u8 = 64;
const HAS_LEFT: u8 = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Id {
    pub(crate) client: u64,
    pub(crate) clock: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Run {
    /// The number of clocks. A text has one for each UTF-16 unit.
    pub(super) len: u64,
    pub(super) kind: u8,
    has_key: bool,
    pub(super) position: Position,
    /// Validated bytes, without the length of a text or the count of values.
    content: Vec<u8>,
}

#[derive(Clone, Debug)]
pub(super) enum Position {
    /// The left and the right neighbour. Only [`COLLECTED`] and [`GAP`] have neither.
    Between(Option<Id>, Option<Id>),
    /// The parent's id, unless it is a root type, and the encoded parent and key.
    InParent(Option<Id>, Box<[u8]>),
}

impl Id {
    pub(super) fn at(self, clock: u64) -> Self {
        Self { clock, ..self }
    }

    /// Returns the exclusive end of a range that starts at this id.
    pub(super) fn end(self, len: u64) -> Result<u64> {
        Some(self.clock + len)
            .filter(|end| *end <= 1 << 48)
            .ok_or(Error::Invalid("a clock (item number) has more than 48 bits; send the update unchanged"))
    }

    /// Reads the id of a neighbour or parent of the run at `self`. Rejects a later id of the same client, for which Yjs
    /// would throw.
    fn read_reference(self, reader: &mut Reader<'_>) -> Result<Self> {
        let other = Self { client: reader.number()?, clock: reader.number()? };
        if other.client == self.client && other.clock >= self.clock {
            return Err(Error::Invalid(
                "an item refers to a neighbour or parent that is not older than itself",
            ));
        }
        Ok(other)
    }
}

impl Run {
    /// Returns a run of the kind [`COLLECTED`] or [`GAP`].
    pub(super) fn without_position(kind: u8, len: u64) -> Self {
        Self { len, kind, has_key: false, position: Position::Between(None, None), content: Vec::new() }
    }

    pub(super) fn read(reader: &mut Reader<'_>, id: Id) -> Result<Self> {
        let header = reader.byte()?;
        let run = match header & 31 {
            kind @ (COLLECTED | GAP) => Self::without_position(kind, reader.number()?),
            kind => {
                let position = read_position(reader, header, id)?;
                let (len, content) = read_content(reader, kind)?;
                Self { len, kind, has_key: header & HAS_KEY != 0, position, content: content.to_vec() }
            }
        };
        if run.len == 0 { Err(Error::Invalid("an item has length 0")) } else { Ok(run) }
    }

    /// Appends the run that begins at the next clock, `id`. Returns that run if it must stay separate.
    pub(super) fn join(&mut self, id: Id, next: Self) -> Option<Self> {
        let continues = matches!(self.kind, REMOVED | TEXT | VALUES | LEGACY_VALUES)
            && next.neighbours() == (Some(id.at(id.clock - 1)), self.neighbours().1);
        if (self.kind, self.has_key) != (next.kind, next.has_key) || !(continues || self.kind == COLLECTED) {
            return Some(next);
        }
        self.len += next.len;
        self.content.extend(next.content);
        None
    }

    pub(super) fn without_content(self) -> Self {
        Self { kind: REMOVED, content: Vec::new(), ..self }
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let (left, right) = self.neighbours();
        let key = if self.has_key { HAS_KEY } else { 0 };
        out.push(self.kind | key | left.map_or(0, |_| HAS_LEFT) | right.map_or(0, |_| HAS_RIGHT));
        for id in left.into_iter().chain(right) {
            put_numbers(out, &[id.client, id.clock]);
        }
        if let Position::InParent(_, bytes) = &self.position {
            out.extend_from_slice(bytes);
        }
        match self.kind {
            TEXT => return put_bytes(out, &self.content),
            COLLECTED | GAP | REMOVED | VALUES | LEGACY_VALUES => put_numbers(out, &[self.len]),
            _ => {}
        }
        out.extend_from_slice(&self.content);
    }

    fn neighbours(&self) -> (Option<Id>, Option<Id>) {
        if let Position::Between(left, right) = self.position { (left, right) } else { (None, None) }
    }
}

/// Splits a run into consecutive pieces in a single pass.
pub(super) struct RunSplitter<'a> {
    run: &'a Run,
    id: Id,
    /// The first remaining clock.
    clock: u64,
    rest: Reader<'a>,
    /// Whether the last split has divided a surrogate pair. Each half becomes U+FFFD, as in Yjs.
    split_surrogate: bool,
}

impl<'a> RunSplitter<'a> {
    pub(super) fn new(id: Id, run: &'a Run) -> Self {
        Self { run, id, clock: id.clock, rest: Reader(&run.content), split_surrogate: false }
    }

    /// Returns the next piece, which ends before the clock `end`.
    pub(super) fn take_until(&mut self, end: u64) -> Run {
        let Self { run, id, clock, rest, .. } = *self;
        let len = end - clock;
        self.clock = end;
        let content = match run.kind {
            _ if len == run.len => return run.clone(),
            TEXT => self.take_text(len),
            VALUES | LEGACY_VALUES => {
                skip_values(&mut self.rest, run.kind, len).expect("the content was checked");
                self.rest.consumed_since(rest).to_vec()
            }
            _ => Vec::new(),
        };
        let position = match clock == id.clock || run.kind == COLLECTED {
            true => run.position.clone(),
            false => Position::Between(Some(id.at(clock - 1)), run.neighbours().1),
        };
        Run { len, position, content, ..*run }
    }

    /// Returns the next piece, which ends with the character or value that reaches `bytes` of content.
    pub(super) fn take_bytes(&mut self, bytes: usize) -> Result<Run> {
        let kind = self.run.kind;
        if self.rest.0.len() <= bytes || !matches!(kind, TEXT | VALUES | LEGACY_VALUES) {
            return Ok(self.take_until(self.id.clock + self.run.len));
        }
        let mut ahead = self.rest;
        let mut end = self.clock;
        while ahead.consumed_since(self.rest).len() < bytes {
            if kind == TEXT {
                let len = ahead.0[0].leading_ones().max(1) as usize;
                ahead.0 = &ahead.0[len..];
                end += u64::from(len == 4);
            } else {
                skip_values(&mut ahead, kind, 1)?;
            }
            end += 1;
        }
        Ok(self.take_until(end))
    }

    fn take_text(&mut self, mut units: u64) -> Vec<u8> {
        const REPLACEMENT: &[u8] = "\u{fffd}".as_bytes();
        let before = if self.split_surrogate { REPLACEMENT } else { &[] };
        units -= u64::from(std::mem::take(&mut self.split_surrogate));
        let mut len = 0;
        while units > 0 {
            let bytes = self.rest.0[len].leading_ones().max(1) as usize;
            self.split_surrogate = bytes == 4 && units == 1;
            units = units.saturating_sub(if bytes == 4 { 2 } else { 1 });
            len += bytes;
        }
        let (text, rest) = self.rest.0.split_at(len);
        self.rest.0 = rest;
        if self.split_surrogate {
            [before, &text[..len - 4], REPLACEMENT].concat()
        } else {
            [before, text].concat()
        }
    }
}

fn read_position(reader: &mut Reader<'_>, header: u8, id: Id) -> Result<Position> {
    if header & (HAS_LEFT | HAS_RIGHT) != 0 {
        let left = if header & HAS_LEFT != 0 { Some(id.read_reference(reader)?) } else { None };
        let right = if header & HAS_RIGHT != 0 { Some(id.read_reference(reader)?) } else { None };
        return Ok(Position::Between(left, right));
    }
    let start = *reader;
    let parent = match reader.number()? {
        0 => Some(id.read_reference(reader)?),
        1 => reader.string().map(|_| None)?,
        _ => return Err(Error::Invalid("a parent has an unknown form")),
    };
    if header & HAS_KEY != 0 {
        reader.string()?;
    }
    Ok(Position::InParent(parent, reader.consumed_since(start).into()))
}

/// Returns the number of clocks, and the content.
fn read_content<'a>(reader: &mut Reader<'a>, kind: u8) -> Result<(u64, &'a [u8])> {
    let len = if matches!(kind, REMOVED | VALUES | LEGACY_VALUES) { reader.number()? } else { 1 };
    let start = *reader;
    match kind {
        REMOVED => {}
        TEXT => return reader.string().map(|text| (text.encode_utf16().count() as u64, text.as_bytes())),
        VALUES | LEGACY_VALUES => skip_values(reader, kind, len)?,
        BYTES => _ = reader.bytes()?,
        EMBED => check_json(reader.string()?)?,
        FORMAT => {
            reader.string()?;
            check_json(reader.string()?)?;
        }
        CONTAINER => match reader.number()? {
            // An element or a hook of XML has a name.
            3 | 5 => _ = reader.string()?,
            0..=6 => {}
            _ => return Err(Error::Invalid("a container has an unknown type")),
        },
        SUBDOCUMENT => {
            reader.string()?;
            if reader.skip_value(0)? != OBJECT {
                return Err(Error::Invalid("the options of a subdocument are not an object"));
            }
        }
        _ => return Err(Error::Invalid("an item has an unknown content type")),
    }
    Ok((len, reader.consumed_since(start)))
}

fn skip_values(reader: &mut Reader<'_>, kind: u8, count: u64) -> Result<()> {
    for _ in 0..count {
        if kind == VALUES {
            reader.skip_value(0)?;
        } else {
            let json = reader.string()?;
            if json != "undefined" {
                check_json(json)?;
            }
        }
    }
    Ok(())
}
