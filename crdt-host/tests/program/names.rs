//! Ambiguous document names and JSON pointer segments are rejected.

use crdt_core::Json;
use crdt_sync::certs::Ca;
use crdt_sync::store::RedbStore;
use serde_json::json;

use crate::replicas::{close_frame, connect};
use crate::{Dir, Host};

#[test]
fn no_route_creates_a_name_with_a_dot_segment() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--commit", "gathered"]);
    let large = json!("x".repeat(20_000)).to_string();
    for name in ["a/../b", "a/./b", "../a", "a/..", ".", r"a/..\b"] {
        let path = name.replace('/', "%2F").replace('\\', "%5C").replace('.', "%2E");
        for (method, query, body) in [
            ("PUT", "", "1"),
            ("PUT", "", &large),
            ("PUT", "?initial=true", "1"),
            ("PATCH", "", r#"{"a": 1}"#),
            ("POST", "", r#"[{"op": "add", "at": "/a", "amount": 1}]"#),
        ] {
            let (status, response) = host.request(&format!("{method} /documents/{path}{query}"), body);
            assert!(status == 400 && response.to_string().contains("`..`"), "{method} {name}: {response}");
        }
        let batch = json!([{ "method": "PUT", "name": name, "body": 1 }]).to_string();
        assert_eq!(host.request("POST /batch", &batch).1["results"][0]["status"], 400);
        assert_eq!(close_frame(&mut connect(&host, &path, "")).0, 4400);
    }
    for name in ["a/...", "a/.b", "a/b..", "a/%252E%252E"] {
        host.change(&format!("PUT /documents/{name}"), "1");
    }
    assert_eq!(host.get("/documents"), json!(["a/%2E%2E", "a/...", "a/.b", "a/b.."]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_name_with_a_dot_segment_works_until_its_deletion() {
    let dir = Dir::new();
    assert!(Host::start(&dir.0, &[]).stop());
    let identity = Ca::generate("crdt-host").and_then(|ca| ca.issue("host")).unwrap();
    let library = crdt_sync::Host::builder().listen(([127, 0, 0, 1], 0).into()).identity(identity);
    let library =
        library.store(RedbStore::open(dir.0.join("documents.redb")).unwrap()).start().await.unwrap();
    library.open::<Json>("a/../b").await.unwrap().try_update(|json| json.set(1)).unwrap();
    library.shutdown().await;
    drop(library);

    let host = Host::start(&dir.0, &[]);
    let path = "/documents/a%2F..%2Fb";
    assert_eq!(host.get(path), 1);
    host.change(&format!("PUT {path}"), "2");
    assert!(connect(&host, "a%2F..%2Fb", "").read().unwrap().is_text());
    host.change(&format!("DELETE {path}"), "");
    assert_eq!((host.request(&format!("PUT {path}"), "3").0, host.get("/documents")), (400, json!([])));
}

#[test]
fn a_list_item_selector_is_not_mistaken_for_a_key_or_another_index() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    host.change("PUT /documents/d", r#"{"list": [1, 2], "map": {}}"#);
    for (line, body) in [
        ("POST /documents/d", r#"[{"op": "add", "at": "/items/id=7/count", "amount": 1}]"#),
        ("POST /documents/d", r#"[{"op": "insert", "at": "/items/id=7/tags/-", "value": 1}]"#),
        ("PUT /documents/d?at=/items/id=7/count", "1"),
        ("PATCH /documents/d?at=/items/id=7", r#"{"count": 1}"#),
    ] {
        assert_eq!(host.request(line, body).0, 404, "{line} {body}");
    }
    for at in ["/list/01", "/list/+1"] {
        let insert = json!([{ "op": "insert", "at": at, "value": 0 }]);
        assert_eq!(host.request("POST /documents/d", &insert.to_string()).0, 400, "{at}");
    }
    host.change("PUT /documents/d?at=/map/id=7", "1");
    assert_eq!(host.get("/documents/d"), json!({ "list": [1, 2], "map": { "id=7": 1 } }));
}
