//! The `doctor` command: preflight checks of a host's settings.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs, UdpSocket};
use std::path::Path;
use std::time::{Duration, SystemTime};

use crdt_host::health::one_line;
use crdt_host::http::Users;
use crdt_host::jwt::Verifier;
use crdt_sync::certs::Ca;

use super::settings::{CLUSTER, Settings};
use super::{backup, block_on, counted, log, open_files, options, print, text};

/// The maximum number of probe packets per peer address.
const PROBES: u32 = 3;
/// The response timeout of each probe.
const PROBE_WAIT: Duration = Duration::from_secs(1);
/// A certificate that expires within this time fails the check.
const SOON: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// The outcome of one check.
struct Check {
    topic: &'static str,
    result: Result<String, String>,
    /// Problems that a host would log, but that do not prevent startup.
    warnings: Vec<String>,
}

/// Prints a line for each check or warning. Modifies no file and opens no link to another host.
pub(crate) fn examine(settings: &Settings) -> Result<(), String> {
    let mut failed = 0;
    for Check { topic, result, warnings } in checks(settings) {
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

fn checks(settings: &Settings) -> Vec<Check> {
    let mut checks = vec![
        check("certificate", || certificate(settings)),
        check("users", || settings.users().map(|users| describe(&users, settings.has_jwt()))),
        check("https", || {
            settings.tls().map(|tls| if tls.is_some() { "the files fit" } else { "off" }.to_owned())
        }),
        check("options", || options(settings)),
        check("data", || data(settings)),
        check("http", || port(TcpListener::bind(settings.http).map(drop), settings.http)),
        check("links", || port(UdpSocket::bind(settings.listen).map(drop), settings.listen)),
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
        checks.push(check("jwt", || jwt(settings)));
    }
    if let Some(pages) = &settings.pages {
        let file = pages.join("index.html");
        let found = file.metadata().map(|_| format!("{} is there", file.display()));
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

fn describe(users: &Users, has_jwt: bool) -> String {
    match users {
        Users::Local(_) => "without tokens, only programs on this machine may connect".to_owned(),
        Users::File { path, .. } if path.as_os_str().is_empty() => {
            "every request needs a signed token".to_owned()
        }
        Users::File { path, .. } if has_jwt => {
            format!("every request needs a signed token, or one of {}", path.display())
        }
        Users::File { path, .. } => format!("every request needs a token of {}", path.display()),
    }
}

fn jwt(settings: &Settings) -> Result<String, String> {
    let jwt = Verifier::load(&settings.jwt)?;
    block_on(jwt.refresh()).map(|keys| counted(keys, "usable key"))
}

fn certificate(settings: &Settings) -> Result<String, String> {
    if settings.lacks_certificate() {
        return Ok("the first start makes one".to_owned());
    }
    let identity = settings.identity()?;
    let Some(end) = identity.ends() else { return Ok("valid".to_owned()) };
    let left = end.duration_since(SystemTime::now()).map_err(|_| "the certificate has ended".to_owned())?;
    let days = left.as_secs() / (24 * 60 * 60);
    if left > SOON { Ok(format!("valid for {days} days")) } else { Err(format!("ends in {days} days")) }
}

fn data(settings: &Settings) -> Result<String, String> {
    settings.check_store_file()?;
    settings.quotas()?;
    let file = settings.store_file();
    if !file.exists() {
        check_writable(&settings.data)?;
        return Ok(format!("{} will be made", file.display()));
    }
    Ok(format!("{} has {}", file.display(), backup::describe(&file)?))
}

/// Checks that a host can create this directory, or files in it.
fn check_writable(folder: &Path) -> Result<(), String> {
    let existing = folder.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
    if !existing.is_dir() {
        return Err(format!("{} is no folder; choose another --data", existing.display()));
    }
    #[cfg(unix)]
    if let Err(error) = rustix::fs::access(existing, rustix::fs::Access::WRITE_OK) {
        return Err(format!("cannot write to {}: {error}; choose another --data", existing.display()));
    }
    Ok(())
}

fn port(bound: std::io::Result<()>, address: SocketAddr) -> Result<String, String> {
    bound.map(|()| format!("{address} is free")).map_err(|error| format!("{address}: {error}"))
}

/// Starts a host without peers or a store on a free loopback port. Startup validates the limits, the networks and the
/// signature of the certificate.
fn options(settings: &Settings) -> Result<String, String> {
    options::check_limits(settings)?;
    open_files::fit(settings.limits);
    let stand_in = || Ca::generate(settings.cluster.as_deref().unwrap_or(CLUSTER))?.issue(&settings.name);
    let identity = settings.identity().or_else(|_| stand_in()).map_err(text)?;
    let builder = settings.builder(identity)?.listen((Ipv4Addr::LOCALHOST, 0).into());
    block_on(async { builder.start().await.map(|_| "a host can start with them".to_owned()).map_err(text) })
}

fn peer(settings: &Settings, peer: &str) -> Result<String, String> {
    let addresses: Vec<SocketAddr> =
        peer.to_socket_addrs().map_err(|error| format!("{peer}: {error}"))?.map(unmapped).collect();
    // All hosts may share one peer list, so it can include this host.
    if addresses.iter().any(|address| is_own(settings.listen, *address)) {
        return Ok(format!("{peer} is this host"));
    }
    let listen = settings.listen.ip();
    match addresses.iter().find(|address| is_answering(listen, **address)) {
        Some(address) => Ok(format!("{peer} answers at {address}")),
        None if addresses.is_empty() => Err(format!("{peer} has no address")),
        None if addresses.iter().all(|address| is_out_of_reach(listen, *address)) => Err(format!(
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
fn is_of_this_machine(ip: IpAddr) -> bool {
    ip.is_loopback() || UdpSocket::bind((ip, 0)).is_ok()
}

/// Returns the source address for packets to a peer, or `None` if the host lacks the peer's IP version.
fn source(listen: IpAddr, peer: SocketAddr) -> Option<IpAddr> {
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
fn answers(source: IpAddr, address: SocketAddr) -> std::io::Result<bool> {
    let socket = UdpSocket::bind((source, 0))?;
    socket.connect(address)?;
    socket.set_read_timeout(Some(PROBE_WAIT))?;
    // A long header, the version, and two connection ids of eight bytes. Servers ignore less than 1,200 bytes.
    let mut packet = b"\xc0\x1a\x2a\x3a\x4a\x08crdthost\x08doctor00".to_vec();
    packet.resize(1200, 0);
    let mut answer = [0; 1500];
    for _ in 0..PROBES {
        socket.send(&packet)?;
        if socket
            .recv(&mut answer)
            .is_ok_and(|len| len > 5 && answer[0] & 0x80 != 0 && answer[1..5] == [0; 4])
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether an address leads to the host that listens on `listen`.
fn is_own(listen: SocketAddr, address: SocketAddr) -> bool {
    let is_any = listen.ip().is_unspecified() && address.port() == listen.port();
    address == listen || (is_any && is_of_this_machine(address.ip()))
}

/// Returns whether a host that listens on `listen` cannot send to an address.
fn is_out_of_reach(listen: IpAddr, address: SocketAddr) -> bool {
    source(listen, address).is_none() || (listen.is_loopback() && !is_of_this_machine(address.ip()))
}

fn is_answering(listen: IpAddr, address: SocketAddr) -> bool {
    source(listen, address).is_some_and(|source| answers(source, address).unwrap_or(false))
}
