//! The tests of the public API. They are one program, so that the generic code of each type is compiled once.

mod conformance;
mod derive;
mod golden;
mod json;
mod kit;
mod named;
mod text;
mod types;
mod undo;
mod upgrade;
