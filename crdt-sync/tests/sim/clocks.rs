//! Wall clocks that are wrong for a while.

#![allow(unreachable_pub, reason = "the derive's items follow the visibility of the struct")]

use std::time::Duration;

use crdt_core::{Crdt, LwwMap, LwwRegister, PnCounter};
use crdt_sync::proto::Event;
use crdt_sync::sim::{Cluster, SimConfig};

#[derive(Crdt)]
pub(crate) struct Site {
    texts: LwwMap<String, String>,
    edits: PnCounter,
    motto: LwwRegister<String>,
}

const SECOND: Duration = Duration::from_secs(1);
const YEARS: Duration = Duration::from_secs(10 * 365 * 86_400);
/// The correct time. Clocks can also be behind it.
const TRUE_TIME: Duration = YEARS;

fn cluster(disks: bool) -> Cluster<Site> {
    let mut config = SimConfig::quic(3);
    config.disk = disks.then_some((Duration::from_millis(1), Duration::from_millis(20)));
    start(config)
}

fn start(config: SimConfig) -> Cluster<Site> {
    let mut cluster = Cluster::new(config, 1).expect("a valid configuration");
    (0..3).for_each(|node| cluster.set_clock(node, TRUE_TIME));
    cluster.run_for(5 * SECOND);
    cluster
}

fn set(cluster: &mut Cluster<Site>, node: usize, key: &str, text: &str) {
    let edit = |site: SiteEditor<'_>| {
        site.texts.insert(key.to_owned(), text.to_owned());
        site.edits.add(1);
    };
    cluster.write(node, edit).expect("the node is up");
}

/// Sets a wrong clock on a node for three seconds. The node writes during that time.
fn write_with_skew(cluster: &mut Cluster<Site>, node: usize, wrong: Duration) {
    cluster.set_clock(node, wrong);
    set(cluster, node, "other", "from another time");
    cluster.run_for(3 * SECOND);
    cluster.set_clock(node, TRUE_TIME);
}

/// Lets two disconnected nodes write the same text, one after the other. The later text must win.
fn assert_later_wins(cluster: &mut Cluster<Site>, earlier: usize, later: usize) {
    cluster.partition(&[&[earlier], &[later]]);
    set(cluster, earlier, "title", "earlier");
    cluster.run_for(4 * SECOND);
    set(cluster, later, "title", "later");
    cluster.heal();
    cluster.converge(60 * SECOND).expect("they converge");
    assert_all_show(cluster, "title", "later");
}

fn assert_all_show(cluster: &Cluster<Site>, key: &str, text: &str) {
    for (node, engine) in cluster.engines() {
        let shown = engine.doc().texts.get(key).map(String::as_str);
        assert_eq!(shown, Some(text), "node {node}");
    }
}

fn clock_steps(cluster: &Cluster<Site>) -> [u64; 3] {
    [0, 1, 2].map(|node| cluster.engine(node).map_or(0, |engine| engine.status().counters.clock_steps))
}

#[test]
fn timestamps_recover_after_a_wrong_clock_is_corrected() {
    for wrong in [2 * YEARS, TRUE_TIME + Duration::from_secs(3_600), Duration::ZERO] {
        let mut cluster = cluster(false);
        set(&mut cluster, 0, "title", "draft");
        write_with_skew(&mut cluster, 0, wrong);
        assert_later_wins(&mut cluster, 0, 1);
        assert_later_wins(&mut cluster, 1, 0);
        let edits = cluster.engines().map(|(_, engine)| engine.doc().edits.value());
        assert_eq!(edits.collect::<Vec<_>>(), [6; 3], "no number was given twice");
        assert_eq!(clock_steps(&cluster), [1, 0, 0]);
    }
}

/// The node sees a later timestamp than its own while its clock is wrong, and accepts it.
#[test]
fn timestamps_seen_under_a_wrong_clock_do_not_advance_the_corrected_clock() {
    let mut cluster = cluster(false);
    cluster.set_clock(0, 2 * YEARS);
    set(&mut cluster, 0, "other", "from another time");
    cluster.run_for(SECOND);
    set(&mut cluster, 1, "other", "again");
    cluster.run_for(SECOND);
    cluster.set_clock(0, TRUE_TIME);
    assert_later_wins(&mut cluster, 0, 1);
    assert_later_wins(&mut cluster, 1, 2);
}

#[test]
fn a_value_from_the_future_is_replaced_by_any_node_that_saw_it() {
    for writer in 0..3 {
        let mut cluster = cluster(false);
        write_with_skew(&mut cluster, 0, 2 * YEARS);
        cluster.run_for(5 * SECOND);
        for text in ["first", "second"] {
            set(&mut cluster, writer, "other", text);
            let engine = cluster.engine(writer).expect("it is up");
            assert_eq!(
                engine.doc().texts.get("other").map(String::as_str),
                Some(text),
                "to its writer at once"
            );
            cluster.converge(60 * SECOND).expect("they converge");
            assert_all_show(&cluster, "other", text);
        }
        assert_later_wins(&mut cluster, writer, (writer + 1) % 3);
    }
}

