//! The messages of both protocols. Each is a type and a body. Hocuspocus puts the name of the document before them.

use axum::body::Bytes;
use axum::http::StatusCode;
use crdt_web::server::Refusal;

use super::update::bytes::{Error, Reader, Result, check_json, put_bytes, put_numbers};
use super::update::ranges::Vector;
use crate::http::message::problem::Problem;

pub(super) const SYNC: u64 = 0;
pub(super) const AWARENESS: u64 = 1;
const AUTH: u64 = 2;
const QUERY: u64 = 3;
const LEAVE: u64 = 7;
const STATUS: u64 = 8;
/// The message types of [`SYNC`]: sync step 1 (state vector), sync step 2 (difference), and incremental update.
const VECTOR: u64 = 0;
const DIFFERENCE: u64 = 1;
pub(super) const UPDATE: u64 = 2;

/// The maximum number of runs and deleted ranges in a document. Each takes about 200 bytes of memory.
pub(super) const MAX_RANGES: usize = 1_000_000;

pub(super) enum Incoming<'a> {
    Vector(Vector),
    /// The flag is true for sync step 2, the response to the host's state vector.
    Update(&'a [u8], bool),
    Awareness(Vec<State<'a>>),
    Query,
    Token(&'a str),
    Leave,
    Unknown,
}

/// The awareness of one client. Without JSON, the client has left.
#[derive(Clone, Copy)]
pub(super) struct State<'a> {
    pub(super) client: u64,
    pub(super) clock: u64,
    pub(super) json: Option<&'a str>,
}

impl<'a> Incoming<'a> {
    pub(super) fn read(mut from: Reader<'a>) -> Result<Self> {
        let message = match from.number()? {
            SYNC => match from.number()? {
                VECTOR => Self::Vector(list(from.bytes()?, |from| Ok((from.number()?, from.number()?)))?),
                step @ (DIFFERENCE | UPDATE) => Self::Update(from.bytes()?, step == DIFFERENCE),
                _ => return Ok(Self::Unknown),
            },
            AWARENESS => Self::Awareness(list(from.bytes()?, State::read)?),
            // Newer clients append a version or a reason to the next three.
            AUTH if from.number()? == 0 => return Ok(Self::Token(from.string()?)),
            QUERY => return Ok(Self::Query),
            LEAVE => return Ok(Self::Leave),
            _ => return Ok(Self::Unknown),
        };
        from.finish().map(|()| message)
    }
}

impl<'a> State<'a> {
    pub(super) fn read(from: &mut Reader<'a>) -> Result<Self> {
        let client = from.number()?;
        let clock = from.number()?;
        let json = from.string()?;
        check_json(json)?;
        Ok(Self { client, clock, json: Some(json).filter(|json| json.trim() != "null") })
    }
}

fn list<'a, T, L: FromIterator<T>>(
    bytes: &'a [u8],
    read: impl Fn(&mut Reader<'a>) -> Result<T>,
) -> Result<L> {
    let mut from = Reader(bytes);
    let count = Some(from.count()?).filter(|count| *count <= MAX_RANGES).ok_or(Error::TooManyRanges)?;
    let items = (0..count).map(|_| read(&mut from)).collect::<Result<L>>()?;
    from.finish().map(|()| items)
}

fn message(head: &[u64], body: &[u8]) -> Bytes {
    let mut to = Vec::with_capacity(body.len() + 8);
    put_numbers(&mut to, head);
    put_bytes(&mut to, body);
    to.into()
}

pub(super) fn vector(vector: &Vector) -> Bytes {
    let mut body = Vec::new();
    put_numbers(&mut body, &[vector.len() as u64]);
    for (client, end) in vector {
        put_numbers(&mut body, &[*client, *end]);
    }
    message(&[SYNC, VECTOR], &body)
}

pub(super) fn difference(update: &[u8]) -> Bytes {
    message(&[SYNC, DIFFERENCE], update)
}

pub(super) fn update(update: &[u8]) -> Bytes {
    message(&[SYNC, UPDATE], update)
}

pub(super) fn awareness(states: &[State<'_>]) -> Bytes {
    let mut body = Vec::new();
    put_numbers(&mut body, &[states.len() as u64]);
    for State { client, clock, json } in states {
        put_numbers(&mut body, &[*client, *clock]);
        put_bytes(&mut body, json.unwrap_or("null").as_bytes());
    }
    message(&[AWARENESS], &body)
}

/// Requests a client's awareness states.
pub(super) fn query() -> Bytes {
    vec![QUERY as u8].into()
}

pub(super) fn admitted(may_write: bool) -> Bytes {
    message(&[AUTH, 2], if may_write { b"read-write" } else { b"readonly" })
}

pub(super) fn refused(Refusal { code, reason }: &Refusal) -> Bytes {
    message(&[AUTH, 1], format!("{code} {reason}").as_bytes())
}

/// Acknowledges or rejects an update, for Hocuspocus.
pub(super) fn status(is_stored: bool) -> Bytes {
    vec![STATUS as u8, u8::from(is_stored)].into()
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        match error {
            Error::Invalid(cause) => Self::new(
                StatusCode::BAD_REQUEST,
                format!("nothing was written: invalid data for Yjs: {cause}"),
            ),
            Error::TooManyRanges => {
                let text =
                    format!("nothing was written: a Yjs document has up to {MAX_RANGES} runs and removals");
                Self::new(StatusCode::PAYLOAD_TOO_LARGE, text)
            }
        }
    }
}
