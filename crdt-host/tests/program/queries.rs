//! Queries across documents.

mod copy;
mod oracle;

use std::fs;

use serde_json::{Value, json};

pub(crate) use self::copy::database_contents;
use crate::{Dir, Host, header, sign_in, token, until};

const HIGH_LIMITS: [&str; 4] = ["--max-rate", "1000000", "--max-documents", "100000"];

impl Host {
    /// Runs a query, which must succeed. Retries on 503, because the query database or an index can lag on a busy
    /// machine.
    pub(crate) fn query_with(&self, headers: &str, query: &Value) -> Value {
        let mut response = (0, Value::Null);
        until("an answer", || {
            response = self.request_with("POST /query", headers, &query.to_string());
            response.0 != 503
        });
        assert_eq!(response.0, 200, "{query}: {}", response.1);
        response.1
    }

    pub(crate) fn query(&self, query: &Value) -> Value {
        self.query_with("", query)
    }

    /// Returns the names in each event, until the stream ends.
    pub(crate) fn follow_query(
        &self,
        token: &str,
        query: &Value,
    ) -> impl Iterator<Item = Vec<String>> + use<> {
        let query: String = form_urlencoded::byte_serialize(query.to_string().as_bytes()).collect();
        self.events(&format!("/query/events?q={query}"), token).map(|data| names(&data.parse().unwrap()))
    }

    /// Sends changes in batches. If a batch times out on a busy machine, resends its remaining changes.
    fn batch(&self, headers: &str, changes: impl IntoIterator<Item = Value>) {
        for mut remaining in changes.into_iter().collect::<Vec<_>>().chunks(250) {
            until("all changes of a batch", || {
                let (status, response) =
                    self.request_with("POST /batch", headers, &json!(remaining).to_string());
                assert!(
                    status == 200 || response["error"].to_string().contains("took too long"),
                    "{response}"
                );
                let results = response["results"].as_array().unwrap();
                remaining = &remaining[results.iter().take_while(|result| result["status"] == 200).count()..];
                status == 200
            });
        }
    }

    fn all_pages(&self, headers: &str, query: Value) -> Vec<String> {
        all_pages(query, |query| self.query_with(headers, query))
    }
}

/// Returns the names on all pages.
fn all_pages(mut query: Value, run_query: impl Fn(&Value) -> Value) -> Vec<String> {
    let mut all = Vec::new();
    loop {
        let page = run_query(&query);
        all.extend(names(&page));
        if page["bookmark"].is_null() {
            return all;
        }
        assert_ne!(query["bookmark"], page["bookmark"]);
        query["bookmark"] = page["bookmark"].clone();
    }
}

fn put(name: &str, value: &Value) -> Value {
    json!({ "method": "PUT", "name": name, "body": value })
}

pub(crate) fn names(response: &Value) -> Vec<String> {
    response["docs"].as_array().unwrap().iter().map(|doc| doc["name"].as_str().unwrap().to_owned()).collect()
}

fn bearer(token: &str) -> String {
    format!("Authorization: Bearer {token}\r\n")
}

