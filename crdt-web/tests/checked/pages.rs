//! Honest browser clients under connection failures, host failures and clock skew.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crdt_core::inspect::Objection;
use crdt_core::{Delta, Json};
use crdt_sync::proto::Checks;

use super::world::{A, B, Edit, World, checks};

const EACH_KIND: Edit<'static> = &|doc| {
    doc.at("/sum")?.add(1)?;
    doc.at("/text")?.text()?.push_str("hi");
    doc.at("/list")?.push()?.set("item")
};
const EACH_KIND_ONCE: &str = r#"{"sum": 1, "text": "hi", "list": ["item"]}"#;

#[test]
fn a_change_that_reaches_two_hosts_counts_once() {
    let mut world = World::new();
    let tab = world.open_connected("ann", A);
    world.partition();
    world.tabs[tab].is_inbound_blocked = true;
    world.edit(tab, EACH_KIND);
    world.run(1);
    assert_eq!(world.tabs[tab].client.unsent(), Some(1));
    world.connect(tab, B);
    world.run(1);
    assert_eq!(world.doc(A).value(), world.doc(B).value());
    world.link();
    world.run(30);
    world.assert_all(EACH_KIND_ONCE);
    assert!(world.hosts.iter().all(|host| host.voided.is_empty()));
    assert_eq!((world.tabs[tab].outbox_len(), world.tabs[tab].rebuilds), (0, 0));
}

#[test]
fn a_verdict_waits_for_the_store_and_the_outbox_for_all_members() {
    let mut world = World::new();
    let tab = world.open_connected("ann", A);
    world.hosts.iter_mut().for_each(|host| host.is_disk_blocked = true);
    world.edit(tab, EACH_KIND);
    world.tabs[tab].client.checkpoint();
    world.run(30);
    assert!(!world.tabs[tab].client.is_checkpoint_saved());
    world.hosts[A].is_disk_blocked = false;
    world.run(30);
    assert_eq!((world.tabs[tab].client.is_checkpoint_saved(), world.tabs[tab].outbox_len()), (true, 1));
    world.hosts[B].is_disk_blocked = false;
    world.run(30);
    assert_eq!(world.tabs[tab].outbox_len(), 0);
}

/// Returns a tab that has overwritten a value that only host A has, and then reconnected to host B.
fn overwrite_and_fail_over(world: &mut World) -> usize {
    world.write(A, &|doc| doc.set_at("/other", 0));
    world.run(1);
    let tab = world.open_connected("ann", A);
    world.partition();
    world.hosts[A].is_disk_blocked = true;
    world.write(A, &|doc| doc.set_at("/x", "old"));
    world.run(1);
    world.disconnect(tab);
    world.edit(tab, &|doc| doc.set_at("/x", "new"));
    world.connect(tab, B);
    world.run(60);
    assert_eq!(world.doc(B).value_at("/x"), Some("new".into()));
    assert!(world.tabs[tab].client.waiting().unwrap().contains("lacks data"));
    tab
}

