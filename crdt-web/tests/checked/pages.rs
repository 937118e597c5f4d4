//! Honest browser clients under connection failures, host failures and clock skew.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crdt_core::{Delta, Json, Objection};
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
    let page = world.visit("ann", A);
    world.cut();
    world.pages[page].is_deaf = true;
    world.edit(page, EACH_KIND);
    world.run(1);
    assert_eq!(world.pages[page].client.unsent(), Some(1));
    world.connect(page, B);
    world.run(1);
    assert_eq!(world.doc(A).value(), world.doc(B).value());
    world.link();
    world.run(30);
    world.assert_all(EACH_KIND_ONCE);
    assert!(world.hosts.iter().all(|host| host.voided.is_empty()));
    assert_eq!((world.pages[page].outbox(), world.pages[page].rebuilds), (0, 0));
}

#[test]
fn a_verdict_waits_for_the_store_and_the_outbox_for_all_members() {
    let mut world = World::new();
    let page = world.visit("ann", A);
    world.hosts.iter_mut().for_each(|host| host.is_disk_blocked = true);
    world.edit(page, EACH_KIND);
    world.pages[page].client.checkpoint();
    world.run(30);
    assert!(!world.pages[page].client.is_checkpoint_saved());
    world.hosts[A].is_disk_blocked = false;
    world.run(30);
    assert_eq!((world.pages[page].client.is_checkpoint_saved(), world.pages[page].outbox()), (true, 1));
    world.hosts[B].is_disk_blocked = false;
    world.run(30);
    assert_eq!(world.pages[page].outbox(), 0);
}

/// Returns a tab that has overwritten a value that only host A has, and then reconnected to host B.
fn replace_what_b_lacks(world: &mut World) -> usize {
    world.write(A, &|doc| doc.set_at("/other", 0));
    world.run(1);
    let page = world.visit("ann", A);
    world.cut();
    world.hosts[A].is_disk_blocked = true;
    world.write(A, &|doc| doc.set_at("/x", "old"));
    world.run(1);
    world.disconnect(page);
    world.edit(page, &|doc| doc.set_at("/x", "new"));
    world.connect(page, B);
    world.run(60);
    assert_eq!(world.doc(B).value_at("/x"), Some("new".into()));
    assert!(world.pages[page].client.waiting().unwrap().contains("lacks data"));
    page
}

