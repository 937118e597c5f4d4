//! A machine that is reverted to a memory snapshot writes under ids that it has used before.

use std::time::Duration;

use crdt_core::{Doc, OrSet, Replica, ReplicaId};
use crdt_sync::proto::{Engine, Event};

use super::lab::{SetLab, config, short_log};

const MINUTE: Duration = Duration::from_secs(60);

/// Puts `vm` into the state of its snapshot, and returns its id. An engine is deterministic, so the same seed and the same
/// writes give the same memory.
fn revert(lab: &mut SetLab) -> ReplicaId {
    lab.stop("vm");
    let config = lab.engine("peer").config().clone();
    lab.engines.push(("vm", Engine::new(config, [7; 32], lab.now).expect("a valid configuration")));
    lab.insert_all("vm", 0..4);
    lab.insert("vm", 4).replica
}

fn sync(lab: &mut SetLab) {
    lab.link("vm", "peer");
    lab.run_for(MINUTE);
}

/// Takes the events of a node. Returns the reported ids, and the count of divergences.
fn reports(lab: &mut SetLab, name: &str) -> (Vec<ReplicaId>, u64) {
    let ids = lab.events(name).into_iter().filter_map(|event| match event {
        Event::ReplicaIdReused { replica } => Some(replica),
        _ => None,
    });
    (ids.collect(), lab.engine(name).status().counters.diverged)
}

/// The node logs an error and takes a new id, unless it has already written as much as it had lost.
#[test]
fn a_reverted_node_reports_its_reused_id_once_and_an_empty_restart_ends_the_divergence() {
    for config in [config(), short_log()] {
        let mut lab = SetLab::new(&["peer"], &config);
        revert(&mut lab);
        lab.insert_all("vm", 100..130);
        sync(&mut lab);

        let id = revert(&mut lab);
        lab.insert("vm", 200);
        sync(&mut lab);
        assert_eq!(reports(&mut lab, "vm"), (vec![id], 1), "the report needs no further write");
        assert!(!lab.contains("peer", 200) && !lab.contains("vm", 100), "both writes have one id");

        assert_ne!(lab.insert("vm", 201).replica, id);
        lab.run_for(MINUTE);
        assert_eq!((reports(&mut lab, "vm"), reports(&mut lab, "peer")), ((vec![], 1), (vec![], 0)));

        lab.start("vm", &config);
        sync(&mut lab);
        assert_eq!(lab.elements("vm"), Vec::from_iter((0..5).chain(100..130).chain([201])));
        assert_eq!(lab.elements("peer"), lab.elements("vm"));
    }
}

/// Removals take update ids, but no dots.
#[test]
fn a_reverted_node_that_gets_back_only_removals_loses_no_later_write() {
    let mut lab = SetLab::new(&["peer"], &config());
    revert(&mut lab);
    lab.remove_all("vm", 0..3);
    sync(&mut lab);

    let id = revert(&mut lab);
    sync(&mut lab);
    assert_ne!(lab.insert("vm", 200).replica, id);
    lab.run_for(MINUTE);
    assert_eq!(lab.elements("peer"), [3, 4, 200]);
    assert_eq!(reports(&mut lab, "vm"), (vec![id], 1));
}

#[test]
fn a_peer_that_claims_each_new_id_causes_one_event_for_each() {
    let mut lab = SetLab::new(&["peer", "vm"], &config());
    sync(&mut lab);
    for element in 0..18 {
        let mut twin = Replica::new(lab.insert("vm", element).replica);
        let claim = Doc::<OrSet<u64>>::new().update(&mut twin, |set| set.extend(100..110));
        let now = lab.now;
        lab.engine("peer").import(now, claim).expect("a small import");
        lab.run_for(Duration::from_secs(5));
    }
    let (events, count) = reports(&mut lab, "vm");
    assert_eq!((events.len(), count), (18, 18));
}

#[test]
fn imports_of_own_data_and_failed_edits_are_no_reuse() {
    let mut lab = SetLab::new(&["peer"], &config());
    let id = revert(&mut lab);
    let saved = lab.engine("vm").doc().to_delta();
    lab.remove("vm", 0);
    let now = lab.now;
    let failed = lab.engine("vm").try_update(now, |set| {
        set.insert(5);
        Err::<(), _>("rejected")
    });
    assert!(failed.is_err());
    for name in ["peer", "vm"] {
        lab.engine(name).import(now, saved.clone()).expect("a small import");
    }
    sync(&mut lab);
    assert_eq!(lab.insert("vm", 6).replica, id);
    assert_eq!(reports(&mut lab, "vm"), (vec![], 0));
}
