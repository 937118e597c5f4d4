//! Access control: token permissions, CORS and reverse proxies.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::json;

use crate::replicas::{close_code, connect};
use crate::{Dir, Host, expect, header, program, run, run_command, token};

#[test]
fn a_token_grants_only_its_listed_permissions() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let ann = token(&tokens, "ann", &["boards/=write", "boards/secret*=none", "public/=read"]);
    let admin = token(&tokens, "admin", &["*=write", "operator"]);
    let host = Host::start(&dir.0, &["--tokens", &tokens]);
    let status_of = |token: &str, line: &str, body: &str| {
        host.request_with(line, &format!("Authorization: Bearer {token}\r\n"), body).0
    };
    for name in ["boards/1", "boards/secret", "public/1", "other"] {
        assert_eq!(status_of(&admin, &format!("PUT /documents/{name}"), r#"{"n": 1}"#), 200, "{name}");
    }
    let rights =
        [("boards/1", 200, 200), ("boards/secret", 404, 404), ("public/1", 200, 403), ("other", 404, 404)];
    for (name, read, write) in rights {
        assert_eq!(status_of(&ann, &format!("GET /documents/{name}"), ""), read, "{name}");
        assert_eq!(status_of(&ann, &format!("PATCH /documents/{name}"), r#"{"n": 2}"#), write, "{name}");
        assert_eq!(host.request(&format!("GET /documents/{name}"), "").0, 401);
    }
    let mut waiting = host.events("/events/public/new", &ann);
    assert_eq!(waiting.next().unwrap(), "null");
    let names = host.request_with("GET /documents", &format!("Authorization: Bearer {ann}\r\n"), "");
    assert_eq!(names, (200, json!(["boards/1", "public/1"])));
    assert_eq!(status_of(&admin, "PUT /documents/public/new", "7"), 200);
    assert_eq!(waiting.next().unwrap(), "7", "a reader can wait for a name");
    assert_eq!(status_of(&admin, "POST /admin/heal", ""), 403, "an operator only reads");
    for page in ["status", "metrics"] {
        assert_eq!([&admin, &ann].map(|token| status_of(token, &format!("GET /{page}"), "")), [200, 403]);
    }
    assert_eq!(host.request("GET /ready", "").0, 200, "load balancers have no token");
    assert_eq!(host.request(&format!("GET /documents/public/1?token={ann}"), "").0, 200);
    assert_eq!(host.request("GET /documents/public/1?token=x", "").0, 401);
    // The token file has no secrets.
    let file = std::fs::read_to_string(&tokens).unwrap();
    assert!(!file.contains(&ann) && !file.contains(&admin));
}

#[test]
fn permission_changes_apply_to_open_streams_and_sockets() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let tokens_with = |rights: &str| std::fs::read_to_string(&tokens).unwrap().replace("a=write", rights);
    let ann = token(&tokens, "ann", &["exact:a=write"]);
    let host = Host::start(&dir.0, &["--tokens", &tokens]);
    let (mut client, mut events) = (connect(&host, "a", &ann), host.events("/events/a", &ann));
    assert!(client.read().unwrap().is_text() && events.next().unwrap() == "null");
    // A reader gets no socket for a document that does not exist.
    assert_eq!(
        host.request_with("PUT /documents/a", &format!("Authorization: Bearer {ann}\r\n"), "1").0,
        200
    );
    assert_eq!(events.next().unwrap(), "1");

    std::fs::write(&tokens, tokens_with("a=read")).unwrap();
    host.signal("-HUP");
    assert_eq!(close_code(&mut client), 1012, "the page connects again");
    let mut client = connect(&host, "a", &ann);
    assert!(client.read().unwrap().is_text());

    std::fs::write(&tokens, "").unwrap();
    host.signal("-HUP");
    assert_eq!(events.next(), None, "a reader keeps its stream until the token is gone");
    assert_eq!((close_code(&mut client), close_code(&mut connect(&host, "a", &ann))), (1012, 4401));
}

#[test]
fn without_tokens_only_this_machine_is_served() {
    let dir = Dir::new();
    let rejected = run(&["--data", &dir.join("data"), "--http", "0.0.0.0:0"]);
    let text = String::from_utf8(rejected.stderr).unwrap();
    assert!(rejected.status.code() == Some(1) && text.contains("--tokens"), "{text}");

    let host = Host::start(&dir.0, &["--origin", "https://app.example.org/"]);
    assert_eq!(host.request_with("GET /documents", "Host: example.org\r\n", "").0, 403);
    assert_eq!(host.request_with("GET /documents", "Origin: https://example.org\r\n", "").0, 403);
    let same_origin = format!("Origin: http://{}\r\n", host.http);
    assert_eq!(host.request_with("GET /documents", &same_origin, "").0, 200);
    let (head, _) = host.exchange("OPTIONS /documents/a", "Origin: https://app.example.org\r\n", "");
    assert!(head.contains("access-control-allow-origin: https://app.example.org"), "{head}");
}

#[test]
fn an_allowed_origin_can_send_any_header_and_read_error_responses() {
    let dir = Dir::new();
    let site = "https://app.example.org";
    let (host, origin) = (Host::start(&dir.0, &["--origin", site]), format!("Origin: {site}\r\n"));
    let requested = "authorization,cache-control,traceparent";
    let (head, _) = host.exchange(
        "OPTIONS /documents/a",
        &format!("{origin}Access-Control-Request-Headers: {requested}\r\n"),
        "",
    );
    assert_eq!(header(&head, "access-control-allow-headers"), Some(requested));
    for (line, more, status) in [
        ("PUT /documents/a", "", "400"),
        ("GET /documents/a", "Via: proxy\r\n", "403"),
        ("GET /documents/a", "", "404"),
        ("PUT /status", "", "405"),
    ] {
        let (head, _) = host.exchange(line, &format!("{origin}{more}"), "{");
        assert_eq!((&head[9..12], header(&head, "access-control-allow-origin")), (status, Some(site)));
        assert!(header(&head, "access-control-expose-headers").unwrap().contains("retry-after"));
    }
    let (head, _) = host.exchange("OPTIONS /documents/a", "Origin: https://example.org\r\n", "");
    assert!(!head.contains("access-control"), "{head}");
}

/// Sends a request as a default nginx `proxy_pass` would. Returns the response, starting at its status code.
fn through_proxy(host: &Host, path: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(host.http).unwrap();
    let request = format!("GET {path} HTTP/1.0\r\nHost: {}\r\nConnection: close\r\n{headers}\r\n", host.http);
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response.split_once(' ').unwrap().1.to_owned()
}

#[test]
fn without_tokens_a_proxy_gets_only_the_probes() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    assert!(through_proxy(&host, "/backup", "").starts_with("403"));
    assert!(through_proxy(&host, "/ready", "").starts_with("200"));
    for proxy_header in ["X-Forwarded-For", "Forwarded", "Via", "X-Real-IP"] {
        assert_eq!(
            host.request_with("GET /documents", &format!("{proxy_header}: x\r\n"), "").0,
            403,
            "{proxy_header}"
        );
    }
    assert!(host.log().contains("no tokens"));
    drop(host);
    assert!(through_proxy(&Host::start(&dir.0, &["--trust-proxy"]), "/documents", "").starts_with("200"));
    expect(&["--data", &dir.join("data"), "--http", "127.0.0.1:0", "--origin", "*"], 1, "--tokens");
}

#[test]
fn with_tokens_behind_a_proxy_only_cross_site_requests_need_the_origin_option() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let ann = token(&tokens, "ann", &["*=read"]);
    let browser_headers = format!("Authorization: Bearer {ann}\r\nOrigin: https://app.example.org\r\n");
    let host = Host::start(&dir.0, &["--tokens", &tokens]);
    let request =
        |host: &Host, more: &str| through_proxy(host, "/documents", &format!("{browser_headers}{more}"));
    assert!(request(&host, "Sec-Fetch-Site: same-origin\r\n").starts_with("200"));
    assert!(request(&host, "Sec-Fetch-Site: cross-site\r\n").starts_with("403"));
    let unknown = request(&host, "");
    assert!(unknown.starts_with("200") && !unknown.contains("access-control"), "{unknown}");
    assert_eq!(host.request_with("GET /documents", &browser_headers, "").0, 403);
    drop(host);
    let host = Host::start(&dir.0, &["--tokens", &tokens, "--origin", "*"]);
    assert!(
        request(&host, "Sec-Fetch-Site: cross-site\r\n").contains("allow-origin: https://app.example.org")
    );
}

#[test]
fn a_host_publishes_no_data_keys_or_tokens() {
    let dir = Dir::new();
    std::fs::create_dir(dir.join("site")).unwrap();
    std::fs::write(dir.join("site/index.html"), "").unwrap();
    token(&dir.join("site/tokens"), "ann", &["*=read"]);
    for options in ["--pages .", "--pages site --tokens site/tokens", "--pages site --certs ./site/certs"] {
        for command in [&[][..], &["doctor"]] {
            let mut command = program(command);
            let (code, text) = run_command(
                command.args(options.split(' ')).args(["--http", "127.0.0.1:0"]).current_dir(&dir.0),
            );
            assert!(code == 1 && text.contains("would publish"), "{options}: {text}");
        }
    }
    let _host = Host::start(&dir.0.join("data"), &[]);
    #[cfg(unix)]
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&dir.0.join("data").metadata().unwrap()) & 0o777, 0o700);
}
