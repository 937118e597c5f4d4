//! Large and deeply nested documents, and their subscribers.

use serde_json::{Value, json};

use crate::{Dir, Host};

#[test]
fn a_body_within_the_limit_is_stored_whatever_its_shape() {
    let dir = Dir::new();
    // Avoid two timeouts on a slow machine: that of a response that waits for the store, and that of the shutdown.
    let host = Host::start(&dir.0, &["--commit", "gathered", "--stop-timeout", "120"]);
    let points: Vec<_> = (0..6_000).map(|n| json!([f64::from(n) / 7.0, 52.520_008])).collect();
    let shape = json!({ "features": [{ "geometry": { "type": "Polygon", "coordinates": [points] } }] });
    let (string, paste) = (json!({ "file": "x".repeat(1_000_000) }), "word ".repeat(200_000));
    host.change("PUT /documents/shape", &shape.to_string());
    host.change("PUT /documents/string", &string.to_string());
    let at = "/notes/3f2b8c1e-0000-4000-8000-5a6b7c8d9e0f/body";
    host.change("POST /documents/note", &json!([{ "op": "text", "at": at, "insert": paste }]).to_string());
    assert!(host.stop());

    let host = Host::start(&dir.0, &[]);
    assert!(host.get("/documents/shape") == shape && host.get("/documents/string") == string);
    assert!(host.get("/documents/note").pointer(at) == Some(&Value::from(paste)));
}

#[test]
fn a_rejection_names_the_limit_and_its_option() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--max-request", "100000", "--max-update-bytes", "20000"]);
    let key = "k".repeat(1_000);
    let deep = (0..40).fold(json!(vec![0; 10_000]), |inner, _| json!({ &key: inner }));
    for (body, text) in [
        (json!("x".repeat(100_000)), "100000 bytes; send less, or raise `--max-request`"),
        (json!("x".repeat(30_000)), "`--max-update-bytes` allows only 20000"),
        (deep, "1024 times the 100000 bytes of `--max-request`"),
    ] {
        let (status, response) = host.request("PUT /documents/a", &body.to_string());
        assert!(status == 413 && response["error"].as_str().unwrap().contains(text), "{status}: {response}");
        assert!(!response.to_string().contains("update_each"), "{response}");
    }
    assert_eq!(host.request("GET /documents/a", "").0, 404);
}

#[test]
fn subscribers_receive_only_the_changes_under_their_paths() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let follow = |query: &str| {
        host.events(&format!("/events/board?{query}"), "").map(|data| data.parse::<Value>().unwrap())
    };
    let (mut whole, mut second) = (follow("changes=true"), follow("changes=true&at=/cards/1"));
    assert_eq!([whole.next(), second.next()], [Some(Value::Null), Some(Value::Null)]);
    let board = json!({ "cards": ["a", "b", "c"], "title": "Garden" });
    host.change("PUT /documents/board", &board.to_string());
    assert_eq!(whole.next(), Some(json!([{ "op": "set", "at": "", "value": board }])));
    assert_eq!(second.next(), Some(json!([{ "op": "set", "at": "", "value": "b" }])));

    let mut cards = follow("at=/cards");
    assert_eq!(cards.next(), Some(json!(["a", "b", "c"])));
    host.change("PATCH /documents/board", r#"{"title": "Yard"}"#);
    assert_eq!(whole.next(), Some(json!([{ "op": "set", "at": "/title", "value": "Yard" }])));
    host.change("DELETE /documents/board?at=/cards/0", "");
    assert_eq!(whole.next(), Some(json!([{ "op": "remove", "at": "/cards/0" }])));
    assert_eq!(second.next(), Some(json!([{ "op": "set", "at": "", "value": "c" }])));
    assert_eq!(cards.next(), Some(json!(["b", "c"])));
}

#[test]
fn a_new_document_is_stored_once_at_any_size() {
    let dir = Dir::new();
    let host = Host::start(&dir.0.join("data"), &[]);
    let sizes = [10, 1_000, 3_000, 100_000];
    let value = |len: usize| json!({"text": format!("needle{len};{}", "x".repeat(len)), "list": [1, 2]});
    for len in sizes {
        host.change(&format!("PUT /documents/{len}"), &value(len).to_string());
    }
    let file = dir.join("backup");
    crate::expect(&["backup", &file, "--url", &host.url()], 0, "");
    let backup = std::fs::read(file).unwrap();
    // This kills the process.
    drop(host);

    let host = Host::start(&dir.0.join("data"), &[]);
    for len in sizes {
        let needle = format!("needle{len};");
        assert_eq!(
            backup.windows(needle.len()).filter(|bytes| *bytes == needle.as_bytes()).count(),
            1,
            "{len}"
        );
        assert!(host.get(&format!("/documents/{len}")) == value(len), "{len}");
    }
}
