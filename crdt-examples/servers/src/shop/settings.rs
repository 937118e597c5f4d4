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

use std::env;
use std::error::Error;
use std::str::FromStr;

use anyhow::{Context, Result, ensure};

/// The variables, without their prefix `SHOP_`.
const NAMES: &[&str] = &["HTTP", "NAME", "STORE", "STOP_NOTICE", "PEERS", "SECRET", "LISTEN", "FIRST_START"];
/// Without `must_join`, an empty node that reaches no peer serves an empty shop. So the switch expires by itself.
const FIRST_START_SECONDS: u64 = 15 * 60;

/// Rejects a misspelt variable or a part of a cluster's settings, because the node would run alone or forget its data.
pub(super) fn check() -> Result<()> {
    ensure!(env::args_os().len() <= 1, "unexpected argument; use variables such as SHOP_HTTP");
    for (name, _) in env::vars_os() {
        if let Some(name) = name.to_string_lossy().strip_prefix("SHOP_") {
            ensure!(NAMES.contains(&name), "unknown variable SHOP_{name}; correct or unset it");
        }
    }
    let has_peers = env::var_os("SHOP_PEERS").is_some();
    for name in ["SHOP_SECRET", "SHOP_NAME", "SHOP_STORE"] {
        ensure!(!has_peers || env::var_os(name).is_some(), "SHOP_PEERS is set, so set {name} too");
    }
    for name in ["SHOP_SECRET", "SHOP_LISTEN", "SHOP_FIRST_START"] {
        ensure!(has_peers || env::var_os(name).is_none(), "{name} is set, so set SHOP_PEERS too");
    }
    Ok(())
}

pub(super) fn is_first_start(now_ms: u64) -> Result<bool> {
    let set_at = var::<u64>("SHOP_FIRST_START").context("expected the output of `date +%s`")?;
    Ok(set_at.is_some_and(|at| at.abs_diff(now_ms / 1000) < FIRST_START_SECONDS))
}

pub(super) fn var<T: FromStr<Err: Error + Send + Sync + 'static>>(name: &str) -> Result<Option<T>> {
    let Some(value) = env::var_os(name) else { return Ok(None) };
    let text = value.to_str().filter(|text| !text.is_empty());
    let text = text.with_context(|| format!("{name} is empty or not UTF-8"))?;
    Ok(Some(text.parse().with_context(|| format!("invalid {name}"))?))
}
