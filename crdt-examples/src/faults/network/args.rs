//! The command line.

use std::ffi::OsString;
use std::fmt::Write;

use lexopt::{Error, Parser, ValueExt};

use super::scenarios::{SCENARIOS, Scenario};

/// The argument with which the test starts itself again in a network namespace. The old namespace follows. It
/// is not for users.
pub(crate) const OUTER_NAMESPACE_FLAG: &str = "--left";

const HELP: &str = "\
network-test: three nodes on hosts of their own, and what goes wrong in the network between them

Each host is a network namespace with an address of its own: tokyo and osaka at one site, london at
another, a bridge at each and a line between them. The nodes write all the time. In each scene something
happens to the network; when it is over, every node must show everything that was acknowledged, nothing
that was removed, and the same as the others, within half a minute. Nothing touches the machine's own
network, and nothing is left when the test ends, however it ends.

It needs Linux, unshare and nsenter (util-linux), ip (iproute2), and leave to make network namespaces: as
root, or where users may have namespaces of their own. Exit status 0 means that everything holds, 77 that
this machine does not allow it.

usage: network-test [SCENE]...
       network-test --version

Without a scene all are played, at the same time:
";

/// The task that the arguments select.
#[derive(Debug, PartialEq)]
pub(crate) enum Task {
    /// Enter a new network namespace.
    Enter(Vec<&'static Scenario>),
    /// Run the scenarios in that namespace.
    Play {
        scenes: Vec<&'static Scenario>,
        outside: OsString,
    },
    /// Run as one node.
    Node,
    Help,
    Version,
}

pub(crate) fn help() -> String {
    let mut help = HELP.to_owned();
    for scene in SCENARIOS {
        // Writing to a string cannot fail.
        let _ = writeln!(help, "  {:<12} {}", scene.name, scene.description);
    }
    help
}

/// Reads the arguments, without the program's name.
pub(crate) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Task, Error> {
    use lexopt::Arg::{Long, Short, Value};
    let mut args = Parser::from_args(args);
    let mut scenes = Vec::new();
    let mut left = None;
    while let Some(arg) = args.next()? {
        match arg {
            Long("as-member") => return Ok(Task::Node),
            Long("help") | Short('h') => return Ok(Task::Help),
            Long("version") | Short('V') => return Ok(Task::Version),
            Long("left") => left = Some(args.value()?),
            Value(name) => scenes.push(find_scenario(&name.string()?)?),
            other => return Err(other.unexpected()),
        }
    }
    if scenes.is_empty() {
        scenes.extend(SCENARIOS);
    }
    Ok(match left {
        Some(outside) => Task::Play { scenes, outside },
        None => Task::Enter(scenes),
    })
}

fn find_scenario(name: &str) -> Result<&'static Scenario, Error> {
    let found = SCENARIOS.iter().find(|scene| scene.name == name);
    found.ok_or_else(|| format!("there is no scene {name:?}").into())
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
        let all: Vec<&Scenario> = SCENARIOS.iter().collect();
        assert_eq!(parsed(&[]), Ok(Task::Enter(all)));
        assert_eq!(parsed(&[SCENARIOS[1].name]), Ok(Task::Enter(vec![&SCENARIOS[1]])));
        let play = Task::Play { scenes: vec![&SCENARIOS[0]], outside: "net:[1]".into() };
        assert_eq!(parsed(&[OUTER_NAMESPACE_FLAG, "net:[1]", SCENARIOS[0].name]), Ok(play));
        assert_eq!(parsed(&["-h", "--nonsense"]), Ok(Task::Help));
        assert_eq!(parsed(&[AS_MEMBER]), Ok(Task::Node));
    }

    #[test]
    fn the_error_names_the_invalid_argument() {
        for (args, named) in [
            (&["--fast"][..], "--fast"),
            (&["tokyo"], "\"tokyo\""),
            (&[OUTER_NAMESPACE_FLAG], OUTER_NAMESPACE_FLAG),
        ] {
            let error = parsed(args).unwrap_err();
            assert!(error.contains(named), "{args:?}: {error}");
        }
    }

    #[test]
    fn the_help_names_every_scenario() {
        assert!(SCENARIOS.iter().all(|scene| help().contains(scene.name)), "{}", help());
    }
}
