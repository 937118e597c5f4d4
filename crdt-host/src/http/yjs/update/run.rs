//! A run: consecutive clocks of one client, which Yjs calls a struct.
//!
//! The low five bits of a run's first byte are its kind. The bits 128 and 64 announce the ids of its left and right neighbours.
//! Without both, its parent follows, and with the bit 32 a key. Then comes the content.

use super::bytes::{Error, OBJECT, Reader, Result, check_json, put_bytes, put_numbers};

/// Garbage-collected content of a removed parent (`GC` in Yjs). It has no neighbours either.
pub(super) const GONE: u8 = 0;
pub(super) const REMOVED: u8 = 1;
const OLD_VALUES: u8 = 2;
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
    pub(super) place: Place,
    /// Validated bytes, without the length of a text or the count of values.
    content: Vec<u8>,
}

#[derive(Clone, Debug)]
pub(super) enum Place {
    /// The left and the right neighbour. Only [`COLLECTED`] and [`GAP`] have neither.
    Between(Option<Id>, Option<Id>),
    /// The parent's id, unless it is a root type, and the encoded parent and key.
    In(Option<Id>, Box<[u8]>),
}

impl Id {
    pub(super) fn at(self, clock: u64) -> Self {
        Self { clock, ..self }
    }

    /// Returns the exclusive end of a range that starts at this id.
    pub(super) fn end(self, len: u64) -> Result<u64> {
        Some(self.clock + len)
            .filter(|end| *end <= 1 << 48)
            .ok_or(Error::Invalid("a clock has more than 48 bits"))
    }

    /// Reads the id of a neighbour or parent of the run at `self`. Rejects a later id of the same client, for which Yjs
    /// would throw.
    fn read_other(self, from: &mut Reader<'_>) -> Result<Self> {
        let other = Self { client: from.number()?, clock: from.number()? };
        if other.client == self.client && other.clock >= self.clock {
            return Err(Error::Invalid("a neighbour or parent is not older than its run"));
        }
        Ok(other)
    }
}

impl Run {
    /// Returns a run of the kind [`COLLECTED`] or [`GAP`].
    pub(super) fn placeless(kind: u8, len: u64) -> Self {
        Self { len, kind, has_key: false, place: Place::Between(None, None), content: Vec::new() }
    }

    pub(super) fn read(from: &mut Reader<'_>, id: Id) -> Result<Self> {
        let head = from.byte()?;
        let run = match head & 31 {
            kind @ (GONE | GAP) => Self::placeless(kind, from.number()?),
            kind => {
                let place = read_place(from, head, id)?;
                let (len, content) = read_content(from, kind)?;
                Self { len, kind, has_key: head & HAS_KEY != 0, place, content: content.to_vec() }
            }
        };
        if run.len == 0 { Err(Error::Invalid("a run has no clocks")) } else { Ok(run) }
    }

    /// Appends the run that begins at the next clock, `id`. Returns that run if it must stay separate.
    pub(super) fn join(&mut self, id: Id, next: Self) -> Option<Self> {
        let continues = matches!(self.kind, REMOVED | TEXT | VALUES | OLD_VALUES)
            && next.neighbours() == (Some(id.at(id.clock - 1)), self.neighbours().1);
        if (self.kind, self.has_key) != (next.kind, next.has_key) || !(continues || self.kind == GONE) {
            return Some(next);
        }
        self.len += next.len;
        self.content.extend(next.content);
        None
    }

    pub(super) fn without_content(self) -> Self {
        Self { kind: REMOVED, content: Vec::new(), ..self }
    }

    pub(super) fn write(&self, to: &mut Vec<u8>) {
        let (left, right) = self.neighbours();
        let key = if self.has_key { HAS_KEY } else { 0 };
        to.push(self.kind | key | left.map_or(0, |_| HAS_LEFT) | right.map_or(0, |_| HAS_RIGHT));
        for id in left.into_iter().chain(right) {
            put_numbers(to, &[id.client, id.clock]);
        }
        if let Place::In(_, bytes) = &self.place {
            to.extend_from_slice(bytes);
        }
        match self.kind {
            TEXT => return put_bytes(to, &self.content),
            GONE | GAP | REMOVED | VALUES | OLD_VALUES => put_numbers(to, &[self.len]),
            _ => {}
        }
        to.extend_from_slice(&self.content);
    }

    fn neighbours(&self) -> (Option<Id>, Option<Id>) {
        if let Place::Between(left, right) = self.place { (left, right) } else { (None, None) }
    }
}

/// Splits a run into consecutive pieces in a single pass.
pub(super) struct Cutter<'a> {
    run: &'a Run,
    id: Id,
    /// The first remaining clock.
    clock: u64,
    rest: Reader<'a>,
    /// Whether the last split has divided a surrogate pair. Each half becomes U+FFFD, as in Yjs.
    has_half: bool,
}

