//! `ETag`, `If-Match` and `If-None-Match` (RFC 9110).

use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use crdt_core::Json;
use ring::digest::SHA256;

use super::problem::Problem;

/// With `return=minimal` (RFC 7240), the response to a change has no `ETag`.
pub(crate) const PREFER: &str = "prefer";

/// A hash of a JSON value. It is equal on all hosts.
pub(crate) type Digest = [u8; 15];

pub(crate) fn digest(bytes: &[u8]) -> Digest {
    *ring::digest::digest(&SHA256, bytes).as_ref().first_chunk().expect("SHA-256 has 32 bytes")
}

pub(crate) fn json_of(value: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("JSON values have string keys and finite numbers")
}

/// Returns the value at a pointer as JSON, if there is one.
pub(crate) fn json_at(doc: &Json, at: &str) -> Option<Vec<u8>> {
    match doc.pointer(at) {
        // An item without content shows as `null`.
        Some(json) if json.kind().is_some() || !at.is_empty() => Some(json_of(json)),
        Some(_) => None,
        None => doc.value_at(at).as_ref().map(json_of),
    }
}

pub(crate) fn etag(digest: &Digest) -> String {
    format!("\"{}\"", BASE64.encode(digest))
}

/// The preconditions of a request. Each is a list of quoted entity tags or `*`.
#[derive(Debug, Default)]
pub(crate) struct Conditions {
    if_match: Option<Vec<String>>,
    if_none_match: Option<Vec<String>>,
    is_minimal: bool,
}

impl Conditions {
    pub(crate) fn from_headers(headers: &HeaderMap) -> Result<Self, Problem> {
        if headers.contains_key(header::IF_UNMODIFIED_SINCE) {
            let text = "If-Unmodified-Since is not supported; use If-Match with the document's ETag";
            return Err(Problem::new(StatusCode::BAD_REQUEST, text));
        }
        Ok(Self {
            if_match: parse_tags(headers, &header::IF_MATCH)?,
            if_none_match: parse_tags(headers, &header::IF_NONE_MATCH)?,
            is_minimal: preference(headers, "return") == Some("minimal"),
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.if_match.is_none() && self.if_none_match.is_none()
    }

    /// Returns the tags of `If-Match`, without their quotes.
    pub(crate) fn wanted_tags(&self) -> impl Iterator<Item = &str> {
        self.if_match.iter().flatten().map(|tag| tag.trim_matches('"'))
    }

    /// Returns whether the request has `If-None-Match`.
    pub(crate) fn has_unwanted_tags(&self) -> bool {
        self.if_none_match.is_some()
    }

    /// Returns whether the request has `If-None-Match: *`.
    pub(crate) fn only_creates(&self) -> bool {
        self.if_none_match.iter().flatten().any(|tag| tag == "*")
    }

    /// Returns whether the response to a change includes the `ETag` of the new value.
    pub(crate) fn wants_etag(&self) -> bool {
        !self.is_empty() && !self.is_minimal
    }

    /// Checks `If-Match`, and returns whether `If-None-Match` matches the current value.
    pub(crate) fn is_not_modified(&self, current: Option<&Digest>) -> Result<bool, Problem> {
        let current = current.map(etag);
        let matches = |tags: &Vec<String>| {
            current.as_ref().is_some_and(|etag| tags.iter().any(|tag| tag == "*" || tag == etag))
        };
        if self.if_match.as_ref().is_some_and(|tags| !matches(tags)) {
            let text = "nothing was written: If-Match does not match the current ETag; read the value again";
            return Err(Problem::new(StatusCode::PRECONDITION_FAILED, text));
        }
        Ok(self.if_none_match.as_ref().is_some_and(matches))
    }

    /// Checks both conditions for a change of the value at `at`.
    pub(crate) fn check(&self, doc: Option<&Json>, at: &str) -> Result<(), Problem> {
        if self.is_empty() || !self.is_not_modified(doc.and_then(|doc| self.digest_at(doc, at)).as_ref())? {
            return Ok(());
        }
        Err(Problem::new(
            StatusCode::PRECONDITION_FAILED,
            "nothing was written: If-None-Match matches the current value",
        ))
    }

    /// Returns the hash of the value at `at`, if there is one. Skips hashing if the only tag is `*`, which matches any
    /// hash.
    fn digest_at(&self, doc: &Json, at: &str) -> Option<Digest> {
        let has_tag = self.if_match.iter().chain(&self.if_none_match).flatten().any(|tag| tag != "*");
        if !has_tag && doc.kind().is_some() && doc.pointer(at).is_some() {
            return Some(Digest::default());
        }
        json_at(doc, at).map(|json| digest(&json))
    }
}

/// Returns the value of a preference in the header `Prefer`.
pub(crate) fn preference<'a>(headers: &'a HeaderMap, wanted: &str) -> Option<&'a str> {
    let lines = headers.get_all(PREFER).iter().filter_map(|line| line.to_str().ok());
    let mut preferences =
        lines.flat_map(|line| line.split(',')).filter_map(|item| item.split(';').next()?.split_once('='));
    let (_, value) = preferences.find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted))?;
    Some(value.trim().trim_matches('"'))
}

fn parse_tags(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Vec<String>>, Problem> {
    let mut tags = Vec::new();
    for value in headers.get_all(name) {
        let line = String::from_utf8_lossy(value.as_bytes());
        let mut is_quoted = false;
        let items = line.split(|character| {
            is_quoted ^= character == '"';
            character == ',' && !is_quoted
        });
        for tag in items.map(str::trim).filter(|tag| !tag.is_empty()) {
            // A proxy that compresses a response marks its tag as weak. The tag still identifies the JSON value.
            let tag = tag.strip_prefix("W/").unwrap_or(tag);
            if tag != "*" && !(tag.len() > 1 && tag.starts_with('"') && tag.ends_with('"')) {
                let text = format!("{name} must be `*`, or the ETag of an earlier response with its quotes");
                return Err(Problem::new(StatusCode::BAD_REQUEST, text));
            }
            tags.push(tag.to_owned());
        }
    }
    // An empty list names no value, so an empty `If-Match` never holds.
    Ok(headers.contains_key(name).then_some(tags))
}
