//! Replication between hosts, restarts, backups and HTTPS.

mod deletions;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use serde_json::json;

use crate::{Dir, Host, run, token};

#[test]
fn hosts_have_the_same_documents() {
    let dir = Dir::new();
    let certs = dir.join("certs");
    assert!(run(&["certs", "--dir", &certs, "tokyo", "oslo"]).status.success());
    let start = |name: &str, more: &[&str]| {
        Host::start(&dir.0.join(name), &[&["--certs", &certs, "--name", name], more].concat())
    };
    let tokyo = start("tokyo", &[]);
    tokyo.change("PUT /documents/early", r#"{"n": 1}"#);
    let oslo = start("oslo", &["--peer", &tokyo.peer_addr]);
    oslo.wait_for("/documents/early", &json!({ "n": 1 }));

    let (status, response) =
        oslo.request("POST /documents/late?copies=1", r#"[{"op": "add", "at": "/n", "amount": 2}]"#);
    assert!(status == 200 && response["copies"] == 1, "{status} {response}");
    // The write has reached `tokyo`, so it survives the loss of `oslo`.
    drop(oslo);
    tokyo.wait_for("/documents/late", &json!({ "n": 2 }));
    tokyo.change("POST /documents/late", r#"[{"op": "add", "at": "/n", "amount": 3}]"#);

    let oslo = start("oslo", &["--peer", &tokyo.peer_addr]);
    oslo.wait_for("/documents/late", &json!({ "n": 5 }));
    assert!(oslo.stop() && tokyo.stop());
}

#[test]
fn a_stored_change_survives_a_crash_of_all_hosts() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let (_, response) = host.request("PUT /documents/boards/1", r#"{"n": 1, "list": [1, 2]}"#);
    assert_eq!(response, json!({ "stored": true, "copies": 0 }));
    host.change("POST /documents/boards/1", r#"[{"op": "text", "at": "/note", "insert": "hello"}]"#);
    // This kills the process.
    drop(host);

    let host = Host::start(&dir.0, &[]);
    let expected = json!({ "n": 1, "list": [1, 2], "note": "hello" });
    assert_eq!(host.get("/documents/boards/1"), expected);
    assert_eq!(host.get("/documents"), json!(["boards/1"]));
    assert!(host.stop());

    let copy = dir.join("copy.redb");
    let backup = ["backup", "--data", dir.0.to_str().unwrap(), &copy];
    assert!(run(&backup).status.success());
    assert_eq!(run(&backup).status.code(), Some(1), "a backup overwrites no file");
    let restored = dir.0.join("restored");
    std::fs::create_dir(&restored).unwrap();
    std::fs::rename(copy, restored.join("documents.redb")).unwrap();
    assert_eq!(Host::start(&restored, &[]).get("/documents/boards/1"), expected);
}

#[test]
fn a_running_host_sends_a_backup_to_an_operator_who_may_read_everything() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let admin = token(&tokens, "admin", &["*=write", "operator"]);
    let operator = token(&tokens, "operator", &["*=read", "secret/=none", "operator"]);
    let host = Host::start(&dir.0, &["--tokens", &tokens]);
    let admin = format!("Authorization: Bearer {admin}\r\n");
    assert_eq!(host.request_with("PUT /documents/a", &admin, r#"{"n": 1}"#).0, 200);
    let mut response = Vec::new();
    host.send("GET /backup", &admin, "").read_to_end(&mut response).unwrap();
    assert_eq!(host.request_with("PUT /documents/a", &admin, r#"{"n": 2}"#).0, 200);
    let (operator, reader) = (format!("Authorization: Bearer {operator}\r\n"), "");
    assert_eq!([&*operator, reader].map(|user| host.request_with("GET /backup", user, "").0), [403, 401]);
    let rejected = run(&["backup", "--data", dir.0.to_str().unwrap(), &dir.join("copy")]);
    assert!(String::from_utf8(rejected.stderr).unwrap().contains("/backup"), "the message names the way");

    let body = response.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap() + 4;
    let restored = dir.0.join("restored");
    std::fs::create_dir(&restored).unwrap();
    std::fs::write(restored.join("documents.redb"), &response[body..]).unwrap();
    assert_eq!(Host::start(&restored, &[]).get("/documents/a"), json!({ "n": 1 }));
}

#[test]
fn a_host_with_a_certificate_serves_https() {
    let dir = Dir::new();
    let self_signed = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let [cert, key] =
        [("cert.pem", self_signed.cert.pem()), ("key.pem", self_signed.signing_key.serialize_pem())].map(
            |(name, text)| {
                std::fs::write(dir.join(name), text).unwrap();
                dir.join(name)
            },
        );
    let host = Host::start(&dir.0, &["--tls-cert", &cert, "--tls-key", &key]);
    let mut roots = rustls::RootCertStore::empty();
    roots.add(self_signed.cert.der().clone()).unwrap();
    let provider = crdt_host::tls::provider();
    let config =
        rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let config = config.with_root_certificates(roots).with_no_client_auth();
    let client = rustls::ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
    let mut stream = rustls::StreamOwned::new(client, TcpStream::connect(host.http).unwrap());
    stream.write_all(b"GET /documents HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200") && response.ends_with("[]\n"), "{response}");
    let group = stream.conn.negotiated_key_exchange_group().unwrap().name();
    assert_eq!(group == rustls::NamedGroup::X25519MLKEM768, cfg!(feature = "aws-lc-rs"), "{group:?}");
    let url = format!("https://localhost:{}", host.http.port());
    crate::expect(&["status", "--url", &url, "--url-ca", &cert], 0, "no problems");
    assert!(host.stop());
    let rejected = run(&["--tls-cert", &cert, "--data", &dir.join("data")]);
    assert!(String::from_utf8(rejected.stderr).unwrap().contains("--tls-key"));
}

#[test]
fn the_doctor_names_the_file_that_is_wrong() {
    let dir = Dir::new();
    std::fs::write(dir.join("tokens"), "ann secret").unwrap();
    let data = dir.join("data");
    let ports = ["--http", "127.0.0.1:0", "--data", &data];
    assert!(run(&[&["doctor"], &ports[..]].concat()).status.success());
    let output = run(&[&["doctor", "--tokens", &dir.join("tokens")], &ports[..]].concat());
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(!output.status.success() && text.contains("FAIL users:") && text.contains("line 1"), "{text}");
}
