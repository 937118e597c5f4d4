//! Selects the seeds of generated histories, and plays them.

/// Returns the range in `DEPLOYMENT_SEEDS`, or else the defaults.
pub(crate) fn selected(defaults: &[u64]) -> Vec<u64> {
    let Ok(range) = std::env::var("DEPLOYMENT_SEEDS") else { return defaults.to_vec() };
    let (first, end) = range.split_once("..").expect("DEPLOYMENT_SEEDS is a range, such as 0..1000");
    (first.parse().expect("a seed")..end.parse().expect("a seed")).collect()
}

/// Plays each selected seed on a thread of its own, so that a failure does not hide the later ones.
pub(crate) fn play_all(defaults: &[u64], play: fn(u64) -> u64) {
    let fails = |seed: &u64| {
        let seed = *seed;
        std::thread::Builder::new()
            .name(format!("seed {seed}"))
            .spawn(move || play(seed))
            .unwrap()
            .join()
            .is_err()
    };
    let failed: Vec<u64> = selected(defaults).into_iter().filter(fails).collect();
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
}
