//! The table of all commands, with their options and help texts.

use super::options::{self, Opt};

/// One command, or several with the same arguments.
pub(crate) struct Command {
    pub(crate) kind: Kind,
    pub(crate) names: &'static [&'static str],
    pub(crate) arguments: &'static str,
    /// One line for the list of commands.
    pub(crate) summary: &'static str,
    /// Further lines for the help of this command.
    pub(crate) details: &'static str,
    /// The options besides those of its kind.
    options: &'static [&'static str],
}

/// The target of a command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Accepts all options of a host.
    Host,
    /// Writes files that a host needs at startup.
    Setup,
    /// Works on the data directory of a stopped host.
    Stopped,
    /// Sends requests to a running host.
    Running,
}

/// The program without a command.
pub(crate) const HOST: Command =
    Command::new(Kind::Host, &[], "[OPTION]...", "run a host; without options it runs alone").details(
        "SIGTERM and Ctrl-C shut a host down gracefully. SIGHUP reloads its tokens, keys, rules, \
        placement and certificates.\n",
    );

/// The commands with a name, in the order of the help.
pub(crate) const ALL: &[Command] = &[
    Command::new(
        Kind::Host,
        &["doctor", "check"],
        "[OPTION]...",
        "check a host's configuration before you start it",
    ),
    Command::new(Kind::Setup, &["secret"], "", "generate a shared secret for the hosts of a cluster"),
    Command::new(
        Kind::Setup,
        &["certs"],
        "--dir DIR NAME...",
        "create certificates for the hosts of a cluster",
    )
    .details("Copy ca.pem, NAME.pem and NAME.key to each host. --dir is an alias of --certs.\n")
    .options(&["certs", "cluster", "renew"]),
    Command::new(Kind::Setup, &["token"], "--tokens FILE NAME RIGHT...", "add a user, and print the token")
        .details(TOKEN_HELP)
        .options(&["tokens"]),
    Command::new(Kind::Stopped, &["backup"], "FILE", "copy all documents to a new file"),
    Command::new(Kind::Stopped, &["restore"], "FILE", "restore a backup into an empty data directory")
        .details(RESTORE_HELP)
        .options(&["as-new"]),
    Command::new(Kind::Stopped, &["compact"], "", "erase removed values, and shrink the store file"),
    Command::new(
        Kind::Running,
        &["status"],
        "",
        "show members, lag and problems; fails if the host is not ready",
    ),
    Command::new(
        Kind::Running,
        &["backup"],
        "--url URL FILE",
        "copy all documents of a running host to a new file",
    )
    .details(BACKUP_HELP)
    .options(&["force"]),
    Command::new(Kind::Running, &["recover"], "FILE PATTERN...", "restore selected documents from a backup")
        .details(RECOVER_HELP)
        .options(&["write", "kinds", "prefix"]),
    Command::new(Kind::Running, &["export"], "", "print the documents as JSON Lines")
        .details(EXPORT_HELP)
        .options(&["prefix", "plain", "force"]),
    Command::new(Kind::Running, &["import"], "FILE", "create documents from an export, JSON or CSV")
        .details(IMPORT_HELP)
        .options(&["prefix", "id", "kinds", "numbers", "null", "format"]),
    Command::new(
        Kind::Running,
        &["mirror"],
        "--database URL",
        "continuously copy the documents to a PostgreSQL table",
    )
    .options(&["database", "database-ca", "database-password-file", "table", "prefix", "log-format"]),
    Command::new(
        Kind::Running,
        &["retire"],
        "--gone-for-good NAME",
        "remove a member from the cluster permanently",
    )
    .options(&["gone-for-good"]),
    Command::new(
        Kind::Running,
        &["reclaim"],
        "--gone-for-good",
        "recover the bounded counter units (stock) that a lost store held",
    )
    .options(&["gone-for-good"]),
    Command::new(
        Kind::Running,
        &["revoke", "reinstate"],
        "NAME",
        "block a member on this host, or unblock it",
    ),
    Command::new(
        Kind::Running,
        &["add-peer", "remove-peer"],
        "HOST:PORT",
        "add or remove a peer address, until the next restart",
    ),
    Command::new(
        Kind::Running,
        &["cut"],
        "[NAME]",
        "simulate a network partition from all members, or from one",
    ),
    Command::new(Kind::Running, &["heal"], "", "end all partitions that `cut` created"),
];

const RESTORE_HELP: &str = "\
`restore --as-new [PREFIX...] FILE` is for a backup that peers reject: it is too old, or from a retired member. It takes
all documents, or those with one of the prefixes. Documents that were deleted after the backup can return.
";

