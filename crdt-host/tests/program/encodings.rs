//! Media types, character encodings and compression.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde_json::{Value, json};

use crate::{Dir, Host, header};

const GZIP: &str = "Content-Encoding: gzip\r\n";

fn gzip(plain: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(plain).unwrap();
    encoder.finish().unwrap()
}

/// Sends a request with a binary body. Returns the headers and the raw body of the response.
pub(crate) fn exchange(host: &Host, line: &str, headers: &str, body: &[u8]) -> (String, Vec<u8>) {
    let mut response = Vec::new();
    // Ignore read errors: if the host rejects the request early, its unread bytes can reset the connection.
    let _ = host.send_bytes(line, headers, body).read_to_end(&mut response);
    let body = response.split_off(response.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap() + 4);
    (String::from_utf8(response).unwrap(), body)
}

#[test]
fn a_body_is_accepted_in_common_encodings() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let (text, with_bom) = (r#"{"a": "ä🌱"}"#, "\u{feff}{\"a\": \"ä🌱\"}");
    let utf16 =
        |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    let encodings = [
        ("Content-Type: Application/JSON; Charset=UTF-8\r\n", text.into()),
        ("Content-Type: application/geo+json\r\n", text.into()),
        ("Content-Encoding: identity\r\n", with_bom.into()),
        ("", utf16(with_bom, u16::to_be_bytes)),
        (GZIP, gzip(&utf16(with_bom, u16::to_le_bytes))),
        (GZIP, [gzip(&text.as_bytes()[..4]), gzip(&text.as_bytes()[4..])].concat()),
    ];
    for (number, (headers, body)) in encodings.iter().enumerate() {
        let (head, _) = exchange(&host, &format!("PUT /documents/{number}"), headers, body);
        assert_eq!(host.get(&format!("/documents/{number}")), json!({ "a": "ä🌱" }), "{number}: {head}");
    }
}

#[test]
fn an_undecodable_body_is_rejected_with_the_cause() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--max-request", "2000"]);
    let compressed = gzip(b"[1, 2, 3]");
    for (headers, body, status, cause) in [
        (GZIP, &gzip(&[b' '; 500_000])[..], 413, "2000 bytes after decompression"),
        (GZIP, &compressed[..compressed.len() - 1], 400, "decompression failed"),
        (GZIP, b"[1, 2, 3]", 400, "decompression failed"),
        ("", &compressed, 400, "Content-Encoding: gzip"),
        ("Content-Encoding: br\r\n", b"1", 415, "Content-Encoding: br"),
        ("Content-Type: text/plain\r\n", b"1", 415, "application/json"),
        ("", b"\n\"\xe4\"", 400, "line 2 has an invalid character; send UTF-8"),
        ("", b"\xff\xfe\"\0\x3c\xd8\"\0", 400, "send UTF-8"),
        ("", b"1\x002\0", 400, "UTF-16 with a byte order mark"),
        ("", b"\x001\x002", 400, "UTF-16 with a byte order mark"),
        ("", b"1\0\0\0", 400, "send UTF-8"),
        ("", b"\xff\xfe\0\x001\0\0\0", 400, "send UTF-8"),
    ] {
        let (head, body) = exchange(&host, "PUT /documents/a", headers, body);
        let response: Value = serde_json::from_slice(&body).unwrap();
        assert!(head.starts_with(&format!("HTTP/1.1 {status}")), "{cause}: {head}");
        assert!(response["error"].as_str().unwrap().contains(cause), "{response}");
    }
    assert_eq!(host.get("/documents"), json!([]));
}

#[test]
fn a_large_response_is_compressed_if_the_client_accepts_gzip() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let value = json!({ "text": "word ".repeat(2_000), "n": 1 });
    host.change("PUT /documents/a", &value.to_string());
    for (accepted, is_compressed) in [
        ("gzip", true),
        ("br, GZIP;q=0.5", true),
        ("*", true),
        ("br", false),
        ("*, gzip;q=0", false),
        ("", false),
    ] {
        let (head, body) =
            exchange(&host, "GET /documents/a", &format!("Accept-Encoding: {accepted}\r\n"), b"");
        assert_eq!(header(&head, "content-encoding"), is_compressed.then_some("gzip"), "{accepted}");
        assert_eq!(header(&head, "vary"), Some("accept-encoding"));
        assert_eq!(header(&head, "content-length"), Some(&*body.len().to_string()));
        assert_eq!(body.len() < 1_000, is_compressed);
        let plain: Box<dyn Read> =
            if is_compressed { Box::new(GzDecoder::new(&*body)) } else { Box::new(&*body) };
        assert_eq!(serde_json::from_reader::<_, Value>(plain).unwrap(), value);
    }
    assert_eq!(exchange(&host, "GET /documents/a?at=/n", "Accept-Encoding: gzip\r\n", b"").1, b"1\n");
}
