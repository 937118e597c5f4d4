//! An allowlist of source networks for incoming connections.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;

use super::admission::{Admission, HandshakeLimits};

/// A CIDR block such as `10.0.0.0/8` or `2001:db8::/32`, or a single address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::net) struct Network(IpNet);

impl FromStr for Network {
    type Err = fmt::Error;

    fn from_str(text: &str) -> Result<Self, fmt::Error> {
        // `IpNet` alone would accept `010.0.0.0`, which other tools read as octal.
        let address: IpAddr = text.split('/').next().unwrap_or(text).parse().map_err(|_| fmt::Error)?;
        if text.contains('/') {
            text.parse().map(Self).map_err(|_| fmt::Error)
        } else {
            Ok(Self(address.into()))
        }
    }
}

impl Network {
    /// An IPv4 address equals its IPv4-mapped form, in which an IPv6 socket reports it.
    fn contains(&self, address: IpAddr) -> bool {
        match (self.0, address) {
            (IpNet::V6(network), IpAddr::V4(address)) => network.contains(&address.to_ipv6_mapped()),
            (IpNet::V6(network), IpAddr::V6(address)) => network.contains(&address),
            (IpNet::V4(_), _) => self.0.contains(&address.to_canonical()),
        }
    }
}

/// Admits incoming connections: first by the allowlist, then by the handshake limits.
pub(in crate::net) struct HandshakeGate {
    /// An empty list allows all addresses.
    allowed: Vec<Network>,
    limits: HandshakeLimits,
}

impl HandshakeGate {
    pub(in crate::net) fn new(allowed: Vec<Network>, limits: HandshakeLimits) -> Self {
        Self { allowed, limits }
    }

    /// Decides on an incoming connection. An address outside the allowlist gets no response, as if the port were
    /// unused.
    pub(in crate::net) fn admit(&self, address: IpAddr, validated: bool) -> Admission {
        let is_allowed =
            self.allowed.is_empty() || self.allowed.iter().any(|network| network.contains(address));
        if is_allowed { self.limits.admit(address, validated) } else { Admission::Ignore }
    }

    /// Returns whether an incoming handshake is in progress.
    pub(in crate::net) fn has_pending(&self) -> bool {
        self.limits.has_pending()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_contains_the_addresses_with_its_prefix() {
        let has = |network: &str, address: &str| {
            network.parse::<Network>().unwrap().contains(address.parse().unwrap())
        };
        for (network, inside, outside) in [
            ("10.0.0.0/8", "10.255.0.1", "11.0.0.1"),
            ("192.0.2.7", "192.0.2.7", "192.0.2.6"),
            ("192.0.2.128/25", "192.0.2.129", "192.0.2.127"),
            ("2001:db8::/32", "2001:db8:1::1", "2001:db9::1"),
            ("::1", "::1", "::2"),
            ("10.0.0.0/8", "::ffff:10.1.2.3", "::10.1.2.3"),
            ("::ffff:10.0.0.0/104", "10.1.2.3", "11.1.2.3"),
            ("10.9.9.9/8", "10.1.2.3", "11.9.9.9"),
            ("0.0.0.0/0", "203.0.113.9", "2001:db8::1"),
        ] {
            assert!(has(network, inside) && !has(network, outside), "{network}");
        }
        assert!(has("::/0", "10.0.0.1") && has("::/0", "2001:db8::1"));
    }

    #[test]
    fn an_invalid_network_is_rejected() {
        for text in [
            "",
            "10.0.0.0/33",
            "::/129",
            "10.0.0/8",
            "10.0.0.0/",
            "10.0.0.0/+8",
            "london",
            "10.0.0.0/8/8",
            "010.0.0.0/8",
        ] {
            assert!(text.parse::<Network>().is_err(), "{text}");
        }
    }
}