#[test]
fn a_removal_waits_until_the_host_has_the_value() {
    let mut world = World::new();
    let tab = overwrite_and_fail_over(&mut world);
    world.hosts[A].is_disk_blocked = false;
    world.link();
    world.run(30);
    world.assert_all(r#"{"other": 0, "x": "new"}"#);
    assert_eq!((world.doc(A).conflicts_at("").len(), world.tabs[tab].rebuilds), (0, 0));
}

#[test]
fn a_client_drops_data_that_the_cluster_has_lost() {
    let mut world = World::new();
    let tab = overwrite_and_fail_over(&mut world);
    world.restart(A, None);
    world.link();
    world.run(60);
    world.assert_all(r#"{"other": 0, "x": "new"}"#);
    assert!(matches!(world.tabs[tab].reasons()[..], [reason] if reason.contains("lost")));
}

#[test]
fn a_client_without_edits_drops_a_lost_update_too() {
    let mut world = World::new();
    world.write(A, &|doc| doc.set_at("/kept", 1));
    let tab = world.open_connected("ann", A);
    world.partition();
    world.hosts[A].is_disk_blocked = true;
    world.write(A, &|doc| doc.set_at("/lost", 1));
    world.run(1);
    world.restart(A, None);
    world.link();
    world.connect(tab, A);
    world.run(30);
    world.assert_all(r#"{"kept": 1}"#);
    assert!(matches!(world.tabs[tab].reasons()[..], [reason] if reason.contains("have lost data")));
}

#[test]
fn a_wrong_clock_delays_only_the_changes_before_the_next_link() {
    let mut world = World::new();
    let tab = world.open_connected("ann", A);
    world.edit(tab, &|doc| doc.set_at("/first", 1));
    world.disconnect(tab);
    world.tabs[tab].clock_lead_ms = 600_000;
    world.edit(tab, &|doc| doc.set_at("/early", 1));
    world.connect(tab, A);
    world.run(1);
    world.edit(tab, &|doc| doc.set_at("/corrected", 1));
    world.run(3);
    assert_eq!(world.doc(B).keys().collect::<Vec<_>>(), ["corrected", "first"]);
    assert!(world.tabs[tab].client.waiting().unwrap().contains("clock"));
    world.run(560);
    world.assert_all(r#"{"first": 1, "early": 1, "corrected": 1}"#);
}

#[test]
fn a_corrected_clock_delays_nothing() {
    for (error, moment) in [-3_600_000, 3_600_000]
        .into_iter()
        .flat_map(|error| ["online", "offline", "closed"].map(|it| (error, it)))
    {
        let mut world = World::new();
        let mut tab = world.open("ann", BTreeMap::new());
        world.tabs[tab].clock_lead_ms = error;
        world.connect(tab, A);
        world.run(1);
        world.edit(tab, &|doc| doc.set_at("/a", 1));
        if moment != "online" {
            world.disconnect(tab);
        }
        if moment == "closed" {
            tab = world.open("ann", world.tabs[tab].store.clone());
        }
        world.tabs[tab].clock_lead_ms = 0;
        world.edit(tab, &|doc| doc.set_at("/a", 2));
        world.connect(tab, A);
        world.run(1);
        world.assert_all(r#"{"a": 2}"#);
    }
}

#[test]
fn a_clock_that_goes_wrong_during_a_link_delays_nothing() {
    let mut world = World::new();
    let tab = world.open_connected("ann", A);
    world.tabs[tab].clock_lead_ms = 3_600_000;
    world.edit(tab, &|doc| doc.set_at("/a", 1));
    world.run(1);
    world.assert_all(r#"{"a": 1}"#);
}

#[test]
fn of_three_offline_changes_only_the_bad_one_is_dropped() {
    let mut world = World::new();
    world.write(A, &|doc| doc.set_at("/second", "good"));
    let tab = world.open_connected("ann", A);
    world.disconnect(tab);
    world.edit(tab, EACH_KIND);
    world.edit(tab, &|doc| doc.set_at("/second", "bad"));
    world.tabs[tab].client.annotate(&|| "the second".to_owned());
    world.edit(tab, EACH_KIND);
    world.connect(tab, A);
    world.run(1);
    world.edit(tab, EACH_KIND);
    world.run(1);
    world.assert_all(r#"{"sum": 3, "text": "hihihi", "list": ["item", "item", "item"], "second": "good"}"#);
    assert_eq!(world.tabs[tab].reasons(), ["/second is bad"]);
    assert_eq!(world.tabs[tab].rejected[0].note, "the second");
}

#[test]
fn the_changes_of_closed_tabs_arrive_under_their_ids_and_their_user() {
    let mut world = World::new();
    let tabs = [world.open_connected("ann", A), world.open_connected("ann", A)];
    for tab in tabs {
        world.disconnect(tab);
        world.edit(tab, EACH_KIND);
    }
    let stranger = world.open("bob", world.tabs[tabs[0]].store.clone());
    world.connect(stranger, B);
    world.run(30);
    assert!(world.doc(B).is_new() && world.tabs[stranger].client.waiting().unwrap().contains("ann"));
    assert!(world.tabs[stranger].client.drop_waiting());

    let next = world.open("ann", world.tabs[tabs[0]].store.clone());
    world.merge(next, tabs[1]);
    world.connect(next, B);
    world.run(30);
    world.assert_all(r#"{"sum": 2, "text": "hihi", "list": ["item", "item"]}"#);
    assert_eq!(world.tabs[stranger].rejected, []);
    for tab in tabs {
        let (id, _) = world.tabs[tab].client.doc().context().iter().map(|(id, _)| (id, ())).next().unwrap();
        assert_eq!(world.doc(A).authors(id), ["ann"]);
    }
}

#[test]
fn a_change_survives_the_loss_of_its_hosts_disk() {
    for next in [A, B] {
        let mut world = World::new();
        let tab = world.open_connected("ann", A);
        world.partition();
        world.edit(tab, EACH_KIND);
        world.run(30);
        assert_eq!(world.tabs[tab].client.unsent(), Some(0));
        world.restart(A, Some(Default::default()));
        world.connect(tab, next);
        world.run(5);
        assert_eq!(world.tabs[tab].client.waiting().is_some(), next == A);
        world.link();
        world.run(60);
        world.assert_all(EACH_KIND_ONCE);
        assert_eq!(world.tabs[tab].rejected, []);
    }
}

#[test]
fn a_user_at_the_quota_loses_nothing_and_can_free_space() {
    let mut world = World::new();
    world.hosts[A].checks = Some(checks().quota(60_000));
    let [ann, bob] = ["ann", "bob"].map(|user| world.open_connected(user, A));
    world.edit(ann, &|doc| doc.set_at("/large", "x".repeat(59_300)));
    // Queues more changes than the client submits in one pass.
    (0..300).for_each(|_| world.edit(ann, &|doc| doc.at("/text")?.text().map(|text| text.push_str("a"))));
    world.edit(bob, &|doc| doc.set_at("/bob", 1));
    world.run(30);
    assert!(world.tabs[ann].client.waiting().unwrap().contains("the quota is 60000"));
    assert!(
        world.doc(B).get("bob").is_some() && world.doc(B).get("text").is_none_or(|text| text.size() < 30)
    );
    world.edit(ann, &|doc| doc.remove_at("/large"));
    world.run(60);
    world.assert_all(&format!(r#"{{"bob": 1, "text": "{}"}}"#, "a".repeat(300)));
}

#[test]
fn changes_keep_their_order_behind_a_deferred_one() {
    let mut world = World::new();
    let calls = Arc::new(AtomicUsize::new(0));
    world.hosts[A].checks = Some(Checks::new().rule(move |change, _| {
        let is_slow = change.added().len() <= 4 && calls.fetch_add(1, Ordering::Relaxed) % 3 < 2;
        if is_slow { Ok(()) } else { Err(Objection::Later("too fast".to_owned())) }
    }));
    let tab = world.open_connected("ann", A);
    for digit in 0..10 {
        world.edit(tab, &|doc| doc.at("/text")?.text().map(|text| text.push_str(&digit.to_string())));
    }
    for _ in 0..10 {
        world.run(1);
        let text = world.doc(A).get("text").unwrap().as_text().unwrap().to_string();
        assert!("0123456789".starts_with(&text), "{text}");
    }
    world.assert_all(r#"{"text": "0123456789"}"#);
}

#[test]
fn a_rejected_change_reappears_if_another_host_accepted_it() {
    let mut world = World::new();
    world.hosts[B].checks = Some(Checks::new());
    let tab = world.open_connected("ann", B);
    world.partition();
    world.edit(tab, &|doc| doc.set_at("/x", "bad"));
    world.run(1);
    world.connect(tab, A);
    world.run(1);
    assert_eq!((world.tabs[tab].reasons(), world.tabs[tab].client.doc().kind()), (vec!["/x is bad"], None));
    world.link();
    world.run(30);
    world.assert_all(r#"{"x": "bad"}"#);
}

#[test]
fn edits_from_before_the_first_link_arrive_as_one_change() {
    let mut world = World::new();
    let first = world.open("ann", BTreeMap::new());
    let content = Delta::<Json>::initial(|doc| {
        Ok::<_, Box<dyn std::error::Error>>(doc.set([("title", "Hello"), ("gone", "soon")])?)
    });
    world.tabs[first].client.initialize(world.now, content.unwrap()).unwrap();
    world.edit(first, EACH_KIND);
    let second = world.open("ann", world.tabs[first].store.clone());
    world.edit(second, &|doc| doc.remove_at("/gone"));
    world.edit(second, &|doc| doc.set_at("/title", "Mine"));
    world.tabs[second].client.checkpoint();
    world.connect(second, A);
    world.run(30);
    world.assert_all(&EACH_KIND_ONCE.replace('}', r#", "title": "Mine"}"#));
    let tab = &world.tabs[second];
    assert_eq!((tab.rebuilds, tab.reasons().len(), tab.outbox_len()), (1, 0, 0));
    assert!(tab.client.is_checkpoint_saved());
}

#[test]
fn a_client_adapts_when_its_host_toggles_validation() {
    let mut world = World::new();
    let tab = world.open_connected("ann", A);
    for round in 0..4 {
        world.disconnect(tab);
        world.edit(tab, &|doc| doc.at("/offline")?.add(1));
        world.hosts[A].checks = (round % 2 == 1).then(checks);
        world.connect(tab, A);
        world.run(1);
        world.edit(tab, &|doc| doc.at("/online")?.add(1));
        world.run(30);
        world.assert_all(&format!(r#"{{"offline": {0}, "online": {0}}}"#, round + 1));
        assert_eq!(
            world.tabs[tab].outbox_len(),
            usize::from(round % 2 == 0),
            "an open host needs only the key"
        );
    }
    assert_eq!(world.tabs[tab].rejected, []);
}

#[test]
fn unsent_edits_without_a_key_are_rejected_as_a_whole() {
    let mut world = World::new();
    world.hosts[A].checks = None;
    world.write(A, &|doc| doc.set_at("/x", "kept"));
    let old = world.open_connected("ann", A);
    world.disconnect(old);
    world.edit(old, &|doc| doc.set_at("/x", "unsent"));
    let mut store = world.tabs[old].store.clone();
    // Version 0.1.1 stores no keys.
    store.retain(|key, _| !key.starts_with("outbox/"));
    let tab = world.open("ann", store);
    world.connect(tab, B);
    world.run(2);
    world.assert_all(r#"{"x": "kept"}"#);
    assert!(matches!(world.tabs[tab].reasons()[..], [reason] if reason.contains("earlier release")));
}

#[test]
fn receipts_are_garbage_collected_once_stable() {
    let sizes = [None, Some(checks())].map(|checks| {
        let mut world = World::new();
        world.hosts[A].checks = checks;
        let tab = world.open_connected("ann", A);
        for key in 0..5_000 {
            world.edit(tab, &|doc| {
                doc.at("/text")?.text().map(|text| text.push_str(&"lorem "[key % 6..][..1]))
            });
        }
        world.run(30);
        assert_eq!(world.doc(B).get("text").unwrap().size(), 5_000);
        world.doc(B).encode_content().unwrap().len()
    });
    assert!(sizes[1] < sizes[0] + 200, "{sizes:?}");
}

#[test]
fn removing_already_removed_increments_is_not_rejected() {
    let mut world = World::new();
    world.write(A, &|doc| doc.at("/sum")?.add(1));
    let tab = world.open_connected("ann", A);
    world.disconnect(tab);
    world.edit(tab, &|doc| doc.remove_at("/sum"));
    world.write(A, &|doc| doc.remove_at("/sum"));
    // This increment drops all records of the first one.
    world.write(A, &|doc| doc.at("/sum")?.add(5));
    world.connect(tab, A);
    world.run(60);
    world.assert_all(r#"{"sum": 5}"#);
    assert_eq!((world.tabs[tab].reasons(), world.tabs[tab].rebuilds), (vec![], 0));
}

#[test]
fn the_next_user_of_a_tab_writes_under_another_id() {
    let mut world = World::new();
    let tab = world.open_connected("ann", A);
    for user in ["ann", "bob"] {
        world.tabs[tab].user = user;
        world.connect(tab, A);
        world.run(1);
        world.edit(tab, &|doc| doc.set_at(&format!("/{user}"), 1));
        world.run(30);
    }
    world.assert_all(r#"{"ann": 1, "bob": 1}"#);
}

#[test]
fn a_client_drops_a_lost_update_merged_from_a_closed_tab() {
    let mut world = World::new();
    world.write(A, &|doc| doc.set_at("/kept", 1));
    let (closed, tab) = (world.open_connected("ann", A), world.open_connected("ann", B));
    world.edit(tab, &|doc| doc.set_at("/kept", 2));
    world.run(30);
    world.partition();
    world.hosts[A].is_disk_blocked = true;
    world.write(A, &|doc| doc.set_at("/lost", 1));
    world.run(1);
    world.restart(A, None);
    world.link();
    world.merge(tab, closed);
    world.run(60);
    world.assert_all(r#"{"kept": 2}"#);
}

#[test]
fn a_client_keeps_no_key_of_a_closed_tab_whose_updates_it_has() {
    let mut world = World::new();
    let (tab, closed) = (world.open_connected("ann", A), world.open("ann", BTreeMap::new()));
    world.edit(closed, &|_| Ok(()));
    world.merge(tab, closed);
    world.run(1);
    assert_eq!((world.tabs[closed].outbox_len(), world.tabs[tab].outbox_len()), (1, 0));
    world.merge(closed, tab);
    world.connect(closed, A);
    world.run(1);
    assert_eq!(world.tabs[closed].outbox_len(), 0);
}

#[test]
fn a_client_drops_the_parts_of_a_state_that_its_host_has_lost() {
    let mut world = World::new();
    world.write(A, &|doc| doc.set_at("/kept", 1));
    world.run(1);
    world.partition();
    world.hosts[A].is_disk_blocked = true;
    (0..300).for_each(|key| world.write(A, &|doc| doc.set_at(&format!("/{}", key % 200), key)));
    let (tab, now) = (world.open("ann", BTreeMap::new()), world.now);
    world.connect(tab, A);
    let (host, link) = (&mut world.hosts[A].engine, world.tabs[tab].link.unwrap().1);
    let client = &mut world.tabs[tab].client;
    while client.doc().live_len() == 0 {
        std::iter::from_fn(|| client.next_message(now))
            .for_each(|it| host.handle_message(link, &it, now).unwrap());
        client.receive(&host.poll_message(link, 200, now).unwrap(), now).unwrap();
    }
    world.restart(A, None);
    world.link();
    world.connect(tab, A);
    world.run(60);
    world.assert_all(r#"{"kept": 1}"#);
    assert!(world.tabs[tab].client.is_current());
}

#[test]
fn a_smaller_value_passes_at_a_limit() {
    let limited = Checks::<Json>::new().rule(|change, _| match change.bytes() {
        ..5_000 => Ok(()),
        _ => Err(Objection::Later("too much".to_owned())),
    });
    for checks in [checks().quota(5_000), limited] {
        let mut world = World::new();
        world.hosts[A].checks = Some(checks);
        let tab = world.open_connected("ann", A);
        for len in [4_000, 2_000] {
            world.edit(tab, &|doc| doc.set_at("/a", "x".repeat(len)));
            world.run(0);
            assert_eq!(world.tabs[tab].client.unsent(), Some(0));
        }
        world
            .edit(tab, &|doc| doc.set_at("/card", [("image", "x".repeat(6_000)), ("title", "t".to_owned())]));
        world.run(5);
        assert!(world.tabs[tab].client.waiting().is_some());
        world.edit(tab, &|doc| doc.set_at("/card/image", "none"));
        world.run(30);
        world.assert_all(&format!(
            r#"{{"a": "{}", "card": {{"image": "none", "title": "t"}}}}"#,
            "x".repeat(2_000)
        ));
    }
}

#[test]
fn accepted_changes_of_the_previous_user_do_not_stay_pending() {
    let mut world = World::new();
    let tab = world.open_connected("ann", A);
    world.edit(tab, &|doc| doc.set_at("/ann", 1));
    world.run(0);
    world.disconnect(tab);
    let next = world.open("bob", world.tabs[tab].store.clone());
    world.connect(next, A);
    world.run(1);
    world.assert_all(r#"{"ann": 1}"#);
}
