//! The settings, which are environment variables.
//!
//! | variable | meaning | default |
//! |---|---|---|
//! | `SHOP_HTTP` | the TCP address for clients, probes and metrics | `127.0.0.1:8080` |
//! | `SHOP_NAME` | the unique name of this node; required in a cluster | `local` |
//! | `SHOP_STORE` | the file for the data; required in a cluster | memory only |
//! | `SHOP_STOP_NOTICE` | the seconds from SIGTERM until new connections are rejected | 0 |
//! | `SHOP_PEERS` | a DNS name of all nodes, or their list: `host:port,host:port` | no cluster |
//! | `SHOP_SECRET` | the cluster's 64 hexadecimal digits; required in a cluster | |
//! | `SHOP_LISTEN` | the UDP address for peers | `0.0.0.0:4433` in a cluster |
//! | `SHOP_FIRST_START` | the output of `date +%s`; lets a new cluster start without some of its nodes | |

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use crdt_sync::Identity;

/// Without `must_join`, an empty node that reaches no peer serves an empty shop. So the switch expires by itself.
const FIRST_START_SECONDS: u64 = 15 * 60;

pub(super) struct Settings {
    pub(super) http: SocketAddr,
    pub(super) name: String,
    pub(super) store: Option<PathBuf>,
    pub(super) stop_notice: Duration,
    pub(super) peers: Vec<String>,
    pub(super) secret: String,
    pub(super) listen: SocketAddr,
    pub(super) is_first_start: bool,
}

/// The variables with our prefix that are not parsed yet.
struct Variables(BTreeMap<String, String>);

impl Settings {
    pub(super) fn from_env(now_ms: u64) -> Result<Self> {
        ensure!(std::env::args_os().len() <= 1, "unexpected argument; use variables such as SHOP_HTTP");
        let mut variables = Variables::from_env()?;
        let peers: Option<String> = variables.take("SHOP_PEERS")?;
        variables.check_complete(peers.is_some())?;
        let default_listen = if peers.is_some() { "0.0.0.0:4433" } else { "127.0.0.1:0" };
        let first_start = variables.take("SHOP_FIRST_START").context("expected the output of `date +%s`")?;
        let settings = Self {
            http: variables.take("SHOP_HTTP")?.unwrap_or("127.0.0.1:8080".parse()?),
            name: variables.take("SHOP_NAME")?.unwrap_or_else(|| "local".to_owned()),
            store: variables.take("SHOP_STORE")?,
            stop_notice: Duration::from_secs(variables.take("SHOP_STOP_NOTICE")?.unwrap_or(0)),
            peers: peers.iter().flat_map(|list| list.split(',')).map(|peer| peer.trim().to_owned()).collect(),
            secret: variables.take("SHOP_SECRET")?.unwrap_or_else(Identity::new_secret),
            listen: variables.take("SHOP_LISTEN")?.unwrap_or(default_listen.parse()?),
            is_first_start: first_start
                .is_some_and(|at: u64| at.abs_diff(now_ms / 1000) < FIRST_START_SECONDS),
        };
        if let Some(name) = variables.0.keys().next() {
            bail!("unknown variable {name}; correct or unset it");
        }
        if first_start.is_some() && !settings.is_first_start {
            tracing::info!("SHOP_FIRST_START is not the current time, and has no effect");
        }
        Ok(settings)
    }
}

impl Variables {
    fn from_env() -> Result<Self> {
        let mut variables = BTreeMap::new();
        for (name, value) in std::env::vars_os() {
            let name = name.to_string_lossy();
            if name.starts_with("SHOP_") {
                let value = value.to_str().filter(|value| !value.is_empty());
                let value = value.with_context(|| format!("{name} is empty or not UTF-8"))?;
                variables.insert(name.into_owned(), value.to_owned());
            }
        }
        Ok(Self(variables))
    }

    fn take<T: FromStr<Err: std::error::Error + Send + Sync + 'static>>(
        &mut self,
        name: &str,
    ) -> Result<Option<T>> {
        self.0.remove(name).map(|text| text.parse()).transpose().with_context(|| format!("invalid {name}"))
    }

    /// Rejects a part of a cluster's settings, because the node would run alone or forget its data.
    fn check_complete(&self, has_peers: bool) -> Result<()> {
        for name in ["SHOP_SECRET", "SHOP_NAME", "SHOP_STORE"] {
            ensure!(!has_peers || self.0.contains_key(name), "SHOP_PEERS is set, so set {name} too");
        }
        for name in ["SHOP_SECRET", "SHOP_LISTEN", "SHOP_FIRST_START"] {
            ensure!(has_peers || !self.0.contains_key(name), "{name} is set, so set SHOP_PEERS too");
        }
        Ok(())
    }
}
