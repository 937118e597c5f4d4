//! The command line.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;

use crdt_host::http::Limits;
use lexopt::{Error, Parser, ValueExt};

pub(crate) const HELP: &str = "\
crdt-host: holds JSON documents, keeps them equal on all hosts, and serves them over HTTP

usage: crdt-host [OPTION]...
       crdt-host certs --dir DIR NAME...
       crdt-host token --tokens FILE NAME RIGHT...
       crdt-host doctor [OPTION]...
       crdt-host backup --data DIR FILE

Without options, one host runs alone. It serves http://127.0.0.1:8080 to this machine and keeps its data in ./crdt-data.

  --data DIR         the directory for documents; default crdt-data
  --http ADDRESS     where to serve HTTP; default 127.0.0.1:8080. Other addresses than loopback need --tokens
  --pages DIR        a folder with a web site. The host serves it to everybody who can connect
  --tokens FILE      the users; every request then needs a token
  --tls-cert FILE    the certificate for HTTPS, with its intermediate authorities. Needs --tls-key
  --tls-key FILE     the key of this certificate
  --origin URL       a web site whose pages may send requests, such as https://app.example.org; may be repeated

  --name NAME        the name of this host in the cluster; default host
  --listen ADDRESS   where other hosts connect (UDP); default 127.0.0.1:0
  --peer HOST:PORT   another host; may be repeated. One is enough
  --certs DIR        the directory with ca.pem, NAME.pem and NAME.key; default DIR/certs in the data directory, where
                     the first start makes them

  --max-request BYTES      the largest request; default 1048576
  --max-rate NUMBER        requests per second and user; default 200
  --max-connections NUMBER open connections; default 2048
  --max-followers NUMBER   event streams; default 1024
  --max-documents NUMBER   documents; default 10000
  -h, --help         this text

certs makes certificates for hosts with these names. Copy ca.pem and the two files of a name to its host. Keep ca.key.
token adds a user to a file and prints the token. A RIGHT is START=read, START=write or START=none for documents whose
names begin with START, *=... for all, or operator for /status and /metrics.
doctor checks the files and addresses that the options name. Give it the options of the host.
backup copies the documents of a host that does not run. A running host sends a copy: GET /backup.

SIGTERM and Ctrl-C stop the host in order. SIGHUP makes it read its tokens and certificates again.
";

/// The task of the program.
#[derive(Debug, PartialEq)]
pub(crate) enum Task {
    Help,
    Serve(Settings),
    Certificates { dir: PathBuf, names: Vec<String> },
    Token { file: PathBuf, name: String, rights: Vec<String> },
    Doctor(Settings),
    Backup { data: PathBuf, to: PathBuf },
}

/// The settings of a host.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Settings {
    pub(crate) data: PathBuf,
    pub(crate) http: SocketAddr,
    pub(crate) pages: Option<PathBuf>,
    pub(crate) tokens: Option<PathBuf>,
    pub(crate) tls_cert: Option<PathBuf>,
    pub(crate) tls_key: Option<PathBuf>,
    pub(crate) origins: Vec<String>,
    pub(crate) name: String,
    pub(crate) listen: SocketAddr,
    pub(crate) peers: Vec<String>,
    /// `None` for the default directory, in which the first start makes certificates.
    pub(crate) certs: Option<PathBuf>,
    pub(crate) documents: usize,
    pub(crate) limits: Limits,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            data: "crdt-data".into(),
            http: ([127, 0, 0, 1], 8080).into(),
            pages: None,
            tokens: None,
            tls_cert: None,
            tls_key: None,
            origins: Vec::new(),
            name: "host".to_owned(),
            listen: ([127, 0, 0, 1], 0).into(),
            peers: Vec::new(),
            certs: None,
            documents: 10_000,
            limits: Limits::default(),
        }
    }
}

