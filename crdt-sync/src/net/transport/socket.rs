//! The UDP socket of a node, and its replacement after the operating system has closed it.
//!
//! A phone closes the sockets of suspended programs. All later calls on them fail. Quinn ignores socket
//! errors, because most of them are temporary. This module detects the permanent ones.

use std::fmt;
use std::io::{self, ErrorKind, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::RwLock;
use quinn::udp::{RecvMeta, Transmit, UdpSocketState};
use quinn::{AsyncUdpSocket, Endpoint, EndpointConfig, ServerConfig, TokioRuntime, UdpPoller};
use socket2::{Domain, Type};
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// The requested kernel receive buffer. A full buffer drops packets, which the sender mistakes for congestion. Linux
/// grants at most `net.core.rmem_max`.
const RECEIVE_BUFFER: usize = 4 << 20;
/// A socket counts as lost if it reports data this many times in a row and each read fails.
const MAX_FAILED_READS: u32 = 32;
/// The number of attempts to rebind the same address before falling back to another port.
const REBIND_ATTEMPTS: u32 = 5;
/// The delay between those attempts. A connection may still be using the old socket.
const REBIND_DELAY: Duration = Duration::from_millis(50);
/// How often a node on a fallback port tries to rebind its configured one.
const RECLAIM_INTERVAL: Duration = Duration::from_secs(10);

/// Opens an endpoint at this address. The second value replaces its socket when that is lost.
pub(in crate::net) fn open(
    listen: SocketAddr,
    config: EndpointConfig,
    server: ServerConfig,
) -> io::Result<(Endpoint, Rebinder)> {
    #[cfg(feature = "sim")]
    if let Some(simulation) = crate::net::simulation::Simulation::current() {
        let mut config = config;
        config.rng_seed(Some(crate::net::env::random()));
        return open_endpoint(simulation.bind(listen)?, Arc::default(), true, config, server);
    }
    open_with_socket(bind(listen)?, listen.port() != 0, config, server)
}

/// Binds a socket. On `[::]` it enables dual-stack mode, which is off by default on Windows and some other systems.
fn bind(address: SocketAddr) -> io::Result<std::net::UdpSocket> {
    let socket = socket2::Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
    if address.is_ipv6()
        && let Err(error) = socket.set_only_v6(false)
    {
        tracing::debug!(%error, "socket takes no IPv4");
    }
    socket.bind(&address.into())?;
    Ok(socket.into())
}

/// Returns whether a socket bound to `local` cannot send to `peer`.
pub(in crate::net) fn is_out_of_reach(local: SocketAddr, peer: SocketAddr) -> bool {
    let local = canonical(local).ip();
    let peer = canonical(peer).ip();
    let is_dual_stack = local.is_ipv6() && local.is_unspecified();
    let is_other_family = local.is_ipv4() != peer.is_ipv4() && !is_dual_stack;
    if is_other_family {
        return true;
    }
    // A loopback socket reaches only this machine's addresses. A trial bind detects whether `peer` is one of them.
    local.is_loopback() && !peer.is_loopback() && std::net::UdpSocket::bind((peer, 0)).is_err()
}

fn open_with_socket(
    socket: std::net::UdpSocket,
    is_configured: bool,
    config: EndpointConfig,
    server: ServerConfig,
) -> io::Result<(Endpoint, Rebinder)> {
    let shared = Arc::new(Shared::default());
    open_endpoint(Socket::new(socket, &shared)?, shared, is_configured, config, server)
}

fn open_endpoint(
    socket: Arc<dyn AsyncUdpSocket>,
    shared: Arc<Shared>,
    is_configured: bool,
    config: EndpointConfig,
    server: ServerConfig,
) -> io::Result<(Endpoint, Rebinder)> {
    let preferred = socket.local_addr()?;
    let endpoint = Endpoint::new_with_abstract_socket(config, Some(server), socket, Arc::new(TokioRuntime))?;
    Ok((endpoint, Rebinder { preferred, is_configured, is_at_preferred: true, shared }))
}

/// The state that is shared across socket replacements.
#[derive(Default)]
pub(in crate::net) struct Shared {
    lost: Notify,
    /// All UDP payload sent. Per-connection statistics omit failed handshakes.
    pub(in crate::net) bytes_sent: AtomicU64,
    current: RwLock<Weak<Socket>>,
}

impl Shared {
    /// Frees the port. Quinn would keep it until it has stopped waiting for unresponsive peers.
    pub(in crate::net) fn close(&self) {
        let current = self.current.read().upgrade();
        if let Some(socket) = current {
            *socket.io.write() = None;
        }
    }
}

/// Replaces the socket of an endpoint.
pub(in crate::net) struct Rebinder {
    /// The preferred address.
    preferred: SocketAddr,
    /// Whether the port was configured. Other nodes may dial it.
    is_configured: bool,
    is_at_preferred: bool,
    pub(in crate::net) shared: Arc<Shared>,
}

impl Rebinder {
    /// Binds a new socket whenever the endpoint loses one. Calls `set_lost` with `true` on a loss, and with `false`
    /// after the replacement.
    pub(in crate::net) async fn run(mut self, endpoint: &Endpoint, set_lost: impl Fn(bool)) {
        let mut is_lost = false;
        loop {
            is_lost = match (is_lost, self.is_at_preferred) {
                (true, _) => {
                    sleep(RECLAIM_INTERVAL).await;
                    true
                }
                (false, true) => {
                    self.shared.lost.notified().await;
                    true
                }
                (false, false) => timeout(RECLAIM_INTERVAL, self.shared.lost.notified()).await.is_ok(),
            };
            if is_lost {
                set_lost(true);
            }
            let Some(socket) = self.rebind(is_lost).await else { continue };
            let address = socket.address;
            match endpoint.rebind_abstract(socket) {
                Ok(()) => {
                    is_lost = false;
                    tracing::info!(%address, "socket replaced");
                    set_lost(false);
                }
                Err(error) => tracing::debug!(%address, %error, "socket not replaced"),
            }
        }
    }

    /// Returns a new socket at the old address if possible. Uses another port only if there is no socket at
    /// all.
    async fn rebind(&mut self, is_lost: bool) -> Option<Arc<Socket>> {
        for _ in 0..if is_lost { REBIND_ATTEMPTS } else { 1 } {
            if let Ok(socket) = Socket::bind(self.preferred, &self.shared) {
                self.is_at_preferred = true;
                return Some(socket);
            }
            sleep(REBIND_DELAY).await;
        }
        if !is_lost {
            return None;
        }
        match Socket::bind(SocketAddr::new(self.preferred.ip(), 0), &self.shared) {
            Ok(socket) => {
                self.is_at_preferred = !self.is_configured;
                if self.is_at_preferred {
                    self.preferred = socket.address;
                }
                Some(socket)
            }
            Err(error) => {
                tracing::debug!(address = %self.preferred, %error, "no new socket, retrying");
                None
            }
        }
    }
}

/// A UDP socket that detects its permanent failure.
struct Socket {
    address: SocketAddr,
    state: UdpSocketState,
    /// `None` after the operating system or the node has closed the socket. The port is free then.
    io: RwLock<Option<Arc<UdpSocket>>>,
    shared: Arc<Shared>,
}

impl fmt::Debug for Socket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Socket").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Socket {
    fn bind(address: SocketAddr, shared: &Arc<Shared>) -> io::Result<Arc<Self>> {
        Self::new(bind(address)?, shared)
    }

    fn new(socket: std::net::UdpSocket, shared: &Arc<Shared>) -> io::Result<Arc<Self>> {
        // This call also makes the socket non-blocking.
        let state = UdpSocketState::new((&socket).into())?;
        if let Err(error) = state.set_recv_buffer_size((&socket).into(), RECEIVE_BUFFER) {
            tracing::debug!(%error, "receive buffer not enlarged");
        }
        let io = RwLock::new(Some(Arc::new(UdpSocket::from_std(socket)?)));
        let address = io.read().as_ref().map_or(Err(ErrorKind::NotFound.into()), |io| io.local_addr())?;
        let socket = Arc::new(Self { address, state, io, shared: shared.clone() });
        *shared.current.write() = Arc::downgrade(&socket);
        Ok(socket)
    }

    fn io(&self) -> Option<Arc<UdpSocket>> {
        self.io.read().clone()
    }

    fn mark_lost(&self, error: &io::Error) {
        if self.io.write().take().is_some() {
            tracing::warn!(address = %self.address, %error, "socket lost, binding a new one");
            self.shared.lost.notify_one();
        }
    }
}

