//! Quantiles of latencies.

use std::time::Duration;

use crdt_benches::load::Latencies;

#[test]
fn a_quantile_is_one_of_the_latencies() {
    let latencies: Latencies = (1..=100).rev().map(Duration::from_millis).collect();
    let quantiles = [0.0, 0.5, 0.99, 1.0].map(|part| latencies.quantile(part).as_millis());
    assert_eq!(quantiles, [1, 50, 99, 100]);
    assert_eq!(Latencies::default().quantile(0.5), Duration::ZERO);
}
