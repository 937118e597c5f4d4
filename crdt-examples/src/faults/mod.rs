//! The shared part of the fault tests. The other folders here are programs, which the library does not compile.

pub mod writer;
