//! An allowlist of source networks for incoming connections.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use super::admission::{Admission, HandshakeLimits};

/// A CIDR block such as `10.0.0.0/8` or `2001:db8::/32`, or a single address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::net) struct Network {
    /// The network address. IPv4 is stored in its IPv4-mapped IPv6 form.
    prefix: u128,
    prefix_len: u32,
}

impl FromStr for Network {
    type Err = fmt::Error;

    fn from_str(text: &str) -> Result<Self, fmt::Error> {
        let (address, bits) =
            text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        let address: IpAddr = address.parse().map_err(|_| fmt::Error)?;
        let mapped_bits = if address.is_ipv4() { 96 } else { 0 };
        let max_bits = u128::BITS - mapped_bits;
        let bits = match bits {
            None => max_bits,
            // `parse` alone would accept a sign.
            Some(bits) if bits.bytes().all(|digit| digit.is_ascii_digit()) => {
                bits.parse().map_err(|_| fmt::Error)?
            }
            Some(_) => return Err(fmt::Error),
        };
        if bits > max_bits {
            return Err(fmt::Error);
        }
        Ok(Self { prefix: to_bits(address), prefix_len: bits + mapped_bits })
    }
}

impl Network {
    fn contains(&self, address: IpAddr) -> bool {
        let different = self.prefix ^ to_bits(address);
        different.leading_zeros() >= self.prefix_len
    }
}

fn to_bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped(),
        IpAddr::V6(address) => address,
    }
    .into()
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
            ("0.0.0.0/0", "203.0.113.9", "2001:db8::1"),
        ] {
            assert!(has(network, inside) && !has(network, outside), "{network}");
        }
        assert!(has("::/0", "10.0.0.1") && has("::/0", "2001:db8::1"));
    }

    #[test]
    fn an_invalid_network_is_rejected() {
        for text in
            ["", "10.0.0.0/33", "::/129", "10.0.0/8", "10.0.0.0/", "10.0.0.0/+8", "london", "10.0.0.0/8/8"]
        {
            assert!(text.parse::<Network>().is_err(), "{text}");
        }
    }
}
