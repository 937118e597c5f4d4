//! Counts the allocations of the calling thread. Other tests and the test harness have their own threads, so
//! they cannot change a count.

use allocation_counter::{AllocationInfo, measure};

/// Returns the total number of bytes that `make` allocated, and its result.
pub(crate) fn requested<R>(make: impl FnOnce() -> R) -> (usize, R) {
    let (counts, made) = counted(make);
    (counts.bytes_total.try_into().unwrap(), made)
}

/// Returns the number of heap bytes that the result of `make` uses, and the result.
pub(crate) fn held<R>(make: impl FnOnce() -> R) -> (usize, R) {
    let (counts, made) = counted(make);
    (counts.bytes_current.try_into().expect("`make` frees no more than it allocates"), made)
}

fn counted<R>(make: impl FnOnce() -> R) -> (AllocationInfo, R) {
    let mut made = None;
    let counts = measure(|| made = Some(make()));
    (counts, made.unwrap())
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
    assert_eq!([requested(allocate).0, held(allocate).0].map(nearest_mib), [3, 2]);
}
