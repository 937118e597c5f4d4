//! Writes records with a precondition and an idempotency key, so that a retry takes effect only once.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::prelude::{BASE64_STANDARD, Engine};
use ring::digest::{Context, SHA256};
use serde_json::json;

use super::client::{Answer, Client};
use super::kinds::Declarations;
use super::record::{Kinds, Record, raw};
use crate::cli::remote::encoded;

/// A record that is ready to be sent.
pub(super) struct Write {
    pub(super) name: String,
    key: String,
    deadline: Option<u64>,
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
    Taken,
    Expired,
    /// The record is JSON, but its name is reserved for a Yjs document.
    NeedsYjs,
    Refused(String),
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
                let Declarations { common, separate } = Declarations::of(record);
                let mut headers = headers_of(&key, &declared.clone().into_iter().chain(common).collect());
                headers[if etag.is_some() { "if-match" } else { "if-none-match" }] =
                    etag.unwrap_or("*").into();
                let later = separate.into_iter().enumerate().map(|(index, (at, kind, body))| {
                    let headers = headers_of(&format!("{key}{index}"), &Kinds::from([(at.clone(), kind)]));
                    json!({"method": "PUT", "name": name, "at": at, "headers": headers, "body": body})
                        .to_string()
                });
                let fields =
                    format!(r#""method":"PUT","name":{},"headers":{headers},"body":{value}"#, raw(&name));
                Content::Json(fields, later.collect())
            }
            (None, Some(update)) => {
                Content::Yjs(BASE64_STANDARD.decode(update).map_err(|_| "`yjs` is not base64")?)
            }
            _ => return Err("a document needs either `value` or `yjs`".to_owned()),
        };
        Ok(Self { name, key, deadline: record.expires, content })
    }

    /// Returns the approximate size in a request.
    pub(super) fn bytes(&self) -> usize {
        match &self.content {
            Content::Json(fields, _) => fields.len() + if self.deadline.is_some() { 24 } else { 3 },
            Content::Yjs(update) => update.len(),
        }
    }

    fn seconds_left(&self, now: SystemTime) -> Option<u64> {
        Some(self.deadline?.saturating_sub(now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()))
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
        let path = format!("/yjs/{}?commit=now{expires}", encoded(&self.name));
        let headers = [
            ("content-type", "application/octet-stream"),
            ("if-none-match", "*"),
            ("idempotency-key", &self.key),
        ];
        let answer = client.request(&path, &headers, Some(update.to_vec().into())).await?;
        match answer.status {
            401 => Err(answer.cause()),
            404 | 405 => Ok(Outcome::Refused(
                "this Yjs document needs a host with --yjs for its name, and a token that may write it"
                    .to_owned(),
            )),
            _ => Ok(Outcome::of(&answer)),
        }
    }
}

fn headers_of(key: &str, kinds: &Kinds) -> serde_json::Value {
    let mut headers = json!({"idempotency-key": key, "prefer": "return=minimal"});
    if !kinds.is_empty() {
        // JSON allows this control character, and a header does not.
        headers["crdt-kinds"] = raw(kinds).get().replace('\x7f', "\\u007f").into();
    }
    headers
}

impl Outcome {
    fn of(answer: &Answer) -> Self {
        match answer.status {
            200 if answer.field("repeated") == true => Self::Repeated,
            200 => Self::Written,
            412 => Self::Taken,
            404 => Self::Refused("the token has no right to this name".to_owned()),
            409 if answer.field("reason") == "yjs" => Self::NeedsYjs,
            413 => Self::TooLarge(answer.cause()),
            507 => Self::Full(answer.cause()),
            _ => Self::Refused(answer.cause()),
        }
    }
}

/// Sends an empty change. Returns the rejection if this token cannot write JSON under this name.
async fn refusal_of_name(client: &mut Client, name: &str) -> Result<Option<Outcome>, String> {
    let answers = client.batch(&[json!({"method": "POST", "name": name, "body": []}).to_string()]).await?;
    Ok(answers.first().and_then(|answer| match answer.status {
        403 | 404 => Some(Outcome::of(answer)),
        // An empty change conflicts with nothing else.
        409 => Some(Outcome::NeedsYjs),
        _ => None,
    }))
}

/// Returns the outcome of each write.
pub(super) async fn send(client: &mut Client, writes: &[Write]) -> Result<Vec<Outcome>, String> {
    let now = SystemTime::now();
    let items: Vec<_> = writes.iter().filter_map(|write| write.item(now)).collect();
    let mut answers = client.batch(&items).await?.into_iter();
    let mut outcomes = Vec::new();
    for write in writes {
        outcomes.push(match &write.content {
            Content::Yjs(update) => write.post(client, update).await?,
            Content::Json(..) if write.seconds_left(now) == Some(0) => Outcome::Expired,
            Content::Json(_, later) => {
                let mut answer = answers.next().expect("each item has an answer");
                if answer.status == 200 && !later.is_empty() {
                    answer = client
                        .batch(later)
                        .await?
                        .into_iter()
                        .find(|later| later.status != 200)
                        .unwrap_or(answer);
                }
                let outcome = Outcome::of(&answer);
                // With 413, the host has not read the name, which may belong to a Yjs document with a higher limit. A
                // 0.1.4 host gives no reason with 409.
                if matches!((answer.status, &outcome), (413, _) | (409, Outcome::Refused(_))) {
                    refusal_of_name(client, &write.name).await?.unwrap_or(outcome)
                } else {
                    outcome
                }
            }
        });
    }
    Ok(outcomes)
}
