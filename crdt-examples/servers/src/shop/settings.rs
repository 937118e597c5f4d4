//! The settings, which are environment variables.
//!
//! | variable | meaning | default |
//! |---|---|---|
//! | `SHOP_HTTP` | the TCP address for clients, probes and metrics | `127.0.0.1:8080` |
//! | `SHOP_ADMIN_PORT` | the TCP port on 127.0.0.1 for [operators](super::admin) | none |
//! | `SHOP_NAME` | the unique name of this node; required in a cluster | `local` |
//! | `SHOP_STORE` | the file for the data, beside its [backups](super::backups); required in a cluster | memory only |
//! | `SHOP_STOP_NOTICE` | the seconds from SIGTERM until new connections are rejected | 0 |
//! | `SHOP_PEERS` | the list of all nodes: `host:port,host:port` | none |
//! | `SHOP_SECRET` | the cluster's 64 hexadecimal digits; required in a cluster | |
//! | `SHOP_LISTEN` | the UDP address for peers | `0.0.0.0:4433` with `SHOP_PEERS` |
//!
//! A new cluster becomes ready once all listed nodes run. To start one node before the others, give it `SHOP_LISTEN` and no peers.

use std::env;
use std::error::Error;
use std::str::FromStr;

use anyhow::{Context, Result, ensure};

/// The variables, without their prefix `SHOP_`.
const NAMES: &[&str] = &["HTTP", "ADMIN_PORT", "NAME", "STORE", "STOP_NOTICE", "PEERS", "SECRET", "LISTEN"];

/// Rejects a misspelt variable or a part of a cluster's settings, because the node would run alone or forget its data.
pub(super) fn check() -> Result<()> {
    ensure!(env::args_os().len() <= 1, "unexpected argument; use variables such as SHOP_HTTP");
    for (name, _) in env::vars_os() {
        if let Some(name) = name.to_string_lossy().strip_prefix("SHOP_") {
            ensure!(NAMES.contains(&name), "unknown variable SHOP_{name}; correct or unset it");
        }
    }
    let is_set = |name: &str| env::var_os(name).is_some();
    if let Some(given) = ["SHOP_PEERS", "SHOP_LISTEN"].into_iter().find(|name| is_set(name)) {
        for name in ["SHOP_SECRET", "SHOP_NAME", "SHOP_STORE"] {
            ensure!(is_set(name), "{given} is set, so set {name} too");
        }
    } else {
        ensure!(
            !is_set("SHOP_SECRET"),
            "SHOP_SECRET is set, so set SHOP_PEERS too, or SHOP_LISTEN on a first node"
        );
    }
    Ok(())
}

pub(super) fn var<T: FromStr<Err: Error + Send + Sync + 'static>>(name: &str) -> Result<Option<T>> {
    let Some(value) = env::var_os(name) else { return Ok(None) };
    let text = value.to_str().filter(|text| !text.is_empty());
    let text = text.with_context(|| format!("{name} is empty or not UTF-8"))?;
    Ok(Some(text.parse().with_context(|| format!("invalid {name}"))?))
}
