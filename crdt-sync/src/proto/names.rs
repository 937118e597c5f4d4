//! Validates the names and addresses that peers or users supply.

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
