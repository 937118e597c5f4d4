//! The recipe for metrics, with the real Prometheus exporter.

use std::error::Error;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use crdt_core::GCounter;
use crdt_sync::{Identity, Node};

const GUIDE: &str = include_str!("../../../../docs/running/monitoring.md");

fn scrape(address: SocketAddr) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_exporter_of_the_guide_serves_the_metrics_of_a_node() -> Result<(), Box<dyn Error>> {
    let call =
        GUIDE.lines().find(|line| line.contains("PrometheusBuilder")).expect("the guide has the recipe");
    assert!(include_str!("metrics.rs").contains(call), "this test runs the call of the guide");
    let install = || -> Result<_, Box<dyn Error>> {
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        metrics_exporter_prometheus::PrometheusBuilder::new().with_http_listener(address).install()?;
        Ok(address)
    };
    // Another process can take the port between its release and the exporter's bind.
    let address = install().or_else(|_| install()).or_else(|_| install())?;

    let identity = Identity::from_secret("shop", "scraped", &Identity::new_secret())?;
    let node = Node::<GCounter>::builder().listen("127.0.0.1:0".parse()?).identity(identity).start().await?;
    for _ in 0..3 {
        node.update(|visits| visits.add(1))?;
    }
    let expected = [
        "# HELP crdt_sync_updates_written_total ",
        "crdt_sync_updates_written_total{node=\"scraped\"} 3\n",
        "crdt_sync_ready{node=\"scraped\"} 1\n",
    ];
    for _ in 0..600 {
        let page = scrape(address)?;
        if expected.iter().all(|line| page.contains(line)) {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Err(format!("the exporter lacks {expected:?}: {}", scrape(address)?).into())
}
