//! Checks of the settings before a start.

use std::net::{TcpListener, ToSocketAddrs, UdpSocket};
use std::time::{Duration, SystemTime};

use crdt_host::certificates;
use crdt_host::health::one_line;
use crdt_host::http::Users;
use crdt_sync::store::RedbStore;

use super::args::Settings;
use super::run;

/// The warning time before a certificate ends.
const SOON: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Prints a line for each check. It changes no file and sends nothing to other hosts.
pub(crate) fn examine(settings: &Settings) -> Result<(), String> {
    let mut failed = 0;
    for (topic, result) in checks(settings) {
        let (word, text) = match &result {
            Ok(text) => ("ok  ", text),
            Err(text) => ("FAIL", text),
        };
        failed += usize::from(result.is_err());
        println!("{word} {topic}: {}", one_line(text));
    }
    match failed {
        0 => Ok(()),
        1 => Err("one check failed".to_owned()),
        more => Err(format!("{more} checks failed")),
    }
}

fn checks(settings: &Settings) -> Vec<(&'static str, Result<String, String>)> {
    let mut checks = vec![
        ("certificate", certificate(settings)),
        ("users", run::users(settings).map(|users| describe(&users))),
        (
            "https",
            run::tls(settings).map(|tls| if tls.is_some() { "the files fit" } else { "off" }.to_owned()),
        ),
        ("data", data(settings)),
        ("http", port(TcpListener::bind(settings.http).map(drop), settings.http)),
        ("links", port(UdpSocket::bind(settings.listen).map(drop), settings.listen)),
    ];
    if let Some(pages) = &settings.pages {
        let file = pages.join("index.html");
        let found = file.metadata().map(|_| format!("{} is there", file.display()));
        checks.push(("pages", found.map_err(|error| format!("{}: {error}", file.display()))));
    }
    for peer in &settings.peers {
        let found = peer.to_socket_addrs().map(Iterator::count);
        checks.push((
            "peer",
            match found {
                Ok(1..) => Ok(format!("{peer} has an address")),
                Ok(0) => Err(format!("{peer} has no address")),
                Err(error) => Err(format!("{peer}: {error}")),
            },
        ));
    }
    checks
}

fn describe(users: &Users) -> String {
    match users {
        Users::Local(_) => "without tokens, only programs on this machine may connect".to_owned(),
        Users::File { path, .. } => format!("every request needs a token of {}", path.display()),
    }
}

fn certificate(settings: &Settings) -> Result<String, String> {
    let (dir, name) = (run::certs(settings), &settings.name);
    let file = |end: &str| dir.join(format!("{name}.{end}"));
    if settings.certs.is_none() && !file("pem").exists() {
        return Ok("the first start makes one".to_owned());
    }
    let identity = certificates::load(name, &dir.join("ca.pem"), &file("pem"), &file("key"))?;
    let Some(end) = identity.ends() else { return Ok("valid".to_owned()) };
    let left = end.duration_since(SystemTime::now()).map_err(|_| "the certificate has ended".to_owned())?;
    let days = left.as_secs() / (24 * 60 * 60);
    if left > SOON { Ok(format!("valid for {days} days")) } else { Err(format!("ends in {days} days")) }
}

fn data(settings: &Settings) -> Result<String, String> {
    let file = settings.data.join("documents.redb");
    if !file.exists() {
        return Ok(format!("{} will be made", file.display()));
    }
    RedbStore::open(&file)
        .map(|_| format!("{} is readable", file.display()))
        .map_err(|error| error.to_string())
}

fn port(bound: std::io::Result<()>, address: std::net::SocketAddr) -> Result<String, String> {
    bound.map(|()| format!("{address} is free")).map_err(|error| format!("{address}: {error}"))
}
