//! The connection to PostgreSQL.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use crdt_host::client::{SYSTEM_AUTHORITIES, trusting};
use tokio::time::timeout;
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres::{Client, Config, NoTls};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::failure::{Failure, describe};
use crate::cli::settings::MirrorOptions;

/// The time for a connection to one server, and for its first sign of life when it is quiet.
const PATIENCE: Duration = Duration::from_secs(10);

/// The way to the database.
pub(super) struct Database<'a> {
    config: Config,
    options: &'a MirrorOptions,
}

impl<'a> Database<'a> {
    pub(super) fn new(url: &str, options: &'a MirrorOptions) -> Result<Self, String> {
        // The library lacks these two names. Each connection with TLS checks the chain and the name.
        let known = url
            .replace("sslmode=verify-full", "sslmode=require")
            .replace("sslmode=verify-ca", "sslmode=require");
        let mut config: Config = known.parse().map_err(|error| {
            // The cause can quote a part of a password.
            let has_secret = url.contains("password")
                || url.split_once('@').is_some_and(|(user, _)| user.matches(':').count() > 1);
            let cause = if has_secret { "invalid connection string".to_owned() } else { describe(&error) };
            format!(
                "--database: {cause}; use postgresql://USER@HOST/DATABASE, and --database-ca for authorities"
            )
        })?;
        let is_from_variable = std::env::var("CRDT_HOST_DATABASE").is_ok_and(|variable| variable == url);
        if config.get_password().is_some() && !is_from_variable {
            return Err(
                "`ps` shows a password in --database; use --database-password-file or PGPASSWORD".to_owned()
            );
        }
        match (config.get_ssl_mode(), options.authorities.is_some()) {
            (SslMode::Disable, true) => {
                return Err("--database-ca has no effect with sslmode=disable".to_owned());
            }
            (SslMode::Prefer, false) if is_local(&config) => config.ssl_mode(SslMode::Disable),
            (SslMode::Disable, false) => &mut config,
            _ => config.ssl_mode(SslMode::Require),
        };
        if config.get_application_name().is_none() {
            config.application_name("crdt-host mirror");
        }
        if config.get_connect_timeout().is_none() {
            config.connect_timeout(PATIENCE);
        }
        if config.get_tcp_user_timeout().is_none() {
            config.tcp_user_timeout(3 * PATIENCE);
        }
        config.keepalives_idle(config.get_keepalives_idle().min(PATIENCE));
        Ok(Self { config, options })
    }

    /// Reads the password and the authorities again, and connects.
    pub(super) async fn connect(&self) -> Result<Client, Failure> {
        let mut config = self.config.clone();
        if let Some(file) = &self.options.password_file {
            let unreadable = |error| Failure::lasting(format!("cannot read {}: {error}", file.display()));
            config
                .password(std::fs::read_to_string(file).map_err(unreadable)?.trim_end_matches(['\r', '\n']));
        } else if let (None, Ok(password)) = (config.get_password(), std::env::var("PGPASSWORD")) {
            config.password(password);
        }
        // The client reports the errors of its connection.
        let connect = async {
            if config.get_ssl_mode() == SslMode::Disable {
                let (client, connection) = config.connect(NoTls).await?;
                tokio::spawn(connection);
                return Ok(client);
            }
            let authorities = self.options.authorities.as_deref().unwrap_or(Path::new(SYSTEM_AUTHORITIES));
            let mut tls = trusting(authorities, "--database-ca").map_err(Failure::lasting)?;
            tls.alpn_protocols = vec![b"postgresql".to_vec()];
            let (client, connection) = config.connect(MakeRustlsConnect::new(tls)).await?;
            tokio::spawn(connection);
            Ok(client)
        };
        timeout(6 * PATIENCE, connect).await.map_err(|_| Failure::passing("database: timed out"))?
    }
}

/// Returns whether all servers are on this machine.
fn is_local(config: &Config) -> bool {
    let is_local = |host: &Host| match host {
        Host::Tcp(name) => name == "localhost" || name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()),
        #[cfg(unix)]
        Host::Unix(_) => true,
    };
    config.get_hosts().iter().all(is_local) && config.get_hostaddrs().iter().all(IpAddr::is_loopback)
}
