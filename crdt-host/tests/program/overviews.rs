//! Session guarantees across hosts, for listings, the change feed and event streams.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::events::follow;
use crate::regions::cluster;
use crate::{Dir, Host, until};

const ALL: &str = "crdt-after: all\r\n";

fn names_in(response: &Value) -> Vec<&str> {
    match response.as_array() {
        Some(names) => names.iter().map(|name| name.as_str().unwrap()).collect(),
        None => {
            response["changes"].as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap()).collect()
        }
    }
}

#[test]
fn a_list_and_the_feed_have_the_writes_of_all_hosts() {
    let dir = Dir::new();
    let [writer, reader, _third] = cluster(&dir);
    for (round, route) in ["documents", "changes"].into_iter().enumerate() {
        let (line, name) = (format!("GET /{route}?prefix=posts/"), format!("posts/{round}"));
        reader.change("POST /admin/cut", "");
        let put = format!("PUT /documents/{name}?commit=gathered");
        let session = writer.header(&put, "", "1", ("crdt-session", "crdt-after"));
        assert_eq!(reader.request_with(&line, &session, "").0, 200, "a token never fails a list");
        // The reader receives the request before the write can reach it.
        let (mut status, mut found) = std::thread::scope(|scope| {
            let read = scope.spawn(|| reader.request_with(&line, ALL, ""));
            reader.change("POST /admin/heal", "");
            read.join().unwrap()
        });
        while status == 503 {
            (status, found) = reader.request_with(&line, ALL, "");
        }
        assert!(status == 200 && names_in(&found).contains(&&*name), "{route}: {status} {found}");
    }
}

#[test]
fn a_deletion_removes_a_document_that_is_still_replicating() {
    let dir = Dir::new();
    let [writer, deleter, _third] = cluster(&dir);
    for round in 0..20 {
        let path = format!("/documents/brief/{round}");
        writer.change(&format!("PUT {path}?commit=gathered"), "1");
        let started_at = Instant::now();
        deleter.change(&format!("DELETE {path}"), "");
        // After one second, the host stops waiting for a stalled peer.
        let peers_responded = started_at.elapsed() < Duration::from_secs(1);
        assert!(!peers_responded || writer.request_with(&format!("GET {path}"), ALL, "").0 != 200, "{round}");
    }
}

#[test]
fn a_feed_can_begin_now() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    host.change("PUT /documents/old", "1");
    host.change("PUT /documents/gone", "1");
    let now = host.get("/changes?after=now");
    assert_eq!((&now["changes"], &now["more"]), (&json!([]), &json!(false)));
    host.change("PUT /documents/new", "1");
    host.change("DELETE /documents/gone", "");
    let next = host.get(&format!("/changes?after={}", now["position"].as_str().unwrap()));
    assert_eq!(names_in(&next), ["new", "gone"]);
}

#[test]
fn a_stream_shows_no_older_value_on_a_host_that_lags() {
    let dir = Dir::new();
    let [writer, reader, _third] = cluster(&dir);
    writer.change("PUT /documents/old?copies=2", "1");
    reader.change("POST /admin/cut", "");
    let mut streams = ["old", "new"].map(|name| {
        writer.change(&format!("PUT /documents/{name}"), "6");
        let id = follow(&writer, name, "").next().unwrap().id;
        let mut events = follow(&reader, name, &id);
        assert!(events.next().unwrap().name.starts_with("waiting"), "{name}");
        writer.change(&format!("PUT /documents/{name}"), "7");
        events
    });
    reader.change("POST /admin/heal", "");
    for events in &mut streams {
        assert_eq!(events.find(|event| event.name == "value").unwrap().data, 7);
    }
    drop(streams);
    until("the end of the streams", || reader.get("/status")["event_streams"] == 0);
}
