//! Connects to PostgreSQL: server selection and password lookup.

use std::cell::Cell;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use crdt_host::file::read_text;
use ring::rand::{SystemRandom, generate};
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::{Config, NoTls};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::failure::Failure;
use super::parameters::Parameters;
use super::passfile;
use super::session::{INITIAL_TIMEOUT, Session};
use super::tls::Tls;
use crate::cli::settings::MirrorOptions;

/// The default connect timeout per address, and the default idle time before the first TCP keepalive.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// The keywords that `tokio_postgres` parses itself.
const DRIVER_KEYWORDS: &str = "user dbname options application_name connect_timeout tcp_user_timeout keepalives \
    keepalives_idle keepalives_interval keepalives_count target_session_attrs load_balance_hosts \
    channel_binding sslnegotiation";

pub(super) struct Database<'a> {
    params: Parameters,
    /// The settings that all servers share.
    config: Config,
    servers: Vec<Server>,
    tls: Tls,
    password_file: Option<&'a Path>,
    /// The current response timeout. It persists across sessions.
    pub(super) query_timeout: Cell<Duration>,
}

struct Server {
    host: String,
    address: Option<IpAddr>,
    port: u16,
}

impl<'a> Database<'a> {
    pub(super) fn new(text: &str, options: &'a MirrorOptions) -> Result<Self, String> {
        let params = Parameters::new(text)?;
        let config = build_config(&params)?;
        let servers = parse_servers(&params)?;
        let tls = Tls::new(&params, options.authorities.as_deref(), servers.iter().all(Server::is_local))?;
        let password_file = options.password_file.as_deref();
        if password_file.is_none()
            && params.get("password").is_none()
            && let Some(Err(warning)) = params.file("passfile", ".pgpass").map(|file| passfile::read(&file))
        {
            tracing::warn!(warning, "setting ignored");
        }
        Ok(Self { params, config, servers, tls, password_file, query_timeout: Cell::new(INITIAL_TIMEOUT) })
    }

    /// Connects to the first server that accepts the connection. Reloads passwords and certificates on each call.
    pub(super) async fn connect(&self) -> Result<Session<'_>, Failure> {
        let mut servers: Vec<_> = self.servers.iter().collect();
        if self.params.get("load_balance_hosts") == Some("random") {
            servers
                .sort_by_cached_key(|_| generate::<[u8; 4]>(&SystemRandom::new()).map(|it| it.expose()).ok());
        }
        // A host name can resolve to several addresses, and authentication takes time too.
        let time_limit = self.config.get_connect_timeout().unwrap_or(&DEFAULT_TIMEOUT).saturating_mul(3);
        let mut last_failure = Failure::permanent("--database does not specify a server");
        for server in servers {
            match timeout(time_limit, self.connect_to(server)).await {
                Ok(Ok(session)) => return Ok(session),
                Ok(Err(failure)) => last_failure = failure,
                Err(_) => last_failure = Failure::transient("database: timed out while connecting"),
            }
        }
        Err(last_failure)
    }

    async fn connect_to(&self, server: &Server) -> Result<Session<'_>, Failure> {
        let mut config = self.config.clone();
        config.host(&server.host).port(server.port);
        if let Some(address) = server.address {
            config.hostaddr(address);
        }
        if let Some(password) = self.password(server).map_err(Failure::permanent)? {
            config.password(password);
        }
        let query_timeout = &self.query_timeout;
        let mut tls_error = None;
        // The result of the connection task is ignored, because queries on a failed connection return errors.
        if self.tls.mode != SslMode::Disable && !server.is_socket() {
            let tls = MakeRustlsConnect::new(self.tls.config(&self.params).map_err(Failure::permanent)?);
            match config.ssl_mode(self.tls.mode).connect(tls).await {
                Ok((client, connection)) => {
                    return Ok(Session {
                        client,
                        task: tokio::spawn(connection).abort_handle(),
                        query_timeout,
                    });
                }
                Err(error) if self.tls.mode == SslMode::Prefer => tls_error = Some(error),
                Err(error) => return Err(error.into()),
            }
        }
        let plain = config.ssl_mode(SslMode::Disable).connect(NoTls).await;
        // Report the TLS error, unless only the plaintext attempt got an SQLSTATE from the server.
        let (client, connection) = plain.map_err(|error| match tls_error {
            Some(first) if first.code().is_some() || error.code().is_none() => first,
            _ => error,
        })?;
        Ok(Session { client, task: tokio::spawn(connection).abort_handle(), query_timeout })
    }

    fn password(&self, server: &Server) -> Result<Option<String>, String> {
        if let Some(file) = self.password_file {
            let text = read_text(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
            return Ok(Some(text.trim_end_matches(['\r', '\n']).to_owned()));
        }
        Ok(self.params.get("password").map(str::to_owned).or_else(|| self.password_in_passfile(server)))
    }

    fn password_in_passfile(&self, server: &Server) -> Option<String> {
        let text = passfile::read(&self.params.file("passfile", ".pgpass")?).ok()?;
        let account = std::env::var("USER").or_else(|_| std::env::var("LOGNAME")).unwrap_or_default();
        let user = self.config.get_user().unwrap_or(&account);
        let host = if server.host == default_host() { "localhost" } else { &server.host };
        passfile::find(
            &text,
            [host, &server.port.to_string(), self.config.get_dbname().unwrap_or(user), user],
        )
    }
}

