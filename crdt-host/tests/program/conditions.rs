//! Requests that depend on an earlier one: conditions, `crdt-seen` and `Idempotency-Key`.

use serde_json::{Value, json};

use crate::{Dir, Host, token};

const READ: &str = "GET /documents/d";
const PUT: &str = "PUT /documents/d";
const PATCH: &str = "PATCH /documents/d";
const POST: &str = "POST /documents/d";
const DELETE: &str = "DELETE /documents/d";
const ADD: &str = r#"[{"op": "add", "at": "/n", "amount": 5}]"#;

#[test]
fn a_precondition_is_checked_atomically_with_the_write() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    assert_eq!(host.request_with(PUT, "If-Match: *\r\n", "{}").0, 412);
    assert_eq!(host.get("/documents"), json!([]));
    let first = host.header(PUT, "If-None-Match: *\r\n", r#"{"n": 1, "m": 1}"#, ("etag", "If-Match"));
    assert_eq!(first, host.header(READ, "", "", ("etag", "If-Match")));
    assert_eq!(host.request_with(PUT, "If-None-Match: *\r\n", "{}").0, 412);
    assert_eq!(host.request_with(READ, &first.replace("If-", "If-None-"), "").0, 304);
    let part = host.header("GET /documents/d?at=/m", "", "", ("etag", "If-Match"));

    let statuses: Vec<u16> = std::thread::scope(|scope| {
        let writers: Vec<_> =
            (0..8).map(|_| scope.spawn(|| host.request_with(POST, &first, ADD).0)).collect();
        writers.into_iter().map(|writer| writer.join().unwrap()).collect()
    });
    assert_eq!(statuses.iter().filter(|status| **status == 200).count(), 1, "{statuses:?}");
    assert_eq!([READ, DELETE].map(|line| host.request_with(line, &first, "").0), [412, 412]);
    assert_eq!(host.request_with("PUT /documents/d?at=/m", &part.replace(": ", ": \"x\", W/"), "2").0, 200);
    assert_eq!(host.get("/documents/d"), json!({ "n": 6, "m": 2 }));
    assert_eq!(host.request_with(PUT, "If-Match: no-quotes\r\n", "1").0, 400);
    assert_eq!(host.request_with(DELETE, &host.header(READ, "", "", ("etag", "If-Match")), "").0, 200);
    assert_eq!(host.request(READ, "").0, 404);
}

