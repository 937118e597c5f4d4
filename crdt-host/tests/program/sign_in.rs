//! JWT authentication. `tests/sign_in.py` checks all algorithms and HTTPS, with tokens from another library.

mod files;
mod logins;

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ring::hmac;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};

use crate::replicas::{close_code, close_frame, connect};
use crate::{Dir, Host, expect, token, until};

const SECRET: &str = "0123456789abcdef0123456789abcdef";
pub(crate) const CLAIMS: [&str; 6] =
    ["--jwt-issuer", "login", "--jwt-audience", "notes", "--jwt-rights", "users/{user}/=write"];

fn now() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64()
}

/// Returns a token for `ann`. `changes` replace its claims, and `null` removes one.
fn encode(header: &Value, changes: &Value, sign: impl Fn(&[u8]) -> Vec<u8>) -> String {
    let mut claims = json!({ "iss": "login", "aud": "notes", "sub": "ann", "exp": now() as u64 + 3600 });
    let fields = claims.as_object_mut().unwrap();
    fields.extend(changes.as_object().unwrap().clone());
    fields.retain(|_, value| !value.is_null());
    let message = [header, &claims].map(|json| BASE64_URL_SAFE_NO_PAD.encode(json.to_string())).join(".");
    format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(sign(message.as_bytes())))
}

fn with_secret(secret: &[u8], header: &Value, changes: &Value) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
    encode(header, changes, |message| hmac::sign(&key, message).as_ref().to_vec())
}

pub(crate) fn signed(changes: &Value) -> String {
    with_secret(SECRET.as_bytes(), &json!({ "alg": "HS256" }), changes)
}

/// Starts a host that accepts the tokens of [`signed`].
pub(crate) fn start(dir: &Dir, extra_args: &[&str]) -> Host {
    let file = dir.join("secret");
    fs::write(&file, format!("{SECRET}\r\n")).unwrap();
    Host::start(&dir.0, &[&CLAIMS[..], &["--jwt-secret-file", &file], extra_args].concat())
}

impl Host {
    /// Sends a request with a bearer token. Returns the status, and the error message or else the whole body.
    pub(crate) fn request_as(&self, token: &str, line: &str, body: &str) -> (u16, String) {
        let (status, response) = self.request_with(line, &format!("Authorization: Bearer {token}\r\n"), body);
        (status, response["error"].as_str().map_or_else(|| response.to_string(), str::to_owned))
    }

    #[track_caller]
    pub(crate) fn check(&self, token: &str, line: &str, body: &str, (status, part): (u16, &str)) {
        let response = self.request_as(token, line, body);
        assert!(response.0 == status && response.1.contains(part), "{line}: {response:?} lacks {part}");
    }
}

/// A mock identity provider: a key id and its key pair.
struct Issuer(&'static str, Ed25519KeyPair);

impl Issuer {
    fn new(id: &'static str) -> Self {
        Self(id, Ed25519KeyPair::from_seed_unchecked(&[id.as_bytes()[0]; 32]).unwrap())
    }

    fn jwks(&self) -> String {
        let x = BASE64_URL_SAFE_NO_PAD.encode(self.1.public_key());
        let secret = json!({ "kty": "oct", "kid": "shared", "k": BASE64_URL_SAFE_NO_PAD.encode(SECRET) });
        let key = json!({ "kty": "OKP", "crv": "Ed25519", "kid": self.0, "x": x });
        json!({ "keys": [{ "kty": "AKP", "alg": "ML-DSA-44" }, 7, secret, key] }).to_string()
    }

    fn token(&self, changes: &Value) -> String {
        encode(&json!({ "alg": "EdDSA", "kid": self.0 }), changes, |message| {
            self.1.sign(message).as_ref().to_vec()
        })
    }
}

/// A mock JWKS server on loopback.
struct KeyServer {
    url: String,
    response: Arc<Mutex<(u16, Vec<u8>)>>,
    requests: Arc<AtomicUsize>,
}

impl KeyServer {
    fn start(status: u16, body: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/keys?apikey=hidden", listener.local_addr().unwrap());
        let server =
            Self { url, response: Arc::new(Mutex::new((status, body.into()))), requests: Arc::default() };
        let (response, requests) = (server.response.clone(), server.requests.clone());
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
                let (status, body) = response.lock().unwrap().clone();
                requests.fetch_add(1, Ordering::SeqCst);
                // Ignore write errors: the host stops reading an oversized response.
                let head = format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n", body.len());
                let _ = stream.write_all(&[head.into_bytes(), body].concat());
            }
        });
        server
    }

    fn set(&self, status: u16, body: impl Into<Vec<u8>>) {
        *self.response.lock().unwrap() = (status, body.into());
    }

    fn start_host(&self, dir: &Dir, extra_args: &[&str]) -> Host {
        Host::start(&dir.0, &[&CLAIMS[..], &["--jwt-keys", &self.url], extra_args].concat())
    }
}

