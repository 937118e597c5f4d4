//! Three nodes that are killed again and again. `crash-test --help` explains the program.

mod args;
mod run;

use std::process::ExitCode;

use crdt_examples::cli;
use crdt_examples::faults::writer;

use self::args::Task;

fn main() -> ExitCode {
    match args::parse(std::env::args_os().skip(1)) {
        Ok(Task::Run(plan)) => match run::execute(&plan) {
            Ok(report) => {
                print!("{report}");
                ExitCode::SUCCESS
            }
            Err(error) => cli::fail("crash-test", error, cli::FAILED),
        },
        Ok(Task::Member) => match writer::serve() {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => cli::fail("crash-test: a node", error, cli::FAILED),
        },
        Ok(Task::Help) => cli::print(args::HELP),
        Ok(Task::Version) => cli::version("crash-test"),
        Err(error) => cli::fail("crash-test", format!("{error}; see crash-test --help"), cli::BAD_ARGUMENTS),
    }
}
