//! Keeps the latest value of each metric of each node.

use std::collections::HashMap;
use std::sync::Arc;

use metrics::{Counter, CounterFn, Gauge, GaugeFn, Histogram, Key, KeyName, Metadata, SharedString, Unit};
use parking_lot::Mutex;

#[derive(Clone, Default)]
pub(super) struct Recorder(Arc<Mutex<HashMap<&'static str, Family>>>);

/// The series of one metric, by their label values. The first label is the node.
type Family = HashMap<Vec<String>, Arc<Series>>;

#[derive(Default)]
struct Series(Mutex<f64>);

impl Recorder {
    /// Starts to record a metric. The recorder ignores all others, which saves CPU time.
    pub(super) fn watch(&self, metric: &'static str) {
        self.0.lock().entry(metric).or_default();
    }

    /// Returns the highest value among the series of a node.
    pub(super) fn value(&self, metric: &str, node: &str) -> Option<f64> {
        let families = self.0.lock();
        let series = families[metric].iter().filter(|(labels, _)| labels[0] == node);
        series.map(|(_, series)| *series.0.lock()).reduce(f64::max)
    }

    fn series(&self, key: &Key) -> Option<Arc<Series>> {
        let mut families = self.0.lock();
        let family = families.get_mut(key.name())?;
        Some(family.entry(key.labels().map(|label| label.value().to_owned()).collect()).or_default().clone())
    }
}

impl metrics::Recorder for Recorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        self.series(key).map_or_else(Counter::noop, Counter::from_arc)
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        self.series(key).map_or_else(Gauge::noop, Gauge::from_arc)
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

impl CounterFn for Series {
    fn increment(&self, value: u64) {
        *self.0.lock() += value as f64;
    }

    fn absolute(&self, value: u64) {
        *self.0.lock() = value as f64;
    }
}

impl GaugeFn for Series {
    fn increment(&self, value: f64) {
        *self.0.lock() += value;
    }

    fn decrement(&self, value: f64) {
        *self.0.lock() -= value;
    }

    fn set(&self, value: f64) {
        *self.0.lock() = value;
    }
}
