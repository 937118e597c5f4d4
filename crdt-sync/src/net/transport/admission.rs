//! Admission control for incoming handshakes.
//!
//! Handshakes require expensive signatures, so their concurrency is limited per address and in total. Unvalidated
//! addresses may use only half of each limit. Beyond that, the node sends a QUIC *Retry* to validate the address, which
//! costs one round trip and no signature. An attacker who spoofs addresses therefore cannot lock out their real owners.
//!
//! A limit on concurrent handshakes does not limit their rate. A failed handshake therefore keeps its slot for one
//! second. If an address has used all its slots and some of them failed, the node ignores it: a rejected client can
//! retry immediately, but an ignored one has to wait for its timeout.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

/// The maximum number of concurrent handshakes across all addresses.
const MAX_HANDSHAKES: usize = 256;

/// How long a failed handshake keeps its slot.
pub(in crate::net) const FAILURE_COOLDOWN: Duration = Duration::from_secs(1);

/// Counts and limits the handshakes in progress.
pub(in crate::net) struct HandshakeLimits {
    per_address: usize,
    counts: Arc<Mutex<Counts>>,
}

#[derive(Default)]
struct Counts {
    total: usize,
    by_address: BTreeMap<IpAddr, Slots>,
}

/// The slots that an address uses.
#[derive(Clone, Copy, Default)]
struct Slots {
    total: usize,
    /// How many of those slots belong to failed handshakes.
    failed: usize,
}

/// The decision on an incoming connection.
pub(in crate::net) enum Admission {
    /// The handshake begins.
    Accept(HandshakePermit),
    /// The sender must validate its address first.
    Validate,
    /// All slots are in use.
    Reject,
    /// All slots are in use, and some of the handshakes have failed.
    Ignore,
}

/// A handshake in progress. Dropping this value frees its slot.
pub(in crate::net) struct HandshakePermit {
    address: IpAddr,
    failed: bool,
    counts: Arc<Mutex<Counts>>,
}

impl HandshakeLimits {
    /// Allows at most this many concurrent handshakes per address.
    pub(in crate::net) fn new(per_address: usize) -> Self {
        Self { per_address, counts: Arc::default() }
    }

    /// Decides on an incoming connection, and counts the handshake if it may begin.
    pub(in crate::net) fn admit(&self, address: IpAddr, validated: bool) -> Admission {
        let address = network(address);
        let mut counts = self.counts.lock();
        let total = counts.total;
        let slots = counts.by_address.get(&address).copied().unwrap_or_default();
        if slots.total >= self.per_address && slots.failed > 0 {
            return Admission::Ignore;
        }
        if !validated && (2 * total >= MAX_HANDSHAKES || 2 * slots.total >= self.per_address.max(2)) {
            return Admission::Validate;
        }
        if total >= MAX_HANDSHAKES || slots.total >= self.per_address {
            return Admission::Reject;
        }
        counts.total += 1;
        counts.by_address.entry(address).or_default().total += 1;
        Admission::Accept(HandshakePermit { address, failed: false, counts: self.counts.clone() })
    }

    /// Returns whether an admitted handshake has neither ended nor failed.
    pub(in crate::net) fn has_pending(&self) -> bool {
        self.counts.lock().by_address.values().any(|slots| slots.total > slots.failed)
    }
}

impl HandshakePermit {
    /// Marks the handshake as failed. The caller must then hold the permit for [`FAILURE_COOLDOWN`].
    pub(in crate::net) fn fail(&mut self) {
        let mut counts = self.counts.lock();
        if let Some(slots) = counts.by_address.get_mut(&self.address)
            && !self.failed
        {
            slots.failed += 1;
            self.failed = true;
        }
    }
}

impl Drop for HandshakePermit {
    fn drop(&mut self) {
        let mut counts = self.counts.lock();
        counts.total -= 1;
        if let Some(slots) = counts.by_address.get_mut(&self.address) {
            slots.total -= 1;
            slots.failed -= usize::from(self.failed);
            if slots.total == 0 {
                counts.by_address.remove(&self.address);
            }
        }
    }
}

/// Returns the unit that limits apply to: an IPv4 address or an IPv6 /64 network, the smallest that a
/// customer gets.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn try_admit(admission: &HandshakeLimits, address: &str, validated: bool) -> Option<HandshakePermit> {
        match admission.admit(address.parse().unwrap(), validated) {
            Admission::Accept(permit) => Some(permit),
            Admission::Validate | Admission::Reject | Admission::Ignore => None,
        }
    }

    #[test]
    fn forged_addresses_do_not_lock_out_their_real_owner() {
        let admission = HandshakeLimits::new(4);
        let forged: Vec<_> = (0..9).filter_map(|_| try_admit(&admission, "10.0.0.1", false)).collect();
        assert_eq!(forged.len(), 2);
        assert!(matches!(admission.admit("10.0.0.1".parse().unwrap(), false), Admission::Validate));
        let validated: Vec<_> = (0..9).filter_map(|_| try_admit(&admission, "10.0.0.1", true)).collect();
        assert_eq!(validated.len(), 2);
        assert!(matches!(admission.admit("10.0.0.1".parse().unwrap(), true), Admission::Reject));
        assert!(try_admit(&admission, "10.0.0.2", false).is_some(), "others are not affected");
    }

    #[test]
    fn a_full_address_with_a_failed_handshake_is_ignored() {
        let admission = HandshakeLimits::new(2);
        let admit = |address: &str| admission.admit(address.parse().unwrap(), true);
        let mut one = try_admit(&admission, "10.0.0.1", true).unwrap();
        let two = try_admit(&admission, "10.0.0.1", true).unwrap();
        assert!(matches!(admit("10.0.0.1"), Admission::Reject), "both are under way");
        one.fail();
        one.fail();
        assert!(matches!(admit("10.0.0.1"), Admission::Ignore));
        assert!(matches!(admit("10.0.0.2"), Admission::Accept(_)), "others are not affected");
        drop(two);
        let three = try_admit(&admission, "10.0.0.1", true).expect("a place is free");
        drop(one);
        let _four = try_admit(&admission, "10.0.0.1", true).expect("and another");
        assert!(matches!(admit("10.0.0.1"), Admission::Reject), "what failed is over");
        drop(three);
    }

    #[test]
    fn all_addresses_together_have_a_bound() {
        let admission = HandshakeLimits::new(4);
        let admit =
            |n: usize, validated| try_admit(&admission, &format!("10.0.{}.{}", n / 256, n % 256), validated);
        let unvalidated: Vec<_> = (0..1_000).filter_map(|n| admit(n, false)).collect();
        assert_eq!(unvalidated.len(), MAX_HANDSHAKES / 2);
        let proved: Vec<_> = (1_000..2_000).filter_map(|n| admit(n, true)).collect();
        assert_eq!(proved.len(), MAX_HANDSHAKES / 2);
        drop((unvalidated, proved));
        assert!(admit(0, false).is_some(), "handshakes that are over do not count");
        assert!(admission.counts.lock().by_address.is_empty());
    }

    #[test]
    fn a_network_of_ipv6_counts_as_one_address() {
        let admission = HandshakeLimits::new(2);
        let _one = try_admit(&admission, "2001:db8::1", true).unwrap();
        let _two = try_admit(&admission, "2001:db8::2", true).unwrap();
        assert!(try_admit(&admission, "2001:db8::3", true).is_none());
        assert!(try_admit(&admission, "2001:db8:0:1::3", true).is_some());
        assert_eq!(network("::ffff:10.0.0.1".parse().unwrap()), "10.0.0.1".parse::<IpAddr>().unwrap());
    }
}
