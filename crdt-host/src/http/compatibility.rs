//! Feature gates for clusters with mixed versions.
//!
//! A client can send its next request, or a retry, to any host. A host therefore enables a feature only if all members
//! have announced it. Each function is one gate. Its result can change during a request, because members join and are
//! upgraded.
//!
//! The fallbacks for the features of versions 0.1.3 and 0.1.4 can never be removed. These features need links to all
//! members, so `--only-peers` disables them even if all hosts run the current version.

use crdt_sync::Host;

/// Returns whether a change may use the kinds `whole` and `stock`, which came with version 0.1.2.
pub(crate) fn accepts_whole_and_stock(host: &Host) -> bool {
    host.all_members_have_0_1_2()
}

/// Returns whether a change may have the parameter `expires`, which came with version 0.1.2.
pub(crate) fn accepts_expiry(host: &Host) -> bool {
    host.all_members_have_0_1_2()
}

/// Returns whether the header `crdt-seen` describes the value that was read. Otherwise it has the format of version
/// 0.1.1, because the next request can reach such a host.
pub(crate) fn describes_value_in_seen(host: &Host) -> bool {
    host.all_members_have_0_1_2()
}

/// Returns whether an idempotency key stores the hash of the parsed body, as it does since version 0.1.3. Otherwise the
/// request runs as on version 0.1.2, which hashes the bytes.
pub(crate) fn identifies_requests_by_value(host: &Host) -> bool {
    host.all_keep_promises()
}

/// Returns whether a bounded counter change counts once if two hosts run it with the same idempotency key (since
/// version 0.1.3).
pub(crate) fn dedups_escrow_retries(host: &Host) -> bool {
    host.all_keep_promises()
}

/// Returns whether a retry waits for the session of its first attempt, instead of all members (since version 0.1.3).
pub(crate) fn retries_in_first_session(host: &Host) -> bool {
    host.all_keep_promises()
}

/// Returns whether a bounded counter increment with an idempotency key is split among the replica hosts (since version
/// 0.1.4). Requests with the same key then count as attempts of one request, even if their contents differ.
pub(crate) fn splits_increments(host: &Host) -> bool {
    host.all_take_shares()
}
