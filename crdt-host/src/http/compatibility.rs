//! The rules that depend on the versions of the other members of the cluster.
//!
//! A client can send its next request, or the repeat of this one, to any host. So a host uses a rule only if all members have
//! announced it. Each function names the effect of one such rule. Its result can change while a request runs, because
//! members join and are upgraded.
//!
//! The branches without the rules of versions 0.1.3 and 0.1.4 can never go. These rules need links to all members, so
//! `--only-peers` turns them off among hosts of the present version too.

use crdt_sync::Host;

/// Returns whether a change may use the kinds `whole` and `stock`, which came with version 0.1.2.
pub(crate) fn accepts_whole_and_stock(host: &Host) -> bool {
    host.all_members_have_0_1_2()
}

/// Returns whether a change may have the parameter `expires`, which came with version 0.1.2.
pub(crate) fn accepts_expiry(host: &Host) -> bool {
    host.all_members_have_0_1_2()
}

/// Returns whether the header `crdt-seen` describes the value that was read. Otherwise it has the form of version 0.1.1,
/// because the next request can reach such a host.
pub(crate) fn describes_value_in_seen(host: &Host) -> bool {
    host.all_members_have_0_1_2()
}

/// Returns whether an idempotency key stores the hash of the parsed body, as it does since version 0.1.3. Otherwise the
/// request runs as on version 0.1.2, which hashes the bytes.
pub(crate) fn identifies_requests_by_value(host: &Host) -> bool {
    host.all_keep_promises()
}

/// Returns whether a change of a stock counts once if two hosts run it with the same key, as it does since version 0.1.3.
pub(crate) fn counts_repeated_stock_once(host: &Host) -> bool {
    host.all_keep_promises()
}

/// Returns whether a repeat waits for the session of its first attempt, and not for all members, as it does since version
/// 0.1.3.
pub(crate) fn repeats_in_first_session(host: &Host) -> bool {
    host.all_keep_promises()
}

/// Returns whether the units of a delivery with a key are divided among the keepers, as they are since version 0.1.4.
/// Requests with one key are then runs of one request, even if their contents differ.
pub(crate) fn divides_deliveries(host: &Host) -> bool {
    host.all_take_shares()
}
