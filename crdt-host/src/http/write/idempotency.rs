//! The header `Idempotency-Key`, and the hash that tells a repeat from another request with the same key.
//!
//! Documents store what this module returns, and hosts of all versions compare it.

use axum::http::{HeaderMap, Method, StatusCode};

use crate::http::message::conditions::{Digest, digest, etag};
use crate::http::message::problem::Problem;
use crate::http::request::call::Call;

pub(crate) const KEY: &str = "idempotency-key";
const MAX_KEY_BYTES: usize = 255;

/// The key of a change or of a batch.
#[derive(Clone)]
pub(crate) struct Key {
    text: Vec<u8>,
    /// The hash of the batch. It takes the place of the body in each change that has its key from there.
    batch: Option<Digest>,
}

/// The arguments of [`JsonEditor::once`](crdt_core::JsonEditor::once).
pub(crate) struct Once {
    /// The user and the key.
    pub(crate) key: Vec<u8>,
    /// The hashes of the method and of the body, and the pointer. DELETE has only the pointer.
    pub(crate) request: Vec<u8>,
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

    /// Makes it the key of a batch with this body.
    pub(crate) fn of_batch(self, body: &[u8]) -> Self {
        Self { batch: Some(digest(body)), ..self }
    }

    /// Returns the key for the change at this index of the batch, if an earlier change has the same document. The first
    /// change keeps the key of the batch, so that any other request with this key is refused.
    pub(crate) fn of_later_change(&self, index: usize) -> Self {
        Self { text: format!("{} {index}", etag(&digest(&self.text))).into_bytes(), batch: self.batch }
    }

    /// Identifies a change with this key.
    pub(crate) fn once(&self, call: &Call, method: &Method, body: &[u8]) -> Once {
        let mut request = Vec::new();
        if method != Method::DELETE {
            request.extend(digest(method.as_str().as_bytes()));
            request.extend(self.batch.unwrap_or_else(|| digest(body)));
        }
        request.extend(call.parameters.at.as_bytes());
        Once { key: [call.caller.0.name.as_bytes(), b"\n", &self.text].concat(), request }
    }
}
