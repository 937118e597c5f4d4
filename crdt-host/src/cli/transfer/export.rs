//! The command `export`.

use std::io::{BufWriter, IsTerminal, Write, stdout};

use serde_json::json;
use serde_json::value::RawValue;

use super::client::{BATCH_ITEMS, Client, FetchedDocument};
use super::record::{END, Fields, Record, START, to_raw, unquoted};
use crate::cli::progress::Progress;
use crate::cli::remote::percent_encode;
use crate::cli::settings::Settings;
use crate::cli::{block_on, pluralize};

/// Prints the documents as JSON Lines, sorted by name. Returns the names of any unresponsive members.
pub(crate) fn run(settings: &Settings) -> Result<Option<String>, String> {
    block_on(async {
        let mut client = Client::new(settings, None);
        let mut unresponsive = None;
        if !settings.is_forced {
            client.check_ready().await?;
            unresponsive = client.catch_up(&settings.prefix).await?.unresponsive;
        }
        // Do not wait for the documents of an unresponsive member. The exit code already reports the gap.
        let needs_all = !settings.is_forced && unresponsive.is_none();
        let count = export(client, settings, needs_all).await?;
        eprintln!("exported {}", pluralize(count, "document"));
        Ok(unresponsive)
    })
}

async fn export(mut client: Client, settings: &Settings, needs_all: bool) -> Result<u64, String> {
    let mut names = list_names(&mut client, settings, "", needs_all).await?;
    let mut out = BufWriter::with_capacity(64 << 10, stdout().lock());
    let unwritable = |error| format!("cannot write the export: {error}");
    let is_plain = settings.transfer.is_plain;
    if !is_plain {
        writeln!(out, "{}", json!({START: 1})).map_err(unwritable)?;
    }
    let mut progress = Progress::new("exported", 0);
    let mut count = 0;
    let mut bytes = 0;
    while !names.is_empty() {
        let found = client.read_complete(&names).await?;
        let last = names.drain(..found.len()).next_back().unwrap_or_default();
        for FetchedDocument { record, is_yjs, .. } in found.into_iter().flatten() {
            let record = if is_yjs { client.read_yjs(&record).await? } else { Some(record) };
            let Some(record) = record.filter(|record| !record.name.starts_with("volatile/")) else {
                continue;
            };
            let line = if is_plain { plain(&record) } else { to_raw(&record) };
            writeln!(out, "{line}").map_err(unwritable)?;
            count += 1;
            bytes += line.get().len() as u64 + 1;
        }
        if !stdout().is_terminal() {
            progress.show(bytes);
        }
        if names.is_empty() {
            names = list_names(&mut client, settings, &last, needs_all).await?;
        }
    }
    if !is_plain {
        writeln!(out, "{}", json!({END: count})).map_err(unwritable)?;
    }
    out.flush().map(|()| count).map_err(unwritable)
}

/// Returns the next page of document names.
async fn list_names(
    client: &mut Client,
    settings: &Settings,
    after: &str,
    needs_all: bool,
) -> Result<Vec<String>, String> {
    let path = format!(
        "/documents?limit={BATCH_ITEMS}&prefix={}&after={}",
        percent_encode(&settings.prefix),
        percent_encode(after)
    );
    let reply =
        if needs_all { client.complete_list(&path).await? } else { client.request(&path, &[], None).await? };
    let others = reply.remote_prefixes();
    if !settings.is_forced && !others.is_empty() {
        return Err(format!(
            "this host stores only some documents with this prefix, and other hosts have {others:?}; export each \
             part with --prefix, or the documents of this host with --force"
        ));
    }
    reply.parse()
}

/// Returns the value with its name as `_id`. Wraps a value that is not an object, or whose existing `_id` would be
/// lost.
fn plain(record: &Record) -> Box<RawValue> {
    let Some(value) = &record.value else { return to_raw(&json!({"_id": record.name, "yjs": record.yjs})) };
    let name = to_raw(&record.name);
    let mut fields = match serde_json::from_str::<Fields<'_>>(value.get()) {
        Ok(fields) if fields.get("_id").is_none_or(|id| record.name.ends_with(&unquoted(id))) => fields,
        _ => Fields::from([("value".to_owned(), &**value)]),
    };
    fields.insert("_id".to_owned(), &name);
    to_raw(&fields)
}
