//! The placement file, which assigns name prefixes to replica hosts and lists their public URLs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use axum::http::Uri;
use crdt_sync::host::Placement;

use crate::{file, prefix};

/// The maximum URL length in bytes. The URL must fit into a WebSocket close frame, along with a short message.
const MAX_URL: usize = 90;

/// A parsed placement file: the rules of a [`Placement`], and a line `host NAME URL` for each replica host.
#[derive(Clone, Debug)]
pub struct PlacementFile {
    pub(crate) path: PathBuf,
    pub(crate) placement: Placement,
    /// The public URL of each host, without a trailing slash.
    pub(crate) urls: BTreeMap<String, String>,
}

impl PlacementFile {
    /// Reads a file. It logs a warning for each prefix that is probably a mistake.
    ///
    /// # Errors
    /// If the file cannot be read or is invalid. The text names the line and the reason.
    pub fn load(path: &Path) -> Result<Self, String> {
        let text = file::read_text(path)
            .map_err(|error| format!("cannot read the placement in {}: {error}", path.display()))?;
        let (placement, urls) = parse(&text).map_err(|error| format!("{}: {error}", path.display()))?;
        for (start, _) in placement.rules() {
            prefix::check(&path.display().to_string(), start);
        }
        Ok(Self { path: path.to_owned(), placement, urls })
    }

    /// Returns the assignment of names to replica hosts.
    #[must_use]
    pub fn placement(&self) -> &Placement {
        &self.placement
    }
}

fn parse(text: &str) -> Result<(Placement, BTreeMap<String, String>), String> {
    let mut rules = String::new();
    let mut urls = BTreeMap::new();
    for (line, number) in text.lines().zip(1..) {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["host", name, url] if !name.contains('=') => {
                let url = parse_url(url).map_err(|reason| format!("line {number}: {reason}"))?;
                if urls.insert(name.to_owned(), url).is_some() {
                    return Err(format!("line {number}: an earlier line has the same host"));
                }
            }
            _ => rules.push_str(line),
        }
        rules.push('\n');
    }
    let placement = rules.parse::<Placement>().map_err(|error| error.to_string())?;
    // A file that an editor has just emptied must not give all documents to all hosts.
    if placement.is_empty() {
        return Err("the file has no placement rule; add a line such as `eu/ = paris oslo`".to_owned());
    }
    if let Some(host) = placement.rules().flat_map(|(_, hosts)| hosts).find(|host| !urls.contains_key(*host))
    {
        return Err(format!(
            "clients need the URL of {host}; add a line such as `host {host} https://example.org`"
        ));
    }
    Ok((placement, urls))
}

fn parse_url(text: &str) -> Result<String, String> {
    let text = text.trim_end_matches('/');
    let is_web = |url: Uri| matches!(url.scheme_str(), Some("http" | "https"));
    if text.len() > MAX_URL
        || !text.is_ascii()
        || text.contains(['?', '#', '@'])
        || !text.parse().is_ok_and(is_web)
    {
        return Err(format!(
            "write a URL such as https://paris.example.org, without a query and within {MAX_URL} bytes"
        ));
    }
    Ok(text.to_owned())
}
