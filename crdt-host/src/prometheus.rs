//! Records metrics, and renders them in the Prometheus text format.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder,
    SharedString, Unit,
};

/// The upper bounds of the buckets of all histograms. They suit durations in seconds.
const BUCKETS: [f64; 13] = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// A metrics recorder that keeps the latest value of every metric. Clones share the values.
#[derive(Clone, Default)]
#[doc(alias = "metrics")]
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
    /// The samples, keyed by their formatted labels.
    samples: BTreeMap<String, Arc<Sample>>,
    histograms: BTreeMap<String, Arc<Buckets>>,
}

/// The observations of one histogram.
#[derive(Default)]
struct Buckets {
    /// The observations in each of [`BUCKETS`], and then the larger ones.
    counts: [AtomicU64; BUCKETS.len() + 1],
    sum: Sample,
}

impl Buckets {
    fn write(&self, name: &str, labels: &str, text: &mut String) -> fmt::Result {
        let comma = if labels.is_empty() { "" } else { "," };
        let bounds = BUCKETS.iter().map(f64::to_string).chain(["+Inf".to_owned()]);
        let mut total = 0;
        for (bound, count) in bounds.zip(&self.counts) {
            total += count.load(Ordering::Relaxed);
            writeln!(text, "{name}_bucket{{{labels}{comma}le=\"{bound}\"}} {total}")?;
        }
        writeln!(text, "{name}_sum{{{labels}}} {}", f64::from_bits(self.sum.0.load(Ordering::Relaxed)))?;
        writeln!(text, "{name}_count{{{labels}}} {total}")
    }
}

impl HistogramFn for Buckets {
    fn record(&self, value: f64) {
        self.counts[BUCKETS.partition_point(|bound| *bound < value)].fetch_add(1, Ordering::Relaxed);
        self.sum.change(|sum| sum + value);
    }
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
        self.change(|current| current + value);
    }

    fn decrement(&self, value: f64) {
        self.change(|current| current - value);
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
        let mut families = self.families();
        let family = families.entry(key.name().to_owned()).or_default();
        family.kind = kind;
        family.samples.entry(labels(key)).or_default().clone()
    }

    /// Returns all metrics in the text format of Prometheus, version 0.0.4.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = String::new();
        for (name, family) in self.families().iter().filter(|(_, family)| !family.kind.is_empty()) {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "# HELP {name} {}", escaped(&family.help, false));
            let _ = writeln!(text, "# TYPE {name} {}", family.kind);
            for (labels, sample) in &family.samples {
                let value = f64::from_bits(sample.0.load(Ordering::Relaxed));
                let _ = writeln!(text, "{name}{{{labels}}} {value}");
            }
            for (labels, buckets) in &family.histograms {
                let _ = buckets.write(name, labels, &mut text);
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

    fn describe_histogram(&self, name: KeyName, _: Option<Unit>, help: SharedString) {
        self.describe(&name, &help);
    }

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.sample("counter", key))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.sample("gauge", key))
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        let mut families = self.families();
        let family = families.entry(key.name().to_owned()).or_default();
        family.kind = "histogram";
        Histogram::from_arc(family.histograms.entry(labels(key)).or_default().clone())
    }
}

/// Formats the labels as `key="value"` pairs.
fn labels(key: &Key) -> String {
    let labels = key.labels().map(|label| format!("{}=\"{}\"", label.key(), escaped(label.value(), true)));
    labels.collect::<Vec<_>>().join(",")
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

    #[test]
    fn a_bucket_counts_all_observations_up_to_its_bound() {
        let figures = Figures::default();
        for value in [0.25, 0.5, 20.0] {
            metrics::with_local_recorder(&figures, || metrics::histogram!("t").record(value));
        }
        let text = figures.text();
        let buckets = [("0.1", 0), ("0.25", 1), ("10", 2), ("+Inf", 3)];
        for (bound, count) in buckets {
            assert!(text.contains(&format!("t_bucket{{le=\"{bound}\"}} {count}\n")), "{text}");
        }
        assert!(text.ends_with("t_sum{} 20.75\nt_count{} 3\n"), "{text}");
    }
}
