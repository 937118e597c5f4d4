//! Connection parameters, with the precedence of libpq: `--database`, then a service file, then the environment.
//!
//! Errors never include a value, because any part of a malformed connection string could be a password.

use std::collections::BTreeMap;
use std::env;
use std::path::PathBuf;

use crdt_host::file::read_text;

const OPTION: &str = "--database";
const ANY: &str = "*";
const TLS_VERSIONS: &str = "TLSv1 TLSv1.1 TLSv1.2 TLSv1.3";
/// Each libpq keyword, with its environment variable and the values that the mirror supports.
const KEYWORDS: &[(&str, &str, &str)] = &[
    ("host", "PGHOST", ANY),
    ("hostaddr", "PGHOSTADDR", ANY),
    ("port", "PGPORT", ANY),
    ("dbname", "PGDATABASE", ANY),
    ("user", "PGUSER", ANY),
    ("password", "PGPASSWORD", ANY),
    ("passfile", "PGPASSFILE", ANY),
    ("service", "PGSERVICE", ANY),
    ("options", "PGOPTIONS", ANY),
    ("application_name", "PGAPPNAME", ANY),
    ("fallback_application_name", "", ANY),
    ("client_encoding", "PGCLIENTENCODING", "UTF8 utf8 UTF-8 utf-8 UNICODE unicode auto"),
    ("connect_timeout", "PGCONNECT_TIMEOUT", ANY),
    ("tcp_user_timeout", "", ANY),
    ("keepalives", "", ANY),
    ("keepalives_idle", "", ANY),
    ("keepalives_interval", "", ANY),
    ("keepalives_count", "", ANY),
    ("target_session_attrs", "PGTARGETSESSIONATTRS", "any read-write primary"),
    ("load_balance_hosts", "PGLOADBALANCEHOSTS", "disable random"),
    ("channel_binding", "PGCHANNELBINDING", "disable prefer require"),
    ("sslmode", "PGSSLMODE", "disable allow prefer require verify-ca verify-full"),
    ("sslnegotiation", "PGSSLNEGOTIATION", "postgres direct"),
    ("sslrootcert", "PGSSLROOTCERT", ANY),
    ("sslcert", "PGSSLCERT", ANY),
    ("sslkey", "PGSSLKEY", ANY),
    ("sslcertmode", "PGSSLCERTMODE", "allow disable"),
    ("sslsni", "PGSSLSNI", "0 1"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION", TLS_VERSIONS),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION", "TLSv1.2 TLSv1.3"),
    ("sslcompression", "PGSSLCOMPRESSION", "0"),
    ("requiressl", "PGREQUIRESSL", "0"),
    ("gssencmode", "PGGSSENCMODE", "disable prefer"),
    ("gssdelegation", "PGGSSDELEGATION", "0"),
    ("krbsrvname", "PGKRBSRVNAME", "postgres"),
    ("replication", "", "0 false off no"),
    ("min_protocol_version", "PGMINPROTOCOLVERSION", "3.0"),
    ("max_protocol_version", "PGMAXPROTOCOLVERSION", "3.0 3.2 latest"),
    ("gsslib", "PGGSSLIB", ""),
    ("require_auth", "PGREQUIREAUTH", ""),
    ("requirepeer", "PGREQUIREPEER", ""),
    ("sslcrl", "PGSSLCRL", ""),
    ("sslcrldir", "PGSSLCRLDIR", ""),
    ("sslpassword", "", ""),
];

struct Parameter {
    value: String,
    /// The label for errors: the keyword and where it was set, or the environment variable.
    name: String,
    /// Whether the value comes from `--database`, or from a service that it names.
    is_explicit: bool,
}

pub(super) struct Parameters(BTreeMap<String, Parameter>);

