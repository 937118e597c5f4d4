//! Client replicas of a JSON document: the data that they receive, and their effect on garbage collection.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::time::Duration;

use crdt_core::json::{Kind, Kinds, Request};
use crdt_core::{Doc, Json};
use crdt_sync::proto::{Engine, Now, PeerId, Stored};

use crate::proto::lab::{BUDGET, Lab, config};

fn members() -> Lab<Json> {
    let mut lab = Lab::new(&[], &config());
    for name in ["a", "b"] {
        let mut config = config();
        name.clone_into(&mut config.name);
        lab.start(name, &config);
    }
    lab.connect("a", "b");
    lab.settle();
    lab
}

/// Loads the document from "a" into a new client. Calls `inspect` on its copy after each message, and returns the
/// messages.
fn load_client(lab: &mut Lab<Json>, number: u8, inspect: impl Fn(&Doc<Json>)) -> Vec<Vec<u8>> {
    let (link, now) = (PeerId(1_000 + u64::from(number)), lab.now);
    let mut config = config();
    config.move_rights = false;
    let mut client = Engine::<Json>::new(config, [100 + number; 32], now).unwrap();
    let host = lab.engine("a");
    host.connected_guest(link, "ann", true, now);
    client.connected(link, "a", now);
    let messages = exchange(host, &mut client, (link, now), inspect);
    assert!(client.doc() == host.doc());
    host.disconnected(link, now);
    messages
}

fn exchange(
    host: &mut Engine<Json>,
    client: &mut Engine<Json>,
    (link, now): (PeerId, Now),
    inspect: impl Fn(&Doc<Json>),
) -> Vec<Vec<u8>> {
    let mut messages = Vec::new();
    loop {
        if let Some(message) = client.poll_message(link, BUDGET, now) {
            host.handle_message(link, &message, now).unwrap();
        } else if let Some(message) = host.poll_message(link, BUDGET, now) {
            client.handle_message(link, &message, now).unwrap();
            inspect(client.doc());
            messages.push(message);
        } else {
            return messages;
        }
    }
}

fn add(lab: &mut Lab<Json>, node: &str, key: u8, (path, amount): (&str, i64)) {
    let kinds = Kinds::default().with("/seats", Kind::Stock).unwrap();
    let (now, request) = (lab.now, Request::new(&[key], &amount.into()));
    lab.engine(node)
        .try_update(now, |json| json.run_once(&request, || json.with_kinds(&kinds).at(path)?.add(amount)))
        .unwrap();
}

fn set(lab: &mut Lab<Json>, node: &str, path: &str, value: &str) {
    let now = lab.now;
    lab.engine(node).try_update(now, |json| json.set_at(path, value)).unwrap();
}

#[test]
fn receipts_are_collected_despite_clients_when_all_members_have_them() {
    let mut lab = members();
    add(&mut lab, "a", 0, ("/seats", 100));
    lab.run_for(Duration::from_secs(30));
    load_client(&mut lab, 0, |_| {});
    lab.disconnect("a", "b");
    for key in 1..=10 {
        add(&mut lab, "a", key, ("/posts/tea/views", 1));
        add(&mut lab, "a", 10 + key, ("/seats", -1));
    }
    lab.run_for(Duration::from_secs(30));
    add(&mut lab, "b", 1, ("/posts/tea/views", 1));
    lab.connect("a", "b");
    lab.settle();
    let collectable = |doc: &Doc<Json>| doc.collect_tombstones(&doc.context()).dead().len();
    assert_eq!(collectable(lab.engine("a").doc()), 19, "one request has run twice");
    lab.run_for(Duration::from_secs(30));
    for name in ["a", "b"] {
        assert_eq!(collectable(lab.engine(name).doc()), 0);
        assert_eq!(lab.engine(name).doc().to_string(), r#"{"posts":{"tea":{"views":10}},"seats":90}"#);
    }
}

#[test]
fn a_later_client_gets_the_unchanged_chunks_and_no_replaced_value() {
    let mut lab = members();
    let now = lab.now;
    lab.disconnect("a", "b");
    let rows = 0..7_000;
    lab.engine("a")
        .try_update(now, |json| {
            rows.clone().try_for_each(|row| json.set_at(&format!("/{row}"), format!("row {row}.")))
        })
        .unwrap();
    set(&mut lab, "a", "/0", "changed");
    let first = load_client(&mut lab, 0, |_| {});
    let find = |messages: &[Vec<u8>], text: &str| {
        messages.concat().windows(text.len()).position(|bytes| bytes == text.as_bytes())
    };
    assert!(find(&first, "row 1.").unwrap() < find(&first, "row 5000.").unwrap());

    set(&mut lab, "a", "/1", "changed");
    lab.run_for(Duration::from_secs(1));
    set(&mut lab, "b", "/3000", "winner");
    lab.connect("a", "b");
    lab.settle();
    let second =
        load_client(&mut lab, 1, |doc| assert!(!doc.to_string().contains("row 3000."), "a loser shows"));
    assert_eq!(find(&second, "row 1."), None);
    assert!(
        find(&second, "row 5000.").unwrap() < find(&second, "row 2.").unwrap(),
        "the kept chunks go first"
    );
}

#[test]
fn a_client_sees_a_keyed_request_only_once_it_is_durable() {
    let mut lab = Lab::new(&[], &config());
    lab.recover("a", &config(), &Stored::default());
    let (link, now) = (PeerId(1_000), lab.now);
    let mut client = Engine::<Json>::new(config(), [100; 32], now).unwrap();
    lab.engine("a").connected_guest(link, "ann", true, now);
    client.connected(link, "a", now);
    exchange(lab.engine("a"), &mut client, (link, now), |_| {});
    set(&mut lab, "a", "/title", "Tea");
    add(&mut lab, "a", 0, ("/views", 1));
    exchange(lab.engine("a"), &mut client, (link, now), |_| {});
    assert_eq!(client.doc().to_string(), r#"{"title":"Tea"}"#);
    while lab.engine("a").poll_persist().is_some() {
        lab.engine("a").persisted(now);
    }
    exchange(lab.engine("a"), &mut client, (link, now), |_| {});
    assert_eq!(client.doc().to_string(), r#"{"title":"Tea","views":1}"#);
}
