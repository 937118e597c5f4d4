//! Compression of the static files that `--pages` serves.

use std::io::Read;

use flate2::read::GzDecoder;

use crate::encodings::exchange;
use crate::{Dir, Host, header};

const ACCEPT: &str = "Accept-Encoding: gzip, deflate, br, zstd\r\n";

fn script() -> String {
    (0..60_000).map(|number| format!("call({number});")).collect::<Vec<_>>().join("\n")
}

fn serve_files(files: &[(&str, &str)]) -> (Dir, Host) {
    let dir = Dir::new();
    std::fs::create_dir(dir.join("site")).expect("the folder is new");
    for (name, text) in files {
        std::fs::write(dir.0.join("site").join(name), text).expect("the folder exists");
    }
    let host = Host::start(&dir.0.join("data"), &["--pages", &dir.join("site")]);
    (dir, host)
}

fn gunzip(body: &[u8]) -> String {
    let mut text = String::new();
    GzDecoder::new(body).read_to_string(&mut text).expect("the body is a text in gzip");
    text
}

#[test]
fn the_files_of_a_plain_build_are_compressed_and_head_has_the_same_headers() {
    let text = script();
    let names = ["index.html", "a.js", "a.mjs", "a.css", "a.wasm", "a.svg", "openapi.json"];
    let (_dir, host) = serve_files(&names.map(|name| (name, &*text)));
    for name in names.into_iter().chain([""]) {
        let (only_head, nothing) = exchange(&host, &format!("HEAD /{name}"), ACCEPT, b"");
        let (head, body) = exchange(&host, &format!("GET /{name}"), ACCEPT, b"");
        assert_eq!(header(&head, "content-encoding"), Some("gzip"), "{name}");
        assert!(gunzip(&body) == text && body.len() < text.len() / 3 && nothing.is_empty(), "{name}");
        assert!(head.contains("vary: accept-encoding") && !head.contains("accept-ranges"), "{head}");
        assert_eq!(header(&head, "content-length"), Some(&*body.len().to_string()));
        for field in ["content-length", "content-encoding", "content-type", "etag", "vary"] {
            assert_eq!(header(&only_head, field), header(&head, field), "{name}");
        }
    }
}

#[test]
fn precompressed_small_and_huge_files_and_images_are_sent_as_they_are() {
    let [text, compressed, huge] = ["a".repeat(2000), "b".repeat(2000), "c".repeat((8 << 20) + 1)];
    let (_dir, host) = serve_files(&[
        ("a.js", &text),
        ("a.js.br", &compressed),
        ("a.png", &text),
        ("small.js", "1"),
        ("huge.js", &huge),
    ]);
    for (name, headers, encoding, expected) in [
        ("a.js", ACCEPT, Some("br"), &*compressed),
        ("a.js", "", None, &text),
        ("a.js", "Accept-Encoding: gzip;q=0\r\n", None, &text),
        ("a.png", ACCEPT, None, &text),
        ("small.js", ACCEPT, None, "1"),
        ("huge.js", ACCEPT, None, &huge),
    ] {
        let (head, body) = exchange(&host, &format!("GET /{name}"), headers, b"");
        assert!(
            header(&head, "content-encoding") == encoding && body == expected.as_bytes(),
            "{name}: {head}"
        );
    }
    assert_eq!(gunzip(&exchange(&host, "GET /a.js", "Accept-Encoding: gzip\r\n", b"").1), text);
}

#[test]
fn a_compressed_copy_has_a_weak_etag_that_is_valid_until_the_file_changes() {
    let (dir, host) = serve_files(&[("a.js", &"old".repeat(1000))]);
    let get = |headers: &str| exchange(&host, "GET /a.js", headers, b"");
    let [strong, weak] = ["", ACCEPT].map(|accept| header(&get(accept).0, "etag").unwrap().to_owned());
    assert_eq!(weak, format!("W/{strong}"));
    for tag in [&strong, &weak] {
        let (head, _) = get(&format!("{ACCEPT}If-None-Match: {tag}\r\n"));
        assert!(head.starts_with("HTTP/1.1 304") && header(&head, "etag") == Some(tag), "{head}");
    }
    std::fs::write(dir.join("site/a.js"), "newer".repeat(1000)).unwrap();
    assert_eq!(gunzip(&get(&format!("{ACCEPT}If-None-Match: {weak}\r\n")).1), "newer".repeat(1000));
    std::fs::remove_file(dir.join("site/a.js")).unwrap();
    assert!(get(ACCEPT).0.starts_with("HTTP/1.1 404"));
}

#[test]
fn a_range_is_uncompressed_and_never_resumes_another_representation() {
    let text = script();
    let (_dir, host) = serve_files(&[("a.js", &text)]);
    let (plain, _) = exchange(&host, "HEAD /a.js", "", b"");
    let [tag, date] = ["etag", "last-modified"].map(|name| header(&plain, name).unwrap());
    let range =
        |more: &str| exchange(&host, "GET /a.js", &format!("{ACCEPT}Range: bytes=10-4999\r\n{more}"), b"");
    for condition in [String::new(), format!("If-Range: {tag}\r\n"), format!("If-Range: {date}\r\n")] {
        let (head, body) = range(&condition);
        assert!(head.starts_with("HTTP/1.1 206") && body == text.as_bytes()[10..5000], "{head}");
    }
    for other in [&format!("W/{tag}"), "\"older\""] {
        let (head, body) = range(&format!("If-Range: {other}\r\n"));
        assert!(head.starts_with("HTTP/1.1 200") && gunzip(&body) == text, "{head}");
    }
}
