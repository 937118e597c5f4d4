//! The decisions of a host while the placement moves documents to it or away from it.

use std::sync::Arc;
use std::time::Duration;

use crate::proto::keepers::completeness::Completeness;
use crate::proto::keepers::context::HostContext;
use crate::proto::keepers::view::ClusterView;
use crate::proto::machine::Machine;
use crate::proto::machine::handover::Handover;
use crate::proto::placement::{Placement, Progress};

/// The time for one attempt. The exchange of a large document continues after it.
const ATTEMPT: Duration = Duration::from_secs(10);

/// One attempt to hand over a document that the host no longer holds (I51).
#[derive(Debug)]
pub(crate) struct Departure {
    name: String,
    placement: Arc<Placement>,
    /// The former holders that had delivered their documents when the attempt began.
    delivered: Vec<String>,
    had_all_rights: bool,
    handover: Handover,
    until: Duration,
}

impl Departure {
    /// Begins the attempt. The document must be in memory, and no program may use it.
    pub(crate) fn begin(site: &mut impl HostContext, placement: &Arc<Placement>, name: &str) -> Self {
        let mut this = Self {
            name: name.to_owned(),
            placement: placement.clone(),
            delivered: ClusterView::of(site).placed(Progress::Delivered),
            had_all_rights: false,
            handover: Handover::default(),
            until: site.now().mono + ATTEMPT,
        };
        this.had_all_rights = site.input(name, |engine, _| this.has_all_rights(engine)) == Some(true);
        this
    }

    /// Returns whether all holders have stored the document, or `None` while the attempt continues. If the host does not drop
    /// the document afterwards, it calls [`Machine::stay`].
    pub(crate) fn poll(&mut self, site: &mut impl HostContext) -> Option<bool> {
        site.offer(&self.name);
        let holders = self.placement.holders(&self.name).unwrap_or_default();
        let is_stored =
            site.input(&self.name, |engine, now| engine.deliver_to(&mut self.handover, holders, now));
        // A holder with another setting may be about to hand the document to this host.
        let survey = ClusterView::of(site);
        let is_possible =
            Arc::ptr_eq(&survey.placement, &self.placement) && survey.awaited(&self.name).next().is_none();
        match is_stored.filter(|_| is_possible) {
            Some(false) if site.now().mono <= self.until => None,
            is_stored => Some(is_stored == Some(true)),
        }
    }

    /// Returns whether the host may drop the document, after [`poll`](Self::poll) has succeeded under the current setting.
    pub(crate) fn is_dispensable(&self, engine: &Machine) -> bool {
        self.had_all_rights && engine.is_handed_over(&self.handover) && self.has_all_rights(engine)
    }

    /// Another former holder can have an update that gives rights to this host.
    fn has_all_rights(&self, engine: &Machine) -> bool {
        let is_known =
            |member: &String| self.placement.holds(member, &self.name) || self.delivered.contains(member);
        !engine.lists_starts() || engine.others().iter().all(is_known)
    }
}

impl ClusterView {
    /// Returns the holders of a name that have no link or another setting. A handover needs all holders.
    pub(crate) fn awaited<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a String> + use<'a> {
        let is_placed = |holder: &String| {
            self.members
                .get(holder)
                .and_then(|member| member.link.as_ref())
                .is_some_and(|link| link.has_same_placement)
        };
        self.placement.holders(name).unwrap_or_default().iter().filter(move |holder| !is_placed(holder))
    }

    /// Returns the other holders of a name, the linked ones first. Leaves out those whose own setting denies it.
    pub(crate) fn other_holders(&self, site: &impl HostContext, name: &str) -> Vec<String> {
        let mut holders = match self.placement.holders(name) {
            Some(holders) => holders.to_vec(),
            None => self.members.keys().cloned().collect(),
        };
        holders.retain(|holder| *holder != self.own);
        // All hosts choose the same holder for a name, and the names spread over the holders.
        let first = usize::from(site.key_of(name)[0]).checked_rem(holders.len()).unwrap_or(0);
        holders.rotate_left(first);
        let link = |holder: &String| self.members.get(holder).and_then(|member| member.link.as_ref());
        holders.retain(|holder| link(holder).is_none_or(|link| link.placement.holds(holder, name)));
        holders.sort_by_key(|holder| link(holder).is_none());
        holders
    }
}

/// Tells the progress of the handover to the peers that know this setting. Store the history of the placement first.
pub(crate) fn tell_progress(site: &mut impl HostContext, placement: &Arc<Placement>, progress: Progress) {
    site.each_link(|link| link.mux.tell_progress(placement, progress));
}

/// Returns whether this host has gained a name, and may still lack its document.
pub(crate) fn is_arriving(site: &mut impl HostContext, name: &str) -> bool {
    let is_gained = |ours: &Completeness| ours.holds(name) && !ours.has_always_held(name);
    let Some(former) = site.certainty(|ours| is_gained(ours).then(|| ours.former())) else { return false };
    let (survey, key) = (ClusterView::of(site), site.key_of(name));
    let mut is_missing = survey.links().any(|(_, link)| link.may_be_host && !link.is_compared);
    site.each_link(|link| is_missing |= link.backlog.is_missing(&key));
    let (mut sources, mut is_withheld) = (Vec::new(), false);
    for (peer, link) in survey.links() {
        let exchanges = survey.placement.holds(peer, name) || link.has_same_placement;
        if link.is_compared && link.placement.holds(&survey.own, name) && exchanges {
            sources.push(peer);
        } else {
            is_withheld |= link.keeps_all == Some(true) && link.placement.holds(peer, name);
        }
    }
    let lacks_source = |former: &Placement| {
        survey.members.keys().any(|host| former.holds(host, name))
            && !sources.iter().any(|host| former.holds(host, name))
    };
    is_missing || (is_withheld || former.iter().any(lacks_source)) && !has_content(site, name)
}

/// Returns whether a document has arrived. A substream creates an empty one first.
fn has_content(site: &mut impl HostContext, name: &str) -> bool {
    let is_partial = site.input(name, |engine, _| engine.is_partial()) == Some(true);
    !is_partial && site.state_of(name).is_some_and(|state| state != Machine::empty_state_hash())
}
