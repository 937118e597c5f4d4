//! A host for replicated JSON documents: see `crdt-host --help`.

mod cli;

use std::io::{Write, stdout};
use std::process::ExitCode;

use cli::args::{self, Task};
use cli::{backup, doctor, run};
use crdt_host::health::one_line;
use crdt_host::{access, certificates};

fn main() -> ExitCode {
    let task = match args::parse(std::env::args_os().skip(1)) {
        Ok(task) => task,
        Err(error) => return fail(&format!("{error}; see crdt-host --help"), 2),
    };
    let done = match task {
        Task::Help => print(args::HELP),
        Task::Serve(settings) => run::run(&settings),
        Task::Certificates { dir, names } => certificates::make(run::CLUSTER, &dir, &names),
        Task::Token { file, name, rights } => token(&file, &name, &rights),
        Task::Doctor(settings) => doctor::examine(&settings),
        Task::Backup { data, to } => backup::copy(&data, &to),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error, 1),
    }
}

fn fail(error: &str, status: u8) -> ExitCode {
    eprintln!("crdt-host: {}", one_line(error));
    ExitCode::from(status)
}

fn print(text: &str) -> Result<(), String> {
    stdout().write_all(text.as_bytes()).map_err(|error| error.to_string())
}

/// Adds a user to a token file, and prints the token. The file contains only its hash.
fn token(file: &std::path::Path, name: &str, rights: &[String]) -> Result<(), String> {
    let (token, line) = access::make_token(name, rights)?;
    let mut options = std::fs::OpenOptions::new();
    options.create(true).append(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let written = options.open(file).and_then(|mut file| file.write_all(line.as_bytes()));
    written.map_err(|error| format!("cannot write {}: {error}", file.display()))?;
    print(&format!("{token}\n"))
}
