//! The `doctor` command: preflight checks of a host's settings.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs, UdpSocket};
use std::path::Path;
use std::time::{Duration, SystemTime};

use crdt_host::health::one_line;
use crdt_host::http::Users;
use crdt_host::jwt::Verifier;
use crdt_sync::certs::Ca;

use super::settings::{DEFAULT_CLUSTER, Settings};
use super::{backup, block_on, error_text, log, open_files, options, pluralize, print};

/// The maximum number of probe packets per peer address.
const PROBES: u32 = 3;
/// The response timeout of each probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// A certificate that expires within this time fails the check.
const MIN_VALIDITY: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// The outcome of one check.
struct Check {
    topic: &'static str,
    result: Result<String, String>,
    /// Problems that a host would log, but that do not prevent startup.
    warnings: Vec<String>,
}

/// Prints a line for each check or warning. Modifies no file and opens no link to another host.
pub(crate) fn run(settings: &Settings) -> Result<(), String> {
    let mut failed = 0;
    for Check { topic, result, warnings } in run_checks(settings) {
        failed += usize::from(result.is_err());
        let lines = match result {
            Ok(text) if warnings.is_empty() => vec![("ok  ", text)],
            Ok(_) => warnings.into_iter().map(|text| ("warn", text)).collect(),
            Err(text) => vec![("FAIL", text)],
        };
        for (word, text) in lines {
            print(&format!("{word} {topic}: {}\n", one_line(&text)))?;
        }
    }
    match failed {
        0 => Ok(()),
        1 => Err("one check failed".to_owned()),
        more => Err(format!("{more} checks failed")),
    }
}

fn run_checks(settings: &Settings) -> Vec<Check> {
    let mut checks = vec![
        check("certificate", || check_certificate(settings)),
        check("users", || settings.users().map(|users| describe_users(&users, settings.has_jwt()))),
        check("https", || {
            settings
                .tls()
                .map(|tls| if tls.is_some() { "the certificate and key match" } else { "off" }.to_owned())
        }),
        check("options", || check_options(settings)),
        check("data", || check_data_dir(settings)),
        check("http", || check_port(TcpListener::bind(settings.http).map(drop), settings.http)),
        check("links", || check_port(UdpSocket::bind(settings.listen).map(drop), settings.listen)),
    ];
    checks.extend(settings.guests().err().map(|error| check("guests", || Err(error))));
    checks.extend(settings.yjs().err().map(|error| check("yjs", || Err(error))));
    if let Some(file) = &settings.rules {
        checks.push(check("rules", || settings.rules().map(|_| format!("{} is valid", file.display()))));
    }
    if let Some(file) = &settings.placement {
        checks.push(check("placement", || {
            settings.placement().map(|_| format!("{} is valid", file.display()))
        }));
    }
    if settings.has_jwt() {
        checks.push(check("jwt", || check_jwt(settings)));
    }
    if let Some(pages) = &settings.pages {
        let file = pages.join("index.html");
        let found = file.metadata().map(|_| format!("{} exists", file.display()));
        let found = found.map_err(|error| format!("{}: {error}", file.display()));
        checks.push(check("pages", || settings.check_pages().and(found)));
    }
    checks.extend(settings.named_peers().map(|(address, _)| check("peer", || peer(settings, address))));
    checks
}

fn check(topic: &'static str, task: impl FnOnce() -> Result<String, String>) -> Check {
    let (result, warnings) = log::with_warnings(task);
    Check { topic, result, warnings }
}

fn describe_users(users: &Users, has_jwt: bool) -> String {
    match users {
        Users::Local(_) => "without tokens, only programs on this machine may connect".to_owned(),
        Users::File { path, .. } if path.as_os_str().is_empty() => "every request needs a JWT".to_owned(),
        Users::File { path, .. } if has_jwt => {
            format!("every request needs a JWT, or a token from {}", path.display())
        }
        Users::File { path, .. } => format!("every request needs a token from {}", path.display()),
    }
}

fn check_jwt(settings: &Settings) -> Result<String, String> {
    let jwt = Verifier::load(&settings.jwt)?;
    block_on(jwt.refresh()).map(|keys| pluralize(keys, "usable key"))
}

fn check_certificate(settings: &Settings) -> Result<String, String> {
    if settings.lacks_certificate() {
        return Ok("will be created at the first start".to_owned());
    }
    let identity = settings.identity()?;
    let Some(expiry) = identity.ends() else { return Ok("valid".to_owned()) };
    let remaining =
        expiry.duration_since(SystemTime::now()).map_err(|_| "the certificate has expired".to_owned())?;
    let days = remaining.as_secs() / (24 * 60 * 60);
    if remaining > MIN_VALIDITY {
        Ok(format!("valid for {days} days"))
    } else {
        Err(format!("expires in {days} days"))
    }
}

fn check_data_dir(settings: &Settings) -> Result<String, String> {
    settings.check_store_file()?;
    settings.quotas()?;
    let file = settings.store_file();
    if !file.exists() {
        check_writable(&settings.data)?;
        return Ok(format!("{} will be created", file.display()));
    }
    Ok(format!("{} has {}", file.display(), backup::verify(&file)?))
}

