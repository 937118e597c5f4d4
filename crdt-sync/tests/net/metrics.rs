//! The metrics that a node exports through the `metrics` facade.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crdt_sync::certs::Ca;
use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit,
};

use crate::net::raw;
use crate::net::support::{LIMIT, add, loopback, pace, peers, start, until};

/// A recorder that stores the values by metric and node, and the name of the metric for each description.
#[derive(Clone, Default)]
struct TestRecorder(Arc<Mutex<BTreeMap<(String, String), f64>>>, Arc<Mutex<Vec<String>>>);

impl TestRecorder {
    fn get(&self, name: &str, node: &str) -> Option<f64> {
        self.0.lock().unwrap().get(&(name.to_owned(), node.to_owned())).copied()
    }

    fn recorded_names(&self) -> BTreeSet<String> {
        self.0.lock().unwrap().keys().map(|(name, _)| name.clone()).collect()
    }

    fn handle(&self, key: &Key) -> Arc<MetricHandle> {
        let nodes: Vec<&str> = key.labels().map(|label| label.value()).collect();
        let key = (key.name().to_owned(), nodes.concat());
        Arc::new(MetricHandle { recorder: self.clone(), key })
    }
}

struct MetricHandle {
    recorder: TestRecorder,
    key: (String, String),
}

impl MetricHandle {
    fn put(&self, value: f64) {
        self.recorder.0.lock().unwrap().insert(self.key.clone(), value);
    }
}

impl CounterFn for MetricHandle {
    fn increment(&self, _: u64) {
        unreachable!("counters are set to sums");
    }

    fn absolute(&self, value: u64) {
        let mut values = self.recorder.0.lock().unwrap();
        let sum = values.entry(self.key.clone()).or_default();
        *sum = sum.max(value as f64);
    }
}

impl GaugeFn for MetricHandle {
    fn increment(&self, _: f64) {
        unreachable!("gauges are set");
    }

    fn decrement(&self, _: f64) {
        unreachable!("gauges are set");
    }

    fn set(&self, value: f64) {
        self.put(value);
    }
}

impl Recorder for TestRecorder {
    fn describe_counter(&self, name: KeyName, _: Option<Unit>, _: SharedString) {
        self.1.lock().unwrap().push(name.as_str().to_owned());
    }

    fn describe_gauge(&self, name: KeyName, _: Option<Unit>, _: SharedString) {
        self.1.lock().unwrap().push(name.as_str().to_owned());
    }

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.handle(key))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.handle(key))
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        unreachable!("there are none");
    }
}

/// Like the Prometheus exporter, the recorder keeps the highest value of a counter.
#[tokio::test(start_paused = true)]
async fn counters_continue_after_a_restart_in_the_same_process() {
    pace();
    let recorder = TestRecorder::default();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let ca = Ca::generate("test").unwrap();
    let written = || recorder.get("crdt_sync_updates_written_total", "phoenix");
    for restarts in 0..3 {
        let node = start(ca.issue("phoenix").unwrap(), loopback(), &[]).await;
        for element in 0..10 {
            add(&node, &element.to_string());
        }
        let expected = f64::from(12 * restarts + 10);
        until("it counts on", || written() == Some(expected)).await;
        assert_eq!(recorder.get("crdt_sync_ready", "phoenix"), Some(1.0));
        let ends = recorder.get("crdt_sync_certificate_end_timestamp_seconds", "phoenix").unwrap();
        assert!(ends > 1_700_000_000.0);
        add(&node, "the last second counts too");
        add(&node, "the last second counts too, twice");
        node.shutdown().await;
        until("it is stopped", || recorder.get("crdt_sync_ready", "phoenix") == Some(0.0)).await;
        assert_eq!(written(), Some(expected + 2.0));
    }
}

/// Runs on one thread, because the recorder is set for one thread.
#[tokio::test(start_paused = true)]
async fn a_recorder_receives_the_metrics_of_every_node() {
    pace();
    let recorder = TestRecorder::default();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let b = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    until("linked", || peers(&a) == 1 && peers(&b) == 1).await;
    let tokens = ["x", "y", "z"].map(|element| add(&a, element));
    b.wait_for(&tokens[2], LIMIT).await.unwrap();
    b.freeze().unwrap();
    let stranger = raw::endpoint(raw::anonymous());
    if let Ok(connection) = stranger.connect(a.local_addr(), "node.crdt").unwrap().await {
        connection.closed().await;
    }
    add(&a, "held");
    let is = |name: &str, node: &str, value: f64| recorder.get(name, node) == Some(value);
    until("written", || is("crdt_sync_updates_written_total", "a", 4.0)).await;
    until("applied", || is("crdt_sync_updates_applied_total", "b", 3.0)).await;
    until("connected", || is("crdt_sync_connections", "a", 1.0)).await;
    until("held", || is("crdt_sync_held_updates", "b", 1.0) && is("crdt_sync_frozen", "b", 1.0)).await;
    assert!(recorder.get("crdt_sync_held_bytes", "b").unwrap() > 4.0, "more than the element");
    assert!(is("crdt_sync_held_bytes", "a", 0.0) && is("crdt_sync_frozen", "a", 0.0));
    assert!(is("crdt_sync_updates_not_held_total", "b", 0.0));
    until("turned down", || is("crdt_sync_handshakes_failed_total", "a", 1.0)).await;
    assert!(is("crdt_sync_handshakes_failed_total", "b", 0.0));
    assert!(is("crdt_sync_handshakes_turned_away_total", "a", 0.0));
    until("caught up", || is("crdt_sync_peer_lag_updates_max", "a", 0.0)).await;
    assert!(is("crdt_sync_updates_applied_total", "a", 0.0) && is("crdt_sync_store_healthy", "a", 1.0));
    assert!(recorder.get("crdt_sync_sent_bytes_total", "a").unwrap() > 1_000.0);
    let described: BTreeSet<String> = recorder.1.lock().unwrap().iter().cloned().collect();
    assert_eq!(recorder.recorded_names(), described, "each has a description");
}

/// The Prometheus exporter queues each description until the next scrape, so repeated ones would fill the memory.
#[tokio::test(start_paused = true)]
async fn a_node_describes_each_metric_once_to_each_recorder() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let node = start(ca.issue("described").unwrap(), loopback(), &[]).await;
    // The node exports without a recorder first.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let recorders = [TestRecorder::default(), TestRecorder::default()];
    let mut writes = 0;
    for recorder in &recorders {
        let _recording = metrics::set_default_local_recorder(recorder);
        for _ in 0..3 {
            writes += 1;
            add(&node, &writes.to_string());
            let written = || recorder.get("crdt_sync_updates_written_total", "described");
            until("it exports again", || written() == Some(f64::from(writes))).await;
        }
        let mut described = recorder.1.lock().unwrap().clone();
        described.sort();
        assert_eq!(described, Vec::from_iter(recorder.recorded_names()));
    }
}

#[tokio::test]
async fn a_thread_local_recorder_receives_the_metrics_of_a_node_on_other_threads() {
    let recorder = TestRecorder::default();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let _node = start(Ca::generate("test").unwrap().issue("local").unwrap(), loopback(), &[]).await;
    until("it is exported", || recorder.get("crdt_sync_ready", "local") == Some(1.0)).await;
}
