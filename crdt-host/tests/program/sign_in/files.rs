//! Configuration files in the encodings that editors and shells produce.

use std::fs;
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use crdt_host::access::{Tokens, add_token, make_token};
use crdt_host::certificates;
use crdt_host::file::read_text;
use crdt_host::placement::PlacementFile;
use crdt_host::rules::Rules;
use crdt_host::tls::Tls;
use serde_json::json;

use super::{CLAIMS, Issuer, SECRET, signed, with_secret};
use crate::{Dir, Host, expect};

/// The encodings with a byte order mark.
const ENCODINGS: usize = 3;

/// Encodes `text` with CR LF line endings. Encoding 0 is UTF-8 with a byte order mark, 1 and 2 are UTF-16 with one,
/// and 3 and 4 are UTF-16 without.
fn encoded(text: &str, encoding: usize) -> Vec<u8> {
    let bom = if encoding < ENCODINGS { "\u{feff}" } else { "" };
    let text = format!("{bom}{}", text.replace('\n', "\r\n"));
    match encoding {
        0 => text.into_bytes(),
        1 | 3 => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        _ => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    }
}

#[test]
fn each_file_loads_in_each_encoding() {
    for encoding in 0..ENCODINGS {
        let dir = Dir::new();
        let save = |name: &str, text: &str| {
            fs::write(dir.join(name), encoded(text, encoding)).unwrap();
            dir.join(name)
        };
        certificates::make("cluster", &dir.0, &["host".to_owned()]).unwrap();
        let [_, cert, key] = ["ca.pem", "host.pem", "host.key"]
            .map(|name| save(name, &fs::read_to_string(dir.join(name)).unwrap()));
        Tls::load(cert.as_ref(), key.as_ref()).unwrap();
        let placement = save("placement", "東京/ = host\nhost host http://localhost\n");
        assert!(PlacementFile::load(placement.as_ref()).unwrap().placement().holders("東京/1").is_some());
        Rules::load(save("rules", "{\"documents\":\n{}}").as_ref()).unwrap();
        let (operator, line) = make_token("jürgen", &["operator".to_owned()]).unwrap();
        let tokens = save("tokens", &line);
        let added = add_token(tokens.as_ref(), "eve", &[]).unwrap();
        assert!(Tokens::load(tokens.as_ref()).unwrap().user(&added).is_some());

        let issuer = Issuer::new("a");
        let (secret, keys) = (save("secret", &format!("{SECRET}\n")), save("keys", &issuer.jwks()));
        let files = [
            "--tokens",
            &tokens,
            "--jwt-secret-file",
            &secret,
            "--jwt-keys",
            &keys,
            "--certs",
            &dir.join(""),
        ];
        let host = Host::start(&dir.0.join("data"), &[&CLAIMS[..], &files].concat());
        for token in [signed(&json!({})), issuer.token(&json!({}))] {
            host.check(&token, "GET /documents", "", (200, ""));
        }
        expect(
            &["status", "--url", &host.url(), "--token-file", &save("token", &format!("{operator}\n"))],
            0,
            "",
        );
        let doctor = ["doctor", "--data", &dir.join("other"), "--http", "127.0.0.1:0"];
        fs::create_dir(dir.join("site")).unwrap();
        let public = ["--jwt-keys", &save("site/keys", &issuer.jwks()), "--pages", &dir.join("site")];
        expect(&[&doctor[..], &CLAIMS, &public].concat(), 1, "would publish");
    }
}

#[test]
fn an_encoding_error_names_its_line() {
    let dir = Dir::new();
    let truncated_utf16 = [encoded("a\nb\n", 1), vec![0]].concat();
    for bytes in [&b"a\r\nb\nJ\xfcrgen\n"[..], &truncated_utf16] {
        fs::write(dir.join("file"), bytes).unwrap();
        let error = read_text(Path::new(&dir.join("file"))).unwrap_err().to_string();
        assert!(error.starts_with("line 3 ") && error.contains("UTF-8"), "{error}");
    }
}

