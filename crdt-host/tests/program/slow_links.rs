//! Slow and stalled HTTP transfers. The host runs in this process, on a paused clock that only the test advances.

use std::convert::Infallible;
use std::future::pending;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use crdt_core::Json;
use crdt_host::access::{Names, User};
use crdt_host::documents::Documents;
use crdt_host::figures::Figures;
use crdt_host::http::{App, Backups, Limits, Options, Users, serve};
use crdt_host::pace::read_answer;
use crdt_sync::certs::Ca;
use futures_util::{StreamExt, stream};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::time::{advance, sleep};

/// Runs `client` against a new host. The blocking task prevents the paused clock from advancing automatically.
pub(crate) async fn with_host(client: fn(SocketAddr)) {
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let identity = Ca::generate("shop").unwrap().issue("tokyo").unwrap();
    let host = crdt_sync::Host::builder().identity(identity).listen(any).keep_all_as::<Json>();
    let documents = Documents::new(host.start().await.unwrap(), 10);
    let limits = Limits { request_bytes: 8 << 20, ..Limits::default() };
    let backups = Backups::new(Path::new(""));
    let users = Users::Local(Arc::new(User::local()));
    let app = App::new(documents, users, Vec::new(), None, backups, limits, Figures::default());
    let mut options = Options::default();
    options.yjs.names = Names::parse("--yjs", &["pages/*".to_owned()]).unwrap();
    let listener = TcpListener::bind(any).await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(serve(listener, Arc::new(app.with_options(options)), None, pending()));
    tokio::task::spawn_blocking(move || client(address)).await.unwrap();
}

/// Yields to the host, and then advances the clock by one second.
pub(crate) fn tick() {
    let second = tokio::spawn(async {
        for _ in 0..50 {
            tokio::task::yield_now().await;
        }
        advance(Duration::from_secs(1)).await;
    });
    Handle::current().block_on(second).unwrap();
}

pub(crate) fn connect(host: SocketAddr) -> TcpStream {
    let link = TcpStream::connect(host).unwrap();
    link.set_nodelay(true).unwrap();
    link.set_read_timeout(Some(Duration::from_secs(120))).unwrap();
    link
}

fn request(host: SocketAddr, method: &str, len: usize) -> TcpStream {
    let mut link = connect(host);
    let headers = format!("host: {host}\r\ncontent-type: application/json\r\ncontent-length: {len}");
    write!(link, "{method} /documents/a HTTP/1.1\r\n{headers}\r\nconnection: close\r\n\r\n").unwrap();
    link
}

fn status(link: &mut TcpStream) -> u16 {
    let mut start = [0; 12];
    link.read_exact(&mut start).unwrap();
    str::from_utf8(&start[9..]).unwrap().parse().unwrap()
}

/// Sends `rate` spaces per second. Returns whether all writes succeeded.
fn send(link: &mut TcpStream, rate: usize, seconds: usize) -> bool {
    (0..seconds).all(|_| {
        tick();
        link.write_all(&vec![b' '; rate]).is_ok()
    })
}

#[tokio::test(start_paused = true)]
async fn a_slow_upload_succeeds() {
    with_host(|host| {
        let mut link = request(host, "PUT", 200_001);
        assert!(send(&mut link, 2_000, 100));
        link.write_all(b"1").unwrap();
        assert_eq!(status(&mut link), 200);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_stalled_or_trickling_upload_times_out_despite_a_fast_start() {
    with_host(|host| {
        for rate in [0, 100] {
            let mut link = request(host, "PUT", 900_000);
            assert!(send(&mut link, 20_000, 20));
            send(&mut link, rate, 38);
            assert_eq!(status(&mut link), 408);
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_rejected_upload_is_drained_until_it_becomes_too_slow() {
    with_host(|host| {
        let mut link = request(host, "PUT", 9 << 20);
        assert_eq!(status(&mut link), 413);
        assert!(send(&mut link, 2_000, 100));
        assert!(!send(&mut link, 100, 30));
    })
    .await;
}

#[cfg(target_os = "linux")]
#[tokio::test(start_paused = true)]
async fn a_slow_download_succeeds_and_a_stalled_one_ends() {
    with_host(|host| {
        let value = format!("\"{}\"\n", "x".repeat(6 << 20));
        let mut link = request(host, "PUT", value.len());
        link.write_all(value.as_bytes()).unwrap();
        assert_eq!(status(&mut link), 200);
        for rate in [12_500, 0] {
            let mut link = request(host, "GET", 0);
            // A growing buffer would hide the reads of this client from the host.
            socket2::SockRef::from(&link).set_recv_buffer_size(64 << 10).unwrap();
            assert_eq!(status(&mut link), 200);
            let mut response = vec![0; 100 * rate];
            for second in 0..100 {
                link.read_exact(&mut response[second * rate..][..rate]).unwrap();
                tick();
            }
            link.read_to_end(&mut response).unwrap();
            assert_eq!(response.ends_with(value.as_bytes()), rate > 0);
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_initial_http2_window_is_one_mebibyte() {
    with_host(|host| {
        let mut link = connect(host);
        link.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
        let mut frame_header = [0; 9];
        link.read_exact(&mut frame_header).unwrap();
        let mut settings = vec![0; frame_header[2].into()];
        link.read_exact(&mut settings).unwrap();
        // Setting 4 is `SETTINGS_INITIAL_WINDOW_SIZE`.
        let window = settings.chunks(6).find(|setting| setting[..2] == [0, 4]).unwrap();
        assert_eq!(window[2..], (1_u32 << 20).to_be_bytes());
    })
    .await;
}

#[cfg(feature = "yjs")]
#[tokio::test(start_paused = true)]
async fn a_long_message_keeps_a_yjs_socket_until_it_trickles() {
    with_host(|host| {
        let (mut socket, _) = tungstenite::client(format!("ws://{host}/yjs/pages/1"), connect(host)).unwrap();
        // A response to an empty state vector proves that the host has admitted the socket.
        socket.send(vec![0, 0, 1, 0].into()).unwrap();
        socket.read().unwrap();
        let link = socket.get_mut();
        let frame_header = [&[130, 255][..], &1_000_000_u64.to_be_bytes(), &[0; 4]].concat();
        link.write_all(&frame_header).unwrap();
        assert!(send(link, 2_000, 200));
        link.set_nonblocking(true).unwrap();
        assert_eq!(link.read_to_end(&mut Vec::new()).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
        assert!(!send(link, 100, 100));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_command_reads_a_slow_response_but_rejects_a_trickling_or_oversized_one() {
    let read = async |rate: usize, max_bytes| {
        let parts = stream::iter(0..1_000).then(move |_| async move {
            sleep(Duration::from_secs(1)).await;
            Ok::<_, Infallible>(vec![7; rate])
        });
        read_answer(Body::from_stream(parts), max_bytes, Duration::from_secs(300))
            .await
            .map(|bytes| bytes.len())
    };
    assert_eq!(read(1_000, 1_000_000).await, Ok(1_000_000));
    assert_eq!(read(1_000, 999_999).await.unwrap_err(), "the response exceeds 999999 bytes");
    assert_eq!(read(500, 1_000_000).await.unwrap_err(), "the response timed out");
}
