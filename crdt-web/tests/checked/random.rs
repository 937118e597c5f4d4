//! The histories of the fuzz target `guests`, from fixed seeds. `GUEST_SEEDS` raises their number.

use super::histories;

/// Returns pseudo-random bytes. (Marsaglia: xorshift.)
fn input(seed: u64) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let byte = move || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        (state >> 32) as u8
    };
    std::iter::repeat_with(byte).take(600).collect()
}

#[test]
fn random_histories_uphold_the_guarantees() {
    let (mut admitted, mut voids) = (0, 0);
    let seeds = std::env::var("GUEST_SEEDS").map_or(30, |seeds| seeds.parse().unwrap());
    for seed in 1..=seeds {
        eprintln!("seed {seed}");
        let counts = histories::run(&input(seed));
        (admitted, voids) = (admitted + counts.0, voids + counts.1);
    }
    assert!(admitted > 150 && voids > 5, "faulty guests reach the checks: {admitted} changes, {voids} voids");
}
