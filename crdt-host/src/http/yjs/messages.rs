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
    Awareness(Vec<AwarenessState<'a>>),
    Query,
    Token(&'a str),
    Leave,
    Unknown,
}

/// The awareness of one client. Without JSON, the client has left.
#[derive(Clone, Copy)]
pub(super) struct AwarenessState<'a> {
    pub(super) client: u64,
    pub(super) clock: u64,
    pub(super) json: Option<&'a str>,
}

impl<'a> Incoming<'a> {
    pub(super) fn read(mut reader: Reader<'a>) -> Result<Self> {
        let message = match reader.number()? {
            SYNC => match reader.number()? {
                VECTOR => {
                    Self::Vector(read_list(reader.bytes()?, |from| Ok((from.number()?, from.number()?)))?)
                }
                step @ (DIFFERENCE | UPDATE) => Self::Update(reader.bytes()?, step == DIFFERENCE),
                _ => return Ok(Self::Unknown),
            },
            AWARENESS => Self::Awareness(read_list(reader.bytes()?, AwarenessState::read)?),
            // Newer clients append a version or a reason to the next three.
            AUTH if reader.number()? == 0 => return Ok(Self::Token(reader.string()?)),
            QUERY => return Ok(Self::Query),
            LEAVE => return Ok(Self::Leave),
            _ => return Ok(Self::Unknown),
        };
        reader.finish().map(|()| message)
    }
}

impl<'a> AwarenessState<'a> {
    pub(super) fn read(reader: &mut Reader<'a>) -> Result<Self> {
        let client = reader.number()?;
        let clock = reader.number()?;
        let json = reader.string()?;
        check_json(json)?;
        Ok(Self { client, clock, json: Some(json).filter(|json| json.trim() != "null") })
    }
}

fn read_list<'a, T, L: FromIterator<T>>(
    bytes: &'a [u8],
    read: impl Fn(&mut Reader<'a>) -> Result<T>,
) -> Result<L> {
    let mut reader = Reader(bytes);
    let count = Some(reader.count()?).filter(|count| *count <= MAX_RANGES).ok_or(Error::TooManyRanges)?;
    let items = (0..count).map(|_| read(&mut reader)).collect::<Result<L>>()?;
    reader.finish().map(|()| items)
}

fn message(header: &[u64], body: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(body.len() + 8);
    put_numbers(&mut out, header);
    put_bytes(&mut out, body);
    out.into()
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

pub(super) fn awareness(states: &[AwarenessState<'_>]) -> Bytes {
    let mut body = Vec::new();
    put_numbers(&mut body, &[states.len() as u64]);
    for AwarenessState { client, clock, json } in states {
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

pub(super) fn rejected(Refusal { code, reason }: &Refusal) -> Bytes {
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
                let text = format!(
                    "nothing was written: a Yjs document can have at most {MAX_RANGES} inserted and deleted ranges; \
                     continue in a new one"
                );
                Self::new(StatusCode::PAYLOAD_TOO_LARGE, text)
            }
        }
    }
}