/// Returns a cluster whose title and motto have timestamps from the future. All its clocks are correct again.
fn cluster_with_future_values() -> Cluster<Site> {
    let mut config = SimConfig::quic(3);
    // Garbage collection needs the names of the members.
    config.names = true;
    let mut cluster = start(config);
    cluster.set_clock(2, 2 * YEARS);
    set_both(&mut cluster, 2, "from another time");
    cluster.run_for(3 * SECOND);
    cluster.set_clock(2, TRUE_TIME);
    cluster
}

fn set_both(cluster: &mut Cluster<Site>, node: usize, text: &str) {
    set(cluster, node, "title", text);
    cluster.write(node, |site| site.motto.set(text.to_owned())).expect("the node is up");
}

fn clear_both(site: &SiteEditor<'_>) {
    site.texts.remove("title");
    site.motto.clear();
}

/// Returns whether the title and the motto have timestamps from the future.
fn are_in_future(cluster: &mut Cluster<Site>) -> [bool; 2] {
    cluster.converge(60 * SECOND).expect("they converge");
    set(cluster, 1, "now", "");
    let site = cluster.engine(1).expect("it is up").doc();
    let now = site.texts.stamp("now");
    [site.texts.stamp("title"), site.motto.stamp()].map(|stamp| Some(stamp.expect("it has a value")) > now)
}

#[test]
fn a_rewritten_value_inherits_its_future_timestamp() {
    let mut cluster = cluster_with_future_values();
    set_both(&mut cluster, 0, "rewritten");
    assert_eq!(are_in_future(&mut cluster), [true, true]);
}

#[test]
fn a_register_loses_its_future_timestamp_if_an_earlier_update_clears_it() {
    let mut cluster = cluster_with_future_values();
    let in_one_update = |site: SiteEditor<'_>| {
        clear_both(&site);
        site.texts.insert("title".to_owned(), "rewritten".to_owned());
        site.motto.set("rewritten".to_owned());
    };
    cluster.write(0, in_one_update).expect("the node is up");
    assert_eq!(are_in_future(&mut cluster), [true, true]);

    cluster.write(0, |site| clear_both(&site)).expect("the node is up");
    set_both(&mut cluster, 0, "rewritten");
    assert_eq!(are_in_future(&mut cluster), [true, false], "the tombstone of the map keeps the timestamp");
}

#[test]
fn a_key_loses_its_future_timestamp_when_its_removal_is_garbage_collected() {
    let mut cluster = cluster_with_future_values();
    cluster.write(0, |site| clear_both(&site)).expect("the node is up");
    cluster.run_for(120 * SECOND);
    assert!(cluster.engines().all(|(_, engine)| engine.doc().live_len() == 1), "only the counter is left");
    set_both(&mut cluster, 0, "rewritten");
    assert_eq!(are_in_future(&mut cluster), [false, false]);
    assert_later_wins(&mut cluster, 0, 1);
    assert_later_wins(&mut cluster, 1, 0);
}

#[test]
fn a_node_that_starts_from_its_store_does_not_continue_in_the_future() {
    for crash_in_the_future in [true, false] {
        let mut cluster = cluster(true);
        if crash_in_the_future {
            cluster.set_clock(0, 2 * YEARS);
            set(&mut cluster, 0, "other", "from another time");
            cluster.run_for(3 * SECOND);
            cluster.crash(0);
            cluster.set_clock(0, TRUE_TIME);
        } else {
            write_with_skew(&mut cluster, 0, 2 * YEARS);
            cluster.run_for(3 * SECOND);
            cluster.crash(0);
        }
        cluster.run_for(3 * SECOND);
        cluster.restart(0).expect("it started before");
        cluster.run_for(5 * SECOND);
        assert_all_show(&cluster, "other", "from another time");
        assert_later_wins(&mut cluster, 0, 1);
        assert_later_wins(&mut cluster, 2, 0);
    }
}

/// The step is reported even if no node writes afterwards.
#[test]
fn a_node_reports_that_its_clock_stepped_back() {
    let mut cluster = cluster(false);
    write_with_skew(&mut cluster, 0, 2 * YEARS);
    let (mut reported, end) = (Vec::new(), cluster.now() + 20 * SECOND);
    while let Some(step) = cluster.step(end) {
        let steps = step.events.into_iter().filter_map(|(node, event)| match event {
            Event::ClockStep { back } => Some((node, back.as_secs() / 86_400)),
            _ => None,
        });
        reported.extend(steps);
    }
    assert!(matches!(reported[..], [(0, 3_649..=3_650)]), "{reported:?}");
    assert_eq!(clock_steps(&cluster), [1, 0, 0]);
}

/// Time servers often correct small errors. The timestamps of a node keep their order then.
#[test]
fn small_corrections_are_no_steps() {
    let mut cluster = cluster(false);
    for second in 0..20 {
        cluster.set_clock(0, TRUE_TIME - Duration::from_secs(second * 2));
        set(&mut cluster, 0, "title", &second.to_string());
        set(&mut cluster, 0, &second.to_string(), "");
        cluster.run_for(SECOND);
    }
    assert_eq!(clock_steps(&cluster), [0; 3]);
    let engine = cluster.engine(0).expect("it is up");
    let stamps: Vec<_> = (0..20).map(|second: u64| engine.doc().texts.stamp(&second.to_string())).collect();
    assert!(stamps.is_sorted(), "{stamps:?}");
}
