//! A set reconciliation sketch, which encodes a version vector of any length in 210 bytes. A host decodes it against
//! its local vector, if at most 20 writers differ.
//!
//! Each writer has a point `x` in a prime field, and sum number `j` adds `last * x^j` over all writers. Equal writers cancel in
//! the difference of two sketches. The rest is the syndrome of a Reed-Solomon code, with one error for each other writer.
//! See Massey, "Shift-register synthesis and BCH decoding", 1969.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crdt_core::clock::CausalContext;
use crdt_core::{Doc, Json, ReplicaId};

const MAX_DIFFERENCES: usize = 20;
/// Each difference needs two sums. With two more, too many differences pass unnoticed with a chance below 2^-80.
const SUMS: usize = 2 * MAX_DIFFERENCES + 2;
/// The largest prime of five bytes.
const PRIME: u64 = (1 << 40) - 87;
/// Sketches of fewer writers are not worth caching.
const MIN_CACHED_WRITERS: usize = 128;
/// The maximum total number of dot runs in the cache. Each takes about 40 bytes.
const MAX_CACHED_RUNS: usize = 1 << 19;

#[derive(Debug)]
pub(super) struct Sketch(Vec<u64>);

/// Caches the latest sketch of each document with many writers, and its size in runs. A sketch can be updated to any
/// set of dots, so deletions and reloads need no invalidation.
#[derive(Debug, Default)]
pub(crate) struct SketchCache(Mutex<HashMap<String, (CacheEntry, usize)>>);

type CacheEntry = Arc<Mutex<SketchedDots>>;

/// A set of dots with its sketch.
#[derive(Debug, Default)]
pub(super) struct SketchedDots {
    pub(super) dots: CausalContext,
    pub(super) sketch: Sketch,
    /// The writers that lack a dot below their last one.
    pub(super) with_gaps: BTreeSet<ReplicaId>,
    /// The fingerprint of the document that had these dots.
    fingerprint: Option<u128>,
    /// Points of the writers. If there is one for each, no two writers share a point.
    points: HashSet<u64>,
    /// The most recently changed writers, which are the most likely to differ from an earlier sketch.
    recent: VecDeque<ReplicaId>,
}

impl SketchCache {
    /// Calls `read` with the sketch of the document's current dots.
    pub(super) fn read<R>(&self, name: &str, doc: &Doc<Json>, read: impl FnOnce(&SketchedDots) -> R) -> R {
        let cached = lock(&self.0).get(name).cloned();
        if let Some((shared, _)) = cached {
            let sketched = lock(&shared);
            if sketched.fingerprint == Some(doc.fingerprint()) {
                return read(&sketched);
            }
        }
        let dots = doc.context();
        let is_cached = dots.replicas() >= MIN_CACHED_WRITERS;
        let shared = if is_cached { self.entry(name, dots.runs()) } else { CacheEntry::default() };
        let mut sketched = lock(&shared);
        sketched.update(dots);
        sketched.fingerprint = is_cached.then(|| doc.fingerprint());
        read(&sketched)
    }

    fn entry(&self, name: &str, runs: usize) -> CacheEntry {
        let mut all = lock(&self.0);
        let (shared, size) = all.entry(name.to_owned()).or_default();
        let shared = shared.clone();
        if std::mem::replace(size, runs) < runs {
            let mut total = runs;
            all.retain(|other, (_, size)| {
                if other == name {
                    return true;
                }
                total += *size;
                total <= MAX_CACHED_RUNS
            });
        }
        shared
    }
}

