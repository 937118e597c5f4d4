//! Decides which members the gauges count.
//!
//! Each deployment leaves former members behind. If the gauges counted them, its alerts would never end. So they count the members
//! on the roster, for which garbage collection waits, and omit the departed, evicted and retired ones.

use std::collections::BTreeSet;

use crate::net::hub::Hub;
use crate::net::status::report::NodeStatus;
use crate::proto::machine::Machine;
use crate::proto::{Member, MemberState};

/// The other members, as one node sees them.
pub(super) struct MemberCounts {
    /// The members that the cluster waits for.
    pub(super) awaited: BTreeSet<String>,
    /// The number of reachable members.
    pub(super) here: usize,
    /// The number of unreachable members that need an operator.
    pub(super) missed: usize,
}

impl MemberCounts {
    pub(super) fn new(hub: &Hub, status: &NodeStatus) -> Self {
        let awaited: BTreeSet<String> = hub.read(Machine::present_members).into_iter().collect();
        // A node without any link can keep its last member list.
        let is_here = |member: &&Member| member.state == MemberState::Here && !status.links.is_empty();
        let here: Vec<&Member> = status.members.iter().filter(is_here).collect();
        // The roster also has members whose rows this node never received, or has dropped.
        let lost = awaited.len() - here.iter().filter(|member| awaited.contains(&member.name)).count();

        // An evicted member looks the same after a crash and behind a partition. But a service lists only running pods.
        let mut silent = silent_service_addresses(hub);
        for address in here.iter().flat_map(|member| &member.addresses) {
            silent.remove(address);
        }
        let evicted = status.members.iter().filter(|member| {
            member.state == MemberState::Missed && !member.has_stopped && !awaited.contains(&member.name)
        });
        let still_listed =
            evicted.filter(|member| member.addresses.iter().any(|address| silent.contains(address))).count();
        Self { awaited, here: here.len(), missed: lost + still_listed }
    }
}

/// Returns the addresses that do not respond, among those of host names that list several nodes.
fn silent_service_addresses(hub: &Hub) -> BTreeSet<String> {
    let links = hub.links();
    // Only a failed dial shows silence. This node can itself have the address of an evicted member.
    let silent = links
        .peers
        .numbered()
        .filter(|(number, target)| target.outage.is_some() && links.peers.is_in_service(*number));
    silent.filter_map(|(_, target)| Some(target.address?.to_string())).collect()
}