/// Checks that a host can create this directory, or files in it.
fn check_writable(folder: &Path) -> Result<(), String> {
    let existing = folder.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
    if !existing.is_dir() {
        return Err(format!("{} is not a directory; choose another --data", existing.display()));
    }
    #[cfg(unix)]
    if let Err(error) = rustix::fs::access(existing, rustix::fs::Access::WRITE_OK) {
        return Err(format!("cannot write to {}: {error}; choose another --data", existing.display()));
    }
    Ok(())
}

fn check_port(bound: std::io::Result<()>, address: SocketAddr) -> Result<String, String> {
    bound.map(|()| format!("{address} is free")).map_err(|error| format!("{address}: {error}"))
}

/// Starts a host without peers or a store on a free loopback port. Startup validates the limits, the networks and the
/// signature of the certificate.
fn check_options(settings: &Settings) -> Result<String, String> {
    options::check_limits(settings)?;
    open_files::adjust_limits(settings.limits);
    let fallback =
        || Ca::generate(settings.cluster.as_deref().unwrap_or(DEFAULT_CLUSTER))?.issue(&settings.name);
    let identity = settings.identity().or_else(|_| fallback()).map_err(error_text)?;
    let builder = settings.builder(identity)?.listen((Ipv4Addr::LOCALHOST, 0).into());
    block_on(async { builder.start().await.map(|_| "the options are valid".to_owned()).map_err(error_text) })
}

fn peer(settings: &Settings, peer: &str) -> Result<String, String> {
    let addresses: Vec<SocketAddr> =
        peer.to_socket_addrs().map_err(|error| format!("{peer}: {error}"))?.map(unmapped).collect();
    // All hosts may share one peer list, so it can include this host.
    if addresses.iter().any(|address| is_this_host(settings.listen, *address)) {
        return Ok(format!("{peer} is this host"));
    }
    let listen = settings.listen.ip();
    match addresses.iter().find(|address| is_responding(listen, **address)) {
        Some(address) => Ok(format!("{peer} answers at {address}")),
        None if addresses.is_empty() => Err(format!("{peer} has no address; check the name and DNS")),
        None if addresses.iter().all(|address| is_unroutable(listen, *address)) => Err(format!(
            "a host that listens on {listen} cannot reach {peer}; use --listen with [::], or for IPv4 with 0.0.0.0"
        )),
        None => {
            Err(format!("{peer} does not answer; start it, and check the address and UDP in the firewall"))
        }
    }
}

/// Converts an IPv4-mapped IPv6 address to IPv4, as a host does.
fn unmapped(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        IpAddr::V4(ip) => (ip, address.port()).into(),
        // The address keeps its scope.
        IpAddr::V6(_) => address,
    }
}

/// Returns whether `ip` belongs to this machine. Only such an address can be bound.
fn is_local_ip(ip: IpAddr) -> bool {
    ip.is_loopback() || UdpSocket::bind((ip, 0)).is_ok()
}

/// Returns the source address for packets to a peer, or `None` if the host lacks the peer's IP version.
fn source_ip(listen: IpAddr, peer: SocketAddr) -> Option<IpAddr> {
    if listen.is_ipv4() == peer.is_ipv4() {
        Some(listen)
    } else if listen == Ipv6Addr::UNSPECIFIED {
        Some(Ipv4Addr::UNSPECIFIED.into())
    } else {
        None
    }
}

/// Returns whether a QUIC server listens at `address`. A packet with a reserved version triggers a stateless Version
/// Negotiation response (RFC 9000, sections 6.1 and 15).
fn probe_quic(source: IpAddr, address: SocketAddr) -> std::io::Result<bool> {
    let socket = UdpSocket::bind((source, 0))?;
    socket.connect(address)?;
    socket.set_read_timeout(Some(PROBE_TIMEOUT))?;
    // A long header, the version, and two connection ids of eight bytes. Servers ignore less than 1,200 bytes.
    let mut packet = b"\xc0\x1a\x2a\x3a\x4a\x08crdthost\x08doctor00".to_vec();
    packet.resize(1200, 0);
    let mut response = [0; 1500];
    for _ in 0..PROBES {
        socket.send(&packet)?;
        if socket
            .recv(&mut response)
            .is_ok_and(|len| len > 5 && response[0] & 0x80 != 0 && response[1..5] == [0; 4])
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether an address leads to the host that listens on `listen`.
fn is_this_host(listen: SocketAddr, address: SocketAddr) -> bool {
    let is_any = listen.ip().is_unspecified() && address.port() == listen.port();
    address == listen || (is_any && is_local_ip(address.ip()))
}

/// Returns whether a host that listens on `listen` cannot send to an address.
fn is_unroutable(listen: IpAddr, address: SocketAddr) -> bool {
    source_ip(listen, address).is_none() || (listen.is_loopback() && !is_local_ip(address.ip()))
}

fn is_responding(listen: IpAddr, address: SocketAddr) -> bool {
    source_ip(listen, address).is_some_and(|source| probe_quic(source, address).unwrap_or(false))
}
