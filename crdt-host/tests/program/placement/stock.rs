//! Escrow rights of bounded counters across crashes, graceful shutdowns, disk loss and placement changes.

use std::fs;

use serde_json::{Value, json};

use super::{Cluster, names, status_reason, wait_for_peers};
use crate::{Host, expect, until};

const STOCK: &str = "crdt-kinds: {\"/tea\": \"stock\"}\r\n";
const FAST_EVICTION: &[&str] = &["--rest-after", "1", "--stop-notice", "0", "--stop-timeout", "60"];

fn start_three(cluster: &Cluster, rules: &str) -> [Host; 3] {
    let lima = cluster.start("lima", rules, &[], FAST_EVICTION);
    let oslo = cluster.start("oslo", rules, &[&lima], FAST_EVICTION);
    let paris = cluster.start("paris", rules, &[&lima, &oslo], FAST_EVICTION);
    let hosts = [lima, oslo, paris];
    hosts.iter().for_each(|host| wait_for_peers(host, 2));
    hosts
}

fn create(host: &Host, units: i64, copies: usize) {
    let body = json!({ "tea": units }).to_string();
    assert_eq!(host.request_with(&format!("PUT /documents/eu/d?copies={copies}"), STOCK, &body).0, 200);
}

fn add(host: &Host, amount: i64) -> u16 {
    host.request(
        "POST /documents/eu/d",
        &json!([{ "op": "add", "at": "/tea", "amount": amount }]).to_string(),
    )
    .0
}

fn metric(host: &Host, name: &str) -> Option<u64> {
    let text = host.exchange("GET /metrics", "", "").1;
    text.lines().find(|line| line.starts_with(&format!("{name}{{")))?.rsplit(' ').next()?.parse().ok()
}

/// Waits until the hosts have exchanged all documents, and have none in memory.
fn wait_for_eviction(hosts: &[&Host]) {
    let all_evicted =
        |status: Value| status["documents_resting"] == status["documents"] && status["ready"] == true;
    until("the rest", || hosts.iter().all(|host| all_evicted(host.get("/status"))));
}

fn wipe(cluster: &Cluster, name: &str) {
    fs::remove_dir_all(cluster.0.0.join(name)).unwrap();
}

/// Waits until both the status and the metrics report this many stranded units.
fn wait_for_stranded(host: &Host, units: u64) {
    let start = format!("{units} units of stock cannot be sold");
    until("the warning", || {
        status_reason(host, "rights_stranded").is_some_and(|text| text.starts_with(&start))
    });
    until("the metric", || metric(host, "crdt_sync_stranded_units") == Some(units));
}

fn reclaim(host: &Host, code: i32, text: &str) {
    expect(&["reclaim", "--gone-for-good", "--url", &host.url()], code, text);
}

/// Spends `units` on one host, and asserts that nothing remains.
fn sell_out(host: &Host, units: i64) {
    assert_eq!([add(host, -units), add(host, -1)], [200, 409]);
}

#[test]
fn two_of_three_hosts_can_spend_their_shares_of_the_initial_value_and_an_increment() {
    for down in 0..3 {
        let cluster = Cluster::new();
        let mut hosts = Vec::from(start_three(&cluster, ""));
        create(&hosts[0], 40, 2);
        assert_eq!(add(&hosts[0], 60), 200);
        wait_for_eviction(&[&hosts[0], &hosts[1], &hosts[2]]);
        drop(hosts.remove(down));
        assert_eq!([add(&hosts[0], -30), add(&hosts[1], -30)], [200; 2], "without host {down}");
    }
}

