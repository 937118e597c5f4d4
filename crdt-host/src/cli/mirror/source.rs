//! Requests to the host. They share one connection, so that a load balancer routes them all to the same host.

use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::{Method, StatusCode};
use crdt_host::{client, json_text};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::failure::Failure;
use crate::cli::remote::{self, Connection};
use crate::cli::settings::Settings;

#[derive(Debug, Deserialize)]
pub(super) struct Page {
    pub(super) changes: Vec<Change>,
    pub(super) position: String,
    pub(super) more: bool,
}

impl Page {
    /// Copies the documents from the response, because no type of `serde_json` can hold every key.
    fn with_values(mut self, body: &[u8]) -> Option<Self> {
        let changes = json_text::items(json_text::field(str::from_utf8(body).ok()?, "changes")?)?;
        for (change, json) in self.changes.iter_mut().zip(changes) {
            change.value = json_text::field(json, "value").map(str::to_owned);
        }
        Some(self)
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct Change {
    pub(super) name: String,
    pub(super) kind: String,
    /// The JSON text of the document.
    #[serde(skip)]
    pub(super) value: Option<String>,
    pub(super) error: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Absent {
    pub(super) deleted: Vec<String>,
    pub(super) unknown: Vec<String>,
    pub(super) complete: bool,
}

pub(super) struct Source<'a> {
    settings: &'a Settings,
    connection: Connection,
    /// Whether the last response redirected to another replica host of the prefix.
    pub(super) is_redirected: bool,
}

impl<'a> Source<'a> {
    pub(super) fn new(settings: &'a Settings) -> Result<Self, String> {
        let (uri, _) =
            remote::prepare(settings, &remote::url(settings), Method::GET, "/", &[], Body::empty())?;
        if uri.scheme_str() == Some("https") {
            client::trusting(&settings.url_ca, "--url-ca")?;
        }
        Ok(Self { settings, connection: Connection::default(), is_redirected: false })
    }

    /// Returns the next page, or the reason why the host cannot continue at this position.
    pub(super) async fn page(
        &mut self,
        after: Option<&str>,
        wait: u64,
        limit: usize,
    ) -> Result<Result<Page, String>, Failure> {
        let query = form_urlencoded::Serializer::new(format!("values=true&wait={wait}&limit={limit}"))
            .append_pair("prefix", &self.settings.prefix)
            .extend_pairs(after.map(|after| ("after", after)))
            .finish();
        match self.request(Method::GET, &format!("/changes?{query}"), &[], Body::empty()).await? {
            // 400 means that the stored position was edited.
            (StatusCode::GONE | StatusCode::BAD_REQUEST, body) if after.is_some() => {
                Ok(Err(error_reason(&body)))
            }
            (status, body) => {
                let page: Page = self.parse((status, body.clone()))?;
                page.with_values(&body)
                    .map(Ok)
                    .ok_or_else(|| Failure::permanent(remote::INVALID_RESPONSE.to_owned()))
            }
        }
    }

    /// Returns whether the feed has all changes that the linked hosts have now.
    pub(super) async fn has_caught_up(&mut self) -> Result<bool, Failure> {
        let path = format!("/changes?after=now&prefix={}", remote::percent_encode(&self.settings.prefix));
        // The mirror copies nothing during this wait.
        let headers = [remote::AFTER_LINKED, &[("prefer", "wait=3")]].concat();
        match self.request(Method::GET, &path, &headers, Body::empty()).await? {
            (StatusCode::SERVICE_UNAVAILABLE, _) => Ok(false),
            response => self.parse::<Page>(response).map(|_| true),
        }
    }

    pub(super) async fn absent(&mut self, names: Vec<String>) -> Result<Absent, Failure> {
        loop {
            match self.request(Method::POST, "/changes/absent", &[], json!(names).to_string().into()).await? {
                // Retry here, because an error would restart the sweep from the first name.
                (StatusCode::TOO_MANY_REQUESTS, _) => tokio::time::sleep(Duration::from_secs(1)).await,
                response => return self.parse(response),
            }
        }
    }

    async fn request(
        &mut self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: Body,
    ) -> Result<(StatusCode, Bytes), Failure> {
        let url = remote::url(self.settings);
        // This reloads the token file.
        let (uri, request) =
            remote::prepare(self.settings, &url, method, path, &[remote::JSON, headers].concat(), body)
                .map_err(Failure::permanent)?;
        let response = self.connection.send(self.settings, &uri, request).await;
        let response =
            response.map_err(|error| Failure::transient(format!("no answer from {url}: {error}")))?;
        self.is_redirected = response.status() == StatusCode::TEMPORARY_REDIRECT;
        Ok((response.status(), response.into_body()))
    }

    fn parse<T: DeserializeOwned>(&self, (status, body): (StatusCode, Bytes)) -> Result<T, Failure> {
        let url = remote::url(self.settings);
        let reason = match status {
            StatusCode::OK => {
                let invalid = |error| {
                    Failure::permanent(format!("the response from {url} is not from crdt-host: {error}"))
                };
                return serde_json::from_slice(&body).map_err(invalid);
            }
            StatusCode::UNAUTHORIZED => remote::NEEDS_TOKEN.to_owned(),
            StatusCode::NOT_FOUND => {
                "the server has no change feed; check --url, or upgrade the host".to_owned()
            }
            // Do not follow redirects: the token must go only to the address that the operator configured.
            StatusCode::TEMPORARY_REDIRECT => {
                let response: Value = serde_json::from_slice(&body).unwrap_or_default();
                let holder =
                    response["location"].as_str().and_then(|location| location.rsplit_once("/changes?"));
                format!(
                    "another host stores the documents with this prefix; use --url {}",
                    holder.map_or("URL", |(url, _)| url)
                )
            }
            _ => error_reason(&body),
        };
        let is_permanent = !status.is_server_error() && status != StatusCode::TOO_MANY_REQUESTS;
        let text = format!("{url} answers {status}: {reason}");
        Err(if is_permanent { Failure::permanent(text) } else { Failure::transient(text) })
    }
}

fn error_reason(body: &[u8]) -> String {
    let response: Value = serde_json::from_slice(body).unwrap_or_default();
    response["error"].as_str().unwrap_or("no reason given").to_owned()
}
