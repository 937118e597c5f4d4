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
    awaits_responses: false,
    awaits_announced: false,
    has_complete_host: false,
};
const COMPARING: LinkSummary = LinkSummary { hosts: 1, comparing: 1, ..ALONE };
const LACKING: LinkSummary =
    LinkSummary { hosts: 1, missing: 7, found_new: true, has_complete_host: true, ..ALONE };
const EQUAL: LinkSummary = LinkSummary { hosts: 1, ..ALONE };

fn is_ready_after(bootstrap: &mut Bootstrap, links: LinkSummary, certainty: Certainty) -> bool {
    bootstrap.advance(Event::Reviewed {
        now: Duration::ZERO,
        hosts: Vec::new(),
        links,
        proof: Proof { certainty, knows_members: false },
    });
    bootstrap.state().is_ready()
}

/// Returns the host's readiness after each review, assuming that all linked hosts are complete.
fn readiness(started_empty: bool, reviews: &[LinkSummary]) -> Vec<bool> {
    let mut bootstrap = Bootstrap::new(
        StoreOrigin {
            is_empty: started_empty,
            is_confirmed: !started_empty,
            has_peers: true,
            ..StoreOrigin::default()
        },
        true,
    );
    let check = |links: &LinkSummary| {
        let has_all = links.hosts > 0 && links.comparing + links.missing == 0;
        is_ready_after(&mut bootstrap, *links, if has_all { Certainty::Complete } else { Certainty::Unknown })
    };
    reviews.iter().map(check).collect()
}

#[test]
fn a_host_is_ready_after_it_had_everything_once() {
    for started_empty in [true, false] {
        let results = readiness(started_empty, &[DIALLING, COMPARING, LACKING, EQUAL, LACKING]);
        assert_eq!(results, [false, false, false, true, true]);
    }
}

#[test]
fn an_interrupted_or_late_join_is_not_complete() {
    assert_eq!(readiness(true, &[LACKING, ALONE, COMPARING, EQUAL]), [false, false, false, true]);
    assert_eq!(readiness(true, &[ALONE, LinkSummary { is_empty: true, ..COMPARING }]), [true, false]);
    assert_eq!(readiness(true, &[ALONE, COMPARING, LACKING]), [true, true, false]);
    assert_eq!(readiness(false, &[ALONE, COMPARING, LACKING]), [true, true, true]);
}

#[test]
fn an_intact_host_that_has_served_after_a_lost_link_stays_ready_on_the_next_one() {
    assert_eq!(readiness(false, &[LACKING, ALONE, COMPARING, LACKING]), [false, true, true, true]);
}

#[test]
fn a_rejected_host_is_not_the_first_one_unless_it_was_before() {
    let silent = LinkSummary { awaits_responses: true, ..ALONE };
    let rejected = LinkSummary { is_rejected: true, ..silent };
    assert_eq!(readiness(true, &[rejected, silent, EQUAL]), [false, false, true]);
    assert_eq!(readiness(true, &[ALONE, rejected]), [true, true]);
    assert_eq!(readiness(false, &[rejected]), [true]);
}

#[test]
fn an_incomplete_peer_makes_a_new_or_restored_host_ready_only_after_all_responses() {
    let one_of_two = LinkSummary { awaits_responses: true, ..EQUAL };
    for is_empty in [true, false] {
        for (links, certainty) in [(one_of_two, Certainty::Complete), (EQUAL, Certainty::Unknown)] {
            let origin =
                StoreOrigin { is_empty, was_confirmed: !is_empty, has_peers: true, ..StoreOrigin::default() };
            let mut bootstrap = Bootstrap::new(origin, true);
            assert!(!is_ready_after(&mut bootstrap, one_of_two, Certainty::Unknown));
            assert!(is_ready_after(&mut bootstrap, links, certainty));
            assert!(is_ready_after(&mut bootstrap, COMPARING, certainty));
        }
    }
}

#[test]
fn only_an_empty_host_waits_for_a_second_peer() {
    let one_of_two = LinkSummary { awaits_peers: true, ..EQUAL };
    assert_eq!((readiness(true, &[one_of_two]), readiness(false, &[one_of_two])), (vec![false], vec![true]));
}

