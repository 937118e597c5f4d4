//! One connection to a peer, with liveness probing.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quinn::{Connection, RecvStream, SendStream};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::net::document::loaded::PeerSink;
use crate::net::status::report::{LinkStatus, Traffic};
use crate::net::tls::validity::Validity;
use crate::net::transport::link_error::Close;
use crate::net::transport::quic::DATAGRAM_BUFFER;
use crate::net::transport::socket::canonical;
use crate::net::transport::trust::chain_of;
use crate::net::{env, layer};
use crate::proto::activity::{Activity, PROGRESS_BYTES};
use crate::proto::{PeerError, PeerId};

/// An existing connection has this long, plus three round trips, to respond before a new one replaces it.
pub(in crate::net) const PROBE_TIMEOUT: Duration = Duration::from_millis(1_000);
/// The number of probes in that time, since datagrams can be lost.
const PROBE_ATTEMPTS: u32 = 4;
/// A link may be silent for this many round trips, even beyond its idle timeout. QUIC allows about as many for
/// retransmissions.
const SILENT_ROUND_TRIPS: u32 = 9;
/// The first byte of the driver's datagrams. The engine's datagrams begin with its protocol version, which
/// differs.
const DRIVER_TAG: u8 = 0;
const PING: u8 = 0;
const PONG: u8 = 1;

/// A connection that both sides agreed to keep.
pub(crate) struct Link {
    pub(crate) peer: PeerId,
    pub(crate) name: String,
    /// Identifies the peer's incarnation, which changes on every restart.
    pub(in crate::net) incarnation: [u8; 16],
    pub(crate) connection: Connection,
    /// Whether this node dialled it.
    pub(crate) dialled: bool,
    /// When both sides agreed to keep the connection.
    pub(in crate::net) since: Instant,
    /// Wakes the writer when there may be something to send.
    pub(in crate::net) wake: Notify,
    pub(crate) frames_sent: AtomicU64,
    pub(crate) frames_received: AtomicU64,
    /// Bytes that the stream has not accepted yet.
    pub(in crate::net) queued_bytes: AtomicUsize,
    /// The same for the second stream.
    pub(crate) named_queued_bytes: AtomicUsize,
    /// The state of the second stream, which carries named documents.
    pub(crate) named: layer::LinkState,
    pub(crate) activity: Arc<Activity>,
    /// The validity period of the peer's certificate chain.
    pub(in crate::net) validity: Option<Validity>,
    /// Whether the root engine has accepted the peer's hello.
    is_greeted: watch::Sender<bool>,
    last_packet: Mutex<LastPacket>,
    /// The sequence number of the last probe sent.
    last_ping: AtomicU64,
    /// The sequence number in the peer's last probe response.
    last_pong: watch::Sender<u64>,
}

/// The time of the last received packet.
struct LastPacket {
    at: Instant,
    /// The number of received packets at that time.
    packets: u64,
}

/// Each link is a peer of the root document.
impl PeerSink for Link {
    fn wake(&self) {
        self.wake.notify_one();
    }

    /// Leaves the link open, because the hub must record the cause before closing it.
    fn reject(&self, _: &PeerError) -> Option<(String, SocketAddr)> {
        self.connection.close_reason().is_none().then(|| (self.name.clone(), self.address()))
    }
}

impl Link {
    pub(in crate::net) fn new(
        (peer, name): (PeerId, String),
        incarnation: [u8; 16],
        connection: Connection,
        (activity, named): (Arc<Activity>, layer::LinkState),
    ) -> Arc<Self> {
        let dialled = connection.side().is_client();
        Arc::new(Self {
            peer,
            named,
            named_queued_bytes: AtomicUsize::new(0),
            activity,
            name,
            incarnation,
            dialled,
            validity: chain_of(&connection).and_then(|chain| Validity::of(&chain)),
            connection,
            wake: Notify::new(),
            frames_sent: AtomicU64::new(0),
            frames_received: AtomicU64::new(0),
            queued_bytes: AtomicUsize::new(0),
            is_greeted: watch::Sender::new(false),
            last_packet: Mutex::new(LastPacket { at: env::instant(), packets: 0 }),
            since: env::instant(),
            last_ping: AtomicU64::new(0),
            last_pong: watch::Sender::new(0),
        })
    }

    /// Returns the address of the peer.
    pub(crate) fn address(&self) -> SocketAddr {
        canonical(self.connection.remote_address())
    }

    /// Opens the second stream. The dialling side begins it.
    pub(crate) async fn second_stream(&self) -> Option<(SendStream, RecvStream)> {
        if self.dialled { self.connection.open_bi().await } else { self.connection.accept_bi().await }.ok()
    }

    /// Records that the root engine has accepted the peer's hello.
    pub(in crate::net) fn mark_greeted(&self) {
        self.is_greeted.send_replace(true);
    }