#[test]
fn an_invalid_token_is_rejected_with_the_cause() {
    let dir = Dir::new();
    let host = start(&dir, &[]);
    let invalid = [
        (signed(&json!({ "exp": now() - 10.0 })), "expired"),
        (signed(&json!({ "exp": null })), "`exp`"),
        (signed(&json!({ "exp": "9999999999" })), "`exp`"),
        (signed(&json!({ "nbf": now() + 600.0 })), "not valid yet"),
        (signed(&json!({ "nbf": "9999999999" })), "`nbf`"),
        (signed(&json!({ "iss": "other" })), "wrong issuer"),
        (signed(&json!({ "iss": null })), "`iss`"),
        (signed(&json!({ "aud": ["a", "b"] })), "wrong audience"),
        (signed(&json!({ "aud": null })), "`aud`"),
        (signed(&json!({ "sub": null })), "`sub`"),
        (signed(&json!({ "sub": "" })), "`sub`"),
        (signed(&json!({ "sub": 1.5 })), "`sub`"),
        (signed(&json!({ "sub": "a\nb" })), "`sub`"),
        (signed(&json!({ "rights": { "a": 1 } })), "list of strings"),
        (signed(&json!({ "rights": ["a=nnoe"] })), "a=nnoe"),
        (signed(&json!({ "rights": ["a/{user}=read"] })), "must follow"),
        (with_secret(&[7; 32], &json!({ "alg": "HS256" }), &json!({})), "invalid signature"),
        (with_secret(SECRET.as_bytes(), &json!({ "alg": "HS512" }), &json!({})), "algorithm"),
        (encode(&json!({ "alg": "none" }), &json!({}), |_| Vec::new()), "algorithm"),
        (Issuer::new("a").token(&json!({})), "unknown key"),
        ("a.b.c".to_owned(), "malformed"),
        (String::new(), "token"),
    ];
    for (token, cause) in invalid {
        host.check(&token, "GET /documents", "", (401, cause));
        let (code, reason) = close_frame(&mut connect(&host, "users/ann/a", &token));
        assert!(code == 4401 && reason.contains(cause), "{cause}: {code} {reason}");
    }
    for changes in
        [json!({ "aud": ["a", "notes"] }), json!({ "exp": 1e15, "nbf": now() + 2.0, "rights": [] })]
    {
        assert_eq!(
            host.request(&format!("GET /documents?token={}", signed(&changes)), "").0,
            200,
            "{changes}"
        );
    }
    assert!(!host.log().contains(SECRET) && !host.log().contains("no tokens"));
}

#[test]
fn permissions_come_from_the_option_and_the_claim_and_user_names_are_literal() {
    let dir = Dir::new();
    let host = start(&dir, &["--jwt-rights", "public/=read", "--jwt-rights-claim", "/app/rights"]);
    let put = |claims: Value, name: &str| {
        host.request_as(&signed(&claims), &format!("PUT /documents/{name}"), "1").0
    };
    for (sub, encoded_name) in [
        (json!("ann"), "ann"),
        (json!(42), "42"),
        (json!("auth0|123"), "auth0%7C123"),
        (json!("ann@example.org"), "ann@example.org"),
        (json!("ann/x"), "ann%252Fx"),
        (json!("*"), "*"),
        (json!("x *=write"), "x%20*=write"),
    ] {
        let found = [&format!("users/{encoded_name}/a"), "users/ann/x/a", "public/a"]
            .map(|name| put(json!({ "sub": sub }), name));
        assert_eq!(found, [200, if encoded_name == "ann" { 200 } else { 404 }, 403], "{sub}");
    }
    for rights in [json!(["public/=write", "team/{user}/=write"]), json!("public/=write team/{user}/=write")]
    {
        let names = ["public/a", "team/ann/a", "users/ann/a", "team/bob/a"];
        assert_eq!(names.map(|name| put(json!({ "app": { "rights": rights } }), name)), [200, 200, 200, 404]);
    }
    host.check(&signed(&json!({ "rights": ["admin"] })), "GET /status", "", (403, "operator"));
    host.check(&signed(&json!({ "app": { "rights": ["operator"] } })), "GET /status", "", (200, "ready"));
    let proxied = format!("Authorization: Bearer {}\r\nHost: example.org\r\nVia: x\r\n", signed(&json!({})));
    assert_eq!(host.request_with("GET /documents", &proxied, "").0, 200);
}

