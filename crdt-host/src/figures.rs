//! The metrics of the node in the format of Prometheus.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit,
};

/// Keeps the last value of every metric. Clones share the values.
#[derive(Clone, Default)]
pub struct Figures(Arc<Mutex<BTreeMap<String, Family>>>);

impl fmt::Debug for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Figures").finish_non_exhaustive()
    }
}

/// All values of one metric.
#[derive(Default)]
struct Family {
    kind: &'static str,
    help: String,
    /// The values by their labels, in the printed form.
    rows: BTreeMap<String, Arc<Sample>>,
}

/// One value: the bits of a floating-point number.
#[derive(Default)]
struct Sample(AtomicU64);

impl Sample {
    fn change(&self, change: impl Fn(f64) -> f64) {
        let change = |bits| Some(change(f64::from_bits(bits)).to_bits());
        // The closure always returns a value, so the update cannot fail.
        let _ = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, change);
    }
}

impl CounterFn for Sample {
    fn increment(&self, value: u64) {
        self.change(|sum| sum + value as f64);
    }

    fn absolute(&self, value: u64) {
        self.change(|sum| sum.max(value as f64));
    }
}

impl GaugeFn for Sample {
    fn increment(&self, value: f64) {
        self.change(|now| now + value);
    }

    fn decrement(&self, value: f64) {
        self.change(|now| now - value);
    }

    fn set(&self, value: f64) {
        self.change(|_| value);
    }
}

impl Figures {
    fn families(&self) -> MutexGuard<'_, BTreeMap<String, Family>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn describe(&self, name: &KeyName, help: &SharedString) {
        self.families().entry(name.as_str().to_owned()).or_default().help = help.to_string();
    }

    fn sample(&self, kind: &'static str, key: &Key) -> Arc<Sample> {
        let labels: Vec<String> = key
            .labels()
            .map(|label| format!("{}=\"{}\"", label.key(), escaped(label.value(), true)))
            .collect();
        let mut families = self.families();
        let family = families.entry(key.name().to_owned()).or_default();
        family.kind = kind;
        family.rows.entry(labels.join(",")).or_default().clone()
    }

    /// Returns all metrics in the text format of Prometheus, version 0.0.4.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = String::new();
        for (name, family) in self.families().iter().filter(|(_, family)| !family.rows.is_empty()) {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "# HELP {name} {}", escaped(&family.help, false));
            let _ = writeln!(text, "# TYPE {name} {}", family.kind);
            for (labels, sample) in &family.rows {
                let value = f64::from_bits(sample.0.load(Ordering::Relaxed));
                let _ = writeln!(text, "{name}{{{labels}}} {value}");
            }
        }
        text
    }
}

impl Recorder for Figures {
    fn describe_counter(&self, name: KeyName, _: Option<Unit>, help: SharedString) {
        self.describe(&name, &help);
    }

    fn describe_gauge(&self, name: KeyName, _: Option<Unit>, help: SharedString) {
        self.describe(&name, &help);
    }

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.sample("counter", key))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.sample("gauge", key))
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

/// Escapes a text for a line of help, or for a quoted label.
fn escaped(text: &str, quoted: bool) -> String {
    let text = text.replace('\\', r"\\").replace('\n', r"\n");
    if quoted { text.replace('"', "\\\"") } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_printed_by_the_rules_of_prometheus() {
        let figures = Figures::default();
        metrics::with_local_recorder(&figures, || {
            metrics::describe_counter!("lines_total", "lines\nread, from C:\\");
            metrics::describe_gauge!("never_set", "no sample, and so no line");
            metrics::counter!("lines_total", "node" => "a\"b").absolute(7);
            metrics::counter!("lines_total", "node" => "a\"b").absolute(5);
            metrics::counter!("lines_total", "node" => "c").increment(1);
            metrics::gauge!("ends_seconds").set(1_700_000_000.5);
        });
        let expected = r#"# HELP ends_seconds 
# TYPE ends_seconds gauge
ends_seconds{} 1700000000.5
# HELP lines_total lines\nread, from C:\\
# TYPE lines_total counter
lines_total{node="a\"b"} 7
lines_total{node="c"} 1
"#;
        assert_eq!(figures.text(), expected);
    }
}
