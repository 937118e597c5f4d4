//! The comparison of all documents and tombstones of two linked hosts.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::{LinkContext, flush_tombstones, note_new, tombstone_report, tombstone_sent, watch_from};
use crate::proto::digest::{Answer, Digest, FENCE, Key, Plan, Range, compare, plan};
use crate::proto::machine::Machine;
use crate::proto::multidoc::backlog::Backlog;
use crate::proto::tombstones::{Tombstones, twin};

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
    link.mux(|mux| mux.answer(vec![Answer::Ranges(vec![(Range::ALL, hash)])]));
    fence(link);
}

pub(super) fn fence(link: &mut impl LinkContext) {
    let now = link.now();
    link.backlog(|backlog| backlog.fence_sent(now));
    link.mux(|mux| mux.answer(vec![Answer::Ranges(vec![(FENCE, 0)])]));
}

/// Responds to the ranges that differ. Sending digests reveals the differences only to the peer, so this host also
/// requests the peer's digests.
pub(super) fn handle_ranges(link: &mut impl LinkContext, ranges: &[(Range, u64)]) {
    let first = ranges.iter().map(|(range, _)| *range.keys().start()).min();
    let last = ranges.iter().map(|(range, _)| *range.keys().end()).max();
    let Some((first, last)) = first.zip(last) else { return };
    if ranges.iter().all(|(range, hash)| range.is_deepest() && *hash == 0 && *range != FENCE) {
        for (range, _) in ranges {
            answer_probe(link, *range, ranges.len() == 1);
        }
        return;
    }
    let with_tombstones = link.mux(|mux| mux.shares_deletions());
    let mut answers = compare(&digests(link, first..=last, with_tombstones), ranges);
    let mut asked = Vec::new();
    let mut lacking = Vec::new();
    for answer in &answers {
        if let Answer::Digests(range, own) = answer
            && link.backlog(|backlog| backlog.ask(*range))
        {
            asked.push((*range, range.hash(own)));
            if ranges.contains(&(*range, range.hash(&[]))) {
                lacking.extend(own.iter().map(|(key, _)| *key).filter(|key| link.name_of(key).is_some()));
            }
        }
    }
    if !asked.is_empty() {
        answers.push(Answer::Ranges(asked));
    }
    let continues =
        ranges[0].0 == Range::ALL || answers.iter().any(|answer| matches!(answer, Answer::Ranges(_)));
    link.mux(|mux| mux.answer(answers));
    // The peer has nothing in their ranges, so its *want* would only cost a round trip.
    for key in lacking {
        open_differing(link, key);
    }
    if continues && !link.backlog(|backlog| backlog.is_compared()) {
        fence(link);
    }
}

/// Responds to a probe. With `is_awaited`, a caller at the peer waits for a document in this range.
fn answer_probe(link: &mut impl LinkContext, range: Range, is_awaited: bool) {
    let now = link.now();
    let with_tombstones = link.mux(|mux| mux.shares_deletions());
    let own = digests(link, range.keys(), with_tombstones);
    let names: Vec<String> = own.iter().filter_map(|(key, _)| link.name_of(key)).collect();
    let owed = link.mux(|mux| mux.owed_in(range));
    let reports: Vec<_> = owed.into_iter().map(|key| tombstone_report(link, key, None)).collect();
    // Queue everything under one lock, because the data of a document must not overtake its deadline.
    link.mux(|mux| {
        if is_awaited {
            for name in &names {
                mux.expedite(name, now);
            }
        }
        mux.answer_probe(range, own);
        for report in reports {
            mux.report_first(report);
        }
    });
}