/// Returns whether an unconnected socket reports this error only after it has been closed.
fn is_fatal(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotConnected | ErrorKind::BrokenPipe)
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Writable { socket: self, ready: None })
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        // Without a socket, datagrams are lost. The transport sends them again.
        let Some(io) = self.io() else { return Ok(()) };
        let sent = io.try_io(Interest::WRITABLE, || match self.state.try_send((&*io).into(), transmit) {
            // Try again with `send`: it logs the relevant errors and ignores all of them.
            Err(error) if !is_fatal(&error) && error.kind() != ErrorKind::WouldBlock => {
                self.state.send((&*io).into(), transmit)
            }
            sent => sent,
        });
        if sent.is_ok() {
            self.shared.bytes_sent.fetch_add(transmit.contents.len() as u64, Ordering::Relaxed);
        }
        match sent {
            Err(error) if is_fatal(&error) => {
                self.mark_lost(&error);
                Ok(())
            }
            sent => sent,
        }
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut failed_reads = 0;
        loop {
            // `rebind` wakes the task that waits here.
            let Some(io) = self.io() else { return Poll::Pending };
            ready!(io.poll_recv_ready(cx))?;
            match io.try_io(Interest::READABLE, || self.state.recv((&*io).into(), bufs, meta)) {
                Ok(received) => return Poll::Ready(Ok(received)),
                // Some systems report here that an earlier datagram reached a port without a listener.
                Err(error)
                    if matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::ConnectionRefused) => {}
                Err(error) => {
                    failed_reads += 1;
                    if failed_reads >= MAX_FAILED_READS {
                        self.mark_lost(&error);
                    }
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }

    fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }

    fn max_transmit_segments(&self) -> usize {
        self.state.max_gso_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.state.gro_segments()
    }
}

