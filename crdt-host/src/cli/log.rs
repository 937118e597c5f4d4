//! The log of a running host.

use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

/// Writes the log to the standard error, with the levels of `RUST_LOG`.
pub(crate) fn start(is_json: bool) {
    let wanted = std::env::var("RUST_LOG").ok().filter(|text| !text.is_empty());
    let parsed = wanted.as_deref().unwrap_or("info").parse::<Targets>();
    let levels = match &parsed {
        // A misspelled level is the name of a module, and must not hide all warnings.
        Ok(levels) if levels.default_level().is_none() => levels.clone().with_default(Level::WARN),
        Ok(levels) => levels.clone(),
        Err(_) => Targets::new().with_default(Level::INFO),
    };
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr).with_ansi(false);
    let lines =
        if is_json { lines.json().flatten_event(true).with_span_list(false).boxed() } else { lines.boxed() };
    tracing_subscriber::registry().with(lines).with(levels).init();
    if let Err(error) = parsed {
        tracing::warn!(%error, "invalid RUST_LOG, using the level info");
    }
}
