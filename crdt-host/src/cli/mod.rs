//! The commands of the program.

// The layers. Each one uses only those above it.
// - `log`: the log of a running host
// - `progress`: the progress of a long copy
// - `secret_file`: the identity from `--secret-file`
// - `settings`: the values of all options
// - `options`: the table of options
// - `commands`: the table of commands
// - `help`: `--help` and `--help-all`
// - `args`: reads the command line and the environment
// - `remote`: requests to a running host
// - `certs`: the command `certs`
// - `backup`: the commands `backup`, `restore` and `compact`
// - `status`: the command `status`
// - `open_files`: the system's limit of open files
// - `doctor`: the command `doctor`
// - `mirror`: the command `mirror`
// - `transfer`: the commands `export`, `import` and `recover`
// - `run`: a running host

pub(crate) mod args;
pub(crate) mod backup;
pub(crate) mod certs;
pub(crate) mod commands;
pub(crate) mod doctor;
pub(crate) mod help;
pub(crate) mod log;
#[cfg(feature = "mirror")]
pub(crate) mod mirror;
mod open_files;
mod options;
mod progress;
pub(crate) mod remote;
pub(crate) mod run;
mod secret_file;
pub(crate) mod settings;
pub(crate) mod status;
pub(crate) mod transfer;

use std::fmt::Display;
use std::io::{Write, stdout};

/// Writes to standard output. Unlike `print!`, returns an error if the pipe is closed.
pub(crate) fn print(text: &str) -> Result<(), String> {
    stdout().write_all(text.as_bytes()).map_err(error_text)
}

fn error_text(error: impl ToString) -> String {
    error.to_string()
}

/// Runs the asynchronous part of a short command.
fn block_on<T>(task: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(error_text)?;
    let result = runtime.block_on(task);
    // A drop would wait for a DNS lookup that has timed out.
    runtime.shutdown_background();
    result
}

/// Formats a size for display.
fn megabytes(bytes: u64) -> String {
    format!("{:.1} MB", bytes as f64 / 1e6)
}

/// Returns a number with its noun, such as `1 page` or `2 pages`.
fn pluralize<N: Display + PartialEq + From<u8>>(number: N, noun: &str) -> String {
    format!("{number} {noun}{}", if number == N::from(1) { "" } else { "s" })
}
