//! The option `--rules`, with the example of `docs/access/rules.md`.

mod changes;
mod files;
mod values;

use std::fs;

use serde_json::{Value, json};

use super::{Dir, Host, expect, token, until};

const GUIDE: &str = include_str!("../../../docs/access/rules.md");

fn example() -> &'static str {
    GUIDE.split_once("```json\n").unwrap().1.split_once("```").unwrap().0
}

/// A host with rules, and the headers of its users.
struct Site {
    host: Host,
    dir: Dir,
    ann: String,
    backend: String,
}

impl Site {
    fn new(rules: &str) -> Self {
        let dir = Dir::new();
        let (tokens, file) = (dir.join("tokens"), dir.join("rules.json"));
        fs::write(&file, rules).unwrap();
        let header = |name, rights| format!("Authorization: Bearer {}\r\n", token(&tokens, name, rights));
        let ann = header("ann", &["*=write"]);
        let backend = header("app", &["*=write", "role:backend", "operator"]);
        Self {
            host: Host::start(&dir.0.join("data"), &["--tokens", &tokens, "--rules", &file]),
            dir,
            ann,
            backend,
        }
    }

    #[track_caller]
    fn accepts(&self, user: &str, line: &str, body: &str) {
        let (status, response) = self.host.request_with(line, user, body);
        assert_eq!(status, 200, "{line} {body}: {response}");
    }

    /// Asserts that the request fails with `status` and an error that contains `reason`, and that it changes nothing.
    #[track_caller]
    fn rejects(&self, user: &str, line: &str, body: &str, (status, reason): (u16, &str)) {
        let document = line.split([' ', '?']).nth(1).unwrap();
        let state = || [self.get(document), self.get("/documents")];
        let before = state();
        let (actual, response) = self.host.request_with(line, user, body);
        let has_reason = response["error"].as_str().is_some_and(|error| error.contains(reason));
        assert!(actual == status && has_reason, "{line} {body}: {actual} {response}");
        assert_eq!(state(), before, "{line} {body}");
    }

    fn get(&self, path: &str) -> Value {
        self.host.request_with(&format!("GET {path}"), &self.backend, "").1
    }
}

