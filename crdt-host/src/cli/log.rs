//! Sets up logging for a running host, and captures warnings for `doctor`.

use std::fmt::Debug;
use std::sync::mpsc::{Sender, channel};

use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::prelude::*;

/// Writes the log to the standard error, with the levels of `RUST_LOG`.
pub(crate) fn start(is_json: bool) {
    let filter = std::env::var("RUST_LOG").ok().filter(|text| !text.is_empty());
    let parsed = filter.as_deref().unwrap_or("info").parse::<Targets>();
    let levels = match &parsed {
        // A misspelled level parses as a module name, and must not hide all warnings.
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

/// Returns the result of a task, and the warnings that this program logs in its thread.
pub(crate) fn with_warnings<T>(task: impl FnOnce() -> T) -> (T, Vec<String>) {
    let (sender, warnings) = channel();
    let levels = Targets::new().with_target("crdt_host", Level::WARN);
    let result = tracing::subscriber::with_default(
        tracing_subscriber::registry().with(CaptureLayer(sender)).with(levels),
        task,
    );
    (result, warnings.try_iter().collect())
}

/// A layer that sends the text of each event to a channel.
struct CaptureLayer(Sender<String>);

impl<S: Subscriber> Layer<S> for CaptureLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut parts = Vec::new();
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "message" => parts.push(format!("{value:?}")),
            name => parts.push(format!("{name}={value:?}")),
        });
        // The receiver outlives the task.
        let _ = self.0.send(parts.join(" "));
    }
}
