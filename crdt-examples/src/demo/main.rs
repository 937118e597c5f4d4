//! Three regions, three processes, one document. `gossip-demo --help` explains the program.

mod args;
mod cluster;
mod error;
mod messages;
mod oracle;
mod process;
mod region;
mod report;
mod stories;
mod web;

use std::io::stdout;
use std::process::ExitCode;

use args::Task;
use crdt_examples::cli;

fn main() -> ExitCode {
    match args::parse(std::env::args_os().skip(1)) {
        Ok(Task::Demo { updates }) => match report::run_stories(&mut stdout().lock(), updates) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => cli::fail("gossip-demo", error, cli::FAILED),
        },
        Ok(Task::Region) => region::serve(),
        Ok(Task::Web { listen }) => match web::run(listen) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => cli::fail("gossip-demo", error, cli::FAILED),
        },
        Ok(Task::Help) => cli::print(args::HELP),
        Ok(Task::Version) => cli::version("gossip-demo"),
        Err(error) => {
            cli::fail("gossip-demo", format!("{error}; see gossip-demo --help"), cli::BAD_ARGUMENTS)
        }
    }
}
