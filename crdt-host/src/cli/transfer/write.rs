//! Writes records with a precondition and an idempotency key, so that a retry takes effect only once.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::prelude::{BASE64_STANDARD, Engine};
use ring::digest::{Context, SHA256};
use serde_json::json;

use super::client::{Client, Reply};
use super::kinds::Declarations;
use super::record::{Kinds, Record, to_raw};
use crate::cli::remote::percent_encode;

/// A record that is ready to be sent.
pub(super) struct Write {
    pub(super) name: String,
    key: String,
    expires_at: Option<u64>,
    content: Content,
}

enum Content {
    /// The fields of the batch item, and the follow-up items to send after it succeeds.
    Json(String, Vec<String>),
    Yjs(Vec<u8>),
}

pub(super) enum Outcome {
    Written,
    /// An earlier attempt already wrote the record.
    Repeated,
    /// The `If-Match` or `If-None-Match` precondition failed.
    Conflict,
    Expired,
    /// The record is JSON, but its name is reserved for a Yjs document.
    NeedsYjs,
    Rejected(String),
    TooLarge(String),
    /// The host has no capacity for more documents.
    Full(String),
}

pub(super) fn hash(parts: &[&str]) -> [u8; 16] {
    let mut context = Context::new(&SHA256);
    for part in parts {
        context.update(part.as_bytes());
        context.update(b"\n");
    }
    *context.finish().as_ref().first_chunk().expect("SHA-256 has 32 bytes")
}