#[test]
fn every_method_enforces_the_write_paths() {
    let site = Site::new(example());
    let (ann, backend) = (&site.ann, &site.backend);
    site.rejects(ann, "PUT /documents/boards/1?at=/cards/bob", "{}", (403, "/cards/bob"));
    site.rejects(ann, "PUT /documents/boards/1?initial=true", r#"{"title":"Mine"}"#, (403, "/title"));
    site.accepts(
        &format!("{ann}Idempotency-Key: 1\r\n"),
        "PUT /documents/boards/1?at=/cards/ann/state",
        r#""open""#,
    );
    site.accepts(backend, "PUT /documents/boards/1?at=/cards/bob/state", r#""open""#);

    let reason = r#"the rule `write` does not let you change "/cards/bob/state""#;
    assert!(GUIDE.contains(reason));
    let patch = format!("{ann}Content-Type: application/json-patch+json\r\n");
    let read = site.host.header("GET /documents/boards/1", ann, "", ("crdt-seen", "crdt-seen"));
    for (user, line, body) in [
        (ann, "PUT /documents/boards/1?at=/cards/bob/state", r#""done""#),
        (&format!("{ann}{read}"), "PUT /documents/boards/1?at=/cards/bob/state", r#""done""#),
        (ann, "PUT /documents/boards/1", r#"{"cards":{"ann":{"state":"done"},"bob":{}}}"#),
        (ann, "PATCH /documents/boards/1", r#"{"cards":{"bob":{"state":null}}}"#),
        (
            &patch,
            "PATCH /documents/boards/1",
            r#"[{"op":"move","from":"/cards/bob/state","path":"/cards/ann/state"}]"#,
        ),
        (ann, "POST /documents/boards/1", r#"[{"op":"remove","at":"/cards/bob/state"}]"#),
        (ann, "DELETE /documents/boards/1?at=/cards/bob/state", ""),
    ] {
        site.rejects(user, line, body, (403, reason));
    }
    site.rejects(ann, "PUT /documents/boards/1?at=/cards", "7", (403, r#""/cards""#));
    site.rejects(ann, "DELETE /documents/boards/1", "", (403, "the whole document"));
    site.rejects(ann, "PUT /documents/boards/1?at=/cards/ann/state&expires=1", r#""done""#, (403, "expiry"));

    site.accepts(
        ann,
        "PUT /documents/boards/1",
        r#"{"cards":{"ann":{"state":"done"},"bob":{"state":"open"}}}"#,
    );
    site.accepts(ann, "DELETE /documents/boards/1?at=/cards/ann", "");
    assert_eq!(site.get("/documents/boards/1"), json!({"cards": {"bob": {"state": "open"}}}));
    site.accepts(backend, "DELETE /documents/boards/1", "");

    site.accepts(ann, "PUT /documents/users/ann/main?at=/profile/name", r#""Ann""#);
    site.rejects(ann, "PUT /documents/users/ann/main?at=/plan", r#""gold""#, (403, "/plan"));
    site.rejects(ann, "PUT /documents/users/anna/main?at=/profile/name", r#""Ann""#, (403, "`write`"));
    site.accepts(backend, "PUT /documents/users/ann/main?at=/plan", r#""gold""#);
    site.rejects(backend, "PUT /documents/other", "1", (403, "`write`"));
}

#[test]
fn values_get_the_kinds_of_the_file_and_must_fit_its_schema() {
    let site = Site::new(example());
    let (ann, card) = (&site.ann, "/documents/boards/1?at=/cards/ann");
    let (put, post) = (&format!("PUT {card}"), &format!("POST {card}"));
    let wrong_kind = (422, r#""/cards/ann/note" breaks the rule `kinds`: a text needs a string"#);
    site.rejects(ann, put, r#"{"likes":1,"note":7}"#, wrong_kind);
    site.rejects(ann, "PUT /documents/boards/1?initial=true", r#"{"cards":{"ann":{"note":7}}}"#, wrong_kind);
    site.accepts(ann, put, r#"{"note":"hi","likes":1,"pos":{"x":1,"y":2},"tags":["a","b","c","d"]}"#);
    let keyed = format!("{ann}Idempotency-Key: 1\r\n");
    site.accepts(
        &keyed,
        post,
        r#"[{"op":"add","at":"/likes","amount":2},{"op":"insert","at":"/tags/-","value":"e"}]"#,
    );
    let text = |insert: String| json!([{"op": "text", "at": "/note", "insert": insert}]).to_string();
    site.accepts(ann, post, &text("ä".repeat(1998)));
    for (body, reason) in [
        (&text("!".to_owned())[..], r#""/cards/ann/note" breaks the rule `maxLength`"#),
        (r#"[{"op":"set","at":"/note","value":7}]"#, wrong_kind.1),
        (
            r#"[{"op":"insert","at":"/tags/0","value":"f"}]"#,
            r#""/cards/ann/tags" breaks the rule `maxItems`"#,
        ),
        (r#"[{"op":"set","at":"/tags/1","value":"B"}]"#, r#""/cards/ann/tags/1" breaks the rule `pattern`"#),
        (r#"[{"op":"remove","at":"/pos/x"}]"#, r#""/cards/ann/pos/x" breaks the rule `required`"#),
        (r#"[{"op":"set","at":"/state","value":"lost"}]"#, r#"must be one of ["open","done"]"#),
        (
            r#"[{"op":"set","at":"/a\nb/c","value":1}]"#,
            r#""/cards/ann/a\nb" breaks the rule `additionalProperties`"#,
        ),
    ] {
        site.rejects(ann, post, body, (422, reason));
    }
    let whole = format!("{ann}crdt-kinds: {{\"/cards/*/note\":\"whole\"}}\r\n");
    site.rejects(&whole, &format!("{put}/note"), r#""x""#, (422, "must have the kind `text`"));
    let reason = r#""/title" breaks the rule `maxLength`: its length must be at most 80"#;
    assert!(GUIDE.contains(reason));
    site.rejects(
        &site.backend,
        "PUT /documents/boards/1?at=/title",
        &json!("x".repeat(81)).to_string(),
        (422, reason),
    );
    // This request is too large for a trial run.
    let large = json!({"profile": "x".repeat(20_000)}).to_string();
    site.rejects(ann, "PUT /documents/users/ann/1", &large, (422, "the document breaks the rule `maxBytes`"));
    assert_eq!(site.get(&format!("{card}/likes")), 3);
}

#[test]
fn a_reload_keeps_valid_rules_and_old_data_can_shrink() {
    let rules = |rules: Value| json!({"documents": {"*": rules}}).to_string();
    let site = Site::new(&rules(json!({"kinds": {"/n": "counter", "/t": "text", "/s": "stock"}})));
    let (ann, file) = (&site.ann, site.dir.join("rules.json"));
    let post = |operation: Value| site.accepts(ann, "POST /documents/a", &json!([operation]).to_string());
    site.accepts(ann, "PUT /documents/a", r#"{"n":5,"t":"abcdef","s":3,"l":[1,2,3]}"#);
    post(json!({"op": "add", "at": "/s", "amount": -1}));

    fs::write(&file, rules(json!({"schema": {"additionalProperties": false}, "maxBytes": 1}))).unwrap();
    site.host.signal("-HUP");
    // No rule rejects a request that changes nothing, so each attempt needs a new document.
    let mut attempts =
        (0..).map(|number| site.host.request_with(&format!("PUT /documents/b{number}"), ann, "[]").0);
    until("the new rules", || attempts.next() == Some(422));
    fs::write(&file, rules(json!({"schema": {"required": ["n"]}}))).unwrap();
    site.host.signal("-HUP");
    until("the warning", || site.host.log().contains("`required` cannot be enforced"));
    assert!(site.get("/status").to_string().contains("`required` cannot be enforced"));
    expect(
        &["doctor", "--http", "127.0.0.1:0", "--data", &site.dir.join("other"), "--rules", &file],
        1,
        "FAIL rules:",
    );
    expect(&["--http", "127.0.0.1:0", "--data", &site.dir.join("other"), "--rules", &file], 1, "`required`");

    site.rejects(ann, "PUT /documents/a?at=/x", "1", (422, "`additionalProperties`"));
    post(json!({"op": "text", "at": "/t", "index": 0, "remove": 2}));
    for at in ["/l/0", "/n", "/s"] {
        post(json!({"op": "remove", "at": at}));
    }
    assert_eq!(site.get("/documents/a"), json!({"t": "cdef", "l": [2, 3]}));
}

#[test]
fn the_owner_is_matched_by_the_escaped_user_name() {
    let dir = Dir::new();
    let (tokens, file) = (dir.join("tokens"), dir.join("rules.json"));
    fs::write(&file, example()).unwrap();
    let users = ["a%2Fx", "a/x"]
        .map(|name| format!("Authorization: Bearer {}\r\n", token(&tokens, name, &["*=write"])));
    let host = Host::start(&dir.0.join("data"), &["--tokens", &tokens, "--rules", &file]);
    let put_as = |user: &String| host.request_with("PUT /documents/users/a%252Fx/p?at=/profile", user, "1").0;
    assert_eq!(users.each_ref().map(put_as), [403, 200]);
}
