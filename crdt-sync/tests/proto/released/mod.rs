//! Frames that earlier releases sent. Version 2 of the protocol has the same ones.

mod v0_1_6;
mod v0_1_7;

/// Returns the frames of a file, each with the index of its sender. Each hello also announces version 2.
fn frames(file: &[u8]) -> Vec<(u64, Vec<u8>)> {
    let mut frames: Vec<(u64, Vec<u8>)> = rmp_serde::from_slice(file).expect("a list of frames");
    for (_, frame) in &mut frames {
        if let [1, 1, newest_version, ..] = &mut frame[..] {
            *newest_version = 2;
        }
    }
    frames
}
