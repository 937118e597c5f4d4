//! The header `Idempotency-Key`, and the hash that distinguishes a retry from a different request with the same key.
//!
//! Documents store these keys and hashes, and hosts of all versions compare them.

use axum::http::{HeaderMap, Method, StatusCode};
use crdt_core::json::{Request, Value};
use crdt_sync::Host;
use serde::{Deserialize, Serialize};

use crate::http::compatibility;
use crate::http::message::conditions::{Digest, digest, etag, json_of, preference};
use crate::http::message::problem::Problem;
use crate::http::request::call::Call;
use crate::http::request::session::REPEAT;

pub(crate) const KEY: &str = "idempotency-key";
const MAX_KEY_BYTES: usize = 255;
/// The approximate storage cost of a key in a document.
pub(crate) const STORED_KEY_BYTES: usize = 64;

/// The key of a change or of a batch.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Key {
    text: Vec<u8>,
    /// The hashes of the batch's raw bytes and of its parsed value. They stand in for the body of each item that
    /// inherits the key.
    batch: Option<(Digest, Digest)>,
}

/// The identity of a change with a key.
pub(crate) struct RequestIdentity {
    /// The user and the key, with the method, the pointer and the value of the body.
    parsed: Request,
    /// The identity with `--only-peers`, and in keys that version 0.1.2 stored: the hashes of the method and of the body, and
    /// the pointer. DELETE has only the pointer.
    legacy_bytes: Vec<u8>,
}

impl RequestIdentity {
    /// Returns the request in a format that all members understand.
    pub(crate) fn request(&self, host: &Host) -> Request {
        self.parsed.or_bytes(&self.legacy_bytes, compatibility::identifies_requests_by_value(host))
    }

    /// Returns whether the local copy of the document already records this request.
    pub(crate) async fn has_run(&self, call: &Call) -> bool {
        let Ok(Some(node)) = call.app.documents.find(&call.name).await else { return false };
        let request = self.request(call.app.documents.host());
        node.read(|doc| doc.has_run(&request).unwrap_or(false)).unwrap_or(false)
    }
}

/// The headers that qualify an idempotency key. The key itself may be inherited from a batch.
#[derive(Clone, Copy, Default)]
pub(crate) struct KeyOptions {
    lifetime: Lifetime,
    is_retry: bool,
}

/// How long a document keeps a key.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Lifetime {
    /// Days, because an application can repeat its own key much later.
    #[default]
    Lasting,
    /// Minutes, with `Prefer: key=short`. This suits a random key that only the retries of one call use. It is a
    /// preference, because a host that does not know it must still accept the request.
    Short,
}

impl KeyOptions {
    pub(crate) fn from_headers(headers: &HeaderMap) -> Result<Self, Problem> {
        let lifetime = match preference(headers, "key") {
            Some(value) if value != "short" => {
                let text = "`key` in the header Prefer can only be `short`";
                return Err(Problem::new(StatusCode::BAD_REQUEST, text));
            }
            Some(_) => Lifetime::Short,
            None => Lifetime::Lasting,
        };
        Ok(Self { lifetime, is_retry: headers.contains_key(REPEAT) })
    }

    /// Identifies a change, if it has a key.
    pub(crate) fn identify(
        self,
        key: Option<Key>,
        call: &Call,
        method: &Method,
        body: &[u8],
    ) -> Result<Option<RequestIdentity>, Problem> {
        if key.is_none() && self.is_retry {
            let text = format!("a change with the header {REPEAT} needs an Idempotency-Key");
            return Err(Problem::new(StatusCode::BAD_REQUEST, text));
        }
        Ok(key.map(|key| key.identify(call, method, body, self.lifetime == Lifetime::Lasting)))
    }
}

/// Parses a body. A batch can contain an item that is not a valid value; the hash of its bytes then identifies it.
fn parse_or_hash(body: &[u8]) -> Value {
    serde_json::from_slice(body).unwrap_or_else(|_| etag(&digest(body)).into())
}

/// Packs a hash into the integer that a document stores as the request's result.
pub(crate) fn pack_digest(digest: Digest) -> u128 {
    digest.into_iter().fold(0, |packed, byte| packed << 8 | u128::from(byte))
}

pub(crate) fn unpack_digest(packed: u128) -> Digest {
    let [_, digest @ ..] = packed.to_be_bytes();
    digest
}

impl Key {
    pub(crate) fn from_headers(headers: &HeaderMap) -> Result<Option<Self>, Problem> {
        let Some(key) = headers.get(KEY) else { return Ok(None) };
        if key.is_empty() || key.len() > MAX_KEY_BYTES {
            let text = format!("the header {KEY} needs 1 to {MAX_KEY_BYTES} bytes");
            return Err(Problem::new(StatusCode::BAD_REQUEST, text));
        }
        Ok(Some(Self { text: key.as_bytes().to_vec(), batch: None }))
    }

    /// Binds the key to a batch with this body.
    pub(crate) fn for_batch(self, body: &[u8]) -> Self {
        Self { batch: Some((digest(body), digest(&json_of(&parse_or_hash(body))))), ..self }
    }

    /// Derives the key for the batch item at `index`, when an earlier item changes the same document. The first item
    /// keeps the batch's key, so that any other request with this key is rejected.
    pub(crate) fn for_later_change(&self, index: usize) -> Self {
        Self { text: format!("{} {index}", etag(&digest(&self.text))).into_bytes(), batch: self.batch }
    }

    /// Identifies a change with this key.
    fn identify(&self, call: &Call, method: &Method, body: &[u8], is_lasting: bool) -> RequestIdentity {
        let mut bytes = Vec::new();
        let at = call.parameters.at.as_str();
        let mut content = vec![Value::from(method.as_str()), at.into()];
        if method != Method::DELETE {
            bytes.extend(digest(method.as_str().as_bytes()));
            bytes.extend(self.batch.map_or_else(|| digest(body), |(bytes, _)| bytes));
            content.push(self.batch.map_or_else(|| parse_or_hash(body), |(_, value)| etag(&value).into()));
        }
        bytes.extend(at.as_bytes());
        for (is_set, parameter) in [(call.parameters.initial, "initial"), (call.parameters.unique, "unique")]
        {
            if is_set {
                bytes.extend(parameter.as_bytes());
                content.push(parameter.into());
            }
        }
        let key = [call.caller.0.name.as_bytes(), b"\n", &self.text].concat();
        let request = Request::new(&key, &Value::List(content)).keeping_keys(call.app.options.keep_keys);
        RequestIdentity { parsed: if is_lasting { request.lasting() } else { request }, legacy_bytes: bytes }
    }
}
