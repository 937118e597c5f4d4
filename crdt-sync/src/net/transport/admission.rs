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
const ALL: usize = 256;

/// How long a failed handshake keeps its slot.
pub(in crate::net) const COOLING: Duration = Duration::from_secs(1);

/// Counts and limits the handshakes in progress.
pub(in crate::net) struct HandshakeLimits {
    per_address: usize,
    counts: Arc<Mutex<Counts>>,
}

#[derive(Default)]
struct Counts {
    all: usize,
    by_address: BTreeMap<IpAddr, Taken>,
}

/// The slots that an address uses.
#[derive(Clone, Copy, Default)]
struct Taken {
    all: usize,
    /// How many of those slots belong to failed handshakes.
    failed: usize,
}

/// The decision on an incoming connection.
pub(in crate::net) enum Answer {
    /// The handshake begins.
    Shake(Shaking),
    /// The sender must validate its address first.
    Validate,
    /// All slots are in use.
    Refuse,
    /// All slots are in use, and some of the handshakes have failed.
    Ignore,
}

/// A handshake in progress. Dropping this value frees its slot.
pub(in crate::net) struct Shaking {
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
    pub(in crate::net) fn ask(&self, address: IpAddr, validated: bool) -> Answer {
        let address = network(address);
        let mut counts = self.counts.lock();
        let all = counts.all;
        let here = counts.by_address.get(&address).copied().unwrap_or_default();
        if here.all >= self.per_address && here.failed > 0 {
            return Answer::Ignore;
        }
        if !validated && (2 * all >= ALL || 2 * here.all >= self.per_address.max(2)) {
            return Answer::Validate;
        }
        if all >= ALL || here.all >= self.per_address {
            return Answer::Refuse;
        }
        counts.all += 1;
        counts.by_address.entry(address).or_default().all += 1;
        Answer::Shake(Shaking { address, failed: false, counts: self.counts.clone() })
    }
}

impl Shaking {
    /// Marks the handshake as failed. The caller must then hold the permit for [`FAILURE_COOLDOWN`].
    pub(in crate::net) fn fail(&mut self) {
        let mut counts = self.counts.lock();
        if let Some(taken) = counts.by_address.get_mut(&self.address)
            && !self.failed
        {
            taken.failed += 1;
            self.failed = true;
        }
    }
}

impl Drop for Shaking {
    fn drop(&mut self) {
        let mut counts = self.counts.lock();
        counts.all -= 1;
        if let Some(taken) = counts.by_address.get_mut(&self.address) {
            taken.all -= 1;
            taken.failed -= usize::from(self.failed);
            if taken.all == 0 {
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

    fn shake(admission: &HandshakeLimits, address: &str, validated: bool) -> Option<Shaking> {
        match admission.ask(address.parse().unwrap(), validated) {
            Answer::Shake(shaking) => Some(shaking),
            Answer::Validate | Answer::Refuse | Answer::Ignore => None,
        }
    }

    #[test]
    fn forged_addresses_do_not_lock_out_their_real_owner() {
        let admission = HandshakeLimits::new(4);
        let forged: Vec<_> = (0..9).filter_map(|_| shake(&admission, "10.0.0.1", false)).collect();
        assert_eq!(forged.len(), 2);
        assert!(matches!(admission.ask("10.0.0.1".parse().unwrap(), false), Answer::Validate));
        let proved: Vec<_> = (0..9).filter_map(|_| shake(&admission, "10.0.0.1", true)).collect();
        assert_eq!(proved.len(), 2);
        assert!(matches!(admission.ask("10.0.0.1".parse().unwrap(), true), Answer::Refuse));
        assert!(shake(&admission, "10.0.0.2", false).is_some(), "others are not affected");
    }

    #[test]
    fn an_address_with_only_failed_handshakes_gets_no_answer_until_one_expires() {
        let admission = HandshakeLimits::new(2);
        let ask = |address: &str| admission.ask(address.parse().unwrap(), true);
        let mut one = shake(&admission, "10.0.0.1", true).unwrap();
        let two = shake(&admission, "10.0.0.1", true).unwrap();
        assert!(matches!(ask("10.0.0.1"), Answer::Refuse), "both are under way");
        one.fail();
        one.fail();
        assert!(matches!(ask("10.0.0.1"), Answer::Ignore));
        assert!(matches!(ask("10.0.0.2"), Answer::Shake(_)), "others are not affected");
        drop(two);
        let three = shake(&admission, "10.0.0.1", true).expect("a place is free");
        drop(one);
        let _four = shake(&admission, "10.0.0.1", true).expect("and another");
        assert!(matches!(ask("10.0.0.1"), Answer::Refuse), "what failed is over");
        drop(three);
    }

    #[test]
    fn all_addresses_together_have_a_bound() {
        let admission = HandshakeLimits::new(4);
        let ask =
            |n: usize, validated| shake(&admission, &format!("10.0.{}.{}", n / 256, n % 256), validated);
        let unproved: Vec<_> = (0..1_000).filter_map(|n| ask(n, false)).collect();
        assert_eq!(unproved.len(), ALL / 2);
        let proved: Vec<_> = (1_000..2_000).filter_map(|n| ask(n, true)).collect();
        assert_eq!(proved.len(), ALL / 2);
        drop((unproved, proved));
        assert!(ask(0, false).is_some(), "handshakes that are over do not count");
        assert!(admission.counts.lock().by_address.is_empty());
    }

    #[test]
    fn a_network_of_ipv6_counts_as_one_address() {
        let admission = HandshakeLimits::new(2);
        let _one = shake(&admission, "2001:db8::1", true).unwrap();
        let _two = shake(&admission, "2001:db8::2", true).unwrap();
        assert!(shake(&admission, "2001:db8::3", true).is_none());
        assert!(shake(&admission, "2001:db8:0:1::3", true).is_some());
        assert_eq!(network("::ffff:10.0.0.1".parse().unwrap()), "10.0.0.1".parse::<IpAddr>().unwrap());
    }
}
