//! Reads with `kinds=true`.

use serde_json::json;

use crate::{Dir, Host};

#[test]
fn a_read_shows_the_kind_of_each_place() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let value =
        json!({"a/~": "hi", "n": 1, "plain": 2, "pos": [1, 2], "rows": [{"id": 6}, {"id": 7, "left": 3}]});
    let kinds = json!({"/a~1~0": "text", "/n": "counter", "/pos": "whole", "/rows/1/left": "stock"});
    assert_eq!(
        host.ask_with("PUT /documents/d", &format!("crdt-kinds: {kinds}\r\n"), &value.to_string()).0,
        200
    );

    let both = json!({"value": value, "kinds": kinds});
    assert_eq!(host.get("/documents/d?kinds=true"), both);
    let (_, batch) = host.ask("POST /batch", r#"[{"method": "GET", "name": "d", "kinds": true}]"#);
    assert_eq!(batch["results"][0]["body"], both);
    assert_eq!(host.get("/documents/d?kinds=true&at=/rows/id=7")["kinds"], json!({"/rows/1/left": "stock"}));
    assert_eq!(
        host.get("/documents/d?kinds=true&at=/pos/0"),
        json!({"value": 1, "kinds": {"/pos": "whole"}})
    );
    let tag = |line| host.header(line, "", "", ("etag", "If-Match"));
    assert_eq!(tag("GET /documents/d?kinds=true"), tag("GET /documents/d"));

    assert_eq!(host.ask("GET /documents/none?kinds=true", "").0, 404);
    for line in ["DELETE /documents/d?", "GET /events/d?", "GET /documents/d?conflicts=true&"] {
        assert_eq!(host.ask(&format!("{line}kinds=true"), "").0, 400, "{line}");
    }
    assert_eq!(host.ask("POST /batch", r#"[{"method": "DELETE", "name": "d", "kinds": true}]"#).0, 400);
}