#[test]
fn a_shutdown_hands_over_rights_of_evicted_counters_and_a_restart_regains_a_share() {
    let cluster = Cluster::new();
    let [lima, oslo, paris] = start_three(&cluster, "");
    create(&lima, 90, 2);
    wait_for_eviction(&[&lima, &oslo, &paris]);
    assert!(lima.stop() && paris.stop());
    wipe(&cluster, "lima");
    assert_eq!(add(&oslo, -90), 200);
    assert_eq!(add(&oslo, 50), 200);

    // Restart twice, so that both stores are already equal at the second restart.
    let paris = cluster.start("paris", "", &[&oslo], FAST_EVICTION);
    paris.wait_for("/documents/eu/d", &json!({ "tea": 50 }));
    wait_for_eviction(&[&oslo, &paris]);
    assert!(paris.stop());
    wait_for_eviction(&[&oslo]);
    let written = oslo.get("/status")["updates"].as_u64();
    let paris = cluster.start("paris", "", &[&oslo], FAST_EVICTION);
    until("the share", || oslo.get("/status")["updates"].as_u64() > written);
    wait_for_eviction(&[&oslo, &paris]);
    drop(oslo);
    assert_eq!(add(&paris, -25), 200);
}

#[test]
fn a_shutdown_without_a_peer_logs_the_units_that_it_cannot_hand_over() {
    let cluster = Cluster::new();
    let mut lima = cluster.start("lima", "", &[], FAST_EVICTION);
    let oslo = cluster.start("oslo", "", &[&lima], FAST_EVICTION);
    wait_for_peers(&lima, 1);
    create(&lima, 90, 1);
    wait_for_eviction(&[&lima, &oslo]);
    assert!(oslo.stop());
    until("the end of the link", || lima.get("/status")["connections"]["open"] == 0);
    wait_for_eviction(&[&lima]);
    lima.signal("-TERM");
    assert!(lima.process.wait().unwrap().success());
    let log = lima.log();
    assert!(log.contains("stock not handed over") && log.contains("documents=1 units=90"), "{log}");
    sell_out(&cluster.start("lima", "", &[], FAST_EVICTION), 90);
}

#[test]
fn the_units_of_a_lost_disk_stay_stranded_until_all_replica_hosts_agree() {
    let cluster = Cluster::new();
    let [lima, oslo, paris] = start_three(&cluster, "");
    create(&lima, 30, 2);
    wait_for_eviction(&[&lima, &oslo, &paris]);
    drop(lima);
    wipe(&cluster, "lima");
    let lima = cluster.start("lima", "", &[&oslo, &paris], FAST_EVICTION);
    wait_for_stranded(&lima, 10);
    wait_for_eviction(&[&lima, &oslo, &paris]);
    assert!(paris.stop() && lima.stop());

    let lima = cluster.start("lima", "", &[&oslo], FAST_EVICTION);
    wait_for_stranded(&lima, 10);
    wait_for_eviction(&[&lima, &oslo]);
    reclaim(&oslo, 0, "oslo has no stranded units");
    reclaim(&lima, 1, "paris did not confirm");
    wait_for_stranded(&lima, 10);
    let paris = cluster.start("paris", "", &[&oslo, &lima], FAST_EVICTION);
    reclaim(&lima, 0, "lima has");
    assert_eq!(status_reason(&lima, "rights_stranded"), None);
    sell_out(&paris, 30);
}

#[test]
fn the_first_replica_host_reclaims_the_units_of_a_former_one_once() {
    const RULES: [&str; 2] = ["eu/ = lima oslo", "eu/ = oslo paris"];
    let cluster = Cluster::new();
    let [lima, oslo, paris] = start_three(&cluster, RULES[0]);
    create(&lima, 90, 1);
    wait_for_eviction(&[&lima, &oslo]);
    drop(lima);
    wipe(&cluster, "lima");
    let lima = cluster.start("lima", RULES[0], &[&oslo, &paris], FAST_EVICTION);
    wait_for_stranded(&lima, 45);
    let hosts = [("lima", &lima), ("oslo", &oslo), ("paris", &paris)];
    hosts.iter().for_each(|(name, host)| cluster.reload(name, host, RULES[1]));
    until("the move", || names(&lima, "eu/").is_empty());
    wait_for_stranded(&oslo, 45);
    wait_for_eviction(&[&lima, &oslo, &paris]);
    reclaim(&paris, 0, "paris has no stranded units");
    reclaim(&oslo, 0, "oslo has reclaimed 45 units in 1 document");

    hosts.iter().for_each(|(name, host)| cluster.reload(name, host, RULES[0]));
    until("the move back", || names(&paris, "eu/").is_empty());
    wait_for_eviction(&[&lima, &oslo, &paris]);
    reclaim(&lima, 0, "lima has no stranded units");
    sell_out(&lima, 90);
}

