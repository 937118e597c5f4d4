//! Compatibility with the claims and key sets of common identity providers.

use std::fs;
use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};

use super::{CLAIMS, Issuer, KeyServer, SECRET, signed, start};
use crate::replicas::{close_code, connect};
use crate::{Dir, Host, expect, program, until};

#[test]
fn the_client_id_is_checked_only_if_the_token_has_no_audience() {
    let dir = Dir::new();
    let host = start(&dir, &[]);
    for (claims, status) in [
        (json!({ "aud": null, "client_id": "notes" }), 200),
        (json!({ "aud": null, "azp": "notes" }), 200),
        (json!({ "aud": "notes", "azp": "other" }), 200),
        (json!({ "aud": "other", "azp": "notes", "client_id": "notes" }), 401),
        (json!({ "aud": [], "azp": "notes" }), 401),
        (json!({ "aud": 7, "azp": "notes" }), 401),
        (json!({ "aud": null, "client_id": "other", "azp": "notes" }), 401),
        (json!({ "aud": null, "azp": "other" }), 401),
        (json!({ "aud": null, "azp": ["notes"] }), 401),
    ] {
        assert_eq!(host.request_as(&signed(&claims), "GET /documents", "").0, status, "{claims}");
    }
}

#[test]
fn each_issuer_from_the_options_or_the_environment_is_accepted() {
    let dir = Dir::new();
    let statuses = |host: Host| {
        ["login", "second", "login,second", "third"]
            .map(|issuer| host.request_as(&signed(&json!({ "iss": issuer })), "GET /documents", "").0)
    };
    assert_eq!(statuses(start(&dir, &["--jwt-issuer", "second"])), [200, 200, 401, 401]);
    let options =
        ["--data", &dir.join("data"), "--http", "127.0.0.1:0", "--jwt-secret-file", &dir.join("secret")];
    let mut command = program(&[&options, &CLAIMS[2..]].concat());
    assert_eq!(
        statuses(Host::spawn(command.env("CRDT_HOST_JWT_ISSUER", "login,second"))),
        [200, 200, 200, 401]
    );
}

#[test]
fn provider_roles_are_ignored_and_grant_no_admin_permission() {
    let dir = Dir::new();
    let host = start(&dir, &["--jwt-rights-claim", "roles"]);
    for (roles, expected) in [
        (json!(["offline_access", "read:all", "CN=Staff,DC=example", "team/=write"]), [200, 403]),
        (json!("openid team/=write"), [200, 403]),
        (json!(["admin", "offline_access", "operator"]), [404, 403]),
        (json!(["admin", "team/=write"]), [200, 200]),
        (json!(["openid", "*=write", "team/=nnoe"]), [401, 401]),
        (json!(["openid", "*=write", "team=None"]), [401, 401]),
    ] {
        let token = signed(&json!({ "roles": roles }));
        let found = [("PUT /documents/team/a", "1"), ("GET /status", "")]
            .map(|(line, body)| host.request_as(&token, line, body).0);
        assert_eq!(found, expected, "{roles}");
    }
    assert!(host.log().contains("a role of the login"));
    let dir = Dir::new();
    start(&dir, &[]).check(
        &signed(&json!({ "rights": "team/:none" })),
        "GET /documents",
        "",
        (401, "invalid permission"),
    );
}

#[test]
fn a_key_is_withdrawn_even_if_no_usable_key_remains() {
    let (dir, issuer) = (Dir::new(), Issuer::new("a"));
    let token = issuer.token(&json!({}));
    let other: Value = serde_json::from_str(&Issuer::new("b").jwks()).unwrap();
    let server = KeyServer::start(200, issuer.jwks());
    let host = server.start_host(&dir, &[]);
    for (keys, warning, status) in [
        (json!([{ "kty": "EC", "crv": "P-521" }]), "no usable key", 401),
        (json!([]), "has no key", 401),
        (json!(vec![&other["keys"][3]; 101]), "the limit is 100", 503),
    ] {
        server.set(200, issuer.jwks());
        host.signal("-HUP");
        until("the key", || host.request_as(&token, "GET /documents", "").0 == 200);
        let mut client = connect(&host, "users/ann/a", &token);
        assert!(client.read().unwrap().is_text());
        server.set(200, json!({ "keys": keys }).to_string());
        host.signal("-HUP");
        until(warning, || host.log().contains(warning));
        host.check(&token, "GET /documents", "", (status, ""));
        assert_eq!(close_code(&mut client), 1012);
    }
}

#[test]
fn a_new_key_gets_503_while_the_jwks_server_is_down() {
    let (dir, old, new) = (Dir::new(), Issuer::new("a"), Issuer::new("b"));
    let server = KeyServer::start(200, old.jwks());
    let host = server.start_host(&dir, &[]);
    host.check(&old.token(&json!({})), "GET /documents", "", (200, ""));
    server.set(500, String::new());
    host.signal("-HUP");
    until("the failure", || host.log().contains("cannot read the keys"));
    host.check(&new.token(&json!({})), "GET /documents", "", (503, "try again"));
    host.check(&old.token(&json!({})), "GET /documents", "", (200, ""));
    host.check(&old.token(&json!({ "exp": 1 })), "GET /documents", "", (401, "expired"));
}

#[test]
fn the_doctor_decompresses_a_jwks_and_reports_its_errors() {
    let dir = Dir::new();
    let gzip = |text: &str| {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(text.as_bytes()).unwrap();
        encoder.finish().unwrap()
    };
    let server = KeyServer::start(200, String::new());
    let (data, file) = (dir.join("data"), dir.join("keys"));
    let doctor = [&["doctor", "--data", &data, "--http", "127.0.0.1:0"][..], &CLAIMS].concat();
    for (body, code, text) in [
        (gzip(&Issuer::new("a").jwks()), 0, "ok   jwt: 1 usable key"),
        (gzip(&" ".repeat(2 << 20)), 1, "more than 1048576 bytes"),
        (br#"{"keys":[]}"#.to_vec(), 0, "warn jwt: the JWKS of --jwt-keys has no key"),
        (b"{\"keys\":[\n{},]}".to_vec(), 1, "line 2 column 4"),
    ] {
        server.set(200, body);
        expect(&[&doctor[..], &["--jwt-keys", &server.url]].concat(), code, text);
    }
    fs::write(&file, r#"{"keys":[]}"#).unwrap();
    let host = start(&dir, &["--jwt-keys", &file]);
    host.check(&signed(&json!({})), "GET /documents", "", (200, ""));
    assert!(host.log().contains("has no key") && !host.log().contains(SECRET));
}
