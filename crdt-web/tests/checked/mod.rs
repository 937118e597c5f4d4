//! Validated browser clients, tested with real engines and clients in virtual time.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

mod backlog;
mod conversions;
mod forged;
mod histories;
mod pages;
mod random;
mod rejections;
mod world;