#[test]
fn a_copy_of_a_store_reports_its_units_and_reclaims_them() {
    let cluster = Cluster::new();
    let lima = cluster.start("lima", "", &[], FAST_EVICTION);
    create(&lima, 90, 0);
    assert!(lima.stop());
    let [file, copy] = ["documents.redb", "copy"].map(|name| cluster.0.0.join("lima").join(name));
    fs::copy(&file, &copy).unwrap();
    fs::rename(copy, file).unwrap();
    let lima = cluster.start("lima", "", &[], FAST_EVICTION);
    wait_for_stranded(&lima, 90);
    reclaim(&lima, 0, "lima has reclaimed 90 units in 1 document");
    drop(lima);
    sell_out(&cluster.start("lima", "", &[], FAST_EVICTION), 90);
}

#[test]
fn a_decrement_obtains_rights_from_both_evicted_and_loaded_replicas() {
    const SLOW_EVICTION: &[&str] = &["--stop-notice", "0", "--rest-after", "600"];
    let cluster = Cluster::new();
    let lima = cluster.start("lima", "", &[], SLOW_EVICTION);
    let oslo = cluster.start("oslo", "", &[&lima], SLOW_EVICTION);
    let paris = cluster.start("paris", "", &[&lima, &oslo], SLOW_EVICTION);
    wait_for_peers(&lima, 2);
    create(&lima, 30, 2);
    assert!(paris.stop());
    // A host that only received its share of the rights closes the substream after one second.
    let paris = cluster.start("paris", "", &[&lima, &oslo], SLOW_EVICTION);
    wait_for_eviction(&[&paris]);
    sell_out(&lima, 30);
}

#[test]
fn a_host_of_another_cluster_reclaims_all_units_of_a_backup() {
    let cluster = Cluster::new();
    let [lima, oslo, paris] = start_three(&cluster, "");
    create(&lima, 90, 2);
    wait_for_eviction(&[&lima, &oslo, &paris]);
    let backup = cluster.0.join("backup");
    expect(&["backup", "--url", &lima.url(), &backup], 0, "");
    drop([lima, oslo, paris]);
    expect(&["restore", "--data", &cluster.0.join("quito"), "--as-new", &backup], 0, "");
    let quito = cluster.start("quito", "", &[], FAST_EVICTION);
    wait_for_stranded(&quito, 90);
    reclaim(&quito, 0, "quito has reclaimed 90 units in 1 document");
    sell_out(&quito, 90);
}

#[test]
fn a_shutdown_gives_no_units_to_a_host_that_has_just_crashed_and_names_it() {
    const SLOW_EVICTION: &[&str] = &["--stop-notice", "0", "--rest-after", "600"];
    let cluster = Cluster::new();
    // Connect `oslo` first, because the oldest link would normally receive the units.
    let mut lima = cluster.start("lima", "", &[], SLOW_EVICTION);
    let oslo = cluster.start("oslo", "", &[&lima], SLOW_EVICTION);
    create(&lima, 90, 1);
    let paris = cluster.start("paris", "", &[&lima, &oslo], SLOW_EVICTION);
    paris.wait_for("/documents/eu/d", &json!({ "tea": 90 }));
    wait_for_peers(&lima, 2);
    assert_eq!([add(&oslo, -1), add(&paris, -1), add(&lima, -1)], [200; 3]);
    paris.wait_for("/documents/eu/d", &json!({ "tea": 87 }));
    drop(oslo);
    lima.signal("-TERM");
    assert!(lima.process.wait().unwrap().success());
    assert!(lima.log().contains(r#"members=["oslo"]"#), "{}", lima.log());
    assert_eq!(add(&paris, -40), 200);
}
