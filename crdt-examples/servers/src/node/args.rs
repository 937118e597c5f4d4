//! The command line.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;

use lexopt::{Error, Parser, ValueExt};

pub(crate) const HELP: &str = "\
gossip-node: an interactive cluster node

usage: gossip-node --name NAME --listen ADDRESS --ca FILE --cert FILE --key FILE [--peer HOST:PORT]...
                   [--data DIR] [--allow NETWORK]... [--http ADDRESS] [--service]
       gossip-node certs --dir DIR NAME...
       gossip-node diff FILE FILE

  --name NAME       the node's name, which must match its certificate
  --listen ADDRESS  the UDP address to listen on, for example 127.0.0.1:4401
  --peer HOST:PORT  where another node listens; may be given several times
  --ca FILE         certificate of the authority that all nodes trust
  --cert FILE       certificate of this node
  --key FILE        its private key
  --data DIR        the directory for the store NAME.redb; without it, data stays in memory
  --allow NETWORK   accept connections only from this network, for example 10.0.0.0/8; may be given several times
  --http ADDRESS    serve /ready, /live, /status (JSON) and /metrics (Prometheus) there, for example
                    127.0.0.1:9400. Without it, nothing listens. Everybody who reaches the address can read the
                    pages, and nobody can change anything
  --service         run until a signal comes, whatever happens to the input. This is the default with --http, and
                    if the input is /dev/null, as under systemd and in a container
  -h, --help        this text
  -V, --version     the version

certs makes DIR/ca.pem and DIR/ca.key, unless they are there, and DIR/NAME.pem and DIR/NAME.key for
each name. diff compares the databases of two nodes that do not run, or copies of them, and names the
updates, keys and dots that only one of them has. For the files of other programs, it names the documents
that differ. It changes no file. doctor is another name for diff.

Type help when the node runs. Without --data it keeps its data in memory only, and gets it back from the
other nodes when it starts again.

It stops with quit, with Ctrl-C, with SIGTERM, and at the end of its input unless it runs as a service. It gives what
was written to the other nodes and to its file first, for up to two seconds. SIGHUP makes a service read its certificate
again, as reload does.
";

/// The task of the program.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Task {
    Node(Settings),
    /// Make certificates.
    Certs {
        dir: PathBuf,
        names: Vec<String>,
    },
    /// Compare two databases.
    Diff {
        one: PathBuf,
        other: PathBuf,
    },
    Help,
    Version,
}

/// The settings of a node.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    pub(crate) name: String,
    pub(crate) listen: SocketAddr,
    pub(crate) peers: Vec<String>,
    pub(crate) ca: PathBuf,
    pub(crate) cert: PathBuf,
    pub(crate) key: PathBuf,
    pub(crate) data: Option<PathBuf>,
    /// Networks from which other nodes may connect. An empty list allows all.
    pub(crate) allow: Vec<String>,
    /// The address of the HTTP endpoints.
    pub(crate) http: Option<SocketAddr>,
    /// Whether the node continues after the end of its input.
    pub(crate) service: bool,
}

/// Reads the arguments, without the program's name.
pub(crate) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Task, Error> {
    use lexopt::Arg::{Long, Short, Value};
    let mut args = Parser::from_args(args);
    let mut partial = PartialSettings::default();
    while let Some(arg) = args.next()? {
        match arg {
            Long("help") | Short('h') => return Ok(Task::Help),
            Long("version") | Short('V') => return Ok(Task::Version),
            Long("name") => set_once("--name", &mut partial.name, args.value()?.string()?)?,
            Long("listen") => set_once("--listen", &mut partial.listen, args.value()?.parse()?)?,
            Long("peer") => partial.peers.push(validate_peer(args.value()?.string()?)?),
            Long("ca") => set_once("--ca", &mut partial.ca, args.value()?.into())?,
            Long("cert") => set_once("--cert", &mut partial.cert, args.value()?.into())?,
            Long("key") => set_once("--key", &mut partial.key, args.value()?.into())?,
            Long("data") => set_once("--data", &mut partial.data, args.value()?.into())?,
            Long("allow") => partial.allow.push(args.value()?.string()?),
            Long("http") => set_once("--http", &mut partial.http, args.value()?.parse()?)?,
            Long("service") => partial.service = true,
            Value(word) if word == "certs" && partial == PartialSettings::default() => {
                return certs(&mut args);
            }
            Value(word) if (word == "diff" || word == "doctor") && partial == PartialSettings::default() => {
                return diff(&mut args);
            }
            other => return Err(other.unexpected()),
        }
    }
    partial.complete().map(Task::Node)
}

#[derive(Default, PartialEq)]
struct PartialSettings {
    name: Option<String>,
    listen: Option<SocketAddr>,
    peers: Vec<String>,
    ca: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
    data: Option<PathBuf>,
    allow: Vec<String>,
    http: Option<SocketAddr>,
    service: bool,
}

impl PartialSettings {
    fn complete(self) -> Result<Settings, Error> {
        Ok(Settings {
            name: self.name.ok_or_else(|| missing("--name"))?,
            listen: self.listen.ok_or_else(|| missing("--listen"))?,
            peers: self.peers,
            ca: self.ca.ok_or_else(|| missing("--ca"))?,
            cert: self.cert.ok_or_else(|| missing("--cert"))?,
            key: self.key.ok_or_else(|| missing("--key"))?,
            data: self.data,
            allow: self.allow,
            http: self.http,
            service: self.service || self.http.is_some(),
        })
    }
}

