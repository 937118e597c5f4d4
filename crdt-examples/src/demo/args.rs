//! The command line.

use std::ffi::OsString;
use std::net::SocketAddr;

use lexopt::{Error, Parser, ValueExt};

/// The argument with which the demo starts itself again as one region. It is not for users.
pub(crate) const AS_REGION: &str = "--as-region";

pub(crate) const HELP: &str = "\
gossip-demo: three regions, three processes, one document

It starts tokyo, london and sao-paulo as separate processes on loopback, with a secret generated
for this run, and writes concurrently, during network partitions and across a crash. Exit status 0
means that every scenario passed and that all three replicas converged.

usage: gossip-demo [--quick | --updates N]
       gossip-demo --web [--listen ADDRESS]

  --updates N   updates on each side while sao-paulo is partitioned, 100 to 100000 [3000]
  --quick       the same as --updates 300
  --web         show the five basic types in a browser, on three nodes that you can partition
  --listen ADDRESS  the HTTP address for --web [127.0.0.1:8080]
  -h, --help    this text
  -V, --version the version
";

/// The task that the arguments select.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Task {
    /// Run the stories.
    Demo {
        /// The number of updates on each side of the partition.
        updates: usize,
    },
    /// Serve the regions to a browser.
    Web {
        /// The address of the page.
        listen: SocketAddr,
    },
    /// Run as one region.
    Region,
    /// Print [`HELP`].
    Help,
    Version,
}

/// Reads the arguments, without the program's name.
pub(crate) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Task, Error> {
    use lexopt::Arg::{Long, Short};
    let mut args = Parser::from_args(args);
    let mut updates = None;
    let mut web = false;
    let mut listen = None;
    while let Some(arg) = args.next()? {
        let wanted = match arg {
            Long("as-region") => return Ok(Task::Region),
            Long("help") | Short('h') => return Ok(Task::Help),
            Long("version") | Short('V') => return Ok(Task::Version),
            Long("web") => {
                web = true;
                continue;
            }
            Long("listen") => {
                listen = Some(args.value()?.parse()?);
                continue;
            }
            Long("quick") => 300,
            Long("updates") => args.value()?.parse()?,
            other => return Err(other.unexpected()),
        };
        if updates.replace(wanted).is_some() {
            return Err("give only one of --updates and --quick, and only once".into());
        }
    }
    match (web, updates, listen) {
        (true, None, listen) => {
            return Ok(Task::Web { listen: listen.unwrap_or(SocketAddr::from(([127, 0, 0, 1], 8080))) });
        }
        (true, Some(_), _) => {
            return Err("--web cannot be combined with --updates or --quick".into());
        }
        (false, _, Some(_)) => return Err("--listen requires --web".into()),
        (false, _, None) => {}
    }
    match updates.unwrap_or(3000) {
        updates @ 100..=100_000 => Ok(Task::Demo { updates }),
        other => Err(format!("--updates takes 100 to 100000, not {other}").into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(args: &[&str]) -> Result<Task, String> {
        parse(args.iter().map(OsString::from)).map_err(|error| error.to_string())
    }

    #[test]
    fn valid_arguments_are_parsed() {
        assert_eq!(parsed(&[]), Ok(Task::Demo { updates: 3000 }));
        assert_eq!(parsed(&["--updates=500"]), Ok(Task::Demo { updates: 500 }));
        assert_eq!(parsed(&["--quick"]), Ok(Task::Demo { updates: 300 }));
        assert_eq!(parsed(&["-h", "--nonsense"]), Ok(Task::Help));
        assert_eq!(parsed(&[AS_REGION]), Ok(Task::Region));
        let web = |listen: &str| Ok(Task::Web { listen: listen.parse().unwrap() });
        assert_eq!(parsed(&["--web"]), web("127.0.0.1:8080"));
        assert_eq!(parsed(&["--web", "--listen", "0.0.0.0:80"]), web("0.0.0.0:80"));
    }

    #[test]
    fn the_error_names_the_invalid_argument() {
        for (args, named) in [
            (&["--fast"][..], "--fast"),
            (&["tokyo"], "tokyo"),
            (&["--updates"], "--updates"),
            (&["--updates", "many"], "many"),
            (&["--updates", "99"], "99"),
            (&["--updates", "100001"], "100001"),
            (&["--quick", "--updates", "500"], "only one of"),
            (&["--web", "--quick"], "--web cannot be combined"),
            (&["--listen", "127.0.0.1:1"], "requires --web"),
            (&["--web", "--listen", "here"], "here"),
        ] {
            let error = parsed(args).unwrap_err();
            assert!(error.contains(named), "{args:?}: {error}");
        }
    }
}
