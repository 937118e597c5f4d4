//! Responses that the host sends before it has read the request body.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use crate::{Dir, Host, header, token};

/// Exceeds both the socket buffers and `--max-request`.
const HUGE: usize = 24 << 20;

fn connect(host: &Host) -> BufReader<TcpStream> {
    let stream = TcpStream::connect(host.http).unwrap();
    stream.set_read_timeout(Some(std::time::Duration::from_secs(120))).unwrap();
    BufReader::new(stream)
}

/// Sends the whole request before reading, as browsers do. Returns the status line and headers of the response.
fn exchange(link: &mut BufReader<TcpStream>, line: &str, headers: &str, body: &[u8]) -> String {
    let head = format!("{line} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n");
    let sent = link.get_mut().write_all(head.as_bytes()).and_then(|()| link.get_mut().write_all(body));
    assert!(sent.is_ok(), "{line}, {} bytes: {sent:?}", body.len());
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert!(link.read_line(&mut head).unwrap() > 0, "{line}: {head}");
        if head == "HTTP/1.1 100 Continue\r\n\r\n" {
            head.clear();
        }
    }
    let len = header(&head, "content-length").map_or(0, |len| len.parse().unwrap());
    link.read_exact(&mut vec![0; len]).unwrap();
    head
}

#[test]
fn each_early_response_arrives_and_keeps_the_connection_or_announces_its_close() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let ann = token(&tokens, "ann", &["ann/=write", "news/=read"]);
    let host = Host::start(&dir.0, &["--tokens", &tokens, "--max-request", "1000"]);
    let as_ann = format!("Authorization: Bearer {ann}\r\n");
    let json = format!("{as_ann}Content-Type: application/json\r\n");
    let (foreign, too_many_headers) =
        (format!("{json}Origin: https://example.org\r\n"), "A: b\r\n".repeat(200));
    let cases = [
        ("PUT /documents/ann/a?unknown=1", json.as_str(), 400),
        ("PUT /documents/ann/a", "", 401),
        ("POST /batch", "", 401),
        ("PUT /documents/news/a", &json, 403),
        ("PUT /documents/ann/a", &foreign, 403),
        ("PUT /documents/bob/a", &json, 404),
        ("PUT /status", &json, 405),
        ("PUT /documents/ann/a", &json, 413),
        ("POST /changes/absent", &json, 413),
        ("PUT /documents/ann/a", &as_ann, 415),
        ("PUT /documents/ann/a", &too_many_headers, 431),
        ("DELETE /documents/ann/a", &json, 200),
    ];
    let (short, huge) = (vec![b' '; 300_000], vec![b' '; HUGE]);
    let chunked = [format!("{HUGE:x}\r\n").as_bytes(), &huge, b"\r\n0\r\n\r\n"].concat();
    let bodies = [
        ("Content-Length: 300000\r\n".to_owned(), &short[..], true),
        (format!("Content-Length: {HUGE}\r\n"), &huge, false),
        ("Transfer-Encoding: chunked\r\n".to_owned(), &chunked, false),
        (format!("Expect: 100-continue\r\nContent-Length: {HUGE}\r\n"), &huge, false),
        ("Expect: 100-continue\r\nContent-Length: 300000\r\n".to_owned(), &[], false),
    ];
    for (line, headers, status) in cases {
        for (framing, body, stays_open) in &bodies {
            let mut link = connect(&host);
            let head = exchange(&mut link, line, &format!("{framing}{headers}"), body);
            assert!(head.starts_with(&format!("HTTP/1.1 {status}")), "{line} {framing}: {head}");
            if *stays_open && status != 431 {
                assert!(exchange(&mut link, "GET /live", "", &[]).starts_with("HTTP/1.1 200"));
            } else {
                assert_eq!(header(&head, "connection"), Some("close"), "{line} {framing}");
            }
        }
    }
}

#[test]
fn an_endless_rejected_body_closes_the_connection() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let mut link = connect(&host);
    let headers = "Content-Type: application/json\r\nContent-Length: 1000000000000\r\n";
    assert!(exchange(&mut link, "PUT /documents/a", headers, &[]).starts_with("HTTP/1.1 413"));
    let mebibyte = vec![b' '; 1 << 20];
    assert!((0..400).any(|_| link.get_mut().write_all(&mebibyte).is_err()));
}
