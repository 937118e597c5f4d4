//! A node behind a real WebSocket.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]
#![expect(clippy::disallowed_methods, reason = "real sockets run in real time")]

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::ws::WebSocketUpgrade;
use axum::routing::get;
use crdt_core::OrSet;
use crdt_sync::proto::{Config, Now};
use crdt_sync::{Node, certs::Ca};
use crdt_web::Client;
use crdt_web::server::{Guest, Refusal, serve};
use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream, connect_async};

type Set = OrSet<String>;
type Socket = WebSocketStream<MaybeTlsStream<TcpStream>>;

const LIMIT: Duration = Duration::from_secs(20);

/// Starts a node and its WebSocket route. The token `alice` may write, and `bob` may read.
async fn start() -> (Node<Set>, SocketAddr) {
    let identity = Ca::generate("shop").unwrap().issue("tokyo").unwrap();
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    // Some sockets never send a hello, and must stay open until their test ends.
    let mut config = Config::new("shop");
    config.hello_timeout = Duration::from_secs(3600);
    let node = Node::<Set>::builder().config(config).listen(any).identity(identity).start().await.unwrap();
    let served = node.clone();
    let route = get(async move |upgrade: WebSocketUpgrade| {
        serve(upgrade, async move |token| {
            let may_write = match token.as_str() {
                "alice" => true,
                "bob" => false,
                _ => return Err(Refusal::new(4401, "the token is wrong")),
            };
            Ok(Guest { node: served, name: token, may_write, until: None })
        })
    });
    let listener = TcpListener::bind(any).await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, Router::new().route("/set", route)).await });
    (node, address)
}

async fn connect(address: SocketAddr, greeting: &str) -> Socket {
    let (mut socket, _) = connect_async(format!("ws://{address}/set")).await.unwrap();
    socket.send(Message::Text(greeting.into())).await.unwrap();
    socket
}

/// Waits for the server's close frame, and returns its code and reason.
async fn wait_for_close(socket: &mut Socket) -> (u16, String) {
    loop {
        if let Message::Close(frame) = timeout(LIMIT, socket.next()).await.unwrap().unwrap().unwrap() {
            let frame = frame.unwrap();
            return (frame.code.into(), frame.reason.to_string());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_and_a_node_exchange_their_edits() {
    let (node, address) = start().await;
    node.update(|set| set.insert("node".to_owned())).unwrap();
    let started_at = Instant::now();
    let now = || Now { mono: started_at.elapsed(), wall_ms: 1_800_000_000_000 };
    let mut client = Client::<Set>::open("shop", [1; 32], now(), Vec::new()).unwrap();
    client.update(now(), |set| set.insert("page".to_owned())).unwrap();

    let mut socket = connect(address, r#"{"token":"alice"}"#).await;
    let welcome = socket.next().await.unwrap().unwrap();
    assert_eq!(welcome, Message::Text(r#"{"cluster":"shop","node":"tokyo"}"#.into()));
    client.connected("tokyo", now());
    while started_at.elapsed() < LIMIT && !(client.is_current() && client.unsent() == Some(0)) {
        while let Some(message) = client.next_message(now()) {
            socket.send(Message::Binary(message.into())).await.unwrap();
        }
        if let Ok(message) = timeout(Duration::from_millis(20), socket.next()).await
            && let Message::Binary(message) = message.unwrap().unwrap()
        {
            client.receive(&message, now()).unwrap();
        }
        client.timeout(now()).unwrap();
    }
    assert!(client.doc().contains("node"));
    assert!(node.read(|set| set.contains("page")).unwrap());
    assert_eq!(node.status().unwrap().engine.guests[0].name, "alice");

    node.shutdown().await;
    assert_eq!(wait_for_close(&mut socket).await, (1012, "the node has stopped".to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_client_receives_the_reason() {
    let (node, address) = start().await;
    let long = format!(r#"{{"token":"{}"}}"#, "x".repeat(20_000));
    for (greeting, code, reason) in [
        (r#"{"token":"eve"}"#, 4401, "the token is wrong"),
        ("{}", 4401, "the token is wrong"),
        ("hello", 4400, "the first message must be a JSON object with a token"),
        (&long, 4400, "the first message must be a JSON object with a token"),
    ] {
        assert_eq!(
            wait_for_close(&mut connect(address, greeting).await).await,
            (code, reason.to_owned()),
            "{greeting:.40}"
        );
    }
    let mut socket = connect(address, r#"{"token":"bob"}"#).await;
    socket.next().await.unwrap().unwrap();
    socket.send(Message::Binary(vec![1, 2, 3].into())).await.unwrap();
    let (code, reason) = wait_for_close(&mut socket).await;
    assert!(
        code == 4409 && reason.starts_with("the connection was rejected: invalid frame from the peer"),
        "{reason}"
    );
    assert!(node.status().unwrap().engine.guests.is_empty());
}

async fn with_channels(address: SocketAddr, token: &str) -> Socket {
    let mut socket = connect(address, &json!({ "token": token, "channels": true }).to_string()).await;
    let welcome = socket.next().await.unwrap().unwrap();
    let access = if token == "bob" { r#""access":"read","# } else { "" };
    assert_eq!(
        welcome,
        Message::text(format!(r#"{{{access}"channels":true,"cluster":"shop","node":"tokyo"}}"#))
    );
    socket
}

/// Sends a control message on channel 0.
async fn send_control(socket: &mut Socket, message: Value) {
    socket.send(Message::binary([&[2], message.to_string().as_bytes()].concat())).await.unwrap();
}

/// Returns the next control message on channel 0.
async fn receive_control(socket: &mut Socket) -> Value {
    loop {
        if let [2, json @ ..] = &*timeout(LIMIT, socket.next()).await.unwrap().unwrap().unwrap().into_data() {
            return serde_json::from_slice(json).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn presence_carries_the_authenticated_user_and_has_a_size_limit() {
    let (_node, address) = start().await;
    let (mut alice, mut bob) = (with_channels(address, "alice").await, with_channels(address, "bob").await);
    send_control(&mut bob, json!({ "of a later version": 1 })).await;
    send_control(&mut bob, json!({ "presence": "line 7", "user": "alice" })).await;
    let other = receive_control(&mut alice).await;
    assert_eq!([&other["user"], &other["presence"]], ["bob", "line 7"]);
    send_control(&mut bob, json!({ "presence": "x".repeat(20_000) })).await;
    assert_eq!(
        receive_control(&mut bob).await,
        json!({ "problem": "presence data must not exceed 16384 bytes" })
    );
    drop(bob);
    assert_eq!(
        receive_control(&mut alice).await,
        json!({ "other": other["other"], "user": "bob", "presence": null })
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_messages_end_their_channel_or_their_socket() {
    let (_node, address) = start().await;
    for (message, reason) in [
        (&b""[..], "a message must begin with its channel number"),
        (&[0x80; 9], "a message must begin with its channel number"),
        (b"\x06{}", "this socket serves only one document; open another socket"),
    ] {
        let mut socket = with_channels(address, "bob").await;
        socket.send(Message::binary(message.to_vec())).await.unwrap();
        assert_eq!(wait_for_close(&mut socket).await, (4400, reason.to_owned()));
    }
    let mut socket = with_channels(address, "bob").await;
    for _ in 0..5 {
        socket.send(Message::binary(vec![1; 1 << 20])).await.unwrap();
    }
    assert_eq!(
        receive_control(&mut socket).await,
        json!({ "close": 4400, "reason": "a message must not exceed 4194304 bytes" })
    );
    assert_eq!(wait_for_close(&mut socket).await.0, 1000);
}
