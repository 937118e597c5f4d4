//! The command line.

use std::ffi::OsString;

use lexopt::{Error, Parser, ValueExt};

pub(crate) const HELP: &str = "\
crash-test: three nodes that are killed all the time, and what they still know

It starts three nodes on loopback, as processes with a database each, which write without a pause. It
kills one after the other in the middle of that (on Unix with SIGKILL), starts them again, and now and
then puts an older copy of a node's database in its place, or a copy of another node's. In the end every
node must show everything that was acknowledged, nothing that was removed, and the same as the others,
and no update number may have been given twice. Exit status 0 means that all of this holds.

usage: crash-test [--kills N] [--restores N] [--seed N] [--journal]

  --kills N      how often a process is killed, 1 to 100000 [100]
  --restores N   after how many of these the database is replaced, half of them by another node's [10]
  --seed N       what decides who is killed, and what comes after it; moments are up to the machine [1]
  --journal      the databases have a write-ahead log, and each copy includes it
  -h, --help     this text
  -V, --version  the version
";

/// The task that the arguments select.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Task {
    Run(Plan),
    /// Run as one node.
    Member,
    Help,
    Version,
}

/// The number of kills and replaced stores.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) kills: u64,
    pub(crate) restores: u64,
    pub(crate) seed: u64,
    pub(crate) has_journal: bool,
}

/// Reads the arguments, without the program's name.
pub(crate) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Task, Error> {
    use lexopt::Arg::{Long, Short};
    let mut args = Parser::from_args(args);
    let mut plan = Plan { kills: 100, restores: 10, seed: 1, has_journal: false };
    while let Some(arg) = args.next()? {
        match arg {
            Long("as-member") => return Ok(Task::Member),
            Long("help") | Short('h') => return Ok(Task::Help),
            Long("version") | Short('V') => return Ok(Task::Version),
            Long("kills") => plan.kills = args.value()?.parse()?,
            Long("restores") => plan.restores = args.value()?.parse()?,
            Long("seed") => plan.seed = args.value()?.parse()?,
            Long("journal") => plan.has_journal = true,
            other => return Err(other.unexpected()),
        }
    }
    match plan {
        Plan { kills: 1..=100_000, restores, .. } if restores <= plan.kills => Ok(Task::Run(plan)),
        Plan { kills: 1..=100_000, .. } => Err("--restores takes at most as many as --kills".into()),
        Plan { kills, .. } => Err(format!("--kills takes 1 to 100000, not {kills}").into()),
    }
}

#[cfg(test)]
mod tests {
    use crdt_examples::faults::writer::AS_MEMBER;

    use super::*;

    fn parsed(args: &[&str]) -> Result<Task, String> {
        parse(args.iter().map(OsString::from)).map_err(|error| error.to_string())
    }

    #[test]
    fn valid_arguments_are_parsed() {
        assert_eq!(
            parsed(&[]),
            Ok(Task::Run(Plan { kills: 100, restores: 10, seed: 1, has_journal: false }))
        );
        let plan = Plan { kills: 7, restores: 0, seed: 9, has_journal: true };
        assert_eq!(
            parsed(&["--kills=7", "--restores", "0", "--seed", "9", "--journal"]),
            Ok(Task::Run(plan))
        );
        assert_eq!(parsed(&["-h", "--nonsense"]), Ok(Task::Help));
        assert_eq!(parsed(&[AS_MEMBER]), Ok(Task::Member));
    }

    #[test]
    fn the_error_names_the_invalid_argument() {
        for (args, named) in [
            (&["--fast"][..], "--fast"),
            (&["tokyo"], "tokyo"),
            (&["--kills"], "--kills"),
            (&["--kills", "many"], "many"),
            (&["--kills", "0"], "not 0"),
            (&["--kills", "5"], "--restores"),
            (&["--kills", "5", "--restores", "6"], "--restores"),
        ] {
            let error = parsed(args).unwrap_err();
            assert!(error.contains(named), "{args:?}: {error}");
        }
    }
}
