//! Reading, writing and subscribing to documents.

use serde_json::json;

use crate::{Dir, Host};

#[test]
fn a_document_is_written_read_patched_and_removed() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    assert_eq!(host.request("GET /documents/boards/42", "").0, 404);
    host.change("PUT /documents/boards/42", r#"{"title": "Garden", "cards": [{"id": 1, "name": "dig"}]}"#);
    host.change("PATCH /documents/boards/42", r#"{"title": null, "open": true}"#);
    let operations = json!([
        { "op": "add", "at": "/visits", "amount": 3 },
        { "op": "insert", "at": "/cards/-", "value": { "id": 2 } },
        { "op": "move", "at": "/cards", "from": 0, "to": 1 },
        { "op": "text", "at": "/note", "insert": "hello wörld" },
        { "op": "text", "at": "/note", "index": 0, "remove": 5, "insert": "bye" },
        { "op": "set", "at": "/cards/0/done", "value": false },
        { "op": "remove", "at": "/open" }
    ]);
    host.change("POST /documents/boards/42", &operations.to_string());
    let expected = json!({ "cards": [{ "id": 2, "done": false }, { "id": 1, "name": "dig" }], "note": "bye wörld", "visits": 3 });
    assert_eq!(host.get("/documents/boards/42"), expected);
    assert_eq!(host.get("/documents/boards/42?at=/cards/1/name"), json!("dig"));
    assert_eq!(host.get("/documents"), json!(["boards/42"]));

    host.change("DELETE /documents/boards/42?at=/note", "");
    assert_eq!(host.request("GET /documents/boards/42?at=/note", "").0, 404);
    host.change("DELETE /documents/boards/42", "");
    assert_eq!(host.request("GET /documents/boards/42", "").0, 404);
}

#[test]
fn the_operations_of_a_request_are_atomic() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    host.change("PUT /documents/a", r#"{"name": "Ann"}"#);
    let operations = r#"[{"op": "add", "at": "/n", "amount": 1}, {"op": "add", "at": "/name", "amount": 1}]"#;
    let (status, response) = host.request("POST /documents/a", operations);
    assert!(
        status == 409 && response["error"].as_str().unwrap().contains("operation 2"),
        "{status} {response}"
    );
    let out_of_range = r#"[{"op": "text", "at": "/t", "index": 2, "remove": 1}]"#;
    assert_eq!(host.request("POST /documents/a", out_of_range).0, 409);
    assert_eq!(host.request("POST /documents/a", r#"[{"op": "fly"}]"#).0, 400);
    assert_eq!(host.get("/documents/a"), json!({ "name": "Ann" }));
}

#[test]
fn a_client_that_returns_its_seen_version_removes_nothing_newer() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    host.change("PUT /documents/a", r#"{"name": "Ann", "old": 1}"#);
    let (head, _) = host.exchange("GET /documents/a", "", "");
    let seen = head.lines().find(|line| line.starts_with("crdt-seen: ")).unwrap();
    host.change("PATCH /documents/a", r#"{"new": 2}"#);
    let response = host.request_with("PUT /documents/a", &format!("{seen}\r\n"), r#"{"name": "Anna"}"#);
    assert_eq!(response.0, 200, "{response:?}");
    assert_eq!(host.get("/documents/a"), json!({ "name": "Anna", "new": 2 }));
    assert_eq!(host.request_with("PUT /documents/a", "crdt-seen: x\r\n", "1").0, 400);
}

#[test]
fn a_subscriber_receives_the_initial_value_and_each_new_value() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let mut values = host.events("/events/a?at=/n", "");
    assert_eq!(values.next().unwrap(), "null");
    host.change("PUT /documents/a", r#"{"n": 1}"#);
    assert_eq!(values.next().unwrap(), "1");
    host.change("PATCH /documents/a", r#"{"other": true}"#);
    host.change("PATCH /documents/a", r#"{"n": "<b>\n</b>"}"#);
    assert_eq!(values.next().unwrap(), r#""<b>\n</b>""#);
    assert!(host.stop(), "a follower does not keep the host from stopping");
    assert_eq!(values.next(), None);
}

#[test]
fn a_change_subscriber_receives_the_full_value_only_once() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let text = "word ".repeat(1_000);
    host.change("POST /documents/a", &json!([{ "op": "text", "at": "/note", "insert": text }]).to_string());
    let mut events = host.events("/events/a?changes=true", "");
    assert_eq!(events.next().unwrap(), json!({ "note": text }).to_string());
    host.change("POST /documents/a", r#"[{"op": "text", "at": "/note", "index": 5, "insert": "new "}]"#);
    let change = r#"[{"op":"text","at":"/note","index":5,"remove":0,"insert":"new "}]"#;
    assert_eq!(events.next().unwrap(), change);
    host.change("PATCH /documents/a", r#"{"note": null, "n": [1]}"#);
    let change = r#"[{"op":"remove","at":"/note"},{"op":"set","at":"/n","value":[1]}]"#;
    assert_eq!(events.next().unwrap(), change);
}

#[test]
fn a_host_serves_a_folder_of_pages_and_nothing_outside() {
    let dir = Dir::new();
    let pages = dir.0.join("pages");
    std::fs::create_dir_all(pages.join("sub")).unwrap();
    for (file, text) in [
        ("secret.txt", "no"),
        ("pages/index.html", "<p>home"),
        ("pages/.env", "no"),
        ("pages/copy.redb", "no"),
        ("pages/ca.key", "no"),
        ("pages/packed.js", "1"),
        ("pages/sub/ä b.js", "1"),
        ("pages/sub/ä b.js.gz", "packed"),
        ("pages/index.html.br", "small"),
    ] {
        std::fs::write(dir.0.join(file), text).unwrap();
    }
    #[cfg(unix)]
    std::os::unix::fs::symlink(dir.0.join("secret.txt"), pages.join("link.txt")).unwrap();
    #[cfg(unix)]
    for (link, target) in [("env.txt", ".env"), ("packed.js.gz", "../secret.txt")] {
        std::os::unix::fs::symlink(target, pages.join(link)).unwrap();
    }
    let host = Host::start(&dir.0, &["--pages", pages.to_str().unwrap()]);
    let (head, body) = host.exchange("GET /", "", "");
    assert!(head.contains("content-type: text/html; charset=utf-8") && body == "<p>home", "{head}");
    let tag = head.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap();
    let (head, _) =
        host.exchange("GET /", &format!("If-None-Match: {tag}\r\nOrigin: {}\r\n", host.url()), "");
    assert!(head.starts_with("HTTP/1.1 304") && head.contains("vary: accept-encoding"), "{head}");
    assert_ne!(host.exchange("GET /packed.js", "Accept-Encoding: gzip\r\n", "").1, "no");
    let (head, body) = host.exchange("GET /sub/%C3%A4%20b.js", "", "");
    assert!(head.contains("content-type: text/javascript") && body == "1", "{head}");
    let (head, body) = host.exchange("GET /sub/%C3%A4%20b.js", "Accept-Encoding: br, gzip\r\n", "");
    assert!(head.contains("content-encoding: gzip") && body == "packed", "{head}");
    let (head, body) = host.exchange("GET /", "Accept-Encoding: gzip, br\r\n", "");
    assert!(head.contains("content-encoding: br") && body == "small", "{head}");
    assert_eq!(host.exchange("GET /", "Accept-Encoding: gzip, br;q=0\r\n", "").1, "<p>home");
    for path in [
        "/../secret.txt",
        "/%2e%2e/secret.txt",
        "/..%2fsecret.txt",
        "/.env",
        "/link.txt",
        "/env.txt",
        "/copy.redb",
        "/ca.key",
        "//secret.txt",
        "/sub",
    ] {
        let (status, response) = host.request(&format!("GET {path}"), "");
        assert!(status == 404 && response != "no", "{path}: {status} {response}");
    }
    assert_eq!(host.request("GET /documents", ""), (200, json!([])));
}

#[test]
fn every_accepted_number_round_trips() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let mut sent = vec![13.600_000_000_000_001, 5e-324, f64::MAX, 1.234_567_890_123_456_8e20];
    sent.extend((1..300).map(|n| f64::from(n).sin() * 180.0));
    let texts: Vec<String> = sent.iter().map(f64::to_string).collect();
    host.change("PUT /documents/a", &format!("[{}]", texts.join(",")));
    // Parse the response with the standard library, so that the check is independent of the JSON parser under test.
    let (_, body) = host.exchange("GET /documents/a", "", "");
    let received =
        body.trim().trim_matches(['[', ']']).split(',').map(|number| number.parse::<f64>().unwrap());
    assert_eq!(received.collect::<Vec<_>>(), sent);
    host.change("PUT /documents/b", r#"["\" 1e-400", 18446744073709551615, 18446744073709551616, 0e-400]"#);
    for number in ["18446744073709551617", "-9223372036854775809", "1e-400", "1e400"] {
        assert_eq!(host.request("PUT /documents/b", &format!(r#"["\\", {number}]"#)).0, 400, "{number}");
    }
}

#[test]
fn only_a_successful_write_creates_a_document() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--max-documents", "1", "--max-update-bytes", "2000"]);
    let mut waiting = host.events("/events/real?changes=true", "");
    assert_eq!(waiting.next().unwrap(), "null");
    assert_eq!(host.events("/events/followed", "").next().unwrap(), "null");
    host.change("DELETE /documents/deleted", "");
    host.change("POST /documents/unchanged", "[]");
    assert_eq!(
        host.request("POST /documents/refused", r#"[{"op": "move", "at": "/a", "from": 3, "to": 1}]"#).0,
        409
    );
    assert_eq!(host.request("PUT /documents/large", &json!("x".repeat(3000)).to_string()).0, 413);
    assert_eq!(host.get("/documents"), json!([]));
    host.change("PUT /documents/real", "1");
    assert_eq!(waiting.next().unwrap(), r#"[{"op":"set","at":"","value":1}]"#);
}

#[test]
fn a_gathered_commit_is_reported_in_the_response_and_stored_at_shutdown() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--commit", "gathered", "--commit-interval", "3600"]);
    let gathered = (200, json!({ "stored": false, "copies": 0, "commit": "gathered" }));
    assert_eq!(
        host.request("PUT /documents/a?commit=now", "1"),
        (200, json!({ "stored": true, "copies": 0 }))
    );
    assert_eq!(host.request("PUT /documents/a", "2"), gathered);
    assert!(host.stop());
    let host = Host::start(&dir.0, &[]);
    assert_eq!(host.get("/documents/a"), 2);
    assert_eq!(host.request("PUT /documents/a?commit=gathered", "3"), gathered);
    assert_eq!(host.request("PUT /documents/a?commit=never", "4").0, 400);
}
