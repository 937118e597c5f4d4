//! Requests and batches, with retries and redirects. Each request is safe to repeat.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::{Bytes, to_bytes};
use axum::http::{Method, Response};
use base64::prelude::{BASE64_STANDARD, Engine};
use crdt_host::health::one_line;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::record::{Kinds, Record};
use crate::cli::remote::{self, Connection};
use crate::cli::settings::Settings;
use crate::cli::text;

/// The most items of a batch, and the default of `--max-request`.
pub(super) const BATCH_ITEMS: usize = 1_000;
pub(super) const BATCH_BYTES: usize = 1 << 20;
/// The time for which a host may be unavailable.
const OUTAGE: Duration = Duration::from_secs(30);
const MAX_REDIRECTS: usize = 8;

/// The answer to a request, or to an item of a batch.
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: Bytes,
}

/// A document that a host has returned.
pub(super) struct Found {
    pub(super) record: Record,
    pub(super) etag: String,
    pub(super) is_yjs: bool,
}

pub(super) struct Client {
    settings: Settings,
    /// The routes of a host in this process. They replace the network.
    local: Option<Router>,
    connections: BTreeMap<String, Connection>,
    has_answered: bool,
    /// It shrinks when a host refuses a batch as too large.
    batch_bytes: usize,
}

impl Answer {
    fn of(response: Response<Bytes>) -> Self {
        let (head, body) = response.into_parts();
        let headers = head
            .headers
            .iter()
            .map(|(name, value)| (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into()));
        Self { status: head.status.as_u16(), headers: headers.collect(), body }
    }

    pub(super) fn parse<'a, T: Deserialize<'a>>(&'a self) -> Result<T, String> {
        if !matches!(self.status, 200 | 202 | 422) {
            return Err(self.cause());
        }
        serde_json::from_slice(&self.body).map_err(|_| "the answer is not from crdt-host".to_owned())
    }

    pub(super) fn field(&self, name: &str) -> Value {
        serde_json::from_slice::<Value>(&self.body).unwrap_or_default()[name].clone()
    }

    pub(super) fn cause(&self) -> String {
        let error = self.field(if self.status == 202 { "waiting" } else { "error" });
        let reason = match error.as_str().unwrap_or("no reason given") {
            _ if self.status == 401 => "set CRDT_HOST_TOKEN or --token-file to a valid token",
            error if error.contains("unknown field `kinds`") => "this command needs a host of version 0.1.4",
            error => error,
        };
        format!("the host answers {}: {reason}", self.status)
    }

    /// Returns whether a repeat can have a better result.
    fn is_temporary(&self) -> bool {
        match self.status {
            503 => self.field("reason") != "written" || self.field("retry") == true,
            status => matches!(status, 202 | 408 | 429 | 502 | 504),
        }
    }

    /// Returns the address of the host to which a request for `path` must go instead.
    fn holder(&self, path: &str) -> Option<String> {
        if !matches!(self.status, 307 | 421) {
            return None;
        }
        Some(self.field("location").as_str()?.strip_suffix(path)?.to_owned())
    }

    /// Returns the answers to the items of a batch.
    fn results(&self, count: usize) -> Result<Vec<Self>, String> {
        #[derive(Deserialize)]
        struct Batch<T> {
            results: Vec<T>,
        }
        #[derive(Deserialize)]
        struct Item<'a> {
            status: u16,
            headers: BTreeMap<String, String>,
            #[serde(borrow)]
            body: &'a RawValue,
        }
        let Batch::<Item<'_>> { results } = self.parse()?;
        if results.len() != count {
            return Err("the answer is not from crdt-host".to_owned());
        }
        let answer = |Item { status, headers, body }| Self {
            status,
            headers,
            body: self.body.slice_ref(body.get().as_bytes()),
        };
        Ok(results.into_iter().map(answer).collect())
    }
}

/// The start of a series of attempts without success.
#[derive(Default)]
struct Outage(Option<Instant>);

