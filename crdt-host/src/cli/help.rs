//! The texts of `--help` and `--help-all`.

use std::ffi::OsString;

use super::commands::{self, Command, Kind};
use super::options::{self, Opt};

const TITLE: &str =
    "crdt-host: stores JSON documents, replicates them between hosts, and serves them over HTTP\n";

const FOOTER: &str = "
Each option has an environment variable: CRDT_HOST_MAX_RATE for --max-rate. The command line wins. An option with `...`
can be repeated, and its variable takes a list with commas. The variable of a flag is true or false.
The exit code is 2 for an unknown command or option, or an invalid number. It is 3 if `backup` or `export` wrote its
output although a member did not respond, and 1 for all other failures.
";

/// Returns the help of a command, or that of the program.
pub(crate) fn text(name: Option<&str>, show_rare: bool) -> Result<String, String> {
    let named: Vec<_> = commands::named(name.unwrap_or_default()).collect();
    if let Some(name) = name.filter(|name| named.is_empty() && !name.starts_with('-')) {
        return Err(format!("there is no command {name:?}"));
    }
    let (mut text, commands) = match named.is_empty() {
        true => (overview(), vec![&commands::HOST]),
        false => (format!("Usage:\n{}", named.iter().copied().map(usage).collect::<String>()), named),
    };
    for command in commands.iter().filter(|command| !command.details.is_empty()) {
        text = text + "\n" + command.details;
    }
    let is_used = |option: &&Opt| commands.iter().any(|command| command.uses(option));
    let topics = if commands[0].kind == Kind::Host {
        options::HOST.map(|(topic, options)| (topic, options.iter().collect())).to_vec()
    } else {
        // The options of the command itself come first.
        let host_options = options::HOST.into_iter().flat_map(|(_, options)| options);
        vec![("Options", options::COMMANDS.iter().chain(host_options).filter(is_used).collect::<Vec<_>>())]
    };
    for (topic, options) in topics {
        let rows: String =
            options.into_iter().filter(|option| show_rare || !option.is_rare).map(row).collect();
        if !rows.is_empty() {
            text += &format!("\n{topic}:\n{rows}");
        }
    }
    let rare = options::all().filter(is_used).filter(|option| option.is_rare).count();
    if rare > 0 && !show_rare {
        text +=
            &format!("\n--help-all also shows {rare} rare options, such as the limits for replication.\n");
    }
    Ok(text + FOOTER)
}

/// Returns the command line that shows the help for these arguments.
pub(crate) fn hint(args: impl IntoIterator<Item = OsString>) -> String {
    let first = args.into_iter().next().and_then(|word| word.into_string().ok());
    match first.filter(|word| commands::named(word).next().is_some()) {
        Some(command) => format!("crdt-host {command} --help"),
        None => "crdt-host --help".to_owned(),
    }
}

/// Lists all commands.
fn overview() -> String {
    let list = |kinds: &[Kind]| -> String {
        commands::ALL.iter().filter(|command| kinds.contains(&command.kind)).map(usage).collect()
    };
    format!(
        "{TITLE}\nUsage:\n{}{}\nFor a stopped host, with --data DIR:\n{}\nFor a running host, with --url URL and a token:\n{}\n\
         `crdt-host COMMAND --help` or -h shows the options of a command, and --version or -V the version.\n",
        usage(&commands::HOST),
        list(&[Kind::Host, Kind::Setup]),
        list(&[Kind::Stopped]),
        list(&[Kind::Running]),
    )
}

fn usage(Command { names, arguments, summary, .. }: &Command) -> String {
    format!("  crdt-host {:<34} {summary}\n", format!("{} {arguments}", names.join("|")).trim())
}

fn row(Opt { name, value, help, .. }: &Opt) -> String {
    format!("  {:<29} {help}\n", format!("--{name} {value}"))
}
