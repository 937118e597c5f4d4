//! The command `export`.

use std::io::{BufWriter, IsTerminal, Write, stdout};

use serde_json::json;
use serde_json::value::RawValue;

use super::client::{BATCH_ITEMS, Client, Found};
use super::record::{END, Fields, Record, START, raw, unquoted};
use crate::cli::progress::Progress;
use crate::cli::remote::encoded;
use crate::cli::settings::Settings;
use crate::cli::{block_on, counted};

/// Prints the documents as JSON Lines, sorted by name.
pub(crate) fn run(settings: &Settings) -> Result<(), String> {
    let count = block_on(export(settings))?;
    eprintln!("exported {}", counted(count, "document"));
    Ok(())
}

async fn export(settings: &Settings) -> Result<u64, String> {
    let mut client = Client::new(settings, None);
    if !settings.is_forced {
        client.check_ready().await?;
    }
    let mut names = page(&mut client, settings, "").await?;
    let mut out = BufWriter::with_capacity(64 << 10, stdout().lock());
    let unwritable = |error| format!("cannot write the export: {error}");
    let is_plain = settings.transfer.is_plain;
    if !is_plain {
        writeln!(out, "{}", json!({START: 1})).map_err(unwritable)?;
    }
    let mut progress = Progress::new("exported", 0);
    let (mut count, mut bytes) = (0, 0);
    while !names.is_empty() {
        let found = client.read_whole(&names).await?;
        let last = names.drain(..found.len()).next_back().unwrap_or_default();
        for Found { record, is_yjs, .. } in found.into_iter().flatten() {
            let record = if is_yjs { client.read_yjs(&record).await? } else { Some(record) };
            let Some(record) = record.filter(|record| !record.name.starts_with("volatile/")) else {
                continue;
            };
            let line = if is_plain { plain(&record) } else { raw(&record) };
            writeln!(out, "{line}").map_err(unwritable)?;
            count += 1;
            bytes += line.get().len() as u64 + 1;
        }
        if !stdout().is_terminal() {
            progress.show(bytes);
        }
        if names.is_empty() {
            names = page(&mut client, settings, &last).await?;
        }
    }
    if !is_plain {
        writeln!(out, "{}", json!({END: count})).map_err(unwritable)?;
    }
    out.flush().map(|()| count).map_err(unwritable)
}

/// Returns the next names.
async fn page(client: &mut Client, settings: &Settings, after: &str) -> Result<Vec<String>, String> {
    let path = format!(
        "/documents?limit={BATCH_ITEMS}&prefix={}&after={}",
        encoded(&settings.prefix),
        encoded(after)
    );
    let answer = client.list(&path).await?;
    if !settings.is_forced
        && let Some(others) = answer.headers.get("crdt-elsewhere")
    {
        let others: Vec<_> = form_urlencoded::parse(others.as_bytes()).map(|(_, prefix)| prefix).collect();
        return Err(format!(
            "this host holds only a part of the prefix, and other hosts have {others:?}; export each part with --prefix, \
             or the documents of this host with --force"
        ));
    }
    answer.parse()
}

/// Returns the value with its name as `_id`. It wraps a value that is no object, or whose own `_id` would be lost.
fn plain(record: &Record) -> Box<RawValue> {
    let Some(value) = &record.value else { return raw(&json!({"_id": record.name, "yjs": record.yjs})) };
    let name = raw(&record.name);
    let mut fields = match serde_json::from_str::<Fields<'_>>(value.get()) {
        Ok(fields) if fields.get("_id").is_none_or(|id| record.name.ends_with(&unquoted(id))) => fields,
        _ => Fields::from([("value".to_owned(), &**value)]),
    };
    fields.insert("_id".to_owned(), &name);
    raw(&fields)
}