/// Handles the response to a fence. At the end of a comparison, records that a peer which keeps all documents has
/// received all tombstones.
fn handle_fence(link: &mut impl LinkContext) {
    let was_compared = link.backlog(|backlog| backlog.is_compared());
    link.backlog(Backlog::fence_answered);
    if was_compared || !link.backlog(|backlog| backlog.is_compared()) {
        return;
    }
    let Some(flush) = link.mux(|mux| mux.next_flush()) else {
        return link.backlog(Backlog::tombstones_refused);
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
    let own = match range {
        Some(range) => digests(link, range.keys(), with_tombstones),
        None => keys.iter().flat_map(|key| digests(link, *key..=*key, with_tombstones)).collect(),
    };
    let plan = plan(&own, range, theirs);
    let now = link.now();
    // Both sides send a tombstone that differs.
    let differing = plan.open.iter().filter(|key| keys.contains(*key) && link.name_of(key).is_none());
    let mut wanted: Vec<Key> = differing.copied().collect();
    note_differences(link, range, theirs, &plan);
    // The equal documents have the order of the digests.
    let mut same = plan.same.iter().peekable();
    for (key, state) in theirs {
        if let Some(name) = same.next_if_eq(&key).and_then(|key| link.name_of(key)) {
            link.mux(|mux| mux.shares(&name));
            // The response to a later probe can have overtaken these digests.
            if link.mux(|mux| mux.probed(key)).is_none_or(|probed| probed == Some(*state)) {
                link.confirm(&name, *state);
            }
            watch_from(link, &name, *state);
        }
    }
    if range.is_none() && link.mux(|mux| mux.peer_keeps_all()) == Some(false) {
        for key in &plan.same {
            tombstone_sent(link, twin(*key));
        }
    }
    for key in plan.open {
        open_differing(link, key);
    }
    if link.mux(|mux| mux.keeps_all()) {
        link.backlog(|backlog| {
            for key in &plan.missing {
                backlog.host_lacks(*key, now);
            }
        });
        note_new(link, &plan.missing);
        // An interrupted first transfer leaves an empty document.
        let empty = Machine::empty_state_hash();
        let unfilled: Vec<Key> = own
            .iter()
            .filter(|(key, state)| *state == empty && keys.contains(key) && !plan.same.contains(key))
            .map(|(key, _)| *key)
            .collect();
        note_new(link, &unfilled);
        wanted.extend(plan.missing);
    } else {
        // These are the tombstones of documents that this host has.
        wanted.extend(plan.missing.iter().filter(|key| link.name_of(&twin(**key)).is_some()));
    }
    link.mux(|mux| mux.want(&wanted));
}

/// Records the documents and tombstones for which the peer may have newer data.
fn note_differences(link: &mut impl LinkContext, range: Option<Range>, theirs: &[Digest], plan: &Plan) {
    let now = link.now();
    let open: BTreeSet<&Key> = plan.open.iter().collect();
    // A peer that has only begun to receive a document has nothing of it for this host.
    let differing =
        theirs.iter().filter(|(key, state)| open.contains(key) && !Machine::is_empty_digest(*state));
    let differing: Vec<Key> = differing.map(|(key, _)| *key).collect();
    if let Some(range) = range
        && let Some(sent) = link.mux(|mux| mux.probe_answered(range, theirs))
    {
        let lacked = [&differing[..], &plan.missing].concat();
        link.backlog(|backlog| backlog.probe_answered(range, sent, lacked, now));
    }
    link.backlog(|backlog| {
        if let Some(range) = range {
            // Mark the range as requested, because its digests are already here.
            backlog.ask(range);
            backlog.prune_deferred(range, theirs);
        }
        for key in &differing {
            backlog.host_lacks(*key, now);
        }
    });
}

/// Opens a substream for a document of which the peer has another state, or none.
pub(super) fn open_differing(link: &mut impl LinkContext, key: Key) {
    let name = link.name_of(&key);
    let Some((terms, name)) = name.and_then(|name| Some((link.terms(&name)?, name))) else {
        return offer_tombstone(link, key);
    };
    let now = link.now();
    link.backlog(|backlog| backlog.peer_lacks(key, now));
    link.mux(|mux| {
        mux.shares(&name);
        mux.open(&name, terms);
    });
}

/// Sends the tombstone that a key of a comparison names, or that of a document which this host no longer has.
fn offer_tombstone(link: &mut impl LinkContext, key: Key) {
    for key in [key, twin(key)] {
        if link.tombstones(|tombstones| tombstones.contains(&key)) {
            link.mux(|mux| mux.owe(key));
            tombstone_sent(link, key);
        }
    }
}