impl Server {
    fn is_socket(&self) -> bool {
        self.host.starts_with('/') && self.address.is_none()
    }

    fn is_local(&self) -> bool {
        let is_loopback = self.host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
        (self.host.starts_with('/') || self.host == "localhost" || is_loopback)
            && self.address.is_none_or(|address| address.is_loopback())
    }
}

fn build_config(params: &Parameters) -> Result<Config, String> {
    let mut config = Config::new();
    let mut pairs = String::new();
    for key in DRIVER_KEYWORDS.split_whitespace() {
        let (driver_key, value) = match (key, params.get(key)) {
            (_, None) => continue,
            ("keepalives_count", Some(value)) => ("keepalives_retries", value),
            ("target_session_attrs", Some("primary")) => (key, "read-write"),
            (_, Some(value)) => (key, value),
        };
        pairs += &format!("{driver_key}='{}' ", value.replace('\\', r"\\").replace('\'', r"\'"));
        config = pairs.parse().map_err(|_| format!("{} has an invalid value", params.name(key)))?;
    }
    if config.get_application_name().is_none() {
        config.application_name(params.get("fallback_application_name").unwrap_or("crdt-host mirror"));
    }
    if config.get_connect_timeout().is_none() {
        config.connect_timeout(DEFAULT_TIMEOUT);
    }
    if config.get_tcp_user_timeout().is_none() {
        config.tcp_user_timeout(3 * DEFAULT_TIMEOUT);
    }
    if params.get("keepalives_idle").is_none() {
        config.keepalives_idle(DEFAULT_TIMEOUT);
    }
    Ok(config)
}

fn parse_servers(params: &Parameters) -> Result<Vec<Server>, String> {
    let list = |key| params.get(key).map_or_else(Vec::new, |list| list.split(',').collect::<Vec<_>>());
    let hosts = list("host");
    let addresses = list("hostaddr");
    let ports = list("port");
    let count = hosts.len().max(addresses.len()).max(1);
    let invalid = |key| format!("{} needs one valid value for each server", params.name(key));
    let mut servers = Vec::new();
    for index in 0..count {
        let entry = |key, list: &[&str]| match list.len() {
            0 => Ok(None),
            1 if key == "port" => Ok(Some(list[0].to_owned())),
            length if length == count => Ok(Some(list[index].to_owned()).filter(|entry| !entry.is_empty())),
            _ => Err(invalid(key)),
        };
        let address = entry("hostaddr", &addresses)?;
        let host = entry("host", &hosts)?.or(address.clone()).unwrap_or_else(|| default_host().to_owned());
        // An abstract socket, or the rest of a password with an `@`.
        if host.contains('@') && !host.starts_with('/') {
            return Err(invalid("host"));
        }
        let address = address.map(|address| address.parse()).transpose().map_err(|_| invalid("hostaddr"))?;
        let port = entry("port", &ports)?.map_or(Ok(5432), |port| port.trim().parse());
        servers.push(Server { host, address, port: port.map_err(|_| invalid("port"))? });
    }
    Ok(servers)
}

/// Returns the socket directory that common builds of libpq use, or `localhost` without Unix sockets.
fn default_host() -> &'static str {
    match "/var/run/postgresql" {
        _ if !cfg!(unix) => "localhost",
        folder if Path::new(folder).is_dir() => folder,
        _ => "/tmp",
    }
}