/// Waits until the socket can send.
struct Writable {
    socket: Arc<Socket>,
    ready: Option<Pin<Box<dyn Future<Output = io::Result<()>> + Send + Sync>>>,
}

impl fmt::Debug for Writable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Writable").field("socket", &self.socket).finish_non_exhaustive()
    }
}

impl UdpPoller for Writable {
    fn poll_writable(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let Some(io) = this.socket.io() else { return Poll::Ready(Ok(())) };
        let ready = this.ready.get_or_insert_with(|| Box::pin(async move { io.writable().await }));
        let polled = ready.as_mut().poll(cx);
        if polled.is_ready() {
            this.ready = None;
        }
        polled
    }
}

/// Converts an IPv4-mapped IPv6 address, as reported by a dual-stack socket, back to IPv4.
pub(crate) fn canonical(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        ip if ip.is_ipv4() => SocketAddr::new(ip, address.port()),
        _ => address,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::net::Shutdown;

    use super::*;
    use crate::certs::Ca;
    use crate::net::config::NetConfig;
    use crate::net::transport::trust::Trust;

    fn loopback() -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], 0))
    }

    /// Imitates a suspended phone: the descriptor stays, and the socket behind it is closed.
    fn close(socket: &std::net::UdpSocket) {
        // The system reports that the socket is not connected, and closes it anyway.
        let _ = socket2::SockRef::from(socket).shutdown(Shutdown::Both);
    }

    #[tokio::test]
    async fn a_socket_that_was_closed_says_so_and_leaves_its_port() {
        let shared = Arc::new(Shared::default());
        let raw = std::net::UdpSocket::bind(loopback()).unwrap();
        let other = raw.try_clone().unwrap();
        let socket = Socket::new(raw, &shared).unwrap();
        let datagram = |contents| Transmit {
            destination: socket.address,
            ecn: None,
            contents,
            segment_size: None,
            src_ip: None,
        };
        socket.io().unwrap().writable().await.unwrap();
        socket.try_send(&datagram(b"one")).unwrap();
        assert!(timeout(REBIND_DELAY, shared.lost.notified()).await.is_err(), "it works");
        close(&other);
        drop(other);
        socket.try_send(&datagram(b"two")).unwrap();
        timeout(RECLAIM_INTERVAL, shared.lost.notified()).await.expect("it noticed");
        assert!(socket.io().is_none());
        std::net::UdpSocket::bind(socket.address).expect("the port is free");
    }

    /// Returns an endpoint of a member, and the socket below it.
    fn member(ca: &Ca, name: &str) -> (Endpoint, Trust, Rebinder, std::net::UdpSocket) {
        let net =
            NetConfig { idle_timeout: RECLAIM_INTERVAL, keep_alive: REBIND_DELAY, ..NetConfig::default() };
        let identity = ca.issue(name).unwrap();
        let (trust, config, server) = Trust::new(&identity, BTreeSet::new(), net).unwrap();
        let raw = std::net::UdpSocket::bind(loopback()).unwrap();
        let (endpoint, replacement) =
            open_with_socket(raw.try_clone().unwrap(), true, config, server).unwrap();
        (endpoint, trust, replacement, raw)
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn an_endpoint_whose_socket_was_closed_is_reached_at_its_port_and_keeps_its_connections() {
        let ca = Ca::generate("test").unwrap();
        let (here, _, replacement, raw) = member(&ca, "here");
        let (there, trust, ..) = member(&ca, "there");
        let address = here.local_addr().unwrap();
        let dial = async || {
            let connecting = there.connect_with(trust.client(), address, "node.crdt").unwrap();
            timeout(RECLAIM_INTERVAL, connecting).await.expect("it is reached").unwrap()
        };
        let accepting = here.clone();
        tokio::spawn(async move {
            let mut kept = Vec::new();
            while let Some(incoming) = accepting.accept().await {
                kept.push(incoming.await);
            }
        });
        let before = dial().await;
        let (renewals, mut renewed) = tokio::sync::watch::channel(true);
        let endpoint = here.clone();
        tokio::spawn(async move {
            let set_lost = |is_lost| {
                renewals.send_replace(is_lost);
            };
            replacement.run(&endpoint, set_lost).await;
        });
        close(&raw);
        drop(raw);
        timeout(RECLAIM_INTERVAL, renewed.wait_for(|is_lost| !is_lost))
            .await
            .expect("it is replaced")
            .unwrap();
        assert_eq!(here.local_addr().unwrap(), address);
        dial().await;
        assert!(before.close_reason().is_none(), "the connection has survived");
    }

    #[tokio::test]
    async fn a_readable_socket_whose_reads_all_fail_is_lost() {
        let shared = Arc::new(Shared::default());
        let raw = std::net::UdpSocket::bind(loopback()).unwrap();
        let other = raw.try_clone().unwrap();
        let socket = Socket::new(raw, &shared).unwrap();
        let reader = socket.clone();
        let reading = tokio::spawn(std::future::poll_fn(move |cx| {
            let mut bytes = [0; 100];
            reader.poll_recv(cx, &mut [IoSliceMut::new(&mut bytes)], &mut [RecvMeta::default()])
        }));
        assert!(timeout(REBIND_DELAY, shared.lost.notified()).await.is_err(), "it waits");
        close(&other);
        timeout(RECLAIM_INTERVAL, shared.lost.notified()).await.expect("it noticed");
        reading.abort();
    }

    /// The node binds a new socket.
    #[tokio::test]
    async fn a_port_that_others_took_meanwhile_is_taken_back_when_it_is_free() {
        let shared = Arc::new(Shared::default());
        let taken = std::net::UdpSocket::bind(loopback()).unwrap();
        let preferred = taken.local_addr().unwrap();
        let mut configured =
            Rebinder { preferred, is_configured: true, is_at_preferred: true, shared: shared.clone() };
        let elsewhere = configured.rebind(true).await.expect("another port is free");
        assert!(elsewhere.address != preferred && !configured.is_at_preferred);
        assert!(configured.rebind(false).await.is_none(), "it stays where it is");
        drop(taken);
        assert_eq!(configured.rebind(false).await.map(|socket| socket.address), Some(preferred));
    }

    #[test]
    fn only_loopback_and_another_version_of_ip_put_a_peer_out_of_reach() {
        for (own, peer, expected) in [
            ("127.0.0.1:1", "192.0.2.1:1", true),
            ("127.0.0.1:1", "127.0.0.2:1", false),
            ("127.0.0.1:1", "0.0.0.0:1", false),
            ("0.0.0.0:1", "[2001:db8::1]:1", true),
            ("0.0.0.0:1", "[::ffff:192.0.2.1]:1", false),
            ("[::]:1", "192.0.2.1:1", false),
            ("[2001:db8::2]:1", "192.0.2.1:1", true),
        ] {
            assert_eq!(
                is_out_of_reach(own.parse().unwrap(), peer.parse().unwrap()),
                expected,
                "{own} to {peer}"
            );
        }
    }
}
