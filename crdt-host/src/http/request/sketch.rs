//! A version vector of any length in 210 bytes. A host restores it from its own vector, if at most 20 writers differ.
//!
//! Each writer has a point `x` in a prime field, and sum number `j` adds `last * x^j` over all writers. Equal writers cancel in
//! the difference of two sketches. The rest is the syndrome of a Reed-Solomon code, with one error for each other writer.
//! See Massey, "Shift-register synthesis and BCH decoding", 1969.

use std::collections::BTreeMap;

use crdt_core::ReplicaId;
use crdt_core::clock::CausalContext;

use super::session::number;

const MAX_DIFFERENCES: usize = 20;
/// Each difference needs two sums. With two more, too many differences pass unnoticed with a chance below 2^-80.
const SUMS: usize = 2 * MAX_DIFFERENCES + 2;
/// The largest prime of five bytes.
const PRIME: u64 = (1 << 40) - 87;

pub(super) struct Sketch(Vec<u64>);

impl Sketch {
    pub(super) fn of(dots: &CausalContext) -> Self {
        let mut sums = vec![0; SUMS];
        for (id, _) in dots.iter() {
            let x = point(id);
            let mut term = dots.max(id) % PRIME;
            for sum in &mut sums {
                *sum = (*sum + term) % PRIME;
                term = multiply(term, x);
            }
        }
        Self(sums)
    }

    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let (sums, []) = bytes.as_chunks::<5>() else { return None };
        let sums = sums.iter().map(|bytes| Some(number(bytes)? - 1).filter(|sum| *sum < PRIME));
        sums.collect::<Option<Vec<_>>>().filter(|sums| sums.len() == SUMS).map(Self)
    }

    /// No number is 0. So versions 0.1.2 to 0.1.4 read a list of unknown writers, and take no value for read.
    pub(super) fn encode(&self) -> Vec<u8> {
        self.0.iter().flat_map(|sum| (sum + 1).to_be_bytes().into_iter().skip(3)).collect()
    }

    /// Returns the sketched last dot of each writer that has another one in `present`. Returns `None` if there are too many, or
    /// if `present` lacks a writer.
    pub(super) fn differences(&self, present: &CausalContext) -> Option<BTreeMap<ReplicaId, u64>> {
        let sums: Vec<_> =
            Self::of(present).0.iter().zip(&self.0).map(|(new, old)| subtract(*new, *old)).collect();
        let locator = locator(&sums);
        let is_root = |x| locator.iter().fold(0, |value, factor| (multiply(value, x) + factor) % PRIME) == 0;
        let points = present.iter().map(|(id, _)| (point(id), id));
        let changed: Vec<_> = points.filter(|(x, _)| is_root(*x)).collect();
        if changed.len() != locator.len() - 1 || changed.len() > MAX_DIFFERENCES {
            return None;
        }
        let mut earlier = BTreeMap::new();
        for &(x, id) in &changed {
            let mut sums = sums.clone();
            let mut scale = 1;
            // Each step cancels the terms of one other writer.
            for (other, _) in changed.iter().filter(|(_, other)| *other != id) {
                sums = sums.windows(2).map(|pair| subtract(pair[1], multiply(pair[0], *other))).collect();
                scale = multiply(scale, subtract(x, *other));
            }
            if scale == 0 {
                return None;
            }
            earlier.insert(id, subtract(present.max(id) % PRIME, divide(sums[0], scale)));
        }
        Some(earlier)
    }
}

/// Returns the polynomial whose roots are the points in these sums, from its highest power down (Berlekamp-Massey).
fn locator(sums: &[u64]) -> Vec<u64> {
    let mut locator = vec![1];
    // The polynomial before the last rise of the degree, shifted once for each sum since, and its error then.
    let mut earlier = vec![1];
    let mut earlier_error = 1;
    for end in 1..=sums.len() {
        earlier.insert(0, 0);
        let terms = locator.iter().zip(sums[..end].iter().rev()).map(|(factor, sum)| multiply(*factor, *sum));
        let error = terms.sum::<u64>() % PRIME;
        if error == 0 {
            continue;
        }
        let before = locator.clone();
        let scale = divide(error, earlier_error);
        locator.resize(before.len().max(earlier.len()), 0);
        for (factor, correction) in locator.iter_mut().zip(&earlier) {
            *factor = subtract(*factor, multiply(scale, *correction));
        }
        if locator.len() > before.len() {
            earlier = before;
            earlier_error = error;
        }
    }
    locator
}

fn point(id: ReplicaId) -> u64 {
    (id.as_u128() % u128::from(PRIME - 1)) as u64 + 1
}

fn subtract(a: u64, b: u64) -> u64 {
    (a + PRIME - b) % PRIME
}

/// Takes `b` in two halves, because a division of 128 bits is slow.
fn multiply(a: u64, b: u64) -> u64 {
    const HALF: u64 = 1 << 20;
    (a * (b / HALF) % PRIME * HALF + a * (b % HALF)) % PRIME
}

/// The inverse of `b` is `b^(PRIME - 2)`, by Fermat's little theorem.
fn divide(mut a: u64, mut b: u64) -> u64 {
    for bit in 0..=PRIME.ilog2() {
        if ((PRIME - 2) >> bit) & 1 == 1 {
            a = multiply(a, b);
        }
        b = multiply(b, b);
    }
    a
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(writer: u64) -> ReplicaId {
        ReplicaId::from_u128(u128::from(writer + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835))
    }

    fn vector(writers: u64) -> CausalContext {
        let mut dots = CausalContext::default();
        for writer in 0..writers {
            dots.insert_range(id(writer), 1, 1 + writer.pow(3));
        }
        dots
    }

    #[test]
    fn twenty_differences_are_restored_and_more_are_noticed() {
        for writers in [0, 21, 300, 2000] {
            let read = vector(writers);
            let sketch = Sketch::parse(&Sketch::of(&read).encode()).unwrap();
            let mut present = read.clone();
            let mut expected = BTreeMap::new();
            for count in 0..50 {
                assert_eq!(sketch.differences(&present).as_ref(), (count <= 20).then_some(&expected));
                let writer = id(if count % 2 == 0 { count } else { 5000 + count });
                expected.insert(writer, read.max(writer));
                present.insert_range(writer, 1, read.max(writer) + 1 + count.pow(5));
            }
        }
    }

    #[test]
    fn a_host_that_is_behind_gets_no_wrong_vector() {
        let [mut read, mut present] = [vector(30), vector(30)];
        // The first sum is equal.
        read.insert_range(id(0), 1, 2);
        present.insert_range(id(1), 1, 3);
        assert_eq!(Sketch::of(&read).differences(&present), Some([(id(0), 2), (id(1), 2)].into()));
        assert_eq!(Sketch::of(&read).differences(&vector(29)), None);
    }

    #[test]
    fn other_bytes_are_no_sketch() {
        for bytes in [&[1; 200][..], &[1; 211], &[0; 210], &[255; 210]] {
            assert!(Sketch::parse(bytes).is_none());
        }
    }
}