const RECOVER_HELP: &str = "\
A PATTERN is a name, or a prefix such as 'orders/*'. The command lists the missing and the different documents, and
changes them only with --write. A stock (bounded counter) keeps its current value, or is 0 if it was deleted.
--kinds names the id field of list items with stock, such as {\"/items\": {\"id\": \"sku\"}}.
--prefix goes before each name, as in an import, so the documents return under a new name.
";

const IMPORT_HELP: &str = "\
FILE is an export, JSON Lines, a JSON array, GeoJSON, CSV, or the JSON of mongoexport, CouchDB or phpMyAdmin. - is the
standard input. The output of `mysql --batch` needs --format mysql, and the text of COPY --format postgresql.
The name of a document is --prefix and the id of its record. Existing documents stay, so a rerun resumes an import.
";

const BACKUP_HELP: &str = "\
Without --url or its variable, the command copies the store in --data, whatever --http says.
A running host refuses a backup while it lacks the documents of its peers, or while its store fails. If only a member
does not answer, the command writes the file, names the member, and exits with 3.
";

const EXPORT_HELP: &str = "\
The output has all changes that the connected hosts had at the start. If a member does not answer, the command writes the
output, names the member, and exits with 3.
";

const TOKEN_HELP: &str = "\
A RIGHT is a permission: PATTERN=read, PATTERN=write or PATTERN=none. The pattern START* matches document names that
begin with START, and exact:NAME matches one name. A pattern that ends in / needs no star.
The right `operator` permits status and metrics, and `admin` also the other commands.
{user} in a pattern is the name of the user. `unlimited` lifts the options --max-user-* and the default of --max-rate.
role:NAME is for --rules.
";

impl Command {
    const fn new(
        kind: Kind,
        names: &'static [&'static str],
        arguments: &'static str,
        summary: &'static str,
    ) -> Self {
        Self { kind, names, arguments, summary, details: "", options: &[] }
    }

    const fn details(self, details: &'static str) -> Self {
        Self { details, ..self }
    }

    const fn options(self, options: &'static [&'static str]) -> Self {
        Self { options, ..self }
    }

    pub(crate) fn uses(&self, option: &Opt) -> bool {
        let name = option.name;
        self.options.contains(&name)
            || match self.kind {
                Kind::Host => options::COMMANDS.iter().all(|other| other.name != name),
                Kind::Setup => false,
                Kind::Stopped => name == "data",
                Kind::Running => ["url", "url-ca", "token", "token-file", "http", "tls-cert"].contains(&name),
            }
    }
}

/// Returns the commands with a name. One can be for a stopped host, and one for a running host.
pub(crate) fn named(name: &str) -> impl Iterator<Item = &'static Command> {
    ALL.iter().filter(move |command| command.names.contains(&name))
}

/// Returns the command with a name. `has_url` decides between a stopped and a running host, if it has both forms.
pub(crate) fn find(name: &str, has_url: bool) -> Option<&'static Command> {
    named(name).max_by_key(|command| (command.kind == Kind::Running) == has_url)
}

/// A parsed command with its positional arguments.
#[derive(Debug)]
pub(crate) enum Task {
    /// The text of `--help` or `--help-all`.
    Help(String),
    Version,
    Serve,
    Doctor,
    Secret,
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
        prefixes: Vec<String>,
    },
    Compact,
    Status,
    Mirror,
    Export,
    Import {
        from: String,
    },
    Recover {
        from: String,
        patterns: Vec<String>,
    },
    /// A command below `/admin`.
    Admin {
        command: String,
        argument: Option<String>,
    },
}

/// Parses the positional arguments.
pub(crate) fn parse_task(words: &[String], has_url: bool) -> Result<Task, String> {
    let Some((command, rest)) = words.split_first() else { return Ok(Task::Serve) };
    Ok(match (command.as_str(), rest) {
        ("doctor" | "check", []) => Task::Doctor,
        ("secret", []) => Task::Secret,
        ("status", []) => Task::Status,
        ("mirror", []) => Task::Mirror,
        ("mirror", _) => return Err("mirror takes only options, such as --database URL".to_owned()),
        ("export", []) => Task::Export,
        ("export", _) => return Err("export takes only options; redirect its output with > FILE".to_owned()),
        ("import", [from]) => Task::Import { from: from.clone() },
        ("recover", [from, patterns @ ..]) if !patterns.is_empty() => {
            Task::Recover { from: from.clone(), patterns: patterns.to_vec() }
        }
        ("recover", _) => {
            return Err("recover needs a backup, and a name or a prefix such as 'orders/*'".to_owned());
        }
        ("compact", []) => Task::Compact,
        ("certs", [_, ..]) => Task::Certificates { names: rest.to_vec() },
        ("token", [name, ..]) if ["=read", "=write", "=none"].iter().any(|right| name.ends_with(right)) => {
            return Err(format!("token needs a user name before the permission {name:?}"));
        }
        ("token", [name, rights @ ..]) if !rights.is_empty() => {
            Task::Token { name: name.clone(), rights: rights.to_vec() }
        }
        ("backup", [to]) if has_url => Task::Download { to: to.clone() },
        ("backup", [to]) => Task::Backup { to: to.clone() },
        ("restore", [prefixes @ .., from]) => {
            Task::Restore { from: from.clone(), prefixes: prefixes.to_vec() }
        }
        ("retire" | "revoke" | "reinstate" | "add-peer" | "remove-peer" | "cut", [_])
        | ("cut" | "heal" | "reclaim", []) => {
            Task::Admin { command: command.clone(), argument: rest.first().cloned() }
        }
        ("certs" | "retire" | "revoke" | "reinstate" | "cut", _) => {
            return Err(format!("{command} needs the name of a host"));
        }
        ("add-peer" | "remove-peer", _) => return Err(format!("{command} needs one address")),
        ("token", _) => return Err("token needs a user name and a permission, such as '*=read'".to_owned()),
        ("backup" | "restore" | "import", _) => return Err(format!("{command} needs one file")),
        ("doctor" | "check" | "secret" | "status" | "compact" | "heal" | "reclaim", [word, ..]) => {
            return Err(format!("unexpected argument {word:?}"));
        }
        _ => return Err(format!("unexpected argument {command:?}")),
    })
}
