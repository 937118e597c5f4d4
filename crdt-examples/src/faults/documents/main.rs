//! Three hosts with many documents, which are killed again and again. `documents-test --help` explains the program.

mod host;
mod run;

use std::process::ExitCode;

use crdt_examples::cli;
use crdt_examples::faults::writer::AS_MEMBER;
use lexopt::{Parser, ValueExt};

const HELP: &str = "\
documents-test: three hosts with thousands of documents, and kills

It starts three hosts on loopback, as processes with a database each. They write to all documents and sell
seats from a stock in each of them. The test kills one host after the other and starts it again. In the end
every host must have every acknowledged write, the hosts must be equal, no seat may have been sold twice,
and the remaining seats must still be for sale. Exit status 0 means that all of this holds.

usage: documents-test [--documents N] [--kills N]

  --documents N  the number of documents, 1 to 1000000 [10000]
  --kills N      how often a process is killed [20]
  -h, --help     this text
  -V, --version  the version
";

/// The size of a run.
pub(crate) struct Plan {
    pub(crate) documents: u64,
    pub(crate) kills: u64,
}

fn main() -> ExitCode {
    let mut plan = Plan { documents: 10_000, kills: 20 };
    let mut args = Parser::from_env();
    loop {
        use lexopt::Arg::{Long, Short};
        let read = match args.next() {
            Ok(None) => break,
            Ok(Some(Long(option))) if AS_MEMBER.ends_with(option) && option.len() + 2 == AS_MEMBER.len() => {
                return exit_code(host::serve());
            }
            Ok(Some(Long("help") | Short('h'))) => return cli::print(HELP),
            Ok(Some(Long("version") | Short('V'))) => return cli::version("documents-test"),
            Ok(Some(Long("documents"))) => number(&mut args).map(|number| plan.documents = number),
            Ok(Some(Long("kills"))) => number(&mut args).map(|number| plan.kills = number),
            Ok(Some(other)) => Err(other.unexpected()),
            Err(error) => Err(error),
        };
        if let Err(error) = read {
            return cli::fail("documents-test", format!("{error}; see --help"), cli::BAD_ARGUMENTS);
        }
    }
    if !(1..=1_000_000).contains(&plan.documents) {
        return cli::fail("documents-test", "--documents takes 1 to 1000000", cli::BAD_ARGUMENTS);
    }
    exit_code(run::execute(&plan))
}

fn number(args: &mut Parser) -> Result<u64, lexopt::Error> {
    args.value()?.parse()
}

fn exit_code(result: Result<(), String>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => cli::fail("documents-test", error, cli::FAILED),
    }
}
