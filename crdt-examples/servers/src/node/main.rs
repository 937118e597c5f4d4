//! A single node with a command line: see `gossip-node --help`.

mod args;
mod certificates;
mod command;
mod diff;
mod http;
mod run;

use std::io::{Write, stdout};
use std::process::ExitCode;

use args::Task;
use crdt_examples::cli;

fn main() -> ExitCode {
    let done = match args::parse(std::env::args_os().skip(1)) {
        Ok(Task::Help) => stdout().write_all(args::HELP.as_bytes()).map_err(|error| error.to_string()),
        Ok(Task::Version) => return cli::version("gossip-node"),
        Ok(Task::Certs { dir, names }) => certificates::generate(&dir, &names),
        Ok(Task::Diff { one, other }) => diff::compare(&one, &other)
            .and_then(|output| stdout().write_all(output.as_bytes()).map_err(|error| error.to_string())),
        Ok(Task::Node(settings)) => run::run(&settings),
        Err(error) => {
            let error = format!("{error}; see gossip-node --help");
            return cli::fail("gossip-node", error, cli::BAD_ARGUMENTS);
        }
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => cli::fail("gossip-node", error, cli::FAILED),
    }
}
