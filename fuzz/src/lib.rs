//! The logic of the fuzz targets. Each module runs an input, and panics if the code under test violates a guarantee.
//! The targets themselves only call these modules.
//!
//! Every oracle here is a simple model. None of them uses a merge, a context or a codec of the tested crates.
#![forbid(unsafe_code)]

pub mod bytes;
pub mod contexts;
pub mod decode;
pub mod envelope;
pub mod frames;
pub mod history;
pub mod operations;
pub mod schedules;
pub mod shapes;
