//! A shop on the five basic types, with axum: the production checklist as code.
//!
//! `cargo run --bin shop-service` starts one node on loopback. The variables of [`settings`] make it a member of a
//! cluster. The service authenticates no client and limits no connections, so run it behind a proxy that does.

mod admin;
mod backups;
mod catalogue;
mod document;
mod http;
mod settings;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use crdt_sync::error::ReadyError;
use crdt_sync::store::RedbStore;
use crdt_sync::{Identity, Node};
use metrics_exporter_prometheus::PrometheusBuilder;
use tokio::net::TcpListener;
use tokio::signal;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use self::catalogue::Catalogue;
use self::document::Shop;
use self::http::App;
use self::settings::var;

/// Longer than the longest network partition, and shorter than the lifetime of a pod.
const EVICT_AFTER: Duration = Duration::from_secs(60 * 60);
const BACKUP_CHECK_INTERVAL: Duration = Duration::from_secs(60);
const JOIN_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// How long open requests can delay a shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::main]
async fn main() -> Result<()> {
    let stop = tokio::spawn(stop_signal());
    tracing_subscriber::fmt::init();
    let metrics = PrometheusBuilder::new().install_recorder()?;
    settings::check()?;
    let stop_notice = Duration::from_secs(var("SHOP_STOP_NOTICE")?.unwrap_or(0));
    let address = var("SHOP_HTTP")?.unwrap_or_else(|| "127.0.0.1:8080".to_owned());
    let listener = TcpListener::bind(&address).await;
    let listener = listener.with_context(|| format!("cannot listen on {address}; set SHOP_HTTP"))?;
    tracing::info!(http = %listener.local_addr()?, "listening");

    let admin_port = var("SHOP_ADMIN_PORT")?;
    let store = var::<PathBuf>("SHOP_STORE")?;
    let node = start_node(store.as_deref()).await?;
    if let Some(port) = admin_port {
        admin::spawn(node.clone(), port).await?;
    }
    let banner = node.watch_value(|shop| shop.banner.get().cloned())?;
    let catalogue = Catalogue::new(&node)?;
    let (drain, mut serving) = watch::channel(());
    let app =
        App { node: node.clone(), catalogue, has_joined: Arc::default(), banner, serving: serving.clone() };
    let server = axum::serve(listener, http::router(app.clone(), metrics));
    let server = server.with_graceful_shutdown(async move { _ = serving.changed().await });
    let server = tokio::spawn(server.into_future());

    let result = run_until(stop, app, store, stop_notice).await;

    // The requests end first, so that no write follows the shutdown.
    drop(drain);
    if timeout(DRAIN_TIMEOUT, server).await.is_err() {
        tracing::warn!("timed out waiting for open requests");
    }
    if node.shutdown().await {
        tracing::info!("stopped, all data was delivered");
    } else {
        tracing::warn!("stopped, the last writes may be only in the local store, or lost without one");
    }
    result
}

async fn start_node(store: Option<&Path>) -> Result<Node<Shop>> {
    let name = var("SHOP_NAME")?.unwrap_or_else(|| "local".to_owned());
    let secret = var("SHOP_SECRET")?.unwrap_or_else(Identity::new_secret);
    let peers = var::<String>("SHOP_PEERS")?;
    let default_address = if peers.is_some() { "0.0.0.0:4433" } else { "127.0.0.1:0" };
    let mut builder = Node::builder()
        .listen(var("SHOP_LISTEN")?.unwrap_or(default_address.parse()?))
        .identity(Identity::from_secret("shop", &name, &secret).context("invalid SHOP_NAME or SHOP_SECRET")?)
        .peers(peers.iter().flat_map(|list| list.split(',')).map(str::trim))
        .evict_after(EVICT_AFTER); // a lost pod does not block garbage collection
    if let Some(path) = store {
        builder = builder.store(RedbStore::open(path).context("cannot open SHOP_STORE")?);
    }
    Ok(builder.start().await?)
}

/// Runs until the signal or an error, and then leaves the load balancer.
async fn run_until(
    stop: JoinHandle<Result<()>>,
    app: App,
    store: Option<PathBuf>,
    notice: Duration,
) -> Result<()> {
    let result = tokio::select! {
        result = stop => result?,
        result = join_and_back_up(&app, store.as_deref()) => result,
    };
    app.node.announce_stop(); // `/ready` fails, but requests still succeed
    sleep(notice).await; // the load balancer removes this node
    result
}

/// Opens the shop's routes once the node has the data of its cluster, and then backs up forever.
async fn join_and_back_up(app: &App, store: Option<&Path>) -> Result<()> {
    // There is no time limit, because a restart would only interrupt the state transfer.
    while let Err(error) = app.node.wait_ready(JOIN_LOG_INTERVAL).await {
        ensure!(matches!(error, ReadyError::Timeout { .. }), error);
        tracing::info!(%error, "waiting for the cluster");
    }
    app.has_joined.store(true, Ordering::Relaxed);
    tracing::info!("serving");
    loop {
        if let Some(store) = store
            && let Err(error) = backups::take_daily(&app.node, store, app.node.now().millis()).await
        {
            tracing::error!(%error, "daily backup failed, retrying");
        }
        sleep(BACKUP_CHECK_INTERVAL).await;
    }
}

async fn stop_signal() -> Result<()> {
    #[cfg(unix)]
    let mut terminate = signal::unix::signal(signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut terminate = signal::windows::ctrl_close()?;
    tokio::select! {
        _ = terminate.recv() => Ok(()),
        result = signal::ctrl_c() => Ok(result?),
    }
}
