//! The comparison of all documents and tombstones of two linked hosts.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::{LinkContext, flush_tombstones, record_new, tombstone_report, tombstone_sent, watch_from};
use crate::host::proto::deletion::{Tombstones, paired_key};
use crate::host::proto::digest::{Digest, FENCE, Plan, Range, RangeResponse, compare, plan};
use crate::host::proto::multidoc::backlog::Backlog;
use crate::proto::machine::Machine;
use crate::proto::names::Key;

/// Returns the digests of documents and tombstones, sorted. Without `with_tombstones`, only those of documents.
fn digests(link: &impl LinkContext, keys: RangeInclusive<Key>, with_tombstones: bool) -> Vec<Digest> {
    let mut digests = link.digests(keys.clone());
    if with_tombstones {
        digests.extend(link.tombstones(|tombstones| tombstones.digests(keys)));
        digests.sort();
    }
    digests
}

pub(super) fn compare_all(link: &mut impl LinkContext) {
    // The peer's announcement may still follow. If it keeps no tombstones, the next step finds no difference.
    let hash = Range::ALL.hash(&digests(link, Range::ALL.keys(), true));
    link.mux(|mux| mux.respond(vec![RangeResponse::Ranges(vec![(Range::ALL, hash)])]));
    send_fence(link);
}

pub(super) fn send_fence(link: &mut impl LinkContext) {
    let now = link.now();
    link.backlog(|backlog| backlog.fence_sent(now));
    link.mux(|mux| mux.respond(vec![RangeResponse::Ranges(vec![(FENCE, 0)])]));
}

/// Responds to the ranges that differ. Sending digests reveals the differences only to the peer, so this host also
/// requests the peer's digests.
pub(super) fn handle_ranges(link: &mut impl LinkContext, ranges: &[(Range, u64)]) {
    let first = ranges.iter().map(|(range, _)| *range.keys().start()).min();
    let last = ranges.iter().map(|(range, _)| *range.keys().end()).max();
    let Some((first, last)) = first.zip(last) else { return };
    if ranges.iter().all(|(range, hash)| range.is_deepest() && *hash == 0 && *range != FENCE) {
        for (range, _) in ranges {
            respond_to_probe(link, *range, ranges.len() == 1);
        }
        return;
    }
    let with_tombstones = link.mux(|mux| mux.shares_deletions());
    let mut responses = compare(&digests(link, first..=last, with_tombstones), ranges);
    let mut requests = Vec::new();
    let mut lacking = Vec::new();
    for response in &responses {
        if let RangeResponse::Digests(range, local) = response
            && link.backlog(|backlog| backlog.try_request(*range))
        {
            requests.push((*range, range.hash(local)));
            if ranges.contains(&(*range, range.hash(&[]))) {
                lacking.extend(local.iter().map(|(key, _)| *key).filter(|key| link.name_of(key).is_some()));
            }
        }
    }
    if !requests.is_empty() {
        responses.push(RangeResponse::Ranges(requests));
    }
    let continues = ranges[0].0 == Range::ALL
        || responses.iter().any(|response| matches!(response, RangeResponse::Ranges(_)));
    link.mux(|mux| mux.respond(responses));
    // The peer has nothing in their ranges, so its *want* would only cost a round trip.
    for key in lacking {
        open_differing(link, key);
    }
    if continues && !link.backlog(|backlog| backlog.is_compared()) {
        send_fence(link);
    }
}

/// Responds to a probe. With `is_awaited`, a caller at the peer waits for a document in this range.
fn respond_to_probe(link: &mut impl LinkContext, range: Range, is_awaited: bool) {
    let now = link.now();
    let with_tombstones = link.mux(|mux| mux.shares_deletions());
    let local = digests(link, range.keys(), with_tombstones);
    let names: Vec<String> = local.iter().filter_map(|(key, _)| link.name_of(key)).collect();
    let queued = link.mux(|mux| mux.queued_in(range));
    let reports: Vec<_> = queued.into_iter().map(|key| tombstone_report(link, key, None)).collect();
    // Queue everything under one lock, because the data of a document must not overtake its deadline.
    link.mux(|mux| {
        if is_awaited {
            for name in &names {
                mux.expedite(name, now);
            }
        }
        mux.send_probe_response(range, local);
        for report in reports {
            mux.expedite_tombstone(report);
        }
    });
}

/// Handles the response to a fence. At the end of a comparison, records that a peer which keeps all documents has
/// received all tombstones.
fn handle_fence(link: &mut impl LinkContext) {
    let was_compared = link.backlog(|backlog| backlog.is_compared());
    link.backlog(Backlog::fence_acked);
    if was_compared || !link.backlog(|backlog| backlog.is_compared()) {
        return;
    }
    let Some(flush) = link.mux(|mux| mux.next_flush()) else {
        return link.backlog(Backlog::disable_tombstones);
    };
    if link.mux(|mux| mux.peer_keeps_all()) == Some(true) {
        let flush = if link.tombstones(Tombstones::len) == 0 { 0 } else { flush };
        link.backlog(|backlog| backlog.tombstones_compared(flush));
    }
    flush_tombstones(link);
}

