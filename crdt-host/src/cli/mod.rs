//! The commands of the program.

pub(crate) mod args;
pub(crate) mod backup;
pub(crate) mod doctor;
pub(crate) mod run;