#[test]
fn a_signed_token_cannot_take_a_name_of_the_token_file() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let robot = token(&tokens, "robot", &["users/{user}/=write"]);
    let host = start(&dir, &["--tokens", &tokens]);
    host.check(&robot, "PUT /documents/users/robot/a", "1", (200, ""));
    host.check(&signed(&json!({ "sub": "robot" })), "GET /documents/users/robot/a", "", (401, "token file"));
    let mut client = connect(&host, "users/ann/a", &signed(&json!({})));
    assert!(client.read().unwrap().is_text());
    token(&tokens, "ann", &["*=read"]);
    host.signal("-HUP");
    assert_eq!(close_code(&mut client), 1012);
}

#[test]
fn streams_and_sockets_close_at_token_expiry_and_can_reconnect_within_the_leeway() {
    let dir = Dir::new();
    let host = start(&dir, &["--jwt-leeway", "600"]);
    // A connection opened during the leeway lasts until the leeway ends.
    let end = now() + 5.0;
    let late = signed(&json!({ "exp": end - 600.0 }));
    let (mut client, mut events) =
        (connect(&host, "users/ann/a", &late), host.events("/events/users/ann/a", &late));
    // A connection opened before `exp` lasts until `exp`.
    let mut early = connect(&host, "users/ann/a", &signed(&json!({ "exp": end })));
    assert_eq!(events.next().unwrap(), "null");
    assert_eq!(events.next(), None);
    assert!(now() >= end);
    assert_eq!(
        [&mut client, &mut early].map(close_frame),
        [0; 2].map(|_| (1012, "the token has expired".to_owned()))
    );
    assert!(connect(&host, "users/ann/a", &signed(&json!({ "exp": end }))).read().unwrap().is_text());
    assert_eq!(close_code(&mut connect(&host, "users/ann/a", &late)), 4401);
}

#[test]
fn a_new_secret_revokes_the_old_tokens_and_an_invalid_one_changes_nothing() {
    let dir = Dir::new();
    let host = start(&dir, &[]);
    let mut client = connect(&host, "users/ann/a", &signed(&json!({})));
    assert!(client.read().unwrap().is_text());
    fs::write(dir.join("secret"), "tiny").unwrap();
    host.signal("-HUP");
    until("the warning", || host.log().contains("at least 32 bytes"));
    host.check(&signed(&json!({})), "GET /documents", "", (200, ""));
    fs::write(dir.join("secret"), [b'x'; 32]).unwrap();
    host.signal("-HUP");
    assert_eq!(
        close_frame(&mut client),
        (1012, "the signing key of the token was withdrawn; get a new token".to_owned())
    );
    let new = with_secret(&[b'x'; 32], &json!({ "alg": "HS256", "kid": "any" }), &json!({}));
    host.check(&new, "GET /documents", "", (200, ""));
}

#[test]
fn a_new_key_is_fetched_on_demand_at_a_limited_rate() {
    let (dir, old, new) = (Dir::new(), Issuer::new("a"), Issuer::new("b"));
    let server = KeyServer::start(200, old.jwks());
    let host = server.start_host(&dir, &[]);
    until("the first download", || server.requests.load(Ordering::SeqCst) == 1);
    let mut client = connect(&host, "users/ann/a", &old.token(&json!({})));
    assert!(client.read().unwrap().is_text());
    // Algorithm confusion: neither the public key nor a secret published in the JWKS may serve as an HMAC key.
    let confused =
        with_secret(old.1.public_key().as_ref(), &json!({ "alg": "HS256", "kid": "a" }), &json!({}));
    host.check(&confused, "GET /documents", "", (401, "its key is for EdDSA"));

    server.set(200, new.jwks());
    until("the new key", || host.request_as(&new.token(&json!({})), "GET /documents", "").0 == 200);
    assert_eq!(close_code(&mut client), 1012);
    let (started_at, before) = (now(), server.requests.load(Ordering::SeqCst));
    let published = with_secret(SECRET.as_bytes(), &json!({ "alg": "HS256", "kid": "shared" }), &json!({}));
    for token in [&old.token(&json!({})), &published].repeat(20) {
        host.check(token, "GET /documents", "", (401, "unknown key"));
    }
    assert!((server.requests.load(Ordering::SeqCst) - before) as f64 <= 1.0 + (now() - started_at) / 5.0);
}