    /// Waits until the peer's hello is accepted. The other streams are read only then, because a rejected peer must leave
    /// neither data nor a member entry.
    pub(crate) async fn greeted(&self) {
        // The link owns the sender, so the channel stays open.
        let _ = self.is_greeted.subscribe().wait_for(|is_greeted| *is_greeted).await;
    }

    pub(crate) fn close(&self, reason: Close, message: &str) {
        self.connection.close(reason.code(), message.as_bytes());
    }

    /// Returns the bytes and frames on this link so far.
    pub(in crate::net) fn traffic(&self) -> Traffic {
        let stats = self.connection.stats();
        Traffic {
            bytes_sent: stats.udp_tx.bytes,
            bytes_received: stats.udp_rx.bytes,
            frames_sent: self.frames_sent.load(Ordering::Relaxed),
            frames_received: self.frames_received.load(Ordering::Relaxed),
            frame_bytes_sent: self.activity.sent.bytes(),
        }
    }

    /// Returns the time of the last received packet, as of the last check.
    pub(in crate::net) fn last_received(&self) -> Instant {
        self.note_packets(self.connection.stats().udp_rx.datagrams)
    }

    fn note_packets(&self, packets: u64) -> Instant {
        let mut last = self.last_packet.lock();
        if last.packets != packets {
            *last = LastPacket { at: env::instant(), packets };
        }
        last.at
    }

    /// Samples the link's statistics every second. Returns when the peer has been silent for too long.
    ///
    /// QUIC restarts its idle timer at the first unacknowledged packet, so a dead link could last 17 seconds instead of
    /// ten. The host would then consider itself connected while its peers consider it unreachable.
    pub(in crate::net) async fn monitor_idle(self: Arc<Self>, started: Instant, idle_timeout: Duration) {
        let mut before = self.connection.stats();
        let mut sampled_at = started.elapsed();
        loop {
            let stats = self.connection.stats();
            let silence = self.note_packets(stats.udp_rx.datagrams).elapsed();
            if silence >= idle_timeout.max(stats.path.rtt * SILENT_ROUND_TRIPS) {
                return;
            }
            self.activity.set_round_trip(stats.path.rtt);
            // Count packets as progress too. After a loss, head-of-line blocking hides data from the reader until the
            // retransmission arrives.
            if stats.frame_rx.stream > before.frame_rx.stream
                && stats.udp_rx.bytes - before.udp_rx.bytes >= PROGRESS_BYTES
            {
                self.activity.received.note_progress(sampled_at);
            }
            before = stats;
            sampled_at = started.elapsed();
            sleep(env::until_tick(started)).await;
        }
    }

    pub(in crate::net) fn status(&self) -> LinkStatus {
        LinkStatus {
            name: self.name.clone(),
            address: self.address(),
            dialled: self.dialled,
            round_trip: self.connection.rtt(),
            since_heard: self.last_received().elapsed(),
            waiting_bytes: self.queued_bytes.load(Ordering::Relaxed)
                + self.named_queued_bytes.load(Ordering::Relaxed),
            waiting_datagram_bytes: DATAGRAM_BUFFER
                .saturating_sub(self.connection.datagram_send_buffer_space()),
            traffic: self.traffic(),
        }
    }

    /// Pings the peer, and returns whether it responds. Earlier packets do not prove liveness, because their sender may
    /// have died since.
    pub(crate) async fn probe(&self) -> bool {
        let sequence = self.last_ping.fetch_add(1, Ordering::Relaxed) + 1;
        let mut pongs = self.last_pong.subscribe();
        let interval = (PROBE_TIMEOUT + self.activity.timeout_margin()) / PROBE_ATTEMPTS;
        let ping = async {
            for _ in 0..PROBE_ATTEMPTS {
                let _ = self.connection.send_datagram(probe_datagram(PING, sequence).into());
                if timeout(interval, pongs.wait_for(|last| *last >= sequence)).await.is_ok() {
                    return true;
                }
            }
            false
        };
        tokio::select! {
            is_alive = ping => is_alive,
            _ = self.connection.closed() => false,
        }
    }

    /// Handles a datagram of the driver. Returns false if it belongs to the engine.
    pub(in crate::net) fn handle_datagram(&self, datagram: &[u8]) -> bool {
        match datagram {
            [DRIVER_TAG, PING, payload @ ..] => {
                if let Ok(sequence) = <[u8; 8]>::try_from(payload) {
                    let pong = probe_datagram(PONG, u64::from_le_bytes(sequence));
                    let _ = self.connection.send_datagram(pong.into());
                }
                true
            }
            [DRIVER_TAG, PONG, payload @ ..] => {
                if let Ok(sequence) = <[u8; 8]>::try_from(payload) {
                    self.last_pong.send_replace(u64::from_le_bytes(sequence));
                }
                true
            }
            _ => false,
        }
    }
}

fn probe_datagram(kind: u8, sequence: u64) -> Vec<u8> {
    let mut datagram = vec![DRIVER_TAG, kind];
    datagram.extend_from_slice(&sequence.to_le_bytes());
    datagram
}
