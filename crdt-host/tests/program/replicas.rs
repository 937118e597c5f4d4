//! Browser clients that replicate a document over a WebSocket.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use crdt_core::Json;
use crdt_sync::proto::Now;
use crdt_web::Client;
use serde_json::json;
use tungstenite::{Message, WebSocket};

use crate::{Dir, Host, token, until};

pub(crate) fn connect(host: &Host, document: &str, token: &str) -> WebSocket<TcpStream> {
    let stream = TcpStream::connect(host.http).unwrap();
    let address = format!("ws://{}/replicas/{document}", host.http);
    let (mut socket, _) = tungstenite::client(address, stream).unwrap();
    socket.send(Message::text(json!({ "token": token }).to_string())).unwrap();
    socket
}

/// Returns the code with which the host closes a socket.
pub(crate) fn close_code(socket: &mut WebSocket<TcpStream>) -> u16 {
    close_frame(socket).0
}

/// Returns the code and the reason with which the host closes a socket.
pub(crate) fn close_frame(socket: &mut WebSocket<TcpStream>) -> (u16, String) {
    loop {
        if let Message::Close(frame) = socket.read().unwrap() {
            let frame = frame.unwrap();
            return (frame.code.into(), frame.reason.to_string());
        }
    }
}

/// Opens a document as a browser client and makes one edit. Syncs until both sides converge, or the client turns out to
/// be read-only.
pub(crate) fn open(host: &Host, document: &str, token: &str, seed: u8) -> Client<Json> {
    synchronise(connect(host, document, token), |cluster, now| {
        let mut client = Client::<Json>::open(cluster, [seed; 32], now, Vec::new()).unwrap();
        client.try_update(now, |doc| doc.entry("page")?.set(seed)).unwrap();
        client
    })
}

/// Builds a client by calling `make_client` with the cluster name. Syncs until the client is up to date and has sent
/// all updates that it may send.
pub(crate) fn synchronise(
    mut socket: WebSocket<TcpStream>,
    make_client: impl FnOnce(&str, Now) -> Client<Json>,
) -> Client<Json> {
    let welcome: serde_json::Value = serde_json::from_str(socket.read().unwrap().to_text().unwrap()).unwrap();
    socket.get_mut().set_read_timeout(Some(Duration::from_millis(20))).unwrap();
    let started_at = Instant::now();
    let now = || Now { mono: started_at.elapsed(), wall_ms: 1_800_000_000_000 };
    let mut client = make_client(welcome["cluster"].as_str().unwrap(), now());
    client.connected(welcome["node"].as_str().unwrap(), now());
    while !(client.is_current() && (client.unsent() == Some(0) || client.may_write() == Some(false))) {
        assert!(started_at.elapsed() < Duration::from_secs(60), "{:?} updates are not sent", client.unsent());
        while let Some(message) = client.next_message(now()) {
            socket.send(Message::binary(message)).unwrap();
        }
        // A read timeout is an error too, and is expected here.
        if let Ok(Message::Binary(message)) = socket.read() {
            client.receive(&message, now()).unwrap();
        }
        client.timeout(now()).unwrap();
    }
    client
}

#[test]
fn a_browser_client_has_the_permissions_of_its_token() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let ann = token(&tokens, "ann", &["boards/=write", "public/=read"]);
    let admin = token(&tokens, "admin", &["*=write"]);
    let host = Host::start(&dir.0, &["--tokens", &tokens]);
    let request =
        |line: &str, body: &str| host.request_with(line, &format!("Authorization: Bearer {admin}\r\n"), body);
    for name in ["boards/1", "public/1", "other"] {
        assert_eq!(request(&format!("PUT /documents/{name}"), r#"{"host": 1}"#).0, 200);
    }

    let writer = open(&host, "boards/1", &ann, 2);
    assert_eq!(serde_json::to_value(&**writer.doc()).unwrap(), json!({ "host": 1, "page": 2 }));
    assert_eq!(request("GET /documents/boards/1", ""), (200, json!({ "host": 1, "page": 2 })));
    let reader = open(&host, "public/1", &ann, 3);
    assert_eq!(serde_json::to_value(&**reader.doc()).unwrap(), json!({ "host": 1, "page": 3 }));
    assert_eq!(request("GET /documents/public/1", ""), (200, json!({ "host": 1 })));

    for (document, token, code) in
        [("other", &*ann, 4404), ("boards/1", "wrong", 4401), ("boards/1", "", 4401)]
    {
        assert_eq!(close_code(&mut connect(&host, document, token)), code, "{document}, {token:?}");
    }
}

#[test]
fn a_browser_client_creates_its_document_with_its_first_change() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--max-documents", "2"]);
    let mut idle = connect(&host, "idle", "");
    assert!(idle.read().unwrap().is_text());
    open(&host, "written", "", 2);
    assert_eq!(host.get("/documents"), json!(["written"]));
    assert_eq!(host.request("PUT /documents/other", "1").0, 507, "the idle page may still write");
    drop(idle);
    until("the place is free", || host.request("PUT /documents/other", "1").0 == 200);
    assert!(host.stop());
    let host = Host::start(&dir.0, &[]);
    assert_eq!(host.get("/documents"), json!(["other", "written"]));
    assert_eq!(host.get("/documents/written"), json!({ "page": 2 }));
}

/// Reconnects a client with its existing replica, and returns the host's close code.
fn reconnect(host: &Host, document: &str, token: &str, client: &mut Client<Json>) -> u16 {
    let mut socket = connect(host, document, token);
    assert!(socket.read().unwrap().is_text());
    client.connected("host", Now::default());
    socket.send(Message::binary(client.next_message(Now::default()).unwrap())).unwrap();
    close_code(&mut socket)
}

#[test]
fn a_client_of_a_deleted_document_is_closed_and_cannot_join_the_recreated_one() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let (ann, bob) = (token(&tokens, "ann", &["*=write"]), token(&tokens, "bob", &["*=read"]));
    let host = Host::start(&dir.0, &["--tokens", &tokens]);
    let request =
        |line: &str, body: &str| host.request_with(line, &format!("Authorization: Bearer {ann}\r\n"), body);
    let mut offline = open(&host, "cart", &ann, 2);
    let mut online = connect(&host, "cart", &ann);
    assert!(online.read().unwrap().is_text());
    assert_eq!(request("DELETE /documents/cart", "").0, 200);
    assert_eq!(close_code(&mut online), 4410);

    offline.try_update(Now::default(), |doc| doc.entry("late")?.set(1)).unwrap();
    assert_eq!([&ann, &bob].map(|token| reconnect(&host, "cart", token, &mut offline)), [4410; 2]);
    assert_eq!(request("GET /documents", "").1, json!([]));
    assert_eq!(request("PUT /documents/cart", r#"{"new": 1}"#).0, 200);
    assert_eq!(reconnect(&host, "cart", &ann, &mut offline), 4410);
    open(&host, "cart", &ann, 3);
    assert_eq!(request("GET /documents/cart", "").1, json!({ "new": 1, "page": 3 }));
}
