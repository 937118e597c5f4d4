//! Detects a wrong time complexity from the CPU time of the calling thread. This time does not advance while other
//! threads or programs run.

use std::time::Duration;

use cpu_time::ThreadTime;

/// Returns the CPU time of an action.
pub(crate) fn time(act: impl FnOnce()) -> Duration {
    let start = ThreadTime::now();
    act();
    start.elapsed()
}

/// Runs an action with a limit on its CPU time. Choose a limit of at least ten times the usual time, far below the time
/// with the wrong complexity.
pub(crate) fn within<R>(limit: Duration, act: impl FnOnce() -> R) -> R {
    let start = ThreadTime::now();
    let result = act();
    let elapsed = start.elapsed();
    assert!(elapsed < limit, "it took {elapsed:?}");
    result
}

/// Checks that the cost of `work` does not grow with the square of its size.
///
/// At linear cost, one run of size 20,000 takes as long as ten runs of size 2,000. At quadratic cost, it takes
/// ten times as long. The limit of four leaves room for logarithmic factors and for cache misses.
pub(crate) fn assert_linear(name: &str, work: impl Fn(usize) -> Duration) {
    assert_linear_from(2_000, name, work);
}

/// Like `assert_linear`, with small runs of size `base_size`.
pub(crate) fn assert_linear_from(base_size: usize, name: &str, work: impl Fn(usize) -> Duration) {
    // The small runs surround the large one, so that a change of the processor's speed affects both sides.
    let five_small = || (0..5).map(|_| work(base_size)).sum::<Duration>();
    let before = five_small();
    let large = work(10 * base_size);
    let small = before + five_small();
    println!("{name}: ratio {:.2}", large.div_duration_f64(small));
    assert!(
        large <= 4 * small,
        "{name}: ten runs of size {base_size} took {small:?}, and one large run {large:?}"
    );
}

#[test]
#[should_panic(expected = "ten runs of size 2000 took")]
fn a_quadratic_cost_is_detected() {
    assert_linear("pairs", |size| Duration::from_nanos((size * size) as u64));
}
