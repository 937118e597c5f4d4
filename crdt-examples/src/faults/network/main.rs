//! Three nodes on hosts with a real network that fails. `network-test --help` explains the program.

mod args;
mod cluster;
mod namespace;
mod report;
mod scenarios;
mod topology;

use std::process::ExitCode;

use crdt_examples::cli;
use crdt_examples::faults::writer;

use self::args::Task;

/// The exit status on a machine that cannot run this test. Many test runners treat it as "skipped".
const EXIT_SKIPPED: u8 = 77;

fn main() -> ExitCode {
    match args::parse(std::env::args_os().skip(1)) {
        Ok(Task::Enter(scenes)) => {
            let reason = namespace::enter(&scenes);
            cli::fail(
                "network-test",
                format!("this machine allows no network namespaces: {reason}"),
                EXIT_SKIPPED,
            )
        }
        Ok(Task::Play { scenes, outside }) => {
            let played = namespace::check(&outside).and_then(|()| report::run(&scenes));
            done("network-test", played)
        }
        Ok(Task::Node) => done("network-test: a node", writer::serve()),
        Ok(Task::Help) => cli::print(&args::help()),
        Ok(Task::Version) => cli::version("network-test"),
        Err(error) => {
            cli::fail("network-test", format!("{error}; see network-test --help"), cli::BAD_ARGUMENTS)
        }
    }
}

fn done(program: &str, done: Result<(), String>) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => cli::fail(program, error, cli::FAILED),
    }
}