/// Returns an intact host whose only peer has linked, and has stayed at this stage for some seconds.
fn host_with_peer(stage: Stage, is_incomplete: bool, seconds: u64) -> Bootstrap {
    let mut bootstrap = Bootstrap::new(StoreOrigin { is_confirmed: true, ..StoreOrigin::default() }, true);
    for now in (0..=seconds).map(Duration::from_secs) {
        let comparison = Comparison { link: 1, started_at: Some(Duration::ZERO), progressed: now, stage };
        let hosts = vec![("peer".to_owned(), Reachability::Linked { comparison, is_incomplete })];
        bootstrap.advance(Event::Reviewed { now, links: ALONE, proof: Proof::default(), hosts });
    }
    bootstrap
}

#[test]
fn one_of_two_hosts_delays_calls_only_briefly_and_then_still_lets_clients_prefer_another() {
    for stage in [Stage::Comparing, Stage::Lacking, Stage::Differing] {
        let early = host_with_peer(stage, false, 2);
        assert!(early.awaits_documents());
        assert_eq!(early.knows_names(|_| true), stage != Stage::Comparing);
        let late = host_with_peer(stage, false, 3);
        assert!(!late.awaits_documents() && late.knows_names(|_| true));
        assert!(late.is_isolated(|_| true));
        assert_eq!(late.is_comparing(), stage == Stage::Comparing);
    }
}

#[test]
fn peers_that_return_one_after_the_other_share_one_wait() {
    let mut bootstrap = host_with_peer(Stage::Comparing, false, 1);
    for now in [2, 3].map(Duration::from_secs) {
        let hosts = [("peer", 1), ("later", 2)].map(|(name, link)| {
            let comparison =
                Comparison { link, started_at: Some(now), progressed: now, stage: Stage::Comparing };
            (name.to_owned(), Reachability::Linked { comparison, is_incomplete: false })
        });
        bootstrap.advance(Event::Reviewed {
            now,
            links: ALONE,
            proof: Proof::default(),
            hosts: hosts.into(),
        });
        assert_eq!(bootstrap.knows_names(|_| true), now == GRACE);
    }
}

#[test]
fn an_unready_host_defers_to_other_replica_hosts() {
    let mut bootstrap = Bootstrap::new(StoreOrigin { is_confirmed: true, ..StoreOrigin::default() }, true);
    let comparison =
        Comparison { link: 1, started_at: None, progressed: Duration::ZERO, stage: Stage::Arrived };
    let hosts = vec![("peer".to_owned(), Reachability::Linked { comparison, is_incomplete: false })];
    bootstrap.advance(Event::Reviewed {
        now: Duration::ZERO,
        links: LACKING,
        proof: Proof::default(),
        hosts,
    });
    assert!(bootstrap.is_isolated(|_| true) && !bootstrap.is_isolated(|_| false));
}

#[test]
fn a_host_waits_for_a_new_peer_only_if_that_has_other_documents() {
    assert_eq!(host_with_peer(Stage::Comparing, true, 0).state(), HostState::Complete);
    assert_eq!(host_with_peer(Stage::Lacking, true, 0).state(), HostState::CatchingUp);
}

#[test]
fn a_name_does_not_wait_for_a_host_that_does_not_keep_it() {
    let bootstrap = host_with_peer(Stage::Comparing, false, 0);
    for is_replica in [true, false] {
        assert_eq!(bootstrap.is_isolated(|_| is_replica), is_replica);
        assert_eq!(bootstrap.knows_names(|_| is_replica), !is_replica);
    }
}

#[test]
fn a_resumed_host_also_waits_for_a_peer_that_was_new_before_the_pause() {
    let comparison = Comparison {
        link: 1,
        started_at: Some(Duration::ZERO),
        progressed: Duration::ZERO,
        stage: Stage::Arrived,
    };
    for reachability in [Reachability::Linked { comparison, is_incomplete: true }, Reachability::Unreachable]
    {
        let mut bootstrap = host_with_peer(Stage::Comparing, true, 0);
        let hosts = vec![("peer".to_owned(), reachability)];
        bootstrap.advance(Event::Reviewed {
            now: PROCESS_PAUSE,
            links: ALONE,
            proof: Proof::default(),
            hosts,
        });
        assert_eq!(bootstrap.state(), HostState::CatchingUp);
    }
}