#[test]
fn a_host_keeps_its_last_keys_and_reports_a_failing_address() {
    let (dir, issuer) = (Dir::new(), Issuer::new("a"));
    let operator = issuer.token(&json!({ "rights": "operator" }));
    let server = KeyServer::start(500, String::new());
    let host = server.start_host(&dir, &[]);
    host.check(&operator, "GET /documents", "", (503, "--jwt-keys"));
    assert_eq!(close_code(&mut connect(&host, "users/ann/a", &operator)), 1013);
    for (status, body, cause) in [
        (302, String::new(), "final address"),
        (200, "<html>".to_owned(), "invalid JWKS"),
        (200, " ".repeat(2 << 20), "1048576"),
    ] {
        server.set(200, issuer.jwks());
        host.signal("-HUP");
        until("the keys", || {
            host.request_as(&operator, "GET /metrics", "").1.contains(r#"failing{node=\"host\"} 0"#)
        });
        server.set(status, body);
        host.signal("-HUP");
        until(cause, || host.request_as(&operator, "GET /status", "").1.contains(cause));
        host.check(&operator, "GET /ready", "", (200, "warning jwt_keys_failed"));
        assert!(host.log().contains(cause) && !host.log().contains("hidden"), "{}", host.log());
    }
}

#[test]
fn invalid_settings_prevent_startup_and_fail_the_doctor() {
    let dir = Dir::new();
    let public = "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEA\n-----END PUBLIC KEY-----\n";
    fs::create_dir(dir.join("site")).unwrap();
    fs::write(dir.join("site/index.html"), "").unwrap();
    let files = [
        ("short", "hunter2"),
        ("site/good", SECRET),
        ("pem", public),
        ("site/keys", &Issuer::new("a").jwks()),
    ];
    let [short, good, pem, keys] = files.map(|(name, content)| {
        fs::write(dir.join(name), content).unwrap();
        dir.join(name)
    });
    let (data, site) = (dir.join("data"), dir.join("site"));
    let base = ["--data", &data, "--http", "127.0.0.1:0"];
    let secret = ["--jwt-secret-file", &good];
    let cases: [(&[&[&str]], &str); 12] = [
        (&[&CLAIMS], "--jwt-secret-file FILE or --jwt-keys"),
        (&[&secret, &CLAIMS[2..]], "--jwt-issuer"),
        (&[&secret, &CLAIMS[..2]], "--jwt-audience"),
        (&[&CLAIMS, &["--jwt-secret-file", &short]], "at least 32 bytes"),
        (&[&CLAIMS, &["--jwt-secret-file", &pem]], "expected a shared secret"),
        (&[&CLAIMS, &["--jwt-keys", &pem]], "invalid JWKS"),
        (&[&CLAIMS, &["--jwt-keys", "ftp://127.0.0.1/keys"]], "needs https"),
        (&[&CLAIMS, &secret, &["--jwt-rights", "admin"]], "cannot give"),
        (&[&CLAIMS, &secret, &["--jwt-rights", "notes-{user}=write"]], "must follow"),
        (&[&CLAIMS, &secret, &["--pages", &site]], "would publish"),
        (&[&CLAIMS, &["--jwt-keys", &keys, "--pages", &site]], "would publish"),
        (&[&["--max-user-bytes", "1"]], "need users with tokens"),
    ];
    for (options, cause) in cases {
        for command in [&[][..], &["doctor"]] {
            assert!(!expect(&[command, &base, &options.concat()].concat(), 1, cause).contains("hunter2"));
        }
    }
    let open = ["--origin", "*", "--jwt-keys", &keys];
    expect(&[&["doctor"][..], &base, &CLAIMS, &secret, &open].concat(), 0, "jwt: 3 usable keys");
}
