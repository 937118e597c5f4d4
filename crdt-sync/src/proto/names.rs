//! Validates and hashes the names and addresses that peers or users supply.

use std::hash::Hasher;

use siphasher::sip128::{Hasher128, SipHasher24};

/// A hash of a document's name, which is comparable within one cluster.
pub(crate) type Key = [u8; 16];

/// Returns the key of a document in the cluster with this name.
pub(crate) fn key_of(cluster: &str, name: &str) -> Key {
    let mut hasher = SipHasher24::new();
    hasher.write(cluster.as_bytes());
    hasher.write_u8(0xff);
    hasher.write(name.as_bytes());
    hasher.finish128().as_bytes()
}

/// Returns whether the text can be the name of a member or a host. It has up to 255 bytes, without spaces or
/// control characters, so that logs can show it.
pub(super) fn is_valid_name(text: &str) -> bool {
    (1..=255).contains(&text.len()) && !text.chars().any(|c| c.is_control() || c.is_whitespace())
}

/// Returns whether the host of an address is `0.0.0.0` or `[::]`, in any spelling with zeros.
pub(super) fn is_unspecified(address: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(host, _)| host.bytes().all(|byte| b"0.:[]".contains(&byte)))
}

/// Returns whether the text can be an address `host:port`. It does not check whether the address is
/// reachable.
pub(super) fn is_address(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else { return false };
    is_valid_name(text) && !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0)
}
