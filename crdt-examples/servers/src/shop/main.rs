//! A shop on the five basic types, with axum: the production checklist as code.
//!
//! `cargo run --bin shop-service` starts one node on loopback. The variables of [`settings`] make it a member of a
//! cluster. The service authenticates no client and limits no connections, so run it behind a proxy that does.

mod document;
mod http;
mod settings;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use crdt_sync::error::ReadyError;
use crdt_sync::store::RedbStore;
use crdt_sync::{Identity, Node};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::document::Shop;
use self::http::App;
use self::settings::Settings;

/// Longer than the longest network partition, and shorter than the lifetime of a pod.
const EVICT_AFTER: Duration = Duration::from_secs(60 * 60);
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// How long open requests can delay a shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::main]
async fn main() -> Result<()> {
    let stop = tokio::spawn(stop_signal());
    tracing_subscriber::fmt::init();
    let metrics = PrometheusBuilder::new().install_recorder()?;
    let settings = Settings::from_env(now_ms())?;
    let listener = TcpListener::bind(settings.http).await;
    let listener = listener.with_context(|| format!("cannot listen on {}; set SHOP_HTTP", settings.http))?;
    tracing::info!(http = %listener.local_addr()?, "listening");

    let node = start_node(&settings).await?;
    let served = serve(&node, listener, metrics, settings.stop_notice, async { stop.await? }).await;
    if node.shutdown().await {
        tracing::info!("stopped, all data was delivered");
    } else {
        tracing::warn!("stopped, the last writes may be only in the local store, or lost without one");
    }
    served
}

async fn start_node(settings: &Settings) -> Result<Node<Shop>> {
    let identity = Identity::from_secret("shop", &settings.name, &settings.secret);
    let mut builder = Node::builder()
        .listen(settings.listen)
        .identity(identity.context("invalid SHOP_NAME or SHOP_SECRET")?)
        .peers(&settings.peers)
        .evict_after(EVICT_AFTER) // a crashed pod does not block garbage collection
        .reuse_replica_ids(); // counters do not grow with each deployment
    if !settings.peers.is_empty() && !settings.is_first_start {
        builder = builder.must_join(); // an empty node does not serve without its cluster
    }
    if let Some(path) = &settings.store {
        builder = builder.store(RedbStore::open(path).context("cannot open SHOP_STORE")?);
    }
    Ok(builder.start().await?)
}

/// Serves HTTP until `stop`. Then it drains the requests and stops the tasks, so that no write follows the shutdown.
async fn serve(
    node: &Node<Shop>,
    listener: TcpListener,
    metrics: PrometheusHandle,
    stop_notice: Duration,
    stop: impl Future<Output = Result<()>>,
) -> Result<()> {
    let (publisher, banner) = watch::channel(None);
    let app = App { node: node.clone(), has_joined: Arc::default(), banner };
    let (drain, draining) = oneshot::channel::<()>();
    let server = axum::serve(listener, http::router(app.clone(), metrics));
    let server = tokio::spawn(server.with_graceful_shutdown(async { _ = draining.await }).into_future());
    let mut tasks = JoinSet::new();
    tasks.spawn(publish_banner(node.clone(), publisher));
    tasks.spawn(join_and_sweep(app));

    let result = tokio::select! {
        result = stop => result,
        Some(ended) = tasks.join_next() => ended.unwrap_or_else(|panic| Err(panic.into())),
    };

    node.host().announce_stop(); // `/ready` fails, but requests still succeed
    sleep(stop_notice).await; // the load balancer removes this node
    tasks.shutdown().await; // drops `publisher`, which ends the event streams
    drop(drain);
    if timeout(DRAIN_TIMEOUT, server).await.is_err() {
        tracing::warn!("timed out waiting for open requests");
    }
    result
}

/// Opens the shop's routes once the node has the data of its cluster, and then removes expired keys forever.
async fn join_and_sweep(app: App) -> Result<()> {
    wait_until_ready(&app.node).await?;
    app.has_joined.store(true, Ordering::Relaxed);
    tracing::info!("serving");
    loop {
        document::sweep(&app.node, now_ms())?;
        sleep(SWEEP_INTERVAL).await;
    }
}

/// Waits without a time limit, because a restart would only interrupt the state transfer.
async fn wait_until_ready(node: &Node<Shop>) -> Result<()> {
    let mut log_after = Duration::from_secs(10);
    loop {
        match node.wait_ready(log_after).await {
            Err(error @ ReadyError::Timeout { .. }) => tracing::info!(%error, "waiting for the cluster"),
            result => return Ok(result?),
        }
        log_after = Duration::from_secs(60);
    }
}

/// Feeds all event streams from one watch, because each watch of a node makes every write slower.
async fn publish_banner(node: Node<Shop>, publisher: watch::Sender<Option<String>>) -> Result<()> {
    let mut changes = node.watch();
    while let Some(banner) = changes.next(|shop, _| shop.banner.get().cloned()).await {
        if *publisher.borrow() != banner {
            publisher.send_replace(banner);
        }
    }
    Ok(())
}

#[cfg(unix)]
async fn stop_signal() -> Result<()> {
    use tokio::signal::unix::{SignalKind, signal};

    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = terminate.recv() => Ok(()),
        result = tokio::signal::ctrl_c() => Ok(result?),
    }
}

#[cfg(not(unix))]
async fn stop_signal() -> Result<()> {
    Ok(tokio::signal::ctrl_c().await?)
}

fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |elapsed| elapsed.as_millis() as u64)
}
