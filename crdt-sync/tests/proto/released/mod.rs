//! Frames that earlier releases sent.

mod v0_1_6;
mod v0_1_7;
