//! The command line and the environment.

use std::ffi::{OsStr, OsString};
use std::fmt::Write;

use lexopt::Arg::{Long, Short, Value};
use lexopt::{Parser, ValueExt};

use super::options::{self, Opt};
use super::settings::Settings;

const USAGE: &str = "\
crdt-host: holds JSON documents, keeps them equal on all hosts, and serves them over HTTP

usage: crdt-host [OPTION]...                   run a host; without options it runs alone
       crdt-host doctor [OPTION]...            check the options of a host before its start; also called `check`
       crdt-host certs --dir DIR NAME...       make certificates; copy ca.pem, NAME.pem and NAME.key to each host
       crdt-host token --tokens FILE NAME RIGHT...   add a user, and print the token

For a stopped host, with --data DIR:
       crdt-host backup FILE                   copy all documents to a new file
       crdt-host restore FILE                  fill an empty data directory from a backup
       crdt-host compact                       give unused space of the store back

For a running host, with --url URL and a token:
       crdt-host status                        show members, lag and problems; fails if the host is not ready
       crdt-host backup FILE                   copy all documents to a new file; needs --url
       crdt-host mirror --database URL         keep a table in PostgreSQL equal to the documents
       crdt-host retire --gone-for-good NAME   make all hosts refuse a member forever
       crdt-host revoke|reinstate NAME         make this host refuse a member, or accept it again
       crdt-host add-peer|remove-peer HOST:PORT   dial a peer, or stop that, until the next start
       crdt-host cut [NAME]                    block links for a drill; `crdt-host heal` ends that

A RIGHT is PATTERN=read, PATTERN=write or PATTERN=none. The pattern START* matches document names that begin with START,
and exact:NAME matches one. The right `operator` permits status and metrics, and `admin` also the other commands.
{user} in a pattern is the name of the user. `unlimited` lifts the options --max-user-*, and role:NAME is for --rules.
SIGTERM and Ctrl-C stop a host in order. SIGHUP makes it read its tokens, keys, rules, placement and certificates again.
The exit code is 2 for a wrong command, option or limit, and 1 if the command was tried and failed.

Each option has an environment variable: CRDT_HOST_MAX_RATE for --max-rate. The command line wins. An option with `...`
can be repeated, and its variable takes a list with commas. The variable of a flag is true or false.
  -h, --help                  this text
  -V, --version               the version
";

/// The options of the commands for a running host.
const REMOTE: [&str; 6] = ["url", "url-ca", "token", "token-file", "http", "tls-cert"];

/// The further options of a mirror.
const MIRROR: [&str; 6] =
    ["database", "database-ca", "database-password-file", "table", "prefix", "log-format"];

/// The options of version 0.1.1. Its commands accepted all of them, so they only warn about those without effect.
const OLD: [&str; 16] = [
    "data",
    "http",
    "pages",
    "tokens",
    "tls-cert",
    "tls-key",
    "origin",
    "name",
    "listen",
    "peer",
    "certs",
    "max-request",
    "max-rate",
    "max-connections",
    "max-followers",
    "max-documents",
];

/// The task of the program.
#[derive(Debug)]
pub(crate) enum Task {
    Help,
    Version,
    Serve,
    Doctor,
    Certificates {
        names: Vec<String>,
    },
    Token {
        name: String,
        rights: Vec<String>,
    },
    Backup {
        to: String,
    },
    Download {
        to: String,
    },
    Restore {
        from: String,
    },
    Compact,
    Status,
    Mirror,
    /// A command below `/admin`.
    Admin {
        command: String,
        argument: Option<String>,
    },
}

/// The result of parsing.
pub(crate) struct Invocation {
    pub(crate) task: Task,
    pub(crate) settings: Settings,
    pub(crate) warnings: Vec<String>,
}

impl Task {
    fn uses(&self, option: &str) -> bool {
        match self {
            Self::Help | Self::Version => true,
            Self::Serve | Self::Doctor => !options::COMMANDS.1.iter().any(|other| other.name == option),
            Self::Certificates { .. } => ["certs", "cluster", "renew"].contains(&option),
            Self::Token { .. } => option == "tokens",
            Self::Backup { .. } | Self::Restore { .. } | Self::Compact => option == "data",
            Self::Admin { command, .. } if option == "gone-for-good" => command == "retire",
            Self::Mirror => REMOTE.contains(&option) || MIRROR.contains(&option),
            Self::Download { .. } | Self::Status | Self::Admin { .. } => REMOTE.contains(&option),
        }
    }
}

pub(crate) fn help() -> String {
    let mut text = USAGE.to_owned();
    // Writing to a string cannot fail.
    for (topic, options) in options::HOST.into_iter().chain([options::COMMANDS]) {
        let _ = writeln!(text, "\n{topic}:");
        for Opt { name, value, help, .. } in options {
            let _ = writeln!(text, "  {:<27} {help}", format!("--{name} {value}"));
        }
    }
    text
}

