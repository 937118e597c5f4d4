//! Decides when a host may take its share of a *delivery*, an increment of a bounded counter whose escrow rights the
//! replica hosts divide.
//!
//! Hosts can have different lists of replica hosts. The shares never exceed the delivery as long as each host that
//! takes one lists all others that do. A list that only grows preserves this invariant.
//!
//! But a host can be unaware of a share: one taken by a host that did not list it, by a host that it no longer lists,
//! or by itself before it lost its disk. So it must be *admitted* in each *epoch*. An epoch ends with a new store, a
//! placement change or the retirement of a host. A host is admitted when it has compared its documents with each host
//! in that epoch. It has then seen all such shares, and the others list it.

use super::context::HostContext;
use super::view::{ClusterView, LinkState, Member};
use crate::host::proto::deletion::MemberFlags;
use crate::proto::machine::{Donor, Machine};
use crate::proto::membership::name_set::hash;

/// Grants or revokes this host's admission, and records which members support shares.
pub(super) fn review(host: &mut impl HostContext, view: &ClusterView, donors: &[Donor], is_complete: bool) {
    let (epoch, retired) = epoch(host, view);
    let hosts = || view.members.iter().filter(|(_, member)| !member.is_device());
    let former = host.root(Machine::retired);
    let (stored, knows_all) = host.record(|record| {
        // A partitioned host would miss the switch to the new rules, and a retried request would count twice.
        let may_switch = view.few_links || hosts().all(|(_, member)| member.takes_shares());
        for (name, link) in view.links().filter(|(_, link)| link.takes_shares()) {
            if may_switch || link.keeps_all == Some(false) {
                record.add_member(name, MemberFlags::SHARES);
            }
        }
        // A peer sends its member names before the comparison. Its roster can take longer.
        let knows_all = record.member_names().all(|name| {
            *name == view.local_name
                || view.members.contains_key(name)
                || view.departed.contains(name)
                || former.contains(name)
        });
        (record.admitted(), knows_all)
    });
    let has_delivered = |(name, member): (&String, &Member)| {
        let Some(link) = &member.link else { return false };
        let Some(donor) = Donor::find(donors, name) else { return false };
        has_delivered_in_epoch(link, retired) && (knows_all || donor.has_same_roster)
    };
    let admitted = host.completeness(|ours| {
        let admission = &mut ours.admission;
        if std::mem::take(&mut admission.is_stored) {
            admission.epoch = stored;
        }
        let has_found_cluster = admission.lacks_peers && view.links().any(|(_, link)| link.found_new);
        admission.epoch.take_if(|old| *old != epoch || has_found_cluster);
        if view.keeps_all && is_complete && hosts().all(has_delivered) {
            admission.epoch = Some(epoch);
            admission.lacks_peers = !view.unreached.is_empty();
        }
        admission.retired = retired;
        admission.epoch
    });
    if stored.is_some() && stored != admitted {
        host.record(|record| record.set_admitted(None));
    }
}

/// Lets a document's engine take its shares of new deliveries.
pub(crate) fn take(host: &mut impl HostContext, name: &str) {
    // An older view can lack a host that is admitted already.
    let view = ClusterView::capture(host);
    // The list ignores the access rule, because that can differ between hosts.
    let hosts = view.members.iter().filter(|(_, member)| !member.is_device()).map(|(other, _)| other);
    let mut replicas: Vec<String> = Vec::new();
    if is_admitted(host, &view) {
        replicas.extend(
            hosts.chain([&view.local_name]).filter(|member| view.placement.holds(member, name)).cloned(),
        );
    }
    host.input(name, |engine, now| {
        engine.escrow_mut().take_shares(name, view.keeps_all.then_some(&replicas), now)
    });
}

/// Returns whether this host is admitted in the epoch of a view.
pub(super) fn is_admitted(host: &mut impl HostContext, view: &ClusterView) -> bool {
    let (epoch, _) = epoch(host, view);
    host.completeness(|ours| ours.admission.epoch == Some(epoch) && !ours.is_refused())
}

/// Returns whether a comparison has completed in which the peer had the same placement and the same hash of retired
/// hosts.
fn has_delivered_in_epoch(link: &LinkState, retired: u32) -> bool {
    let is_in_epoch =
        link.has_same_placement && link.compared.as_ref().is_some_and(|trust| trust.retired == retired);
    is_in_epoch && link.has_arrived() && !link.has_failed
}

/// Returns a hash of the present epoch, and one of the retired hosts.
fn epoch(host: &mut impl HostContext, view: &ClusterView) -> (u64, u32) {
    let retired = host.root(Machine::retired);
    let retired = host.record(|record| {
        let devices = record.devices().filter(|name| retired.contains(*name));
        devices.map(|name| hash(name)).fold(retired.sum(), u64::wrapping_sub) as u32
    });
    (hash(&format!("{retired} {} {}", view.local_name, view.placement)), retired)
}
