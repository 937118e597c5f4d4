//! The tests of the public API. They are one program, so that the generic code of each type is compiled once.

mod bounds;
mod builds;
mod changes;
mod conformance;
mod conventional;
mod copies;
mod derive;
mod editing;
mod editor_costs;
mod editor_loops;
mod files;
mod forks;
mod formats;
mod golden;
mod json;
mod layering;
mod migrations;
mod named;
mod overwrites;
mod plain_types;
mod released;
mod required;
mod saves;
mod set_from;
mod size;
mod spellings;
mod support;
mod text;
mod timing;
mod types;
mod undecodable;
mod undo;
#[cfg(feature = "exhaustive")]
mod upgrade;
