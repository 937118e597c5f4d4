//! Counts the allocations of the calling thread. Other tests and the test harness have their own threads, so
//! they cannot change a count.

use allocation_counter::{AllocationInfo, measure};

/// Returns the total number of bytes that `make` allocated, and its result.
pub(crate) fn allocated_bytes<R>(make: impl FnOnce() -> R) -> (usize, R) {
    let (counts, result) = count_allocations(make);
    (counts.bytes_total.try_into().unwrap(), result)
}

/// Returns the number of heap bytes that the result of `make` uses, and the result.
pub(crate) fn retained_bytes<R>(make: impl FnOnce() -> R) -> (usize, R) {
    let (counts, result) = count_allocations(make);
    (counts.bytes_current.try_into().expect("`make` frees no more than it allocates"), result)
}

fn count_allocations<R>(make: impl FnOnce() -> R) -> (AllocationInfo, R) {
    let mut result = None;
    let counts = measure(|| result = Some(make()));
    (counts, result.unwrap())
}

#[test]
fn a_count_has_the_allocations_of_this_thread_only() {
    const MIB: usize = 1 << 20;
    let allocate = || {
        drop(std::hint::black_box(vec![1u8; MIB]));
        let other = std::thread::scope(|scope| scope.spawn(|| vec![1u8; 8 * MIB]).join().unwrap());
        (vec![1u8; 2 * MIB], other)
    };
    let nearest_mib = |bytes: usize| (bytes + MIB / 2) / MIB;
    assert_eq!([allocated_bytes(allocate).0, retained_bytes(allocate).0].map(nearest_mib), [3, 2]);
}
