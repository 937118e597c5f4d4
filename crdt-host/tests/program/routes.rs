//! Document listing, unknown parameters and paths, and the OpenAPI description.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::{Dir, Host, header, token};

#[test]
fn pagination_links_cover_all_readable_names_with_a_prefix() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let [all, restricted] = [("all", &["*=write"][..]), ("some", &["*=read", "exact:b/3=none", "b/z*=none"])]
        .map(|(name, rights)| format!("Authorization: Bearer {}\r\n", token(&tokens, name, rights)));
    let host = Host::start(&dir.0, &["--tokens", &tokens, "--commit", "gathered"]);
    for name in ["c", "b/z", "b/4", "b/3", "b/2%20%26%2B%C3%A4%3E", "b/", "b", "b/5", "a/1"] {
        assert_eq!(host.request_with(&format!("PUT /documents/{name}"), &all, "1").0, 200);
    }
    let (mut next, mut pages) = (Some("documents?prefix=b/&limit=2".to_owned()), Vec::<Value>::new());
    while let Some(path) = next {
        let (head, body) = host.exchange(&format!("GET /{path}"), &restricted, "");
        pages.push(body.parse().unwrap());
        next =
            header(&head, "link").map(|link| link[1..].strip_suffix(r#">; rel="next""#).unwrap().to_owned());
    }
    assert_eq!(pages, [json!(["b/", "b/2 &+ä>"]), json!(["b/4", "b/5"])]);
    assert_eq!(host.request_with("GET /documents?after=b/6", &all, ""), (200, json!(["b/z", "c"])));
    assert_eq!(host.request_with("GET /documents?prefix=x", &all, ""), (200, json!([])));
    for query in ["limit=0", "limit=-1", "limit=all", "prefix=a&prefix=b"] {
        assert_eq!(host.request_with(&format!("GET /documents?{query}"), &all, "").0, 400, "{query}");
    }
}

#[test]
fn openapi_lists_all_routes_and_each_rejects_an_unknown_parameter() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, if cfg!(feature = "yjs") { &["--yjs", "a*"] } else { &[] });
    let description = host.get("/openapi.json");
    let paths = description["paths"].as_object().unwrap();
    let routers =
        concat!(include_str!("../../src/http/router.rs"), include_str!("../../src/http/yjs/routes.rs"));
    let routes = routers.split(".route(\"").skip(1);
    let routes = routes.map(|rest| rest.split('"').next().unwrap().replace('*', ""));
    let routes: BTreeSet<String> =
        routes.filter(|route| route != "/documents/" && route != "/{file}").collect();
    assert_eq!(routes, paths.keys().cloned().collect());
    // The root can be a page of a web site, and editors add parameters of their own to a socket.
    let is_strict = |path: &str| {
        !["/", "/hocuspocus"].contains(&path) && (cfg!(feature = "yjs") || path != "/yjs/{name}")
    };
    for (path, methods) in paths.iter().filter(|(path, _)| is_strict(path)) {
        let path = path.replace("{name}", "a").replace("{address}", &host.peer_addr);
        for method in methods.as_object().unwrap().keys().filter(|key| *key != "parameters") {
            let (status, response) =
                host.request(&format!("{} {path}?colour=red", method.to_uppercase()), "");
            assert!(
                status == 400 && response["error"].as_str().unwrap().contains("colour"),
                "{path}: {response}"
            );
        }
    }
}

#[test]
fn routing_errors_have_a_json_body() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    for (line, expected) in [
        ("GET /documents/", 404),
        ("PUT /documents/", 404),
        ("GET /events/", 404),
        ("GET /events/a?at=no-pointer", 400),
        ("GET /nothing", 404),
        ("GET /%ff", 404),
        ("GET /replicas/a", 400),
        ("GET /replicas/%ff", 400),
        ("POST /admin/revoke/%ff", 400),
        ("POST /status", 405),
    ] {
        let (status, response) = host.request(line, "");
        assert!(status == expected && response["error"].is_string(), "{line}: {status} {response}");
    }
}

#[test]
fn a_static_openapi_file_takes_precedence_and_accepts_parameters() {
    let dir = Dir::new();
    std::fs::create_dir(dir.join("pages")).unwrap();
    let host = Host::start(&dir.0.join("data"), &["--pages", &dir.join("pages")]);
    assert!(host.get("/openapi.json")["paths"].is_object());
    std::fs::write(dir.join("pages/openapi.json"), "7").unwrap();
    assert_eq!(host.get("/openapi.json?version=2"), 7);
}