/// Reads a fresh document, applies another client's change, and then sends `ours` with the stale `crdt-seen` header.
/// Returns the status of that write and the final document.
fn stale_write(host: &Host, (line, body): (&str, &str), ours: (&str, &str)) -> (u16, Value) {
    host.change(DELETE, "");
    host.change(PUT, r#"{"title": "old", "card": {"no": 1}, "list": ["a", "b"]}"#);
    host.change(POST, ADD);
    let seen = host.header(READ, "", "", ("crdt-seen", "crdt-seen"));
    host.change(line, body);
    (host.request_with(ours.0, &seen, ours.1).0, host.get("/documents/d"))
}

#[test]
fn a_request_with_crdt_seen_undoes_nothing_newer() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let read = json!({ "title": "old", "card": { "no": 1 }, "list": ["a", "b"], "n": 5 });
    let with = |changes: Value| {
        let mut all = read.as_object().unwrap().clone();
        all.extend(changes.as_object().unwrap().clone());
        all.retain(|_, value| !value.is_null());
        Value::Object(all)
    };
    let saved = with(json!({ "title": "new" })).to_string();
    let (save, rename) = ((PUT, saved.as_str()), (PATCH, r#"{"title": "new"}"#));
    let drop_card = (PATCH, r#"{"card": null}"#);
    let drop_item = (POST, r#"[{"op": "remove", "at": "/list/0"}]"#);
    let push_front = (POST, r#"[{"op": "insert", "at": "/list/0", "value": "z"}]"#);
    let cases = [
        ((PATCH, "{}"), save, 200, json!({ "title": "new" })),
        ((PATCH, r#"{"more": 1}"#), save, 200, json!({ "title": "new", "more": 1 })),
        (push_front, drop_item, 200, json!({ "list": ["z", "b"] })),
        (rename, save, 200, json!({ "title": "new" })),
        ((POST, ADD), save, 409, json!({ "n": 10 })),
        (drop_card, save, 409, json!({ "card": null })),
        (drop_item, save, 409, json!({ "list": ["b"] })),
        (drop_item, drop_item, 409, json!({ "list": ["b"] })),
        ((PATCH, r#"{"title": "theirs"}"#), save, 409, json!({ "title": "theirs" })),
        ((PATCH, r#"{"title": "theirs"}"#), rename, 409, json!({ "title": "theirs" })),
        ((PATCH, r#"{"card": {"pin": 2}}"#), drop_card, 409, json!({ "card": { "no": 1, "pin": 2 } })),
        ((PATCH, r#"{"more": 1}"#), (PATCH, r#"{"more": 2}"#), 409, json!({ "more": 1 })),
        ((PATCH, r#"{"more": 1}"#), (DELETE, ""), 409, json!({ "more": 1 })),
        (drop_card, (PATCH, r#"{"card": {"pin": 2}}"#), 409, json!({ "card": null })),
        (
            drop_card,
            (POST, r#"[{"op": "add", "at": "/card/no", "amount": 1}]"#),
            409,
            json!({ "card": null }),
        ),
        (drop_card, rename, 200, json!({ "card": null, "title": "new" })),
        ((POST, ADD), (POST, ADD), 200, json!({ "n": 15 })),
    ];
    for (theirs, ours, status, changes) in cases {
        assert_eq!(stale_write(&host, theirs, ours), (status, with(changes)), "{theirs:?}, then {ours:?}");
    }
    assert_eq!(stale_write(&host, (DELETE, ""), save), (409, Value::Null));
    assert_eq!(host.request_with(PUT, "crdt-seen: a.b\r\n", "1").0, 400);
}

#[test]
fn a_request_with_crdt_seen_affects_no_other_item_and_no_newer_one() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let write = |at: &str, (line, theirs): (&str, &str), ours: &str| {
        host.change(DELETE, "");
        host.change(PUT, r#"[{"id": 1, "q": 1}, {"q": 1}]"#);
        let seen = host.header(&format!("{READ}?at={at}"), "", "", ("crdt-seen", "crdt-seen"));
        host.change(line, theirs);
        host.request_with(&format!("{PUT}?at={at}"), &seen, ours).0
    };
    assert_eq!(write("/0/q", ("DELETE /documents/d?at=/0", ""), "7"), 409);
    assert_eq!(write("/0/q", (POST, r#"[{"op": "insert", "at": "/0", "value": {"q": 1}}]"#), "7"), 200);
    assert_eq!(host.get("/documents/d"), json!([{ "q": 1 }, { "id": 1, "q": 7 }, { "q": 1 }]));
    let third = ("PUT /documents/d?at=/id=3", r#"{"id": 3, "q": 9}"#);
    assert_eq!(write("", third, r#"[{"id": 1, "q": 1}, {"q": 1}, {"id": 3, "q": 1}]"#), 409);
    assert_eq!(write("", ("PUT /documents/d?at=/0/b", "2"), r#"[{"q": 1}]"#), 409);
    assert_eq!(write("", ("PUT /documents/d?at=/1/b", "2"), r#"[{"id": 1, "q": 1}]"#), 409);
    assert_eq!(write("", ("PUT /documents/d?at=/0/b", "2"), r#"[{"id": 1, "q": 2}]"#), 200);
    assert_eq!(host.get("/documents/d"), json!([{ "id": 1, "q": 2, "b": 2 }]));
}

#[test]
fn expires_has_no_effect_on_a_retry_or_a_missing_document() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    assert_eq!(host.request("POST /documents/d?expires=100", "[]").0, 404);
    host.change(PUT, "1");
    assert_eq!(host.request_with("POST /documents/d?expires=never", "Idempotency-Key: k\r\n", "[]").0, 200);
    assert_eq!(
        host.request_with("POST /documents/d?expires=1", "Idempotency-Key: k\r\n", "[]").1["repeated"],
        true
    );
    host.change("PUT /documents/clock?expires=2", "1");
    host.wait_for("/documents/clock", &Value::Null);
    assert_eq!(host.get("/documents/d"), json!(1));
}

#[test]
fn session_headers_stay_short_and_valid_after_many_restarts() {
    let dir = Dir::new();
    let mut first = None;
    for start in 0..24 {
        let host = Host::start(&dir.0, &[]);
        let session = host.header(PATCH, "", &format!(r#"{{"{start}": 1}}"#), ("crdt-session", "crdt-after"));
        let seen = host.header(READ, first.get_or_insert(session.clone()), "", ("crdt-seen", "crdt-seen"));
        assert!(session.len() < 200 && seen.len() < 512, "{session} {seen}");
        assert_eq!(host.request_with(PATCH, &(seen + &session), r#"{"0": 2}"#).0, 200);
    }
}

#[test]
fn crdt_seen_detects_the_same_conflicts_after_any_number_of_restarts() {
    let dir = Dir::new();
    let mut host = Host::start(&dir.0, &[]);
    let fields: Value = (0..300).map(|field| (format!("f{field}"), json!({ "text": "first" }))).collect();
    host.change(PUT, &json!({ "form": fields }).to_string());
    let seen = |host: &Host| host.header(READ, "", "", ("crdt-seen", "crdt-seen"));
    let set =
        |field: u32, text: &str| json!({ "form": { format!("f{field}"): { "text": text } } }).to_string();
    for start in 0..24 {
        let form = seen(&host);
        host.change(PATCH, &set(100 + start, "theirs"));
        drop(host);
        host = Host::start(&dir.0, &[]);
        host.change(POST, ADD);
        host.change(PATCH, &set(200 + start, "theirs"));
        let statuses =
            [0, 100, 200].map(|first| host.request_with(PATCH, &form, &set(first + start, "own")).0);
        assert_eq!(statuses, [200, 409, 409], "start {start}");
    }
    let form = seen(&host);
    let mut value = host.get("/documents/d");
    host.change(PATCH, r#"{"more": 1}"#);
    value["form"]["f0"] = json!("saved");
    assert_eq!(host.request_with(PUT, &form, &value.to_string()).0, 200);
    value["more"] = json!(1);
    assert_eq!(host.get("/documents/d"), value);
}

#[test]
fn an_idempotency_key_is_per_user_and_survives_a_restart() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let key = |user| {
        format!(
            "Authorization: Bearer {}\r\nIdempotency-Key: order-1\r\n",
            token(&tokens, user, &["*=write"])
        )
    };
    let (ann, bob) = (key("ann"), key("bob"));
    let start = || Host::start(&dir.0.join("data"), &["--tokens", &tokens]);
    assert_eq!(start().request_with(POST, &ann, ADD), (200, json!({ "stored": true, "copies": 0 })));
    let host = start();
    assert_eq!(
        host.request_with(POST, &ann, ADD),
        (200, json!({ "stored": true, "copies": 0, "repeated": true }))
    );
    assert_eq!(host.request_with(POST, &ann, &ADD.replace('5', "6")).0, 422);
    assert_eq!(host.request_with(POST, &bob, r#"[{"op": "remove", "at": "/none"}]"#).0, 404);
    assert_eq!(host.request_with(POST, &bob, ADD).1["repeated"], Value::Null);
    assert_eq!(host.request_with(READ, &ann, "").1, json!({ "n": 10 }));
}

#[test]
fn inapplicable_parameters_and_headers_are_rejected() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let other = host.header("PUT /documents/other", "", "1", ("crdt-session", "crdt-after"));
    for (line, headers, status) in [
        ("PATCH /documents/d?initial=true", "", 400),
        ("PUT /documents/d?conflicts=true", "", 400),
        ("PUT /documents/d?at=a", "If-Match: *\r\n", 400),
        (PUT, other.as_str(), 400),
        (PUT, "crdt-kinds: {\"/a\": \"txet\"}\r\n", 400),
        (PUT, "crdt-kinds: {\"/a\": \"text\"}\r\n", 422),
        ("PUT /documents/d?initial=true", "crdt-kinds: {\"/a\": \"stock\"}\r\n", 422),
    ] {
        assert_eq!(host.request_with(line, headers, r#"{"a": 1}"#).0, status, "{line} {headers}");
    }
    assert_eq!(host.get("/documents"), json!(["other"]));
}

#[test]
fn a_list_of_tags_can_have_empty_items_and_commas_in_tags() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    host.change(PUT, "1");
    let line = host.header(READ, "", "", ("etag", ""));
    let tag = line[2..].trim();
    for (list, has_tag) in [
        (format!(", {tag},"), true),
        (format!("\"a,b\", {tag}"), true),
        ("\"a,*,b\"".into(), false),
        (String::new(), false),
    ] {
        let read = host.request_with(READ, &format!("If-None-Match: {list}\r\n"), "").0;
        let written = host.request_with(PUT, &format!("If-Match: {list}\r\n"), "1").0;
        assert_eq!((read, written), if has_tag { (304, 200) } else { (200, 412) }, "{list}");
    }
}

#[test]
fn operations_with_crdt_seen_run_together_if_each_runs_alone() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let ours = r#"[{"op": "set", "at": "/title", "value": "new"}, {"op": "insert", "at": "/list/-", "value": "c"},
                  {"op": "add", "at": "/n", "amount": 1}, {"op": "remove", "at": "/card/no"}]"#;
    let expected = json!({ "title": "new", "card": {}, "list": ["a", "b", "c"], "n": 11 });
    assert_eq!(stale_write(&host, (POST, ADD), (POST, ours)), (200, expected));
    for theirs in [r#"{"title": "theirs"}"#, r#"{"card": {"no": 2}}"#] {
        assert_eq!(stale_write(&host, (PATCH, theirs), (POST, ours)).0, 409, "{theirs}");
    }
    let revives =
        r#"[{"op": "set", "at": "/title", "value": "new"}, {"op": "add", "at": "/card/no", "amount": 1}]"#;
    assert_eq!(stale_write(&host, (PATCH, r#"{"card": null}"#), (POST, revives)).0, 409);
}

#[test]
fn a_session_token_in_if_match_deletes_its_document_with_any_value_and_no_later_one() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let delete = |headers: &str| host.request_with("DELETE /documents/d", headers, "").0;
    let condition = || {
        let (head, _) = host.exchange("GET /documents/d", "", "");
        let [etag, session] = ["etag", "crdt-session"].map(|name| crate::header(&head, name).unwrap());
        format!("If-Match: {etag}, \"{session}\"\r\n")
    };
    for _ in 0..2 {
        host.change("PUT /documents/d", r#"{"n": 1}"#);
        let first = condition();
        host.change("PUT /documents/d", r#"{"n": 2}"#);
        assert_eq!(host.request_with("PUT /documents/d", &first, "3").0, 412);
        assert_eq!(host.request_with("DELETE /documents/d?at=/n", &first, "").0, 412);
        assert_eq!(delete(&format!("{first}If-None-Match: *\r\n")), 412);
        assert_eq!([delete(&first), delete(&first)], [200, 412]);
        host.change("PUT /documents/d", r#"{"n": 1}"#);
        assert_eq!((delete(&first), host.get("/documents/d")), (412, json!({ "n": 1 })));
    }
}