/// Reads the arguments, without the program's name, and the environment.
pub(crate) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Invocation, String> {
    let mut parser = Parser::from_args(args);
    let mut given: Vec<(&Opt, OsString)> = Vec::new();
    let mut words = Vec::new();
    let plain = |task| Ok(Invocation { task, settings: Settings::default(), warnings: Vec::new() });
    let text = |error: lexopt::Error| error.to_string();
    while let Some(arg) = parser.next().map_err(text)? {
        match arg {
            Long("help") | Short('h') => return plain(Task::Help),
            Long("version") | Short('V') => return plain(Task::Version),
            Long(name) => {
                let known = if name == "dir" { "certs" } else { name };
                let option = options::all()
                    .find(|option| option.name == known)
                    .ok_or_else(|| text(arg.unexpected()))?;
                let value = match option.is_flag() {
                    true => parser.optional_value().unwrap_or_else(|| "true".into()),
                    false => parser.value().map_err(text)?,
                };
                given.push((option, value));
            }
            Value(word) => words.push(word.string().map_err(text)?),
            Short(_) => return Err(text(arg.unexpected())),
        }
    }
    let is_given = |name: &str| given.iter().any(|(option, _)| option.name == name);
    let has_url = is_given("url") || !is_given("data") && variable("CRDT_HOST_URL").is_some();
    let mut invocation =
        Invocation { task: task(&words, has_url)?, settings: Settings::default(), warnings: Vec::new() };
    // One of these two on the command line replaces the variables of both.
    let has_token = is_given("token") || is_given("token-file");
    invocation
        .read_environment(|name| is_given(name) || has_token && matches!(name, "token" | "token-file"))?;
    for (option, value) in &given {
        invocation.read_option(words.first().map_or("a host", String::as_str), option, value)?;
    }
    if matches!(invocation.task, Task::Serve) {
        invocation.settings.raise_defaults();
        invocation.settings.check_limits()?;
    }
    Ok(invocation)
}

fn task(words: &[String], has_url: bool) -> Result<Task, String> {
    let Some((command, rest)) = words.split_first() else { return Ok(Task::Serve) };
    Ok(match (command.as_str(), rest) {
        ("doctor" | "check", []) => Task::Doctor,
        ("status", []) => Task::Status,
        ("mirror", []) => Task::Mirror,
        ("mirror", _) => return Err("mirror takes only options, such as --database URL".to_owned()),
        ("compact", []) => Task::Compact,
        ("certs", [_, ..]) => Task::Certificates { names: rest.to_vec() },
        ("token", [name, rights @ ..]) if !rights.is_empty() => {
            Task::Token { name: name.clone(), rights: rights.to_vec() }
        }
        ("backup", [to]) if has_url => Task::Download { to: to.clone() },
        ("backup", [to]) => Task::Backup { to: to.clone() },
        ("restore", [from]) => Task::Restore { from: from.clone() },
        ("retire" | "revoke" | "reinstate" | "add-peer" | "remove-peer" | "cut", [_])
        | ("cut" | "heal", []) => Task::Admin { command: command.clone(), argument: rest.first().cloned() },
        ("certs" | "retire" | "revoke" | "reinstate" | "cut", _) => {
            return Err(format!("{command} needs the name of a host"));
        }
        ("add-peer" | "remove-peer", _) => return Err(format!("{command} needs one address")),
        ("token", _) => return Err("token needs a name and a right".to_owned()),
        ("backup" | "restore", _) => return Err(format!("{command} needs one file")),
        ("doctor" | "check" | "status" | "compact" | "heal", [word, ..]) => {
            return Err(format!("unexpected argument {word:?}"));
        }
        _ => return Err(format!("unexpected argument {command:?}")),
    })
}

impl Invocation {
    /// Reads the variables of the options that the task uses. One environment serves all commands.
    fn read_environment(&mut self, is_given: impl Fn(&str) -> bool) -> Result<(), String> {
        for option in options::all().filter(|option| self.task.uses(option.name) && !is_given(option.name)) {
            let name = option.variable();
            let Some(value) = variable(&name) else { continue };
            let mut set = |value: &OsStr| {
                (option.set)(&mut self.settings, value).map_err(|error| format!("{name}={value:?}: {error}"))
            };
            match value.to_str() {
                Some(list) if option.is_list() => {
                    for item in list.split(',').map(str::trim).filter(|item| !item.is_empty()) {
                        set(item.as_ref())?;
                    }
                }
                _ => set(&value)?,
            }
        }
        for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
            let Some(rest) = name.strip_prefix("CRDT_HOST_") else { continue };
            // Kubernetes sets these for a service with the name of the program.
            let is_foreign = rest.starts_with("PORT") || rest.starts_with("SERVICE_");
            if !is_foreign && options::all().all(|option| option.variable() != name) {
                self.warnings.push(format!("no option has the variable {name}"));
            }
        }
        Ok(())
    }

    fn read_option(&mut self, command: &str, option: &Opt, value: &OsStr) -> Result<(), String> {
        let name = option.name;
        if !self.task.uses(name) {
            let text = format!("--{name} has no effect on {command}");
            let is_old =
                matches!(self.task, Task::Certificates { .. } | Task::Token { .. } | Task::Backup { .. });
            if !is_old || !OLD.contains(&name) {
                return Err(text);
            }
            self.warnings.push(text);
            return Ok(());
        }
        (option.set)(&mut self.settings, value).map_err(|error| format!("--{name} {value:?}: {error}"))
    }
}

/// An empty variable counts as none.
fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}