/// Opens substreams for the documents that differ from those of the peer.
pub(super) fn handle_digests(link: &mut impl LinkContext, range: Option<Range>, theirs: &[Digest]) {
    if range == Some(FENCE) {
        return handle_fence(link);
    }
    // A comparison has thousands of these frames, so each reads only its own documents.
    let keys: BTreeSet<Key> = theirs.iter().map(|(key, _)| *key).collect();
    let with_tombstones = link.mux(|mux| mux.shares_deletions());
    let local = match range {
        Some(range) => digests(link, range.keys(), with_tombstones),
        None => keys.iter().flat_map(|key| digests(link, *key..=*key, with_tombstones)).collect(),
    };
    let plan = plan(&local, range, theirs);
    let now = link.now();
    // Both sides send a tombstone that differs.
    let differing = plan.to_sync.iter().filter(|key| keys.contains(*key) && link.name_of(key).is_none());
    let mut wanted: Vec<Key> = differing.copied().collect();
    record_differences(link, range, theirs, &plan);
    // The equal documents have the order of the digests.
    let mut same = plan.same.iter().peekable();
    for (key, state) in theirs {
        if let Some(name) = same.next_if_eq(&key).and_then(|key| link.name_of(key)) {
            link.mux(|mux| mux.mark_shared(&name));
            // The response to a later probe can have overtaken these digests.
            if link.mux(|mux| mux.probe_result(key)).is_none_or(|probed| probed == Some(*state)) {
                link.confirm(&name, *state);
            }
            watch_from(link, &name, *state);
        }
    }
    if range.is_none() && link.mux(|mux| mux.peer_keeps_all()) == Some(false) {
        for key in &plan.same {
            tombstone_sent(link, paired_key(*key));
        }
    }
    for key in plan.to_sync {
        open_differing(link, key);
    }
    if link.mux(|mux| mux.keeps_all()) {
        link.backlog(|backlog| {
            for key in &plan.missing {
                backlog.mark_missing(*key, now);
            }
        });
        record_new(link, &plan.missing);
        // An interrupted first transfer leaves an empty document.
        let empty = Machine::empty_state_hash();
        let unfilled: Vec<Key> = local
            .iter()
            .filter(|(key, state)| *state == empty && keys.contains(key) && !plan.same.contains(key))
            .map(|(key, _)| *key)
            .collect();
        record_new(link, &unfilled);
        wanted.extend(plan.missing);
    } else {
        // These are the tombstones of documents that this host has.
        wanted.extend(plan.missing.iter().filter(|key| link.name_of(&paired_key(**key)).is_some()));
    }
    link.mux(|mux| mux.want(&wanted));
}

/// Records the documents and tombstones for which the peer may have newer data.
fn record_differences(link: &mut impl LinkContext, range: Option<Range>, theirs: &[Digest], plan: &Plan) {
    let now = link.now();
    let open: BTreeSet<&Key> = plan.to_sync.iter().collect();
    // A peer that has only begun to receive a document has nothing of it for this host.
    let differing =
        theirs.iter().filter(|(key, state)| open.contains(key) && !Machine::is_empty_digest(*state));
    let differing: Vec<Key> = differing.map(|(key, _)| *key).collect();
    if let Some(range) = range
        && let Some(sent_at) = link.mux(|mux| mux.record_probe_response(range, theirs))
    {
        let missing = [&differing[..], &plan.missing].concat();
        link.backlog(|backlog| backlog.probes.record(range, sent_at, missing, now));
    }
    link.backlog(|backlog| {
        if let Some(range) = range {
            // Mark the range as requested, because its digests are already here.
            backlog.try_request(range);
            backlog.prune_deferred(range, theirs);
        }
        for key in &differing {
            backlog.mark_missing(*key, now);
        }
    });
}

/// Opens a substream for a document of which the peer has another state, or none.
pub(super) fn open_differing(link: &mut impl LinkContext, key: Key) {
    let name = link.name_of(&key);
    let Some((params, name)) = name.and_then(|name| Some((link.params(&name)?, name))) else {
        return offer_tombstone(link, key);
    };
    let now = link.now();
    link.backlog(|backlog| backlog.mark_peer_behind(key, now));
    link.mux(|mux| {
        mux.mark_shared(&name);
        mux.open(&name, params);
    });
}

/// Sends the tombstone that a key of a comparison names, or that of a document which this host no longer has.
fn offer_tombstone(link: &mut impl LinkContext, key: Key) {
    for key in [key, paired_key(key)] {
        if link.tombstones(|tombstones| tombstones.contains(&key)) {
            link.mux(|mux| mux.queue_tombstone(key));
            tombstone_sent(link, key);
        }
    }
}