/// Reads the arguments, without the program's name.
pub(crate) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Task, Error> {
    let mut args = Parser::from_args(args);
    let word = match args.raw_args()?.peek().and_then(|word| word.to_str()) {
        Some(word) if !word.starts_with('-') => word.to_owned(),
        _ => String::new(),
    };
    if !word.is_empty() {
        args.next()?;
    }
    let (settings, words) = match settings(&mut args)? {
        Some(read) => read,
        None => return Ok(Task::Help),
    };
    let Settings { data, tokens, certs, .. } = &settings;
    match (word.as_str(), words.as_slice()) {
        ("", []) => Ok(Task::Serve(settings)),
        ("doctor", []) => Ok(Task::Doctor(settings)),
        ("certs", [_, ..]) => {
            let dir = certs.clone().ok_or("certs needs --dir DIR")?;
            Ok(Task::Certificates { dir, names: words })
        }
        ("token", [name, rights @ ..]) if !rights.is_empty() => {
            let file = tokens.clone().ok_or("token needs --tokens FILE")?;
            Ok(Task::Token { file, name: name.clone(), rights: rights.to_vec() })
        }
        ("backup", [to]) => Ok(Task::Backup { data: data.clone(), to: to.into() }),
        ("certs", []) => Err("certs needs the name of a host".into()),
        ("token", _) => Err("token needs a name and a right".into()),
        ("backup", _) => Err("backup needs one file".into()),
        (word, words) => {
            let word = words.first().map_or(word, String::as_str);
            Err(format!("unexpected argument {word:?}").into())
        }
    }
}

/// Returns the options and the other words, or `None` if the user asks for help.
fn settings(args: &mut Parser) -> Result<Option<(Settings, Vec<String>)>, Error> {
    use lexopt::Arg::{Long, Short, Value};
    let (mut settings, mut words) = (Settings::default(), Vec::new());
    while let Some(arg) = args.next()? {
        match arg {
            Long("help") | Short('h') => return Ok(None),
            Long("data") => settings.data = args.value()?.into(),
            Long("http") => settings.http = args.value()?.parse()?,
            Long("pages") => settings.pages = Some(args.value()?.into()),
            Long("tokens") => settings.tokens = Some(args.value()?.into()),
            Long("tls-cert") => settings.tls_cert = Some(args.value()?.into()),
            Long("tls-key") => settings.tls_key = Some(args.value()?.into()),
            Long("origin") => settings.origins.push(args.value()?.string()?),
            Long("name") => settings.name = args.value()?.string()?,
            Long("listen") => settings.listen = args.value()?.parse()?,
            Long("peer") => settings.peers.push(args.value()?.string()?),
            Long("certs" | "dir") => settings.certs = Some(args.value()?.into()),
            Long("max-request") => settings.limits.request_bytes = args.value()?.parse()?,
            Long("max-rate") => settings.limits.rate = args.value()?.parse()?,
            Long("max-connections") => settings.limits.connections = args.value()?.parse()?,
            Long("max-followers") => settings.limits.followers = args.value()?.parse()?,
            Long("max-documents") => settings.documents = args.value()?.parse()?,
            Value(word) => words.push(word.string()?),
            other => return Err(other.unexpected()),
        }
    }
    Ok(Some((settings, words)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Task, String> {
        parse(line.split_whitespace().map(OsString::from)).map_err(|error| error.to_string())
    }

    #[test]
    fn each_task_has_its_arguments() {
        assert_eq!(parsed(""), Ok(Task::Serve(Settings::default())));
        assert_eq!(parsed("doctor --help"), Ok(Task::Help));
        let line = "--name a --http [::]:80 --tokens t --peer b:1 --peer c:2 --max-rate 5";
        let Ok(Task::Serve(read)) = parsed(line) else { panic!("{:?}", parsed(line)) };
        assert_eq!((read.name.as_str(), read.http.port(), read.limits.rate), ("a", 80, 5));
        assert_eq!(read.peers, ["b:1", "c:2"]);
        assert_eq!(parsed(&format!("doctor {line}")), Ok(Task::Doctor(read)));
        let names = vec!["a".to_owned(), "b".to_owned()];
        assert_eq!(parsed("certs --dir c a b"), Ok(Task::Certificates { dir: "c".into(), names }));
        let (file, rights) = ("t".into(), vec!["*=read".to_owned()]);
        assert_eq!(
            parsed("token --tokens t ann *=read"),
            Ok(Task::Token { file, name: "ann".into(), rights })
        );
        assert_eq!(parsed("backup --data d f"), Ok(Task::Backup { data: "d".into(), to: "f".into() }));
    }

    #[test]
    fn a_wrong_argument_is_named() {
        for (line, named) in [
            ("start", "start"),
            ("--name a b", "b"),
            ("--http 8080", "8080"),
            ("--speed 3", "--speed"),
            ("certs a", "--dir"),
            ("certs --dir c", "name of a host"),
            ("token --tokens t ann", "right"),
            ("token ann *=read", "--tokens"),
            ("backup", "one file"),
        ] {
            let error = parsed(line).unwrap_err();
            assert!(error.contains(named), "{line}: {error}");
        }
    }
}