#[test]
fn a_result_has_the_selected_fields_and_exact_sums_for_all_kinds() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let kinds = "crdt-kinds: {\"/views\": \"counter\", \"/left\": \"stock\", \"/title\": \"text\"}\r\n";
    let post = json!({ "title": "Tea", "views": 3, "left": 5, "big": u64::MAX, "by": { "name": "ann", "a.b": 0.5 } });
    assert_eq!(host.request_with("PUT /documents/p/1", kinds, &post.to_string()).0, 200);
    host.change("POST /documents/p/1", r#"[{"op": "add", "at": "/left", "amount": -1}]"#);
    host.change("PUT /documents/p/2", &json!({ "views": "7", "left": 0.25, "big": u64::MAX }).to_string());
    host.change("PUT /documents/p/3", "null");
    host.change("PUT /documents/volatile/4", "1");
    let query =
        json!({ "fields": ["title", "by.a\\.b", "/none"], "count": true, "sum": ["views", "left", "big"] });
    let expected = r#"{"docs":[{"name":"p/1","value":{"by":{"a.b":0.5},"title":"Tea"}},{"name":"p/2","value":{}},
        {"name":"p/3","value":{}}],"bookmark":null,"count":3,"sum":{"big":36893488147419103230,"left":4.25,"views":3}}"#;
    host.query(&query);
    let (head, body) = host.exchange("POST /query", "", &query.to_string());
    assert_eq!(body.trim(), expected.split_whitespace().collect::<String>());
    assert_eq!(header(&head, "cache-control"), Some("no-store"));
    let found = |selector| names(&host.query(&json!({ "selector": selector })));
    assert_eq!(
        found(json!({ "title": "Tea", "views": 3.0, "left": { "$lt": 5 }, "/by/name": "ann" })),
        ["p/1"]
    );
    assert_eq!(found(json!({ "": null })), ["p/3"]);
    assert!(host.get("/metrics").as_str().unwrap().contains(r#"route="query""#));
}

#[test]
fn conditions_fields_and_streams_look_into_lists_and_texts() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let items = json!([{ "_id": "x", "n": 1 }, { "_id": "y", "n": 2, "sizes": [[3, 9]] }]);
    let a = json!({ "items": items, "tags": ["tea", "green"], "title": "Äpfel (ΟΔΟΣ)", "$ref": 1 });
    let b = json!({ "items": [], "tags": "tea", "title": null });
    host.batch("", [put("a", &a), put("b", &b), put("c", &json!({ "title": "Straße İzmir" }))]);
    let item = |test| json!({ "items": { "$elemMatch": test } });
    let selectors = [
        (item(json!({ "_id": "y", "n": 2 })), "a"),
        (item(json!({ "_id": "x", "n": 2 })), ""),
        (item(json!({ "sizes": { "$elemMatch": { "$elemMatch": { "$gt": 8 } } } })), "a"),
        (item(json!({ "sizes.0": { "$elemMatch": { "$gt": 3, "$lt": 9 } } })), ""),
        (json!({ "$and": [item(json!({})), { "_id": "a" }] }), "a"),
        (json!({ "tags": { "$elemMatch": { "$or": [{ "$eq": 1 }, { "$eq": "tea" }] } } }), "a"),
        (json!({ "tags": { "$in": ["tea"] } }), "ab"),
        (json!({ "tags": { "$in": [] } }), ""),
        (json!({ "tags": { "$nin": ["green"] } }), "b"),
        (json!({ "tags": "tea" }), "b"),
        (json!({ "title": { "$gt": null } }), "ac"),
        (json!({ "title": { "$gte": null } }), "abc"),
        (json!({ "title": { "$contains": "äPFEL (οδοσ" } }), "a"),
        (json!({ "title": { "$contains": "apfel" } }), ""),
        (json!({ "title": { "$contains": "." } }), ""),
        (json!({ "title": { "$contains": "STRASSE" } }), "c"),
        (json!({ "title": { "$contains": "izmir" } }), "c"),
        (json!({ "_id": { "$contains": "B" } }), "b"),
        (json!({ "\\$ref": 1 }), "a"),
    ];
    for (selector, expected) in selectors {
        assert_eq!(names(&host.query(&json!({ "selector": selector }))).concat(), expected, "{selector}");
    }
    let projections = [
        ("a", json!(["items.n", "tags.none"]), json!([{ "n": 1 }, { "n": 2 }])),
        ("a", json!(["items.sizes"]), json!([{}, { "sizes": [[3, 9]] }])),
        ("a", json!(["items.1.n"]), json!({ "1": { "n": 2 } })),
        ("a", json!(["items.n", "items.0._id"]), json!([{ "_id": "x", "n": 1 }, { "n": 2 }])),
        ("b", json!(["items.n"]), json!([])),
    ];
    for (name, fields, items) in projections {
        let response = host.query(&json!({ "prefix": name, "fields": fields }));
        assert_eq!(response["docs"][0]["value"], json!({ "items": items }), "{fields}");
    }
    let selector = item(json!({ "_id": { "$contains": "X" } }));
    let mut events = host.follow_query("", &json!({ "selector": selector }));
    assert_eq!(events.next().unwrap(), ["a"]);
    host.change("PATCH /documents/b", r#"{"items": [{"_id": "box"}]}"#);
    assert_eq!(events.next().unwrap(), ["a", "b"]);
}

#[test]
fn an_invalid_query_is_rejected_with_a_reason_and_creates_no_query_database() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let deep = format!(r#"{{"selector":{}{{}}{}}}"#, r#"{"$and":["#.repeat(1000), "]}".repeat(1000));
    let many = json!({ "selector": { "$or": vec![json!({ "a": 1 }); 65] } }).to_string();
    let tokens: serde_json::Map<_, _> = (0..33).map(|name| (name.to_string(), json!("all"))).collect();
    let invalid = [
        ("[]", "object"),
        (r#"{"skip": 1}"#, "skip"),
        (r#"{"limit": 1001}"#, "1000"),
        (r#"{"prefix": "volatile/"}"#, "stored"),
        (r#"{"selector": {"a": {"$regex": "x"}}}"#, "$regex"),
        (r#"{"selector": {"$not": {}}}"#, "$not"),
        (r#"{"selector": {"a": {"b": 1}}}"#, "a.b"),
        (r#"{"selector": {"a": [1]}}"#, "only strings"),
        (r#"{"selector": {"a": {}}}"#, "only strings"),
        (r#"{"selector": {"a": {"$in": 1}}}"#, "a list"),
        (r#"{"selector": {"a": {"$beginsWith": 0}}}"#, "a string"),
        (r#"{"selector": {"a": 18446744073709551617}}"#, "number"),
        (r#"{"fields": ["/~2"]}"#, "Pointer"),
        (r#"{"sort": [{"a": "up"}]}"#, "desc"),
        (r#"{"sort": ["a", "b", "c", "d"]}"#, "at most 3"),
        (r#"{"bookmark": "AAAAAAAAAAAAAAAA"}"#, "bookmark"),
        (r#"{"after": {"a": "x"}}"#, "crdt-session"),
        (&json!({ "after": tokens }).to_string(), "at most 32"),
        (&json!({ "prefix": "x".repeat(16 << 10) }).to_string(), "16384"),
        (r#"{"selector": {"a": {"$contains": 0}}}"#, "a string"),
        (r#"{"selector": {"a": {"$elemMatch": "x"}}}"#, "an object"),
        (
            &json!({ "selector": { "a": { "$elemMatch": { "$and": vec![json!({}); 64] } } } }).to_string(),
            "64 conditions",
        ),
        (&deep, "levels"),
        (&many, "64 conditions"),
    ];
    for (query, reason) in invalid {
        host.check("", "POST /query", query, (400, reason));
    }
    host.check("", "GET /query/events", "", (400, "`q`"));
    assert_eq!(host.request_with("POST /query", "crdt-after: ALL\r\n", "{}").0, 400);
    assert!(!dir.0.join("queries.sqlite").exists());
}

#[test]
fn pages_end_at_four_mebibytes_and_resume_after_long_keys() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    for number in 0..5 {
        let text = format!("{}{}", "x".repeat(900_000), 9 - number);
        host.change(&format!("PUT /documents/{number}"), &json!({ "text": text }).to_string());
    }
    let query = json!({ "sort": ["text"], "fields": [], "limit": 2 });
    // Retry, because a query over megabytes can exceed its time limit on a busy machine.
    let run_query = |query: &Value| {
        let mut response = (0, Value::Null);
        until("an answer", || {
            response = host.request_with("POST /query", "", &query.to_string());
            response.0 != 503 && !response.1["error"].to_string().contains("needs more than 2 s")
        });
        assert_eq!(response.0, 200, "{}", response.1);
        response.1
    };
    assert_eq!(all_pages(query, run_query), ["4", "3", "2", "1", "0"]);
    let first = run_query(&json!({}));
    assert_eq!(names(&first), ["0", "1", "2", "3"]);
    assert_eq!(names(&run_query(&json!({ "bookmark": first["bookmark"] }))), ["4"]);
    let other_sort = json!({ "bookmark": first["bookmark"], "sort": ["text"] });
    host.check("", "POST /query", &other_sort.to_string(), (400, "same `sort`"));
}

#[test]
fn pages_counts_sums_and_streams_have_only_readable_documents() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let all = bearer(&token(&tokens, "all", &["*=write"]));
    let ann = token(&tokens, "ann", &["p/=read", "p/secret*=none", "exact:p/2=none", "exact:q=read"]);
    let host = Host::start(&dir.0, &["--tokens", &tokens]);
    let documents = [("p/1", 1), ("p/2", 10), ("p/secret/1", 100), ("q", 1000), ("q2", 10_000)];
    host.batch(&all, documents.map(|(name, n)| put(name, &json!({ "n": n }))));
    let totals = |prefix: &str| {
        let query = json!({ "prefix": prefix, "limit": 2, "fields": [], "count": true, "sum": ["n"] });
        let response = host.query_with(&bearer(&ann), &query);
        json!([names(&response), response["bookmark"], response["count"], response["sum"]["n"]])
    };
    assert_eq!(totals(""), json!([["p/1", "q"], null, 2, 1001]));
    assert_eq!(totals("p/secret"), json!([[], null, 0, 0]));
    host.query_with(&bearer(&ann), &json!({ "after": { "p/2": "no token" } }));
    assert_eq!(host.request("POST /query", "{}").0, 401);

    let mut events = host.follow_query(&ann, &json!({ "prefix": "p/" }));
    assert_eq!(events.next().unwrap(), ["p/1"]);
    host.batch(&all, [put("p/secret/2", &json!(1)), put("p/3", &json!(1))]);
    assert_eq!(events.next().unwrap(), ["p/1", "p/3"]);
    fs::write(&tokens, fs::read_to_string(&tokens).unwrap().replace("p/=read", "")).unwrap();
    host.signal("-HUP");
    assert_eq!(events.next(), None);
}

#[test]
fn a_stream_sends_each_new_result_and_ends_at_shutdown() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--max-followers", "1"]);
    let query = json!({ "selector": { "open": true }, "fields": [] });
    let mut events = host.follow_query("", &query);
    assert_eq!(events.next().unwrap(), [""; 0]);
    assert_eq!(host.request("GET /query/events?q=%7B%7D", "").0, 503);
    host.change("PUT /documents/a%E2%80%A8?commit=gathered", r#"{"open": true}"#);
    assert_eq!(events.next().unwrap(), ["a\u{2028}"]);
    host.change("PUT /documents/b", r#"{"open": false}"#);
    host.query(&query);
    host.change("PATCH /documents/a%E2%80%A8?expires=1", "{}");
    assert_eq!(events.next().unwrap(), [""; 0]);
    assert!(host.stop());
    assert_eq!(events.next(), None);
}

#[test]
fn a_query_with_a_session_token_or_after_all_commits_gathered_changes() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--commit", "gathered", "--commit-interval", "600"]);
    host.query(&json!({}));
    for (line, body, expected) in [("PUT /documents/a", "1", &["a"][..]), ("DELETE /documents/a", "", &[])] {
        let (head, _) = host.exchange(line, "", body);
        let after = json!({ "a": header(&head, "crdt-session") });
        assert_eq!(names(&host.query(&json!({ "after": after }))), expected);
    }
    host.change("PUT /documents/b", "1");
    assert_eq!(names(&host.query_with("crdt-after: all\r\n", &json!({}))), ["b"]);
}

#[test]
fn query_time_counts_against_the_rate_limit() {
    let dir = Dir::new();
    let host = sign_in::start(&dir, &["--max-rate", "1"]);
    let ann = sign_in::signed(&json!({}));
    host.batch(&bearer(&ann), [put("users/ann/1", &json!({ "list": vec![json!("a b c"); 10_000] }))]);
    let slow = json!({ "selector": { "$or": vec![json!({ "list": { "$all": [1] } }); 64] } }).to_string();
    // If only requests counted, the burst allowance of ten would cover all of these.
    assert!((0..6).any(|_| host.request_as(&ann, "POST /query", &slow).0 == 429));
}