impl<'a> Cutter<'a> {
    pub(super) fn new(id: Id, run: &'a Run) -> Self {
        Self { run, id, clock: id.clock, rest: Reader(&run.content), has_half: false }
    }

    /// Returns the next piece, which ends before the clock `end`.
    pub(super) fn cut(&mut self, end: u64) -> Run {
        let Self { run, id, clock, rest, .. } = *self;
        let len = end - clock;
        self.clock = end;
        let content = match run.kind {
            _ if len == run.len => return run.clone(),
            TEXT => self.text(len),
            VALUES | OLD_VALUES => {
                skip_values(&mut self.rest, run.kind, len).expect("the content was checked");
                self.rest.since(rest).to_vec()
            }
            _ => Vec::new(),
        };
        let place = match clock == id.clock || run.kind == GONE {
            true => run.place.clone(),
            false => Place::Between(Some(id.at(clock - 1)), run.neighbours().1),
        };
        Run { len, place, content, ..*run }
    }

    /// Returns the next piece, which ends with the character or value that reaches `bytes` of content.
    pub(super) fn cut_bytes(&mut self, bytes: usize) -> Result<Run> {
        let kind = self.run.kind;
        if self.rest.0.len() <= bytes || !matches!(kind, TEXT | VALUES | OLD_VALUES) {
            return Ok(self.cut(self.id.clock + self.run.len));
        }
        let mut ahead = self.rest;
        let mut end = self.clock;
        while ahead.since(self.rest).len() < bytes {
            if kind == TEXT {
                let len = ahead.0[0].leading_ones().max(1) as usize;
                ahead.0 = &ahead.0[len..];
                end += u64::from(len == 4);
            } else {
                skip_values(&mut ahead, kind, 1)?;
            }
            end += 1;
        }
        Ok(self.cut(end))
    }

    fn text(&mut self, mut units: u64) -> Vec<u8> {
        const HALF: &[u8] = "\u{fffd}".as_bytes();
        let before = if self.has_half { HALF } else { &[] };
        units -= u64::from(std::mem::take(&mut self.has_half));
        let mut len = 0;
        while units > 0 {
            let bytes = self.rest.0[len].leading_ones().max(1) as usize;
            self.has_half = bytes == 4 && units == 1;
            units = units.saturating_sub(if bytes == 4 { 2 } else { 1 });
            len += bytes;
        }
        let (text, rest) = self.rest.0.split_at(len);
        self.rest.0 = rest;
        if self.has_half { [before, &text[..len - 4], HALF].concat() } else { [before, text].concat() }
    }
}

fn read_place(from: &mut Reader<'_>, head: u8, id: Id) -> Result<Place> {
    if head & (HAS_LEFT | HAS_RIGHT) != 0 {
        let left = if head & HAS_LEFT != 0 { Some(id.read_other(from)?) } else { None };
        let right = if head & HAS_RIGHT != 0 { Some(id.read_other(from)?) } else { None };
        return Ok(Place::Between(left, right));
    }
    let start = *from;
    let parent = match from.number()? {
        0 => Some(id.read_other(from)?),
        1 => from.string().map(|_| None)?,
        _ => return Err(Error::Invalid("a parent has an unknown form")),
    };
    if head & HAS_KEY != 0 {
        from.string()?;
    }
    Ok(Place::In(parent, from.since(start).into()))
}

/// Returns the number of clocks, and the content.
fn read_content<'a>(from: &mut Reader<'a>, kind: u8) -> Result<(u64, &'a [u8])> {
    let len = if matches!(kind, REMOVED | VALUES | OLD_VALUES) { from.number()? } else { 1 };
    let start = *from;
    match kind {
        REMOVED => {}
        TEXT => return from.string().map(|text| (text.encode_utf16().count() as u64, text.as_bytes())),
        VALUES | OLD_VALUES => skip_values(from, kind, len)?,
        BYTES => _ = from.bytes()?,
        EMBED => check_json(from.string()?)?,
        FORMAT => {
            from.string()?;
            check_json(from.string()?)?;
        }
        CONTAINER => match from.number()? {
            // An element or a hook of XML has a name.
            3 | 5 => _ = from.string()?,
            0..=6 => {}
            _ => return Err(Error::Invalid("a container has an unknown type")),
        },
        SUBDOCUMENT => {
            from.string()?;
            if from.value(0)? != OBJECT {
                return Err(Error::Invalid("the options of a subdocument are no object"));
            }
        }
        _ => return Err(Error::Invalid("a run has an unknown kind")),
    }
    Ok((len, from.since(start)))
}

fn skip_values(from: &mut Reader<'_>, kind: u8, count: u64) -> Result<()> {
    for _ in 0..count {
        if kind == VALUES {
            from.value(0)?;
        } else {
            let json = from.string()?;
            if json != "undefined" {
                check_json(json)?;
            }
        }
    }
    Ok(())
}
