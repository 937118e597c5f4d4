//! Delivery of an offline backlog over connections that drop before it is complete.

use crdt_core::Json;

use super::world::{A, B, World};

const RECORDS: usize = 12;

/// Returns a tab whose first connection dropped before all records arrived. The hosts are partitioned, so accepted
/// changes stay in the tab's outbox too.
fn interrupted_upload(record_bytes: usize) -> (World, usize) {
    let mut world = World::new();
    world.write(A, &|doc| doc.set_at("/title", "day"));
    let tab = world.open_connected("ann", A);
    world.disconnect(tab);
    world.partition();
    for record in 0..RECORDS {
        world.edit(tab, &|doc| {
            doc.set_at("/title", format!("day {record}"))?;
            doc.set_at(&format!("/rows/r{record}"), "x".repeat(record_bytes))
        });
    }
    short_link(&mut world, tab, record_bytes);
    (world, tab)
}

/// Connects the tab to host A over a link that loses all uploads after `bytes`, and then disconnects it.
fn short_link(world: &mut World, tab: usize, bytes: usize) {
    world.tabs[tab].max_sent = world.tabs[tab].sent + bytes;
    world.connect(tab, A);
    world.run(4);
    world.disconnect(tab);
    world.tabs[tab].max_sent = usize::MAX;
}

fn records_at(world: &World, host: usize) -> usize {
    world.doc(host).get("rows").map_or(0, Json::size)
}

#[test]
fn each_further_link_delivers_a_part_also_after_a_reload() {
    for (record_bytes, link_bytes) in [(2_000, 10_000), (10_000, 12_000), (30_000, 150_000)] {
        for reloads in [false, true] {
            let (mut world, mut tab) = interrupted_upload(record_bytes);
            while let before @ ..RECORDS = records_at(&world, A) {
                if reloads {
                    tab = world.open("ann", world.tabs[tab].store.clone());
                }
                short_link(&mut world, tab, link_bytes);
                assert!(records_at(&world, A) > before, "{before} records of {record_bytes} bytes");
            }
            world.link();
            world.connect(tab, A);
            world.run(5);
            world.assert_all(&serde_json::to_string(&world.doc(A).value()).unwrap());
        }
    }
}

#[test]
fn each_short_link_leaves_fewer_changes_to_resend() {
    let (mut world, tab) = interrupted_upload(10_000);
    short_link(&mut world, tab, 1 << 20);
    world.link();
    assert_eq!((records_at(&world, A), world.tabs[tab].outbox_len()), (RECORDS, RECORDS));
    while let before @ 1.. = world.tabs[tab].outbox_len() {
        short_link(&mut world, tab, 25_000);
        assert!(world.tabs[tab].outbox_len() < before, "{before} changes");
    }
}

#[test]
fn another_host_gets_the_delivered_part_too_and_rejects_only_the_bad_change() {
    let (mut world, tab) = interrupted_upload(10_000);
    short_link(&mut world, tab, 45_000);
    assert!((1..RECORDS).contains(&records_at(&world, A)));
    world.edit(tab, &|doc| doc.set_at("/other", "bad"));
    world.connect(tab, B);
    world.run(5);
    assert_eq!(records_at(&world, B), RECORDS);
    world.link();
    world.run(5);
    assert_eq!(world.tabs[tab].reasons(), ["/other is bad"]);
    world.assert_all(&serde_json::to_string(&world.doc(A).value()).unwrap());
}

#[test]
fn an_invalid_intermediate_value_at_a_group_boundary_causes_no_rejection() {
    let (mut world, tab) = interrupted_upload(100);
    for step in 0..40 {
        world.edit(tab, &|doc| {
            doc.set_at("/title", "bad")?;
            doc.set_at(&format!("/steps/s{step}"), "x".repeat(1_000))
        });
    }
    world.edit(tab, &|doc| doc.set_at("/title", "good"));
    short_link(&mut world, tab, 6_000);
    let before = world.tabs[tab].sent;
    world.connect(tab, A);
    world.run(5);
    assert!(world.tabs[tab].reasons().is_empty());
    assert_eq!(world.doc(A).get("steps").map(Json::size), Some(40));
    assert!(world.tabs[tab].sent - before < 80_000, "one small group, and then the whole rest");
}

#[test]
fn short_links_deliver_the_backlog_of_an_unvalidated_client() {
    let mut world = World::new();
    world.hosts[A].checks = None;
    world.write(A, &|doc| doc.set_at("/title", "day"));
    let tab = world.open_connected("ann", A);
    world.disconnect(tab);
    for record in 0..100 {
        world.edit(tab, &|doc| doc.set_at(&format!("/rows/r{record}"), format!("{record:04}").repeat(250)));
    }
    for _ in 0..30 {
        short_link(&mut world, tab, 10_000);
    }
    assert_eq!(records_at(&world, A), 100);
}
