//! Decides whether a host that keeps all documents has those of its peers.

/// The reason why a host lacks documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotReady {
    /// It started empty.
    Joining,
    /// It started with data, and lacks changes of this many documents, as far as it knows.
    Behind(usize),
    /// It has had everything once, and a new link brings more.
    CatchingUp,
}

impl NotReady {
    /// Returns whether the host is not ready for this reason.
    pub(crate) fn blocks(self) -> bool {
        self != Self::CatchingUp
    }
}

/// The progress of a host since its start.
#[derive(Debug, Default)]
pub(super) struct Join {
    started_empty: bool,
    /// Whether the host knows that it is not the first of its cluster.
    has_cluster: bool,
    /// Whether the host was ready because no peer answered.
    was_alone: bool,
    /// Whether a peer had documents that the host lacked.
    was_behind: bool,
    /// Whether the host has had everything once. Later links are no reason to keep requests away from it.
    pub(super) is_over: bool,
}

/// The links of a host at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LinkSummary {
    /// The number of linked hosts, and of those whose comparison still runs.
    pub(super) hosts: usize,
    pub(super) comparing: usize,
    /// The highest number of documents that one of them has more of.
    pub(super) missing: usize,
    /// Whether one of them had a document that this host did not have at all.
    pub(super) found_new: bool,
    /// Whether a document of one of them is missing because of a fault.
    pub(super) has_failed: bool,
    /// Whether known peers are neither linked nor found to be down.
    pub(super) awaits_peers: bool,
    /// Whether a configured peer runs, and one side does not accept the other.
    pub(super) is_rejected: bool,
    /// Whether the host has no document.
    pub(crate) is_empty: bool,
    /// Whether the store was empty or restored, and the host is not [sure](super::completeness) of all its lines yet.
    pub(super) is_unsure: bool,
}

impl Join {
    pub(super) fn new(started_empty: bool, has_cluster: bool) -> Self {
        Self { started_empty, has_cluster, ..Self::default() }
    }

    /// Returns whether the host knows that it is not the first of its cluster.
    pub(super) fn has_cluster(&self) -> bool {
        self.has_cluster
    }

    /// Returns the reason for a host that lacks documents, or that cannot know yet.
    pub(crate) fn check(&mut self, sight: LinkSummary) -> Option<NotReady> {
        if self.is_over {
            return (sight.missing > 0).then_some(NotReady::CatchingUp);
        }
        self.was_behind |= sight.found_new;
        self.has_cluster |= sight.found_new || sight.is_rejected;
        // An empty host needs the answer of each peer, because the first one may be empty too.
        let awaits_peers = sight.awaits_peers && (self.started_empty || sight.hosts == 0);
        // The linked hosts can be new too, or hold other lines.
        let is_outside = self.has_cluster && sight.is_unsure;
        // One bad document must not keep a host with data out of service. But a new one cannot replace its peers.
        let is_incomplete = self.started_empty && sight.has_failed;
        if !awaits_peers && !is_outside && !is_incomplete && sight.comparing == 0 && sight.missing == 0 {
            self.was_alone |= sight.hosts == 0;
            self.is_over = !sight.is_unsure && (sight.hosts > 0 || !self.started_empty && !self.was_behind);
            return None;
        }
        if self.was_alone && !self.was_behind && !sight.is_empty {
            // The first host of a cluster stays ready when an empty one joins.
            return None;
        }
        Some(if self.started_empty { NotReady::Joining } else { NotReady::Behind(sight.missing) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIALLING: LinkSummary = LinkSummary { awaits_peers: true, ..ALONE };
    const ALONE: LinkSummary = LinkSummary {
        hosts: 0,
        comparing: 0,
        missing: 0,
        found_new: false,
        has_failed: false,
        awaits_peers: false,
        is_rejected: false,
        is_empty: false,
        is_unsure: false,
    };
    const COMPARING: LinkSummary = LinkSummary { hosts: 1, comparing: 1, ..ALONE };
    const LACKING: LinkSummary = LinkSummary { hosts: 1, missing: 7, found_new: true, ..ALONE };
    const EQUAL: LinkSummary = LinkSummary { hosts: 1, ..ALONE };

    fn ready(started_empty: bool, sights: &[LinkSummary]) -> Vec<bool> {
        let mut join = Join::new(started_empty, false);
        // The linked hosts are sure.
        let mut is_unsure = started_empty;
        let check = |sight: &LinkSummary| {
            is_unsure &= sight.hosts == 0 || sight.comparing + sight.missing > 0;
            !join.check(LinkSummary { is_unsure, ..*sight }).is_some_and(NotReady::blocks)
        };
        sights.iter().map(check).collect()
    }

    #[test]
    fn a_host_is_ready_after_it_had_everything_once() {
        for started_empty in [true, false] {
            let answers = ready(started_empty, &[DIALLING, COMPARING, LACKING, EQUAL, LACKING]);
            assert_eq!(answers, [false, false, false, true, true]);
        }
    }

    #[test]
    fn an_interrupted_or_late_join_is_no_complete_one() {
        assert_eq!(ready(true, &[LACKING, ALONE, COMPARING, EQUAL]), [false, false, false, true]);
        assert_eq!(ready(false, &[LACKING, ALONE, COMPARING, EQUAL]), [false, true, false, true]);
        assert_eq!(ready(true, &[ALONE, LinkSummary { is_empty: true, ..COMPARING }]), [true, false]);
        assert_eq!(ready(true, &[ALONE, COMPARING, LACKING]), [true, true, false]);
        assert_eq!(ready(false, &[ALONE, COMPARING, LACKING]), [true, true, true]);
    }

    #[test]
    fn a_rejected_host_is_not_the_first_one_unless_it_was_before() {
        let rejected = LinkSummary { is_rejected: true, ..ALONE };
        assert_eq!(ready(true, &[rejected, ALONE, EQUAL]), [false, false, true]);
        assert_eq!(ready(true, &[ALONE, rejected]), [true, true]);
        assert_eq!(ready(false, &[rejected]), [true]);
    }

    #[test]
    fn an_unsure_host_of_an_existing_cluster_is_not_ready_beside_an_equal_one() {
        for started_empty in [true, false] {
            let mut join = Join::new(started_empty, true);
            assert!(join.check(LinkSummary { is_unsure: true, ..EQUAL }).is_some_and(NotReady::blocks));
            assert_eq!(join.check(EQUAL), None);
        }
    }

    #[test]
    fn only_an_empty_host_waits_for_a_second_peer() {
        let one_of_two = LinkSummary { awaits_peers: true, ..EQUAL };
        assert_eq!((ready(true, &[one_of_two]), ready(false, &[one_of_two])), (vec![false], vec![true]));
    }
}