fn certs(args: &mut Parser) -> Result<Task, Error> {
    use lexopt::Arg::{Long, Short, Value};
    let mut dir = None;
    let mut names = Vec::new();
    while let Some(arg) = args.next()? {
        match arg {
            Long("help") | Short('h') => return Ok(Task::Help),
            Long("version") | Short('V') => return Ok(Task::Version),
            Long("dir") => set_once("--dir", &mut dir, args.value()?.into())?,
            Value(name) => names.push(name.string()?),
            other => return Err(other.unexpected()),
        }
    }
    let dir = dir.ok_or("--dir is missing")?;
    if names.is_empty() {
        Err("certs needs the name of a node".into())
    } else {
        Ok(Task::Certs { dir, names })
    }
}

fn diff(args: &mut Parser) -> Result<Task, Error> {
    use lexopt::Arg::{Long, Short, Value};
    let mut files = Vec::new();
    while let Some(arg) = args.next()? {
        match arg {
            Long("help") | Short('h') => return Ok(Task::Help),
            Long("version") | Short('V') => return Ok(Task::Version),
            Value(file) => files.push(PathBuf::from(file)),
            other => return Err(other.unexpected()),
        }
    }
    match <[PathBuf; 2]>::try_from(files) {
        Ok([one, other]) => Ok(Task::Diff { one, other }),
        Err(_) => Err("diff and doctor take two files".into()),
    }
}

fn set_once<T>(option: &str, slot: &mut Option<T>, value: T) -> Result<(), Error> {
    match slot.replace(value) {
        None => Ok(()),
        Some(_) => Err(format!("{option} is given twice").into()),
    }
}

/// Checks that the address has a port. The node looks up the host when it dials.
fn validate_peer(text: String) -> Result<String, Error> {
    let port =
        text.rsplit_once(':').filter(|(host, _)| !host.is_empty()).map(|(_, port)| port.parse::<u16>());
    match port {
        Some(Ok(1..)) => Ok(text),
        _ => Err(format!("--peer takes HOST:PORT, not {text:?}").into()),
    }
}

fn missing(option: &str) -> Error {
    Error::from(format!("{option} is missing"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Task, String> {
        parse(line.split_whitespace().map(OsString::from)).map_err(|error| error.to_string())
    }

    const FILES: &str = "--ca c/ca.pem --cert c/a.pem --key c/a.key";

    #[test]
    fn valid_arguments_are_parsed() {
        let line =
            format!("--name a --listen 127.0.0.1:4401 --peer b.example.org:4402 --peer [::1]:7 {FILES}");
        let Ok(Task::Node(settings)) = parsed(&line) else { panic!("{:?}", parsed(&line)) };
        assert_eq!((settings.name.as_str(), settings.listen.port()), ("a", 4401));
        assert_eq!(settings.peers, ["b.example.org:4402", "[::1]:7"]);
        assert_eq!(settings.key, PathBuf::from("c/a.key"));
        assert_eq!((settings.http, settings.service), (None, false));
        let Ok(Task::Node(served)) = parsed(&format!("{line} --http 127.0.0.1:9400")) else {
            panic!("{line}")
        };
        assert_eq!((served.http.map(|address| address.port()), served.service), (Some(9400), true));
        let names = vec!["a".to_owned(), "b".to_owned()];
        assert_eq!(parsed("certs --dir c a b"), Ok(Task::Certs { dir: "c".into(), names }));
        assert_eq!(parsed("certs --help"), Ok(Task::Help));
        for command in ["diff", "doctor"] {
            let files = Task::Diff { one: "a.redb".into(), other: "b.redb".into() };
            assert_eq!(parsed(&format!("{command} a.redb b.redb")), Ok(files));
        }
    }

    #[test]
    fn the_error_names_the_invalid_or_missing_argument() {
        let node = |rest: &str| format!("--name a --listen 127.0.0.1:4401 {FILES} {rest}");
        for (line, named) in [
            (String::new(), "--name"),
            (format!("--name a {FILES}"), "--listen"),
            ("--name a --listen 127.0.0.1:1 --ca x --cert y".to_owned(), "--key"),
            ("--listen tokyo".to_owned(), "tokyo"),
            (node("--peer tokyo"), "HOST:PORT"),
            (node("--peer :4401"), "HOST:PORT"),
            (node("--peer tokyo:0"), "HOST:PORT"),
            (node("--name b"), "--name is given twice"),
            (node("--data x --data y"), "--data is given twice"),
            (node("--http 9400"), "9400"),
            (node("certs"), "certs"),
            ("certs a".to_owned(), "--dir"),
            ("certs --dir c".to_owned(), "name of a node"),
            ("start".to_owned(), "start"),
            ("doctor a".to_owned(), "two files"),
            ("--data d diff a b".to_owned(), "diff"),
            ("doctor a b --dir c".to_owned(), "--dir"),
        ] {
            let error = parsed(&line).unwrap_err();
            assert!(error.contains(named), "{line}: {error}");
        }
    }
}