impl Outage {
    /// Pauses before the next attempt, or gives up. A rate limit is no outage.
    async fn pause(&mut self, failure: Result<Answer, String>) -> Result<(), String> {
        if !matches!(failure, Ok(Answer { status: 429, .. })) {
            let cause = failure.map_or_else(|error| error, |answer| answer.cause());
            if self.0.is_none() {
                eprintln!("crdt-host: warning: retrying: {}", one_line(&cause));
            }
            if self.0.get_or_insert_with(Instant::now).elapsed() > OUTAGE {
                return Err(cause);
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        Ok(())
    }
}

impl Client {
    pub(super) fn new(settings: &Settings, local: Option<Router>) -> Self {
        let settings = settings.clone();
        Self { settings, local, connections: BTreeMap::new(), has_answered: false, batch_bytes: BATCH_BYTES }
    }

    pub(super) async fn check_ready(&mut self) -> Result<(), String> {
        let url = remote::url(&self.settings);
        match self.attempt(&url, "/ready", &[], None).await?.status {
            503 => {
                Err(format!("{url} is not ready, and may lack documents; `crdt-host status` shows the cause"))
            }
            _ => Ok(()),
        }
    }

    /// Sends a GET, or a POST if there is a body.
    pub(super) async fn request(
        &mut self,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<Bytes>,
    ) -> Result<Answer, String> {
        self.request_at(remote::url(&self.settings), path, headers, body).await
    }

    async fn request_at(
        &mut self,
        mut url: String,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<Bytes>,
    ) -> Result<Answer, String> {
        let mut outage = Outage::default();
        let mut redirects = 0;
        loop {
            match self.attempt(&url, path, headers, body.clone()).await {
                Err(error) if !self.has_answered => return Err(format!("{error}; --url names the host")),
                // The items of a batch have their own reasons for 202.
                Ok(answer)
                    if !answer.is_temporary() || answer.status == 202 && path.starts_with("/batch") =>
                {
                    match answer.holder(path) {
                        Some(holder) if redirects < MAX_REDIRECTS => url = holder,
                        _ => return Ok(answer),
                    }
                    redirects += 1;
                }
                failure => outage.pause(failure).await?,
            }
        }
    }

    async fn attempt(
        &mut self,
        url: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<Bytes>,
    ) -> Result<Answer, String> {
        if remote::url(&self.settings).starts_with("https:") && !url.starts_with("https:") {
            return Err(format!(
                "the holder {url} has no HTTPS; to send it the token anyway, use it as --url"
            ));
        }
        let (uri, request) = remote::prepare_at(&self.settings, url, path)?;
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let request = request.method(if body.is_some() { Method::POST } else { Method::GET });
        let request =
            request.body(body.unwrap_or_default().into()).map_err(|_| "the token has invalid characters")?;
        let response = if let Some(router) = &self.local {
            let (head, body) =
                TowerToHyperService::new(router.clone()).call(request).await.map_err(text)?.into_parts();
            Response::from_parts(head, to_bytes(body, usize::MAX).await.map_err(text)?)
        } else {
            let sent =
                self.connections.entry(url.to_owned()).or_default().send(&self.settings, &uri, request);
            sent.await.map_err(|error| format!("no answer from {url}: {error}"))?
        };
        self.has_answered = true;
        Ok(Answer::of(response))
    }

    /// Returns the answer to each item. It sends as many batches as their size and their holders need.
    pub(super) async fn batch(&mut self, items: &[String]) -> Result<Vec<Answer>, String> {
        let mut answers = BTreeMap::new();
        // The indexes of the open items, by the number of their redirects and by their host.
        let mut open = BTreeMap::from([((0, remote::url(&self.settings)), Vec::from_iter(0..items.len()))]);
        while let Some(((redirects, url), mut indexes)) = open.pop_first() {
            let mut outage = Outage::default();
            while !indexes.is_empty() {
                let results = self
                    .send_first(&url, indexes.iter().map(|index| items[*index].as_str()).collect())
                    .await?;
                let sent: Vec<_> = indexes.drain(..results.len()).collect();
                let mut failure = None;
                for (index, answer) in sent.into_iter().zip(results) {
                    if redirects < MAX_REDIRECTS
                        && let Some(holder) = answer.holder("/batch")
                    {
                        open.entry((redirects + 1, holder)).or_default().push(index);
                    } else if answer.is_temporary() {
                        indexes.push(index);
                        failure = Some(answer);
                    } else {
                        answers.insert(index, answer);
                        outage = Outage::default();
                    }
                }
                if let Some(answer) = failure {
                    outage.pause(Ok(answer)).await?;
                }
            }
        }
        Ok(answers.into_values().collect())
    }

    /// Sends the first item, and the next ones that fit into its batch.
    async fn send_first(&mut self, url: &str, items: Vec<&str>) -> Result<Vec<Answer>, String> {
        loop {
            let mut bytes = 1;
            let fitting = items.iter().take(BATCH_ITEMS).take_while(|item| {
                bytes += item.len() + 1;
                bytes <= self.batch_bytes
            });
            let count = fitting.count().max(1);
            let body = Bytes::from(format!("[{}]", items[..count].join(",")));
            let headers = [("content-type", "application/json")];
            let answer =
                self.request_at(url.to_owned(), "/batch?commit=now", &headers, Some(body.clone())).await?;
            match answer.status {
                413 if count == 1 => return Ok(vec![answer]),
                413 => self.batch_bytes = body.len() / 2,
                _ => return answer.results(count),
            }
        }
    }

    /// Reads the first document, and the next ones that fit into its answer. `None` is a missing document.
    pub(super) async fn read_first(&mut self, names: &[String]) -> Result<Vec<Option<Found>>, String> {
        #[derive(Deserialize)]
        struct Read {
            value: Box<RawValue>,
            kinds: Kinds,
            #[serde(default)]
            yjs: bool,
        }
        let item = |name| json!({"method": "GET", "name": name, "kinds": true}).to_string();
        let items: Vec<_> = names.iter().take(BATCH_ITEMS).map(item).collect();
        let mut all = Vec::new();
        for (name, mut answer) in names.iter().zip(self.batch(&items).await?) {
            all.push(match answer.status {
                404 => None,
                413 if !all.is_empty() => break,
                _ => {
                    let Read { value, kinds, yjs } =
                        answer.parse().map_err(|error| format!("{name}: {error}"))?;
                    let expires = answer.headers.get("crdt-expires").and_then(|seconds| seconds.parse().ok());
                    let record = Record { name: name.clone(), value: Some(value), yjs: None, kinds, expires };
                    Some(Found {
                        record,
                        etag: answer.headers.remove("etag").unwrap_or_default(),
                        is_yjs: yjs,
                    })
                }
            });
        }
        Ok(all)
    }

    /// Returns a Yjs document with one update in place of its stored parts, unless it is gone.
    pub(super) async fn read_yjs(
        &mut self,
        Record { name, expires, .. }: &Record,
    ) -> Result<Option<Record>, String> {
        let answer = self.request(&format!("/yjs/{}", remote::encoded(name)), &[], None).await?;
        let yjs = match answer.status {
            200 => Some(BASE64_STANDARD.encode(answer.body)),
            404 => return Ok(None),
            _ => return Err(format!("{name}: {}", answer.cause())),
        };
        Ok(Some(Record { name: name.clone(), yjs, expires: *expires, ..Record::default() }))
    }
}
