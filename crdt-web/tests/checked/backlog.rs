//! Delivery of an offline backlog over connections that drop before it is complete.

use crdt_core::Json;

use super::world::{A, B, World};

const RECORDS: usize = 12;

/// Returns a tab whose first connection dropped before all records arrived. The hosts are partitioned, so accepted
/// changes stay in the tab's outbox too.
fn interrupted(record_bytes: usize) -> (World, usize) {
    let mut world = World::new();
    world.write(A, &|doc| doc.set_at("/title", "day"));
    let page = world.visit("ann", A);
    world.disconnect(page);
    world.cut();
    for record in 0..RECORDS {
        world.edit(page, &|doc| {
            doc.set_at("/title", format!("day {record}"))?;
            doc.set_at(&format!("/rows/r{record}"), "x".repeat(record_bytes))
        });
    }
    short_link(&mut world, page, record_bytes);
    (world, page)
}

/// Connects the tab to host A over a link that loses all uploads after `bytes`, and then disconnects it.
fn short_link(world: &mut World, page: usize, bytes: usize) {
    world.pages[page].max_sent = world.pages[page].sent + bytes;
    world.connect(page, A);
    world.run(4);
    world.disconnect(page);
    world.pages[page].max_sent = usize::MAX;
}

fn arrived(world: &World, host: usize) -> usize {
    world.doc(host).get("rows").map_or(0, Json::size)
}

#[test]
fn each_further_link_delivers_a_part_also_after_a_reload() {
    for (record_bytes, link_bytes) in [(2_000, 10_000), (10_000, 12_000), (30_000, 150_000)] {
        for reloads in [false, true] {
            let (mut world, mut page) = interrupted(record_bytes);
            while let before @ ..RECORDS = arrived(&world, A) {
                if reloads {
                    page = world.open("ann", world.pages[page].store.clone());
                }
                short_link(&mut world, page, link_bytes);
                assert!(arrived(&world, A) > before, "{before} records of {record_bytes} bytes");
            }
            world.link();
            world.connect(page, A);
            world.run(5);
            world.assert_all(&serde_json::to_string(&world.doc(A).value()).unwrap());
        }
    }
}

#[test]
fn each_short_link_leaves_fewer_changes_to_repeat() {
    let (mut world, page) = interrupted(10_000);
    short_link(&mut world, page, 1 << 20);
    world.link();
    assert_eq!((arrived(&world, A), world.pages[page].outbox()), (RECORDS, RECORDS));
    while let before @ 1.. = world.pages[page].outbox() {
        short_link(&mut world, page, 25_000);
        assert!(world.pages[page].outbox() < before, "{before} changes");
    }
}

#[test]
fn another_host_gets_the_delivered_part_too_and_refuses_only_the_bad_change() {
    let (mut world, page) = interrupted(10_000);
    short_link(&mut world, page, 45_000);
    assert!((1..RECORDS).contains(&arrived(&world, A)));
    world.edit(page, &|doc| doc.set_at("/other", "bad"));
    world.connect(page, B);
    world.run(5);
    assert_eq!(arrived(&world, B), RECORDS);
    world.link();
    world.run(5);
    assert_eq!(world.pages[page].reasons(), ["/other is bad"]);
    world.assert_all(&serde_json::to_string(&world.doc(A).value()).unwrap());
}

#[test]
fn a_value_between_two_groups_causes_no_refusal() {
    let (mut world, page) = interrupted(100);
    for step in 0..40 {
        world.edit(page, &|doc| {
            doc.set_at("/title", "bad")?;
            doc.set_at(&format!("/steps/s{step}"), "x".repeat(1_000))
        });
    }
    world.edit(page, &|doc| doc.set_at("/title", "good"));
    short_link(&mut world, page, 6_000);
    let before = world.pages[page].sent;
    world.connect(page, A);
    world.run(5);
    assert!(world.pages[page].reasons().is_empty());
    assert_eq!(world.doc(A).get("steps").map(Json::size), Some(40));
    assert!(world.pages[page].sent - before < 80_000, "one small group, and then the whole rest");
}

#[test]
fn short_links_deliver_the_backlog_of_an_unchecked_page() {
    let mut world = World::new();
    world.hosts[A].checks = None;
    world.write(A, &|doc| doc.set_at("/title", "day"));
    let page = world.visit("ann", A);
    world.disconnect(page);
    for record in 0..100 {
        world.edit(page, &|doc| doc.set_at(&format!("/rows/r{record}"), format!("{record:04}").repeat(250)));
    }
    for _ in 0..30 {
        short_link(&mut world, page, 10_000);
    }
    assert_eq!(arrived(&world, A), 100);
}
