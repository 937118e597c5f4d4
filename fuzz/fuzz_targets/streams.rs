//! The bytes of a stream between nodes: lengths, plain frames and compressed frames.
#![no_main]

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use crdt_sync::{fuzz_encode, fuzz_next_frame};

const MAX_FRAME: usize = 64 << 10;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let mut frames = read(input);
    assert!(frames.iter().all(|frame| (1..=MAX_FRAME).contains(&frame.len())));
    frames.extend(input.chunks(MAX_FRAME).map(<[u8]>::to_vec));
    let stream = fuzz_encode(&frames);
    assert_eq!(read(&stream), frames, "a node reads all that it writes");

    let mut alone: Vec<_> = frames.chunks(1).rev().map(fuzz_encode).collect();
    alone.reverse();
    assert_eq!(alone.concat(), stream, "the bytes of a frame depend on no earlier frame");
});

/// Returns the frames before the first error.
fn read(mut stream: &[u8]) -> Vec<Vec<u8>> {
    let mut context = Context::from_waker(Waker::noop());
    let mut frames = Vec::new();
    loop {
        match pin!(fuzz_next_frame(&mut stream, MAX_FRAME)).poll(&mut context) {
            Poll::Ready(Ok(frame)) => frames.push(frame),
            Poll::Ready(Err(_)) => return frames,
            Poll::Pending => unreachable!("all bytes have arrived"),
        }
    }
}