#[test]
fn utf16_without_a_byte_order_mark_is_rejected_in_each_file() {
    let dir = Dir::new();
    let file = dir.join("file");
    let path = Path::new(&file);
    for encoding in [3, 4] {
        fs::write(path, encoded("# a comment\n", encoding)).unwrap();
        for error in [
            Tokens::load(path).err(),
            add_token(path, "eve", &[]).err(),
            Rules::load(path).err(),
            PlacementFile::load(path).err(),
            Tls::load(path, path).err(),
        ] {
            assert!(
                error.as_ref().is_some_and(|error| error.contains("save the file as UTF-8")),
                "{error:?}"
            );
        }
    }
}

#[test]
fn a_secret_file_gives_one_key() {
    let wrapped = format!("{SECRET}\n{SECRET}");
    for (content, secret, other) in [
        (format!("{SECRET}\r\n\n").into_bytes(), SECRET, format!("{SECRET}\r\n\n").into_bytes()),
        (encoded(SECRET, 1), SECRET, encoded(SECRET, 1)),
        // `openssl rand -base64 64` prints two lines.
        (format!("{wrapped}\n").into_bytes(), &wrapped, SECRET.into()),
    ] {
        let dir = Dir::new();
        fs::write(dir.join("secret"), content).unwrap();
        let host = Host::start(&dir.0, &[&CLAIMS[..], &["--jwt-secret-file", &dir.join("secret")]].concat());
        for (secret, status) in [(secret.as_bytes(), 200), (&other, 401)] {
            let token = with_secret(secret, &json!({ "alg": "HS256" }), &json!({}));
            host.check(&token, "GET /documents", "", (status, ""));
        }
    }
}

#[test]
fn an_ambiguous_or_weak_secret_is_rejected() {
    let dir = Dir::new();
    let doctor = ["doctor", "--data", &dir.join("data"), "--http", "127.0.0.1:0"];
    for (content, cause) in [
        (format!("{SECRET} \n").into_bytes(), "white space"),
        (format!("\n{SECRET}").into_bytes(), "white space"),
        (encoded(&format!("{SECRET}\n{SECRET}"), 0), "carriage return"),
        (encoded(SECRET, 3), "save the file as UTF-8"),
        ([0x80, 0xfe, 1, b' '].repeat(8), "`oct` key"),
        (encoded("only twenty letters.", 1), "at least 32 bytes"),
        (encoded("-----BEGIN PUBLIC KEY-----MCowBQYDK2VwAyEA", 1), "expected a shared secret"),
    ] {
        fs::write(dir.join("secret"), content).unwrap();
        expect(&[&doctor[..], &CLAIMS, &["--jwt-secret-file", &dir.join("secret")]].concat(), 1, cause);
    }
}

#[test]
fn a_binary_secret_works_as_an_oct_key() {
    let (dir, binary) = (Dir::new(), [0x80, 0xfe, 1, b' '].repeat(8));
    let keys = json!({ "keys": [{ "kty": "oct", "k": BASE64_URL_SAFE_NO_PAD.encode(&binary) }] });
    fs::write(dir.join("keys"), keys.to_string()).unwrap();
    let host = Host::start(&dir.0, &[&CLAIMS[..], &["--jwt-keys", &dir.join("keys")]].concat());
    for (secret, status) in [(&binary[..], 200), (binary.trim_ascii(), 401)] {
        for header in [json!({ "alg": "HS256" }), json!({ "alg": "HS256", "kid": "a" })] {
            host.check(&with_secret(secret, &header, &json!({})), "GET /documents", "", (status, ""));
        }
    }
}

#[test]
#[cfg(unix)]
fn only_the_owner_can_read_the_usage() {
    use std::os::unix::fs::PermissionsExt;

    let dir = Dir::new();
    fs::write(dir.join("usage.new"), "the rest of a crash").unwrap();
    let host = super::start(&dir, &[]);
    host.check(&signed(&json!({})), "PUT /documents/users/ann/a", "1", (200, ""));
    crate::until("the file", || dir.0.join("usage.json").exists());
    assert_eq!(fs::metadata(dir.join("usage.json")).unwrap().permissions().mode() & 0o777, 0o600);
}