impl SketchedDots {
    /// Updates the sketch to `dots`. Contexts of the same document share most of their memory, so the comparison is
    /// cheap.
    fn update(&mut self, dots: CausalContext) {
        let mut changed = dots.difference(&self.dots);
        changed.union_with(&self.dots.difference(&dots));
        for (id, _) in changed.iter() {
            self.sketch.add(id, subtract(dots.max(id) % PRIME, self.dots.max(id) % PRIME));
            self.with_gaps.remove(&id);
            let Some(seen) = dots.get(id) else {
                self.points.remove(&point(id));
                continue;
            };
            self.points.insert(point(id));
            if seen.len() < seen.max() {
                self.with_gaps.insert(id);
            }
        }
        self.recent.retain(|id| changed.get(*id).is_none());
        for (id, _) in changed.iter().filter(|(id, _)| dots.get(*id).is_some()).take(MAX_DIFFERENCES) {
            self.recent.push_front(id);
        }
        self.recent.truncate(MAX_DIFFERENCES);
        self.points.shrink_to(2 * dots.replicas());
        self.dots = dots;
    }

    /// Returns the writers whose points are roots of a polynomial, with these points.
    fn roots(&self, locator: &[u64]) -> Vec<(u64, ReplicaId)> {
        let is_root = |x| locator.iter().fold(0, |value, factor| (multiply(value, x) + factor) % PRIME) == 0;
        let root = |id| Some((point(id), id)).filter(|(x, _)| is_root(*x));
        let recent: Vec<_> = self.recent.iter().copied().filter_map(root).collect();
        // A polynomial has no more roots than its degree.
        if recent.len() == locator.len() - 1 && self.points.len() == self.dots.replicas() {
            return recent;
        }
        self.dots.iter().filter_map(|(id, _)| root(id)).collect()
    }
}

impl Default for Sketch {
    fn default() -> Self {
        Self(vec![0; SUMS])
    }
}

impl Sketch {
    /// Raises the last dot of a writer by `term`, modulo the prime.
    fn add(&mut self, id: ReplicaId, mut term: u64) {
        let x = point(id);
        for sum in &mut self.0 {
            *sum = (*sum + term) % PRIME;
            term = multiply(term, x);
        }
    }

    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let (sums, []) = bytes.as_chunks::<5>() else { return None };
        let number = |bytes: &[u8; 5]| bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
        let sums = sums.iter().map(|bytes| number(bytes).checked_sub(1).filter(|sum| *sum < PRIME));
        sums.collect::<Option<Vec<_>>>().filter(|sums| sums.len() == SUMS).map(Self)
    }

    /// Encodes each sum plus one, so that none is 0. Other hosts read this form.
    pub(super) fn encode(&self) -> Vec<u8> {
        self.0.iter().flat_map(|sum| (sum + 1).to_be_bytes().into_iter().skip(3)).collect()
    }

    /// Returns the sketched last dot of each writer whose last dot in `current` differs. Returns `None` if too many
    /// differ, or if `current` lacks a writer.
    pub(super) fn differences(&self, current: &SketchedDots) -> Option<BTreeMap<ReplicaId, u64>> {
        let sums: Vec<_> =
            current.sketch.0.iter().zip(&self.0).map(|(new, old)| subtract(*new, *old)).collect();
        let locator = locator(&sums);
        if locator.len() - 1 > MAX_DIFFERENCES {
            return None;
        }
        let changed = current.roots(&locator);
        if changed.len() != locator.len() - 1 {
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
            earlier.insert(id, subtract(current.dots.max(id) % PRIME, divide(sums[0], scale)));
        }
        Some(earlier)
    }
}