impl Parameters {
    pub(super) fn new(text: &str) -> Result<Self, String> {
        let mut all = Self(BTreeMap::new());
        let pairs = parse(text).ok_or_else(|| {
            format!(
                "{OPTION}: invalid connection string; use postgresql://USER@HOST/DATABASE or key=value pairs"
            )
        })?;
        // `add` keeps the first value, so iterate in reverse to let the last occurrence win.
        for (key, value) in pairs.iter().rev() {
            let can_be_secret = text.matches('@').count() > 1
                || text.split_once("password").is_some_and(|(_, rest)| rest.contains(key));
            if can_be_secret && !KEYWORDS.iter().any(|(known, ..)| known == key) {
                return Err(format!(
                    "{OPTION}: unknown setting after the password; quote or escape a password"
                ));
            }
            let value = join_repeated(&pairs, key).unwrap_or_else(|| value.clone());
            all.add(key, value, format!("{key} in {OPTION}"), true)?;
        }
        if all.get("password").is_some() && env::var("CRDT_HOST_DATABASE").as_deref() != Ok(text) {
            return Err(format!(
                "`ps` shows a password in {OPTION}; use --database-password-file or PGPASSWORD"
            ));
        }
        all.add_variables(|key| key == "service")?;
        all.add_service()?;
        all.add_variables(|_| true)?;
        Ok(all)
    }

    /// Returns a value. An empty one stands for the default.
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(|parameter| parameter.value.as_str()).filter(|value| !value.is_empty())
    }

    /// Returns the label of a setting for error messages.
    pub(super) fn name<'a>(&'a self, key: &'a str) -> &'a str {
        self.0.get(key).map_or(key, |parameter| &parameter.name)
    }

    pub(super) fn is_explicit(&self, key: &str) -> bool {
        self.get(key).is_some() && self.0[key].is_explicit
    }

    /// Returns the named file, or else the one in the home directory if that exists.
    pub(super) fn file(&self, key: &str, default: &str) -> Option<PathBuf> {
        self.get(key).map(PathBuf::from).or_else(|| in_home(default))
    }

    /// Sets a keyword that has no value yet.
    fn add(&mut self, key: &str, value: String, name: String, is_explicit: bool) -> Result<(), String> {
        if self.0.contains_key(key) {
            return Ok(());
        }
        match KEYWORDS.iter().find(|(known, ..)| *known == key).map(|(.., values)| *values) {
            None => return Err(format!("unknown connection setting {name}; remove it")),
            Some(_) if value.contains('\0') => return Err(format!("{name} has a NUL character")),
            Some(values) if values == ANY || value.is_empty() || values.split(' ').any(|it| it == value) => {}
            Some("") => return Err(format!("the mirror does not support {name}; remove it")),
            Some(values) => return Err(format!("the mirror supports {name} only with one of: {values}")),
        }
        self.0.insert(key.to_owned(), Parameter { value, name, is_explicit });
        Ok(())
    }

    fn add_variables(&mut self, is_wanted: impl Fn(&str) -> bool) -> Result<(), String> {
        for (key, variable, _) in KEYWORDS.iter().filter(|(key, name, _)| is_wanted(key) && !name.is_empty())
        {
            match env::var(variable) {
                Ok(value) => self.add(key, value, (*variable).to_owned(), false)?,
                Err(env::VarError::NotPresent) => {}
                Err(env::VarError::NotUnicode(_)) => return Err(format!("{variable} is not UTF-8")),
            }
        }
        Ok(())
    }

    fn add_service(&mut self) -> Result<(), String> {
        let Some(section) = self.get("service").map(|service| format!("[{service}]")) else { return Ok(()) };
        let user_file =
            env::var_os("PGSERVICEFILE").map(PathBuf::from).or_else(|| in_home(".pg_service.conf"));
        let folder = env::var_os("PGSYSCONFDIR").unwrap_or_else(|| "/etc/postgresql-common".into());
        let system_file = Some(PathBuf::from(folder).join("pg_service.conf")).filter(|file| file.exists());
        for file in user_file.into_iter().chain(system_file) {
            let text =
                read_text(&file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
            let mut lines = (1..).zip(text.lines().map(str::trim));
            if !lines.any(|(_, line)| line.starts_with(&section)) {
                continue;
            }
            let lines = lines.take_while(|(_, line)| !line.starts_with('['));
            for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
                let location = format!("line {number} of {}", file.display());
                let pair = line.split_once('=').filter(|(key, _)| *key != "service" && !key.contains(' '));
                let (key, value) = pair.ok_or_else(|| format!("{location} must have the form key=value"))?;
                self.add(key, value.to_owned(), format!("{key} in {location}"), self.is_explicit("service"))?;
            }
            return Ok(());
        }
        Err(format!(
            "no PostgreSQL service file defines the service given in {}; set PGSERVICEFILE",
            self.name("service")
        ))
    }
}

