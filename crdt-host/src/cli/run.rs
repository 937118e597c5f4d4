//! A running host.

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, RwLock};

use crdt_host::access::{Tokens, User};
use crdt_host::certificates;
use crdt_host::documents::Documents;
use crdt_host::figures::Figures;
use crdt_host::http::{self, App, Backups, Users};
use crdt_host::signals::{Signal, Signals};
use crdt_host::tls::Tls;
use crdt_sync::store::RedbStore;
use crdt_sync::{Host, Identity};
use tokio::net::TcpListener;

use super::args::Settings;

/// The cluster in the certificates.
pub(crate) const CLUSTER: &str = "crdt-host";

/// Runs a host until a signal stops it.
pub(crate) fn run(settings: &Settings) -> Result<(), String> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_ansi(false).init();
    let users = users(settings)?;
    let identity = identity(settings)?;
    let tls = tls(settings)?.map(Arc::new);
    let runtime = tokio::runtime::Runtime::new().map_err(text)?;
    let done = runtime.block_on(serve(settings, users, identity, tls));
    // If a disk hangs, its thread never ends. The program ends without it.
    runtime.shutdown_background();
    done
}

async fn serve(
    settings: &Settings,
    users: Users,
    identity: Identity,
    tls: Option<Arc<Tls>>,
) -> Result<(), String> {
    // From here on, a signal causes an orderly stop.
    let mut signals = Signals::new().map_err(text)?;
    let listener = TcpListener::bind(settings.http).await;
    let listener = listener.map_err(|error| format!("cannot serve HTTP on {}: {error}", settings.http))?;
    let figures = Figures::default();
    metrics::set_global_recorder(figures.clone()).map_err(text)?;

    let store = RedbStore::open(store(settings)).map_err(text)?;
    let host = Host::builder().listen(settings.listen).identity(identity).peers(&settings.peers);
    let host = host.store(store).keep_all().start().await.map_err(text)?;
    let documents = Documents::new(host.clone(), settings.documents);
    let (origins, pages) = (settings.origins.clone(), settings.pages.clone());
    let backups = Backups::new(&settings.data);
    let app = Arc::new(App::new(documents, users, origins, pages, backups, settings.limits, figures));
    let http = listener.local_addr().map_err(text)?;
    let scheme = if tls.is_some() { "https" } else { "http" };
    println!("{} serves {scheme}://{http} and links on {}", host.name(), host.local_addr());

    let stop = async {
        while signals.next().await == Signal::HangUp {
            reload(settings, &app, tls.as_deref());
        }
        tracing::info!("stopping");
    };
    http::serve(listener, app.clone(), tls.clone(), stop).await;
    if !host.shutdown().await {
        tracing::warn!("stopped before another host or the store had all data");
    }
    Ok(())
}

/// Reads tokens and certificates again, and keeps those of which a file is invalid.
fn reload(settings: &Settings, app: &App, tls: Option<&Tls>) {
    let renewed = identity(settings).and_then(|new| app.documents.host().reload(&new).map_err(text));
    for (files, reloaded) in [
        ("tokens", app.reload_users()),
        ("certificate for links", renewed),
        ("certificate for HTTPS", tls.map_or(Ok(()), Tls::reload)),
    ] {
        match reloaded {
            Ok(()) => tracing::info!(files, "files read again"),
            Err(error) => tracing::warn!(files, error, "invalid files, kept the old content"),
        }
    }
}

/// Returns the certificate for HTTPS, if there is one.
pub(crate) fn tls(settings: &Settings) -> Result<Option<Tls>, String> {
    match (&settings.tls_cert, &settings.tls_key) {
        (Some(cert), Some(key)) => Tls::load(cert, key).map(Some),
        (None, None) => Ok(None),
        _ => Err("HTTPS needs both --tls-cert FILE and --tls-key FILE".to_owned()),
    }
}

/// Returns the users. Without a token file, only this machine may connect.
pub(crate) fn users(settings: &Settings) -> Result<Users, String> {
    match &settings.tokens {
        Some(path) => {
            let tokens = Tokens::load(path)?;
            Ok(Users::File { path: path.clone(), tokens: RwLock::new(tokens) })
        }
        None if settings.http.ip().is_loopback() => Ok(Users::Local(Arc::new(User::local()))),
        None => Err(format!(
            "other machines can reach {}, so their users need tokens: make some with `crdt-host token`, and start \
             the host with --tokens FILE",
            settings.http
        )),
    }
}

/// Returns the identity of the host. The first start creates it if no directory was given.
pub(crate) fn identity(settings: &Settings) -> Result<Identity, String> {
    let (dir, name) = (certs(settings), &settings.name);
    let cert = dir.join(format!("{name}.pem"));
    if settings.certs.is_none() && !cert.exists() {
        certificates::make(CLUSTER, &dir, std::slice::from_ref(name))?;
    }
    certificates::load(name, &dir.join("ca.pem"), &cert, &dir.join(format!("{name}.key")))
}

pub(crate) fn certs(settings: &Settings) -> PathBuf {
    settings.certs.clone().unwrap_or_else(|| settings.data.join("certs"))
}

/// Returns the file of the documents, and makes its directory.
fn store(settings: &Settings) -> PathBuf {
    // If this fails, opening the file fails too and names the reason.
    let _ = fs::create_dir_all(&settings.data);
    settings.data.join("documents.redb")
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
