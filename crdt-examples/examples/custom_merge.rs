//! A custom CRDT in ten lines: any value with a `merge` function works in a `ResolvedRegister`.
//!
//! Two nodes record the lowest and the highest temperature. Each write sends the whole value, so keep it small.
//!
//! `cargo run -p crdt-examples --example custom_merge`

use std::time::Duration;

use crdt_core::{Resolve, ResolvedRegister};
use crdt_sync::{Identity, Node};
use serde::{Deserialize, Serialize};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;
type Temperatures = ResolvedRegister<Span, Span>;

const LIMIT: Duration = Duration::from_secs(60);

/// The lowest and the highest value.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Span(i32, i32);

fn merge(a: Span, b: Span) -> Span {
    Span(a.0.min(b.0), a.1.max(b.1))
}

impl Resolve<Span> for Span {
    fn resolve(siblings: &[&Span]) -> Span {
        siblings.iter().fold(*siblings[0], |all, next| merge(all, **next))
    }
}

/// A write replaces the values that the node has seen, so it must include them.
fn record(node: &Node<Temperatures>, degrees: i32) -> Result {
    let new = Span(degrees, degrees);
    node.update(|span| span.set(span.get().map_or(new, |old| merge(old, new))))?;
    Ok(())
}

/// Nodes agree even without these laws. With them, the result does not depend on when the nodes have synced.
fn check_merge_laws() {
    let spans = || (-2..3).flat_map(|low| (low..3).map(move |high| Span(low, high)));
    for a in spans() {
        assert_eq!(merge(a, a), a, "idempotent");
        for b in spans() {
            assert_eq!(merge(a, b), merge(b, a), "commutative");
            for c in spans() {
                assert_eq!(merge(merge(a, b), c), merge(a, merge(b, c)), "associative");
            }
        }
    }
}

async fn start(name: &str, secret: &str) -> Result<Node<Temperatures>> {
    let identity = Identity::from_secret("weather", name, secret)?;
    Ok(Node::builder().listen("127.0.0.1:0".parse()?).identity(identity).start().await?)
}

#[tokio::main]
async fn main() -> Result {
    check_merge_laws();
    let secret = Identity::new_secret();
    let oslo = start("oslo", &secret).await?;
    let rome = start("rome", &secret).await?;

    // The nodes are not connected yet, so their writes are concurrent.
    record(&oslo, -7)?;
    record(&oslo, 4)?;
    record(&rome, 31)?;
    rome.add_peer(oslo.local_addr())?;
    for (node, other) in [(&oslo, &rome), (&rome, &oslo)] {
        node.wait_for(&other.token()?, LIMIT).await?;
        let span = node.read(|span| span.get().as_deref().copied())?;
        assert_eq!(span, Some(Span(-7, 31)));
        println!("{span:?}");
    }
    tokio::join!(oslo.shutdown(), rome.shutdown());
    Ok(())
}
