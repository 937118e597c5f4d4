//! Captures the warnings and errors of all nodes, and checks that no lasting fault floods the log.

use std::collections::BTreeMap;
use std::fmt::{self, Debug, Display};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::DefaultGuard;
use tracing::{Dispatch, Event, Level, Metadata, Subscriber};

const MIN_INTERVAL: Duration = Duration::from_secs(60);
/// The fields that tell the peer and the cause of a warning.
const CAUSE_FIELDS: [&str; 6] = ["node", "message", "peer", "address", "error", "reason"];

pub(super) struct Warnings {
    /// The warnings that have been checked, in order.
    pub(super) all: Vec<Warning>,
    /// The time of the last warning for each cause, since the last change of the pods or the network.
    causes: BTreeMap<[Option<String>; CAUSE_FIELDS.len()], Instant>,
    capture: Capture,
    _subscription: DefaultGuard,
    /// With a single subscriber, an event that first occurs on a thread without one would stay disabled everywhere.
    _second_subscriber: Dispatch,
}

pub(super) struct Warning {
    at: Instant,
    fields: Fields,
}

#[derive(Default)]
struct Fields(BTreeMap<&'static str, String>);

#[derive(Clone, Default)]
struct Capture(Arc<Mutex<Captured>>);

#[derive(Default)]
struct Captured {
    warnings: Vec<Warning>,
    /// The fields of each span, by its id minus one.
    spans: Vec<Fields>,
    entered: Vec<usize>,
}

impl Warnings {
    /// Captures the events of this thread, until the result is dropped.
    pub(super) fn capture() -> Self {
        let capture = Capture::default();
        Self {
            all: Vec::new(),
            causes: BTreeMap::new(),
            _subscription: tracing::subscriber::set_default(capture.clone()),
            _second_subscriber: Dispatch::new(capture.clone()),
            capture,
        }
    }

    pub(super) fn take_new(&mut self) -> Vec<Warning> {
        std::mem::take(&mut self.capture.0.lock().warnings)
    }

    pub(super) fn check(&mut self, warning: Warning) {
        let cause = CAUSE_FIELDS.map(|name| warning.fields.0.get(name).cloned());
        if let Some(last_at) = self.causes.insert(cause, warning.at) {
            let interval = warning.at - last_at;
            assert!(interval >= MIN_INTERVAL, "a warning repeats after {interval:?}: {warning}");
            assert!(warning.fields.0.contains_key("count"), "a repeated warning has no count: {warning}");
        }
        self.all.push(warning);
    }

    /// Treats each later warning as the first one of a new fault.
    pub(super) fn forget_causes(&mut self) {
        self.causes.clear();
    }
}

impl Warning {
    pub(super) fn is_from(&self, node: &str) -> bool {
        self.fields.0.get("node").is_some_and(|name| name == node)
    }
}

impl Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WARN {}", self.fields.0["message"])?;
        for (name, value) in self.fields.0.iter().filter(|(name, _)| !["message", "hint"].contains(name)) {
            write!(f, " {name}={value}")?;
        }
        Ok(())
    }
}

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name(), value.to_owned());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.0.insert(field.name(), format!("{value:?}"));
    }
}

impl Subscriber for Capture {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("crdt_sync") && (metadata.is_span() || *metadata.level() <= Level::WARN)
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        let mut fields = Fields::default();
        span.record(&mut fields);
        let mut captured = self.0.lock();
        captured.spans.push(fields);
        Id::from_u64(captured.spans.len() as u64)
    }

    fn event(&self, event: &Event<'_>) {
        let mut captured = self.0.lock();
        let of_spans = captured.entered.iter().flat_map(|span| captured.spans[*span].0.clone());
        let mut fields = Fields(of_spans.collect());
        event.record(&mut fields);
        captured.warnings.push(Warning { at: Instant::now(), fields });
    }

    fn enter(&self, span: &Id) {
        self.0.lock().entered.push(span.into_u64() as usize - 1);
    }

    fn exit(&self, _: &Id) {
        self.0.lock().entered.pop();
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}
}
