//! Sends requests and WebSocket messages to an in-process host, through an in-memory pipe. No task may panic, and no
//! response may have status 500.
//!
//! The first part of an input is `METHOD PATH` with header lines, and the body follows. After `SOCKET PATH`, each part
//! is a message. After `CLAIMS`, the target signs the next part as a token. All other inputs run without admin
//! permission, so no input makes the host dial an address.
#![no_main]

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use crdt_core::Json;
use crdt_host::access::Names;
use crdt_host::documents::Documents;
use crdt_host::figures::Figures;
use crdt_host::http::{App, Backups, Guests, Limits, Options, Users, router};
use crdt_host::jwt::{JwtOptions, Verifier};
use crdt_sync::store::RedbStore;
use crdt_sync::{Host, Identity};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use ring::hmac;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::time::timeout;

const SECRET: &str = "a secret that only this fuzz target uses, 0123456789";
const UPGRADE: &str =
    "connection: upgrade\nupgrade: websocket\nsec-websocket-version: 13\nsec-websocket-key: key";
/// The response timeout, because a request can wait for a state that never occurs.
const ANSWER: Duration = Duration::from_millis(300);
/// The timeout for the reply to a WebSocket message, which may have none.
const REPLY: Duration = Duration::from_millis(10);

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().expect("a runtime"));
static HOST: LazyLock<mpsc::Sender<DuplexStream>> = LazyLock::new(|| RUNTIME.block_on(serve()));
static TOKEN: LazyLock<String> = LazyLock::new(|| {
    sign(br#"{"iss":"login","aud":"notes","sub":"ann","exp":9999999999,"rights":["*=write"]}"#)
});

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    LazyLock::force(&HOST);
    let (head, parts) = crdt_fuzz::bytes::parts(input);
    let head = String::from_utf8_lossy(head);
    RUNTIME.block_on(async {
        if let Some(path) = head.strip_prefix("SOCKET ") {
            converse(path, &parts).await;
        } else if head == "CLAIMS" {
            ask("GET /documents/d", &sign(&parts.concat()), b"").await;
        } else {
            let start = br#"{"a": 1, "cards": [{"id": 1, "name": "dig"}, {"id": 2}], "map": {"b": null}}"#;
            ask("PUT /documents/d?commit=gathered\ncontent-type: application/json", &TOKEN, start).await;
            ask(&head, &TOKEN, &parts.concat()).await;
        }
    });
});

/// Sends a request. Returns the connection, if the response starts before the timeout.
async fn ask(head: &str, token: &str, body: &[u8]) -> Option<DuplexStream> {
    let (mut ours, theirs) = duplex(1 << 20);
    HOST.send(theirs).await.expect("the host runs");
    let (line, headers) = head.split_at(head.find('\n').unwrap_or(head.len()));
    let length = body.len();
    let head = format!(
        "{line} HTTP/1.1\nhost: localhost\nauthorization: Bearer {token}\ncontent-length: {length}{headers}\n\n"
    );
    ours.write_all(&[head.as_bytes(), body].concat()).await.ok()?;
    let mut answer = Vec::with_capacity(4096);
    timeout(ANSWER, ours.read_buf(&mut answer)).await.ok()?.ok()?;
    assert!(!answer.starts_with(b"HTTP/1.1 500"), "{}", String::from_utf8_lossy(&answer));
    Some(ours)
}

/// Sends WebSocket messages. One that begins with a brace is sent as text. The word `TOKEN` is replaced by a valid
/// token.
async fn converse(path: &str, messages: &[&[u8]]) -> Option<()> {
    let mut socket = ask(&format!("GET {path}\n{UPGRADE}"), &TOKEN, b"").await?;
    for message in messages.iter().take(32) {
        let mut message = message.to_vec();
        if let Some(at) = message.windows(5).position(|word| word == b"TOKEN") {
            message.splice(at..at + 5, TOKEN.bytes());
        }
        let kind = if message.starts_with(b"{") { 0x81 } else { 0x82 };
        let [high, low] = u16::try_from(message.len()).ok()?.to_be_bytes();
        // The length has two bytes, and the mask is zero.
        socket.write_all(&[&[kind, 0xfe, high, low, 0, 0, 0, 0], &message[..]].concat()).await.ok()?;
        let _ = timeout(REPLY, socket.read(&mut [0; 4096])).await;
    }
    Some(())
}

fn sign(claims: &[u8]) -> String {
    let message = format!("{}.{}", BASE64.encode(r#"{"alg":"HS256"}"#), BASE64.encode(claims));
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes()), message.as_bytes());
    format!("{message}.{}", BASE64.encode(signature))
}

/// Starts the host, and returns the queue of its connections.
async fn serve() -> mpsc::Sender<DuplexStream> {
    let routes = TowerToHyperService::new(router(Arc::new(app().await.expect("the host starts"))));
    let (sender, mut connections) = mpsc::channel(1);
    tokio::spawn(async move {
        while let Some(stream) = connections.recv().await {
            tokio::spawn(
                http1::Builder::new().serve_connection(TokioIo::new(stream), routes.clone()).with_upgrades(),
            );
        }
    });
    sender
}

async fn app() -> Result<App, Box<dyn std::error::Error>> {
    // Keep the directory, because a failure can depend on the data of earlier inputs.
    let folder = tempfile::Builder::new().prefix("crdt-fuzz-").tempdir()?.keep();
    let store = folder.join("documents.redb");
    let secret = folder.join("secret");
    std::fs::write(&secret, SECRET)?;
    let mut jwt = JwtOptions::default();
    (jwt.secret_file, jwt.issuers, jwt.audiences) =
        (Some(secret), vec!["login".into()], vec!["notes".into()]);
    let identity = Identity::from_secret("crdt-host", "host", &Identity::new_secret())?;
    let host = Host::builder().listen(([127, 0, 0, 1], 0).into()).identity(identity).keep_all_as::<Json>();
    let host = host.store(RedbStore::options().journal(true).open(&store)?).start().await?;
    let mut options = Options::default();
    (options.store_file, options.guests) = (Some(store), Guests::Checked);
    options.yjs.names = Names::parse("--yjs", &["y/".into()])?;
    let limits = Limits { rate: 1_000_000, ..Limits::default() };
    let documents = Documents::new(host, 10_000);
    let backups = Backups::new(&folder);
    let app =
        App::new(documents, Users::without_file(), Vec::new(), None, backups, limits, Figures::default());
    Ok(app.with_options(options).with_jwt(Verifier::load(&jwt)?))
}
