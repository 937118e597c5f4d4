//! Event streams that resume after a reconnect.

use std::io::{BufRead, BufReader};

use serde_json::{Value, json};

use crate::{Dir, Host};

/// A server-sent event. A comment line becomes an event without an id, with its text in `name`.
#[derive(Debug, Default)]
pub(crate) struct Event {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) data: Value,
}

/// Opens an event stream. A non-empty `last_id` is sent as `Last-Event-ID`.
pub(crate) fn follow(host: &Host, path: &str, last_id: &str) -> impl Iterator<Item = Event> + use<> {
    let header = if last_id.is_empty() { String::new() } else { format!("Last-Event-ID: {last_id}\r\n") };
    let lines = BufReader::new(host.send(&format!("GET /events/{path}"), &header, "")).lines();
    let mut event = Event::default();
    lines.filter_map(move |line| {
        let line = line.unwrap();
        match line.split_once(": ")? {
            ("id", id) => event.id = id.to_owned(),
            ("event", name) => event.name = name.to_owned(),
            ("data", data) => {
                return Some(Event { data: data.parse().unwrap(), ..std::mem::take(&mut event) });
            }
            ("", comment) => return Some(Event { name: comment.to_owned(), ..Event::default() }),
            _ => {}
        }
        None
    })
}

#[test]
fn an_unchanged_value_is_not_sent_again_by_any_host() {
    let dirs = [Dir::new(), Dir::new()];
    let [one, other] = dirs.each_ref().map(|dir| Host::start(&dir.0, &[]));
    for path in ["a", "a?changes=true"] {
        one.change("PUT /documents/a", r#"{"n": 1}"#);
        let mut events = follow(&one, path, "");
        let first = events.next().unwrap();
        one.change("PUT /documents/a", r#"{"n": 2}"#);
        let second = events.next().unwrap();
        other.change("PUT /documents/a", r#"{"n": 2}"#);
        for id in [&first.id, "unknown", "1.2.3"] {
            let event = follow(&other, path, id).next().unwrap();
            assert_eq!((&*event.name, event.data), ("value", json!({ "n": 2 })), "{id}");
        }
        for host in [&one, &other] {
            let mut events = follow(host, path, &second.id);
            assert_eq!(events.next().unwrap().name, "unchanged");
            host.change("PUT /documents/a", r#"{"n": 3}"#);
            let expected = if path == "a" {
                json!({ "n": 3 })
            } else {
                json!([{ "op": "set", "at": "/n", "value": 3 }])
            };
            assert_eq!(events.next().unwrap().data, expected);
        }
    }
}

#[test]
fn a_resumed_change_stream_sends_only_the_missed_changes() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    host.change("PUT /documents/a", &json!({ "large": "word ".repeat(10_000) }).to_string());
    let mut id = follow(&host, "a?changes=true", "").next().unwrap().id;
    for key in ["x", "y"] {
        crate::until("the end of the stream", || host.get("/status")["event_streams"] == 0);
        host.change("PATCH /documents/a", &json!({ key: 1 }).to_string());
        let missed = follow(&host, "a?changes=true", &id).next().unwrap();
        assert_eq!(missed.data, json!([{ "op": "set", "at": format!("/{key}"), "value": 1 }]));
        id = missed.id;
    }
    assert_eq!(follow(&host, "a?changes=true", &id).next().unwrap().name, "unchanged");
    assert_eq!(
        follow(&host, "a?changes=true&at=/x", &id).next().unwrap().data,
        1,
        "the id is of another place"
    );
}

#[test]
fn a_stream_follows_a_name_through_a_deletion() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    host.change("PUT /documents/a", r#"{"old": 1}"#);
    let mut values = follow(&host, "a", "").map(|event| event.data);
    assert_eq!(values.next().unwrap(), json!({ "old": 1 }));
    host.change("DELETE /documents/a", "");
    assert_eq!(values.next().unwrap(), Value::Null);
    host.change("PUT /documents/a", r#"{"new": 1}"#);
    assert_eq!(values.next().unwrap(), json!({ "new": 1 }));

    host.change("PUT /documents/b", r#"{"old": 1}"#);
    let id = follow(&host, "b?changes=true", "").next().unwrap().id;
    host.change("DELETE /documents/b", "");
    host.change("PUT /documents/b", r#"{"new": 1}"#);
    assert_eq!(follow(&host, "b", &id).next().unwrap().data, json!({ "new": 1 }));
}
