//! A plain axum program that returns from `main` without a `shutdown`.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::routing::post;
use crdt_core::GCounter;
use crdt_sync::{Builder, Identity, Node};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

const LIMIT: Duration = Duration::from_secs(45);

fn builder(name: &str) -> Builder<GCounter> {
    let identity = Identity::from_secret("shop", name, &"5e".repeat(32)).unwrap();
    Node::builder().listen(([127, 0, 0, 1], 0).into()).identity(identity)
}

async fn sell(State(node): State<Node<GCounter>>) {
    node.update(|sold| sold.add(1)).unwrap();
}

/// Serves one request, and then stops as on a signal. A task of axum often has the last handle.
async fn serve_once(node: Builder<GCounter>) {
    let node = node.start().await.unwrap();
    node.wait_ready(LIMIT).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (signal, stop) = oneshot::channel();
    tokio::spawn(async move {
        client.write_all(b"POST / HTTP/1.1\r\nhost: shop\r\n\r\n").await.unwrap();
        let mut status = [0; 12];
        client.read_exact(&mut status).await.unwrap();
        signal.send((status, client))
    });
    let app = Router::new().route("/", post(sell)).with_state(node);
    let stop = async { assert_eq!(&stop.await.unwrap().0, b"HTTP/1.1 200") };
    axum::serve(listener, app).with_graceful_shutdown(stop).await.unwrap();
}

#[test]
fn an_axum_program_that_returns_from_main_delivers_each_answered_write() {
    let runs: u8 = if std::env::var_os("EXHAUSTIVE").is_some() { 200 } else { 4 };
    let server = Runtime::new().unwrap().block_on(builder("server").start()).unwrap();
    for run in 1..=runs {
        let pod = builder(&format!("pod-{run}")).peers([server.local_addr()]);
        Runtime::new().unwrap().block_on(serve_once(pod));
        assert_eq!(server.read(|sold| sold.value()), Ok(run.into()));
        assert_eq!(server.status().unwrap().engine.blockers, [], "the pod has departed");
    }
}
