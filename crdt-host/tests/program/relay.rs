//! A network link that a test can stall.

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use crate::Host;

/// The relay always forwards packets up to this size. That includes acks, which keep a stalled link alive.
const SHORT_PACKET: usize = 150;

/// A UDP relay between a host and the one peer that dials it. It can stall the traffic of one side.
pub(crate) struct Relay {
    pub(crate) address: String,
    /// The bytes that this side may still send in long packets.
    budget: Arc<AtomicI64>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Throttled {
    Host,
    Dialler,
}

impl Relay {
    pub(crate) fn to(host: &Host, throttled: Throttled) -> Self {
        let target: SocketAddr = host.peer_addr.parse().unwrap();
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        let relay =
            Self { address: socket.local_addr().unwrap().to_string(), budget: Arc::new(i64::MAX.into()) };
        let budget = Arc::downgrade(&relay.budget);
        std::thread::spawn(move || {
            let mut packet = vec![0; 1 << 16];
            let mut peer = None;
            while let Some(budget) = budget.upgrade() {
                let Ok((len, sender)) = socket.recv_from(&mut packet) else { continue };
                let (side, receiver) = if sender == target {
                    (Throttled::Host, peer)
                } else {
                    peer = Some(sender);
                    (Throttled::Dialler, Some(target))
                };
                if side == throttled
                    && len > SHORT_PACKET
                    && budget.fetch_sub(len as i64, Ordering::Relaxed) <= 0
                {
                    continue;
                }
                if let Some(receiver) = receiver {
                    let _ = socket.send_to(&packet[..len], receiver);
                }
            }
        });
        relay
    }

    pub(crate) fn allow(&self, bytes: i64) {
        self.budget.store(bytes, Ordering::Relaxed);
    }
}