#[test]
fn a_removal_waits_until_the_host_has_the_value() {
    let mut world = World::new();
    let page = replace_what_b_lacks(&mut world);
    world.hosts[A].is_disk_blocked = false;
    world.link();
    world.run(30);
    world.assert_all(r#"{"other": 0, "x": "new"}"#);
    assert_eq!((world.doc(A).conflicts_at("").len(), world.pages[page].rebuilds), (0, 0));
}

#[test]
fn a_page_drops_what_the_cluster_has_lost() {
    let mut world = World::new();
    let page = replace_what_b_lacks(&mut world);
    world.restart(A, None);
    world.link();
    world.run(60);
    world.assert_all(r#"{"other": 0, "x": "new"}"#);
    assert!(matches!(world.pages[page].reasons()[..], [reason] if reason.contains("lost")));
}

#[test]
fn a_page_without_edits_drops_a_lost_update_too() {
    let mut world = World::new();
    world.write(A, &|doc| doc.set_at("/kept", 1));
    let page = world.visit("ann", A);
    world.cut();
    world.hosts[A].is_disk_blocked = true;
    world.write(A, &|doc| doc.set_at("/lost", 1));
    world.run(1);
    world.restart(A, None);
    world.link();
    world.connect(page, A);
    world.run(30);
    world.assert_all(r#"{"kept": 1}"#);
    assert!(matches!(world.pages[page].reasons()[..], [reason] if reason.contains("have lost data")));
}

#[test]
fn a_wrong_clock_delays_only_the_changes_before_the_next_link() {
    let mut world = World::new();
    let page = world.visit("ann", A);
    world.edit(page, &|doc| doc.set_at("/first", 1));
    world.disconnect(page);
    world.pages[page].clock_lead_ms = 600_000;
    world.edit(page, &|doc| doc.set_at("/early", 1));
    world.connect(page, A);
    world.run(1);
    world.edit(page, &|doc| doc.set_at("/corrected", 1));
    world.run(3);
    assert_eq!(world.doc(B).keys().collect::<Vec<_>>(), ["corrected", "first"]);
    assert!(world.pages[page].client.waiting().unwrap().contains("clock"));
    world.run(560);
    world.assert_all(r#"{"first": 1, "early": 1, "corrected": 1}"#);
}

#[test]
fn a_clock_that_is_put_right_delays_nothing() {
    for (error, moment) in [-3_600_000, 3_600_000]
        .into_iter()
        .flat_map(|error| ["online", "offline", "closed"].map(|it| (error, it)))
    {
        let mut world = World::new();
        let mut page = world.open("ann", BTreeMap::new());
        world.pages[page].clock_lead_ms = error;
        world.connect(page, A);
        world.run(1);
        world.edit(page, &|doc| doc.set_at("/a", 1));
        if moment != "online" {
            world.disconnect(page);
        }
        if moment == "closed" {
            page = world.open("ann", world.pages[page].store.clone());
        }
        world.pages[page].clock_lead_ms = 0;
        world.edit(page, &|doc| doc.set_at("/a", 2));
        world.connect(page, A);
        world.run(1);
        world.assert_all(r#"{"a": 2}"#);
    }
}

#[test]
fn a_clock_that_goes_wrong_during_a_link_delays_nothing() {
    let mut world = World::new();
    let page = world.visit("ann", A);
    world.pages[page].clock_lead_ms = 3_600_000;
    world.edit(page, &|doc| doc.set_at("/a", 1));
    world.run(1);
    world.assert_all(r#"{"a": 1}"#);
}

#[test]
fn of_three_offline_changes_only_the_bad_one_is_dropped() {
    let mut world = World::new();
    world.write(A, &|doc| doc.set_at("/second", "good"));
    let page = world.visit("ann", A);
    world.disconnect(page);
    world.edit(page, EACH_KIND);
    world.edit(page, &|doc| doc.set_at("/second", "bad"));
    world.pages[page].client.annotate(&|| "the second".to_owned());
    world.edit(page, EACH_KIND);
    world.connect(page, A);
    world.run(1);
    world.edit(page, EACH_KIND);
    world.run(1);
    world.assert_all(r#"{"sum": 3, "text": "hihihi", "list": ["item", "item", "item"], "second": "good"}"#);
    assert_eq!(world.pages[page].reasons(), ["/second is bad"]);
    assert_eq!(world.pages[page].refused[0].note, "the second");
}

#[test]
fn the_changes_of_closed_tabs_arrive_under_their_ids_and_their_user() {
    let mut world = World::new();
    let tabs = [world.visit("ann", A), world.visit("ann", A)];
    for tab in tabs {
        world.disconnect(tab);
        world.edit(tab, EACH_KIND);
    }
    let stranger = world.open("bob", world.pages[tabs[0]].store.clone());
    world.connect(stranger, B);
    world.run(30);
    assert!(world.doc(B).is_new() && world.pages[stranger].client.waiting().unwrap().contains("ann"));
    assert!(world.pages[stranger].client.drop_waiting());

    let next = world.open("ann", world.pages[tabs[0]].store.clone());
    world.merge(next, tabs[1]);
    world.connect(next, B);
    world.run(30);
    world.assert_all(r#"{"sum": 2, "text": "hihi", "list": ["item", "item"]}"#);
    assert_eq!(world.pages[stranger].refused, []);
    for tab in tabs {
        let (id, _) = world.pages[tab].client.doc().context().iter().map(|(id, _)| (id, ())).next().unwrap();
        assert_eq!(world.doc(A).authors(id), ["ann"]);
    }
}

#[test]
fn a_change_survives_the_disk_of_its_host() {
    for next in [A, B] {
        let mut world = World::new();
        let page = world.visit("ann", A);
        world.cut();
        world.edit(page, EACH_KIND);
        world.run(30);
        assert_eq!(world.pages[page].client.unsent(), Some(0));
        world.restart(A, Some(Default::default()));
        world.connect(page, next);
        world.run(5);
        assert_eq!(world.pages[page].client.waiting().is_some(), next == A);
        world.link();
        world.run(60);
        world.assert_all(EACH_KIND_ONCE);
        assert_eq!(world.pages[page].refused, []);
    }
}

#[test]
fn a_user_at_the_quota_loses_nothing_and_can_make_room() {
    let mut world = World::new();
    world.hosts[A].checks = Some(checks().quota(60_000));
    let [ann, bob] = ["ann", "bob"].map(|user| world.visit(user, A));
    world.edit(ann, &|doc| doc.set_at("/large", "x".repeat(59_300)));
    // Queues more changes than the client submits in one pass.
    (0..300).for_each(|_| world.edit(ann, &|doc| doc.at("/text")?.text().map(|text| text.push_str("a"))));
    world.edit(bob, &|doc| doc.set_at("/bob", 1));
    world.run(30);
    assert!(world.pages[ann].client.waiting().unwrap().contains("the quota is 60000"));
    assert!(
        world.doc(B).get("bob").is_some() && world.doc(B).get("text").is_none_or(|text| text.size() < 30)
    );
    world.edit(ann, &|doc| doc.remove_at("/large"));
    world.run(60);
    world.assert_all(&format!(r#"{{"bob": 1, "text": "{}"}}"#, "a".repeat(300)));
}

#[test]
fn changes_keep_their_order_behind_one_that_a_rule_puts_off() {
    let mut world = World::new();
    let calls = Arc::new(AtomicUsize::new(0));
    world.hosts[A].checks = Some(Checks::new().rule(move |change, _| {
        let is_slow = change.added().len() <= 4 && calls.fetch_add(1, Ordering::Relaxed) % 3 < 2;
        if is_slow { Ok(()) } else { Err(Objection::Later("too fast".to_owned())) }
    }));
    let page = world.visit("ann", A);
    for digit in 0..10 {
        world.edit(page, &|doc| doc.at("/text")?.text().map(|text| text.push_str(&digit.to_string())));
    }
    for _ in 0..10 {
        world.run(1);
        let text = world.doc(A).get("text").unwrap().as_text().unwrap().to_string();
        assert!("0123456789".starts_with(&text), "{text}");
    }
    world.assert_all(r#"{"text": "0123456789"}"#);
}

#[test]
fn a_refused_change_returns_if_another_host_has_taken_it() {
    let mut world = World::new();
    world.hosts[B].checks = Some(Checks::new());
    let page = world.visit("ann", B);
    world.cut();
    world.edit(page, &|doc| doc.set_at("/x", "bad"));
    world.run(1);
    world.connect(page, A);
    world.run(1);
    assert_eq!(
        (world.pages[page].reasons(), world.pages[page].client.doc().kind()),
        (vec!["/x is bad"], None)
    );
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
    world.pages[first].client.initialize(world.now, content.unwrap()).unwrap();
    world.edit(first, EACH_KIND);
    let second = world.open("ann", world.pages[first].store.clone());
    world.edit(second, &|doc| doc.remove_at("/gone"));
    world.edit(second, &|doc| doc.set_at("/title", "Mine"));
    world.pages[second].client.checkpoint();
    world.connect(second, A);
    world.run(30);
    world.assert_all(&EACH_KIND_ONCE.replace('}', r#", "title": "Mine"}"#));
    let page = &world.pages[second];
    assert_eq!((page.rebuilds, page.reasons().len(), page.outbox()), (1, 0, 0));
    assert!(page.client.is_checkpoint_saved());
}

#[test]
fn a_page_follows_a_host_between_the_modes() {
    let mut world = World::new();
    let page = world.visit("ann", A);
    for round in 0..4 {
        world.disconnect(page);
        world.edit(page, &|doc| doc.at("/offline")?.add(1));
        world.hosts[A].checks = (round % 2 == 1).then(checks);
        world.connect(page, A);
        world.run(1);
        world.edit(page, &|doc| doc.at("/online")?.add(1));
        world.run(30);
        world.assert_all(&format!(r#"{{"offline": {0}, "online": {0}}}"#, round + 1));
        assert_eq!(
            world.pages[page].outbox(),
            usize::from(round % 2 == 0),
            "an open host needs only the key"
        );
    }
    assert_eq!(world.pages[page].refused, []);
}

#[test]
fn unsent_edits_without_a_key_are_refused_as_a_whole() {
    let mut world = World::new();
    world.hosts[A].checks = None;
    world.write(A, &|doc| doc.set_at("/x", "kept"));
    let old = world.visit("ann", A);
    world.disconnect(old);
    world.edit(old, &|doc| doc.set_at("/x", "unsent"));
    let mut store = world.pages[old].store.clone();
    // Version 0.1.1 stores no keys.
    store.retain(|key, _| !key.starts_with("outbox/"));
    let page = world.open("ann", store);
    world.connect(page, B);
    world.run(2);
    world.assert_all(r#"{"x": "kept"}"#);
    assert!(matches!(world.pages[page].reasons()[..], [reason] if reason.contains("earlier release")));
}

#[test]
fn receipts_go_when_all_members_agree() {
    let sizes = [None, Some(checks())].map(|checks| {
        let mut world = World::new();
        world.hosts[A].checks = checks;
        let page = world.visit("ann", A);
        for key in 0..5_000 {
            world.edit(page, &|doc| {
                doc.at("/text")?.text().map(|text| text.push_str(&"lorem "[key % 6..][..1]))
            });
        }
        world.run(30);
        assert_eq!(world.doc(B).get("text").unwrap().size(), 5_000);
        world.doc(B).encode().unwrap().len()
    });
    assert!(sizes[1] < sizes[0] + 200, "{sizes:?}");
}

#[test]
fn a_removal_of_increments_that_are_gone_already_is_no_refusal() {
    let mut world = World::new();
    world.write(A, &|doc| doc.at("/sum")?.add(1));
    let page = world.visit("ann", A);
    world.disconnect(page);
    world.edit(page, &|doc| doc.remove_at("/sum"));
    world.write(A, &|doc| doc.remove_at("/sum"));
    // This increment drops all records of the first one.
    world.write(A, &|doc| doc.at("/sum")?.add(5));
    world.connect(page, A);
    world.run(60);
    world.assert_all(r#"{"sum": 5}"#);
    assert_eq!((world.pages[page].reasons(), world.pages[page].rebuilds), (vec![], 0));
}

#[test]
fn the_next_user_of_a_tab_writes_under_another_id() {
    let mut world = World::new();
    let page = world.visit("ann", A);
    for user in ["ann", "bob"] {
        world.pages[page].user = user;
        world.connect(page, A);
        world.run(1);
        world.edit(page, &|doc| doc.set_at(&format!("/{user}"), 1));
        world.run(30);
    }
    world.assert_all(r#"{"ann": 1, "bob": 1}"#);
}

#[test]
fn a_page_drops_a_lost_update_that_a_closed_tab_brings() {
    let mut world = World::new();
    world.write(A, &|doc| doc.set_at("/kept", 1));
    let (closed, page) = (world.visit("ann", A), world.visit("ann", B));
    world.edit(page, &|doc| doc.set_at("/kept", 2));
    world.run(30);
    world.cut();
    world.hosts[A].is_disk_blocked = true;
    world.write(A, &|doc| doc.set_at("/lost", 1));
    world.run(1);
    world.restart(A, None);
    world.link();
    world.merge(page, closed);
    world.run(60);
    world.assert_all(r#"{"kept": 2}"#);
}

#[test]
fn a_page_keeps_no_key_of_a_closed_tab_whose_updates_it_has() {
    let mut world = World::new();
    let (page, closed) = (world.visit("ann", A), world.open("ann", BTreeMap::new()));
    world.edit(closed, &|_| Ok(()));
    world.merge(page, closed);
    world.run(1);
    assert_eq!((world.pages[closed].outbox(), world.pages[page].outbox()), (1, 0));
    world.merge(closed, page);
    world.connect(closed, A);
    world.run(1);
    assert_eq!(world.pages[closed].outbox(), 0);
}

#[test]
fn a_page_drops_the_parts_of_a_state_that_its_host_has_lost() {
    let mut world = World::new();
    world.write(A, &|doc| doc.set_at("/kept", 1));
    world.run(1);
    world.cut();
    world.hosts[A].is_disk_blocked = true;
    (0..300).for_each(|key| world.write(A, &|doc| doc.set_at(&format!("/{}", key % 200), key)));
    let (page, now) = (world.open("ann", BTreeMap::new()), world.now);
    world.connect(page, A);
    let (host, link) = (&mut world.hosts[A].engine, world.pages[page].link.unwrap().1);
    let client = &mut world.pages[page].client;
    while client.doc().live_len() == 0 {
        std::iter::from_fn(|| client.next_message(now))
            .for_each(|it| host.handle_message(link, &it, now).unwrap());
        client.receive(&host.poll_message(link, 200, now).unwrap(), now).unwrap();
    }
    world.restart(A, None);
    world.link();
    world.connect(page, A);
    world.run(60);
    world.assert_all(r#"{"kept": 1}"#);
    assert!(world.pages[page].client.is_current());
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
        let page = world.visit("ann", A);
        for len in [4_000, 2_000] {
            world.edit(page, &|doc| doc.set_at("/a", "x".repeat(len)));
            world.run(0);
            assert_eq!(world.pages[page].client.unsent(), Some(0));
        }
        world.edit(page, &|doc| {
            doc.set_at("/card", [("image", "x".repeat(6_000)), ("title", "t".to_owned())])
        });
        world.run(5);
        assert!(world.pages[page].client.waiting().is_some());
        world.edit(page, &|doc| doc.set_at("/card/image", "none"));
        world.run(30);
        world.assert_all(&format!(
            r#"{{"a": "{}", "card": {{"image": "none", "title": "t"}}}}"#,
            "x".repeat(2_000)
        ));
    }
}

#[test]
fn the_taken_changes_of_the_last_user_do_not_wait() {
    let mut world = World::new();
    let page = world.visit("ann", A);
    world.edit(page, &|doc| doc.set_at("/ann", 1));
    world.run(0);
    world.disconnect(page);
    let next = world.open("bob", world.pages[page].store.clone());
    world.connect(next, A);
    world.run(1);
    world.assert_all(r#"{"ann": 1}"#);
}
