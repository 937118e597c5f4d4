//! Records metrics, and renders them in the Prometheus text format.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use metrics::{Counter, Gauge, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};

/// The upper bounds of the buckets of all histograms. They suit durations in seconds.
const BUCKETS: [f64; 13] = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];
/// The exporter stores each observation until its next upkeep. This bounds their number if nobody scrapes.
const OBSERVATIONS_PER_UPKEEP: usize = 4096;

/// A metrics recorder that keeps the latest value of every metric. Clones share the values.
#[derive(Clone)]
#[doc(alias = "metrics")]
pub struct Figures {
    recorder: Arc<PrometheusRecorder>,
    observations: Arc<AtomicUsize>,
}

impl Default for Figures {
    fn default() -> Self {
        let builder = PrometheusBuilder::new().set_buckets(&BUCKETS).expect("there are buckets");
        Self { recorder: Arc::new(builder.build_recorder()), observations: Arc::default() }
    }
}

impl fmt::Debug for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Figures").finish_non_exhaustive()
    }
}

impl Figures {
    /// Returns all metrics in the text format of Prometheus, version 0.0.4.
    #[must_use]
    pub fn text(&self) -> String {
        self.recorder.handle().render()
    }
}

impl Recorder for Figures {
    fn describe_counter(&self, name: KeyName, unit: Option<Unit>, help: SharedString) {
        self.recorder.describe_counter(name, unit, help);
    }

    fn describe_gauge(&self, name: KeyName, unit: Option<Unit>, help: SharedString) {
        self.recorder.describe_gauge(name, unit, help);
    }

    fn describe_histogram(&self, name: KeyName, unit: Option<Unit>, help: SharedString) {
        self.recorder.describe_histogram(name, unit, help);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        self.recorder.register_counter(key, metadata)
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        self.recorder.register_gauge(key, metadata)
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        let histogram = self.recorder.register_histogram(key, metadata);
        Histogram::from_arc(Arc::new(BoundedHistogram { histogram, figures: self.clone() }))
    }
}

/// A histogram that runs the upkeep itself, so that [`Figures`] needs no background task.
struct BoundedHistogram {
    histogram: Histogram,
    figures: Figures,
}

impl HistogramFn for BoundedHistogram {
    fn record(&self, value: f64) {
        self.histogram.record(value);
        if self.figures.observations.fetch_add(1, Ordering::Relaxed).is_multiple_of(OBSERVATIONS_PER_UPKEEP) {
            self.figures.recorder.handle().run_upkeep();
        }
    }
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
        let text = figures.text();
        // The order of the metrics is arbitrary.
        let mut lines: Vec<&str> = text.lines().filter(|line| !line.is_empty()).collect();
        lines.sort_unstable();
        let expected = [
            r"# HELP lines_total lines\nread, from C:\\",
            "# TYPE ends_seconds gauge",
            "# TYPE lines_total counter",
            "ends_seconds 1700000000.5",
            r#"lines_total{node="a\"b"} 7"#,
            r#"lines_total{node="c"} 1"#,
        ];
        assert_eq!(lines, expected);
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
        assert!(text.contains("\nt_sum 20.75\nt_count 3\n"), "{text}");
    }

    #[test]
    fn the_upkeep_loses_no_observation() {
        let figures = Figures::default();
        let histogram = metrics::with_local_recorder(&figures, || metrics::histogram!("t"));
        histogram.record_many(1.0, 3 * OBSERVATIONS_PER_UPKEEP);
        assert!(figures.text().contains(&format!("\nt_count {}\n", 3 * OBSERVATIONS_PER_UPKEEP)));
    }
}