/// Returns the polynomial whose roots are the points in these sums, from its highest power down (Berlekamp-Massey).
fn locator(sums: &[u64]) -> Vec<u64> {
    let mut locator = vec![1];
    // The locator before its degree last grew, shifted once per sum since then, and its discrepancy at that time.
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

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn point(id: ReplicaId) -> u64 {
    (id.as_u128() % u128::from(PRIME - 1)) as u64 + 1
}

fn subtract(a: u64, b: u64) -> u64 {
    (a + PRIME - b) % PRIME
}

/// Multiplies modulo `PRIME`. Splits `b` into halves, because 128-bit division is slow.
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

    impl Sketch {
        /// Computes the sums by their definition.
        fn from_dots(dots: &CausalContext) -> Self {
            let mut sums = vec![0; SUMS];
            for (id, _) in dots.iter() {
                let mut term = dots.max(id) % PRIME;
                for sum in &mut sums {
                    *sum = (*sum + term) % PRIME;
                    term = multiply(term, point(id));
                }
            }
            Self(sums)
        }
    }

    fn sketched(dots: &CausalContext) -> SketchedDots {
        let mut sketched = SketchedDots::default();
        sketched.update(dots.clone());
        sketched
    }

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
            let sketch = Sketch::parse(&Sketch::from_dots(&read).encode()).unwrap();
            let mut present = read.clone();
            let mut expected = BTreeMap::new();
            for count in 0..50 {
                assert_eq!(
                    sketch.differences(&sketched(&present)).as_ref(),
                    (count <= 20).then_some(&expected)
                );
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
        assert_eq!(
            Sketch::from_dots(&read).differences(&sketched(&present)),
            Some([(id(0), 2), (id(1), 2)].into())
        );
        assert_eq!(Sketch::from_dots(&read).differences(&sketched(&vector(29))), None);
    }

    #[test]
    fn a_cached_sketch_equals_a_new_one_after_any_history() {
        let mut state = 1_u64;
        let mut below = |end: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) % end
        };
        let mut present = SketchedDots::default();
        let mut dots = vector(150);
        for _ in 0..300 {
            let before = dots.clone();
            for _ in 0..below(8) {
                let writer = id(below(200));
                let next = dots.max(writer) + 1 + below(2);
                match below(60) {
                    0 => dots = vector(120 + below(60)),
                    1..4 => dots.pack(&|_, _| true),
                    kind => _ = dots.insert_range(writer, if kind < 30 { 1 } else { next }, next),
                }
            }
            let gaps = dots.iter().filter(|(_, seen)| seen.len() < seen.max()).map(|(id, _)| id);
            let ids = dots.iter().chain(before.iter()).map(|(id, _)| (id, before.max(id)));
            let changed: BTreeMap<_, _> = ids.filter(|(id, last)| dots.max(*id) != *last).collect();
            let is_known = changed.len() <= 20 && changed.keys().all(|id| dots.max(*id) > 0);
            present.update(dots.clone());
            assert_eq!(present.sketch.encode(), Sketch::from_dots(&dots).encode());
            assert_eq!(present.with_gaps, gaps.collect());
            assert_eq!(Sketch::from_dots(&before).differences(&present), is_known.then_some(changed));
        }
    }

    #[test]
    fn a_recent_writer_is_not_mistaken_for_another_with_its_point() {
        let mut dots = vector(200);
        let twin = ReplicaId::from_u128(u128::MAX - 1);
        dots.insert_range(twin, 1, 5);
        dots.insert_range(ReplicaId::from_u128(u128::from(point(twin) - 1)), 1, 5);
        let read = Sketch::from_dots(&dots);
        dots.insert_range(twin, 1, 6);
        assert_eq!(read.differences(&sketched(&dots)), None);
    }

    #[test]
    fn the_cache_follows_a_document_and_its_replacement() {
        let sketches = SketchCache::default();
        for writers in [0..150, 100..240] {
            let mut doc = Doc::<Json>::new();
            for writer in writers {
                let mut replica = crdt_core::Replica::new(id(writer));
                _ = doc.try_update(&mut replica, |json| json.set_at(&format!("/{writer}"), "tea")).unwrap();
                let read = || sketches.read("list", &doc, |present| present.sketch.encode());
                assert_eq!(vec![Sketch::from_dots(&doc.context()).encode(); 2], [read(), read()]);
            }
        }
    }

    #[test]
    fn the_cache_is_limited_and_keeps_the_last_document() {
        let sketches = SketchCache::default();
        for name in (0..20).map(|number| number.to_string()) {
            let entry = || sketches.entry(&name, MAX_CACHED_RUNS / 4);
            assert!(Arc::ptr_eq(&entry(), &entry()));
        }
        assert_eq!(sketches.0.lock().unwrap().len(), 4);
    }

    #[test]
    fn other_bytes_are_no_sketch() {
        for bytes in [&[1; 200][..], &[1; 211], &[0; 210], &[255; 210]] {
            assert!(Sketch::parse(bytes).is_none());
        }
    }
}
