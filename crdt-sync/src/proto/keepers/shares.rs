//! When a host may take its share of a delivery to a stock.
//!
//! Hosts can have different lists of keepers. The shares stay within the delivery as long as each taker lists all other takers.
//! A list that only grows keeps this true. But a host can lack a share that was taken without it on the list, by a host that is
//! no longer on its list, or by its own lost disk. So it must be *admitted* in each *epoch*, which ends with its store, its
//! placement or the retirement of a host. It is admitted when it has compared its documents with each host in that epoch.
//! It has then seen all such shares, and the others list it.

use super::context::HostContext;
use super::view::{ClusterView, Linked, Member};
use crate::proto::machine::{Donor, Machine};
use crate::proto::membership::name_set::hash;
use crate::proto::tombstones::MemberFlags;

/// Ends or grants the admission, and notes the members that divide deliveries.
pub(super) fn review(host: &mut impl HostContext, view: &ClusterView, donors: &[Donor], is_complete: bool) {
    let (epoch, retired) = epoch(host, view);
    let hosts = || view.members.iter().filter(|(_, member)| !member.is_device());
    let former = host.root(Machine::retired);
    let (stored, knows_all) = host.record(|record| {
        // A host that is cut off would miss the change of the rules, and a repeat would count twice.
        let may_switch = view.few_links || hosts().all(|(_, member)| member.takes_shares());
        for (name, link) in view.links().filter(|(_, link)| link.takes_shares()) {
            if may_switch || link.keeps_all == Some(false) {
                record.add_member(name, MemberFlags::SHARES);
            }
        }
        // A peer names its members before the comparison. Its roster can take longer.
        let knows_all = record.member_names().all(|name| {
            *name == view.own
                || view.members.contains_key(name)
                || view.departed.contains(name)
                || former.contains(name)
        });
        (record.admitted(), knows_all)
    });
    let has_delivered = |(name, member): (&String, &Member)| {
        let Some(link) = &member.link else { return false };
        let Some(donor) = donors.iter().find(|donor| donor.name == *name) else { return false };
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

/// Lets the engine of a document answer its new deliveries.
pub(crate) fn take(host: &mut impl HostContext, name: &str) {
    // An older view can lack a host that is admitted already.
    let view = ClusterView::of(host);
    let (epoch, _) = epoch(host, &view);
    let is_admitted = host.completeness(|ours| ours.admission.epoch == Some(epoch) && !ours.is_refused());
    // The access rule has no part in the list, because it can differ between hosts.
    let hosts = view.members.iter().filter(|(_, member)| !member.is_device()).map(|(other, _)| other);
    let mut keepers: Vec<String> = Vec::new();
    if is_admitted {
        keepers.extend(hosts.chain([&view.own]).filter(|member| view.placement.holds(member, name)).cloned());
    }
    host.input(name, |engine, now| engine.take_shares(name, view.keeps_all.then_some(&keepers), now));
}

/// Returns whether all documents of a comparison have arrived, in which the peer had the same placement and the same hash
/// of retired hosts.
fn has_delivered_in_epoch(link: &Linked, retired: u32) -> bool {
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
    (hash(&format!("{retired} {} {}", view.own, view.placement)), retired)
}