/// Returns a file of the home directory if it exists.
pub(super) fn in_home(name: &str) -> Option<PathBuf> {
    Some(env::home_dir()?.join(name)).filter(|file| file.exists())
}

type Pairs = Vec<(String, String)>;

/// Joins repeated server keywords with commas. Each `host` adds a server, which can have its own port and
/// address.
fn join_repeated(pairs: &Pairs, key: &str) -> Option<String> {
    let values =
        |key: &str| pairs.iter().filter(|pair| pair.0 == key).map(|pair| &*pair.1).collect::<Vec<_>>();
    let servers = values("host").len().max(values("hostaddr").len());
    if !["host", "hostaddr", "port"].contains(&key) || values(key).len() != servers {
        return None;
    }
    Some(values(key).join(","))
}

fn parse(text: &str) -> Option<Pairs> {
    match text.strip_prefix("postgresql://").or_else(|| text.strip_prefix("postgres://")) {
        Some(url) => parse_url(url),
        None if text.contains('=') || text.trim().is_empty() => parse_pairs(text),
        // A mistyped URL must not become the name of a database, which errors quote.
        None if text.contains([':', '@']) => None,
        None => Some(vec![("dbname".to_owned(), text.to_owned())]),
    }
}

fn parse_pairs(mut text: &str) -> Option<Pairs> {
    let mut pairs = Pairs::new();
    while !text.trim().is_empty() {
        let (key, rest) = text.split_once('=')?;
        let key = key.trim();
        let rest = rest.trim_start();
        if key.is_empty() || !key.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_') {
            return None;
        }
        let is_quoted = rest.starts_with('\'');
        let mut chars = rest[usize::from(is_quoted)..].chars();
        let mut value = String::new();
        loop {
            match chars.next() {
                None if is_quoted => return None,
                None => break,
                Some('\'') if is_quoted => break,
                Some(letter) if letter.is_whitespace() && !is_quoted => break,
                Some('\\') => value.extend(chars.next()),
                Some(letter) => value.push(letter),
            }
        }
        pairs.push((key.to_owned(), value));
        text = chars.as_str();
    }
    Some(pairs)
}

/// Parses `USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE?KEY=VALUE&KEY=VALUE`. Each part can be missing.
fn parse_url(url: &str) -> Option<Pairs> {
    // An `@` can also be in a value of the query. A password can contain a `/`.
    let has_query =
        |text: &str| text.split_once('?').is_some_and(|(a, b)| a.contains('/') && b.contains('='));
    let (account, rest) = url.split_once('@').filter(|(before, _)| !has_query(before)).unwrap_or(("", url));
    let (user, password) = account.split_once(':').unwrap_or((account, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (servers, database) = rest.split_once('/').unwrap_or((rest, ""));
    let mut hosts = Vec::new();
    let mut ports = Vec::new();
    for server in servers.split(',') {
        let (host, port) = match server.strip_prefix('[') {
            Some(server) => server.split_once("]:").or_else(|| Some((server.strip_suffix(']')?, "")))?,
            None => server.split_once(':').unwrap_or((server, "")),
        };
        hosts.push(host);
        ports.push(port);
    }
    let hosts = hosts.join(",");
    let ports = ports.join(",");
    let mut pairs = vec![
        ("user", user),
        ("password", password),
        ("host", &hosts),
        ("port", &ports),
        ("dbname", database),
    ];
    pairs.retain(|(_, value)| !value.is_empty());
    for pair in query.split_terminator('&') {
        pairs.push(if pair == "ssl=true" { ("sslmode", "require") } else { pair.split_once('=')? });
    }
    Some(pairs.into_iter().map(|(key, value)| (decode(key), decode(value))).collect())
}

/// Decodes `%XX` escapes.
fn decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}