impl Write {
    /// Prepares a write that creates the document, or replaces the version `etag`. Writes of one record with the same
    /// `run` share an idempotency key.
    pub(super) fn new(
        record: &Record,
        declared: &Kinds,
        run: &str,
        etag: Option<&str>,
    ) -> Result<Self, String> {
        let name = record.name.clone();
        // Without this in the key, a record with an expiry time would count as a retry, and make an equal document
        // expire that was imported without one.
        let lifetime = if record.expires.is_some() { "expires" } else { "stays" };
        let key = BASE64_STANDARD.encode(hash(&[run, &name, record.content(), lifetime]));
        let content = match (&record.value, &record.yjs) {
            (Some(value), None) => {
                let Declarations { common, separate } = Declarations::from_record(record);
                let mut headers = write_headers(&key, &declared.clone().into_iter().chain(common).collect());
                headers[if etag.is_some() { "if-match" } else { "if-none-match" }] =
                    etag.unwrap_or("*").into();
                let follow_ups = separate.into_iter().enumerate().map(|(index, (at, kind, body))| {
                    let headers = write_headers(&format!("{key}{index}"), &Kinds::from([(at.clone(), kind)]));
                    json!({"method": "PUT", "name": name, "at": at, "headers": headers, "body": body})
                        .to_string()
                });
                let fields =
                    format!(r#""method":"PUT","name":{},"headers":{headers},"body":{value}"#, to_raw(&name));
                Content::Json(fields, follow_ups.collect())
            }
            (None, Some(update)) => {
                Content::Yjs(BASE64_STANDARD.decode(update).map_err(|_| "`yjs` is not base64")?)
            }
            _ => return Err("a document needs either `value` or `yjs`".to_owned()),
        };
        Ok(Self { name, key, expires_at: record.expires, content })
    }

    /// Returns the approximate size in a request.
    pub(super) fn bytes(&self) -> usize {
        match &self.content {
            Content::Json(fields, _) => fields.len() + if self.expires_at.is_some() { 24 } else { 3 },
            Content::Yjs(update) => update.len(),
        }
    }

    fn seconds_left(&self, now: SystemTime) -> Option<u64> {
        Some(self.expires_at?.saturating_sub(now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()))
    }

    fn item(&self, now: SystemTime) -> Option<String> {
        match (&self.content, self.seconds_left(now)) {
            (Content::Yjs(_), _) | (_, Some(0)) => None,
            (Content::Json(fields, _), None) => Some(format!("{{{fields}}}")),
            (Content::Json(fields, _), Some(seconds)) => Some(format!(r#"{{"expires":{seconds},{fields}}}"#)),
        }
    }

    async fn post(&self, client: &mut Client, update: &[u8]) -> Result<Outcome, String> {
        let expires = match self.seconds_left(SystemTime::now()) {
            Some(0) => return Ok(Outcome::Expired),
            Some(seconds) => format!("&expires={seconds}"),
            None => String::new(),
        };
        let path = format!("/yjs/{}?commit=now{expires}", percent_encode(&self.name));
        let headers = [
            ("content-type", "application/octet-stream"),
            ("if-none-match", "*"),
            ("idempotency-key", &self.key),
            ("prefer", "key=short"),
        ];
        let reply = client.request(&path, &headers, Some(update.to_vec().into())).await?;
        match reply.status {
            401 => Err(reply.cause()),
            404 | 405 => Ok(Outcome::Rejected(
                "this Yjs document needs a host with --yjs for its name, and a token that may write it"
                    .to_owned(),
            )),
            _ => Ok(Outcome::from_reply(&reply)),
        }
    }
}

fn write_headers(key: &str, kinds: &Kinds) -> serde_json::Value {
    let mut headers = json!({"idempotency-key": key, "prefer": "return=minimal, key=short"});
    if !kinds.is_empty() {
        // JSON allows this control character, and a header does not.
        headers["crdt-kinds"] = to_raw(kinds).get().replace('\x7f', "\\u007f").into();
    }
    headers
}

impl Outcome {
    fn from_reply(reply: &Reply) -> Self {
        match reply.status {
            200 if reply.field("repeated") == true => Self::Repeated,
            200 => Self::Written,
            412 => Self::Conflict,
            404 => Self::Rejected("the token has no permission for this document name".to_owned()),
            409 if reply.field("reason") == "yjs" => Self::NeedsYjs,
            413 => Self::TooLarge(reply.cause()),
            507 => Self::Full(reply.cause()),
            _ => Self::Rejected(reply.cause()),
        }
    }
}

/// Sends an empty change. Returns the rejection if this token cannot write JSON under this name.
async fn probe_name(client: &mut Client, name: &str) -> Result<Option<Outcome>, String> {
    let replies = client.batch(&[json!({"method": "POST", "name": name, "body": []}).to_string()]).await?;
    Ok(replies.first().and_then(|reply| match reply.status {
        403 | 404 => Some(Outcome::from_reply(reply)),
        // An empty change conflicts with nothing else.
        409 => Some(Outcome::NeedsYjs),
        _ => None,
    }))
}

/// Returns the outcome of each write.
pub(super) async fn send(client: &mut Client, writes: &[Write]) -> Result<Vec<Outcome>, String> {
    let now = SystemTime::now();
    let items: Vec<_> = writes.iter().filter_map(|write| write.item(now)).collect();
    let mut replies = client.batch(&items).await?.into_iter();
    let mut outcomes = Vec::new();
    for write in writes {
        outcomes.push(match &write.content {
            Content::Yjs(update) => write.post(client, update).await?,
            Content::Json(..) if write.seconds_left(now) == Some(0) => Outcome::Expired,
            Content::Json(_, follow_ups) => {
                let mut reply = replies.next().expect("each item has an answer");
                if reply.status == 200 && !follow_ups.is_empty() {
                    reply = client
                        .batch(follow_ups)
                        .await?
                        .into_iter()
                        .find(|later| later.status != 200)
                        .unwrap_or(reply);
                }
                let outcome = Outcome::from_reply(&reply);
                // With 413, the host has not read the name, which may belong to a Yjs document with a higher limit.
                if reply.status == 413 {
                    probe_name(client, &write.name).await?.unwrap_or(outcome)
                } else {
                    outcome
                }
            }
        });
    }
    Ok(outcomes)
}
