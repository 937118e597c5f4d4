//! The small examples under the conditions of a long-running service.

#[path = "../../examples/cart.rs"]
mod cart;
#[path = "../../examples/compact_counter.rs"]
mod compact_counter;
#[path = "../../examples/rate_limit.rs"]
mod rate_limit;
#[path = "../../examples/registry.rs"]
mod registry;
#[path = "../../examples/sessions.rs"]
mod sessions;

use std::time::Duration;

use crdt_core::{Doc, Replica, entry::RunEntry};
use crdt_sync::proto::{Engine, GoneForGood, Now, UpdateError};
use crdt_sync::{Config, Identity, Node, NodeError, Replicated};

use self::compact_counter::{Views, compact};
use self::rate_limit::{Requests, admit};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Starts a single node with this content and this limit.
async fn node_with<T: Replicated>(content: &Doc<T>, max_update_bytes: usize) -> Result<Node<T>> {
    let mut config = Config::new("examples");
    config.max_update_bytes = max_update_bytes;
    let identity = Identity::from_secret("examples", "single", &Identity::new_secret())?;
    let node =
        Node::builder().listen("127.0.0.1:0".parse()?).identity(identity).config(config).start().await?;
    node.import(content.to_delta())?;
    Ok(node)
}

fn is_too_large<T>(result: &std::result::Result<T, NodeError>) -> bool {
    matches!(result, Err(NodeError::Update(UpdateError::TooLarge { .. })))
}

/// Returns the requests of a minute in which each client reaches each gateway.
fn busy_minute(gateways: usize, clients: usize, key_bytes: usize) -> Doc<Requests> {
    let mut doc = Doc::<Requests>::new();
    for _ in 0..gateways {
        doc.merge(Doc::<Requests>::new().update(&mut Replica::random(), |requests| {
            for client in 0..clients {
                admit(&requests, 0, &format!("{client:0key_bytes$}"));
            }
        }));
    }
    doc
}

#[test]
fn a_cart_keeps_concurrent_changes() {
    cart::main();
}

#[test]
fn a_cart_shows_each_click_after_a_negative_quantity() {
    use self::cart::{Cart, add, lines};

    let (mut phone, mut laptop) = (Replica::random(), Replica::random());
    let (mut on_phone, mut on_laptop) = (Doc::<Cart>::new(), Doc::<Cart>::new());
    on_laptop.merge(on_phone.update(&mut phone, |cart| add(&cart, "pen", 1)));
    // Both take out the last pen, which leaves -1. Then both add one, and both clicks count.
    let _ = on_phone.update(&mut phone, |cart| cart.entry("pen").sub(1));
    let _ = on_laptop.update(&mut laptop, |cart| cart.entry("pen").sub(1));
    Doc::sync(&mut on_phone, &mut on_laptop);
    let _ = on_phone.update(&mut phone, |cart| add(&cart, "pen", 1));
    let _ = on_laptop.update(&mut laptop, |cart| add(&cart, "pen", 1));
    assert_eq!(lines(&on_phone), [("pen", 1)]);
    Doc::sync(&mut on_phone, &mut on_laptop);
    assert_eq!(lines(&on_phone), [("pen", 2)]);
    assert_eq!(on_phone, on_laptop);
}

#[test]
fn two_gateways_share_a_rate_limit() -> Result {
    rate_limit::main()
}

#[test]
fn counters_beyond_the_update_limit_are_freed_with_many_clients_long_keys_or_many_gateways() -> Result {
    for (gateways, clients, key_bytes) in [(1, 2_500, 8), (2, 50, 1_000), (100, 30, 8), (1, 3, 20_000)] {
        let requests = busy_minute(gateways, clients, key_bytes);
        let mut config = Config::new("examples");
        config.name = "single".to_owned();
        config.max_update_bytes = 16 << 10;
        let mut now = Now { mono: Duration::ZERO, wall_ms: Replica::random().now().millis() };
        let mut gateway = Engine::<Requests>::new(config, [1; 32], now)?;
        gateway.import(now, requests.to_delta())?;

        // The counters live for two minutes, and collection may take two more.
        for (seconds, entries) in [(60, requests.live_len()), (180, 0)] {
            for _ in 0..seconds * 10 {
                now = now.after(Duration::from_millis(100));
                gateway.handle_timeout(now);
            }
            assert_eq!(gateway.doc().live_len(), entries, "{gateways} gateways and {clients} clients");
        }
    }
    Ok(())
}

#[test]
fn logouts_and_a_demotion_survive_a_partition() -> Result {
    sessions::main()
}

/// Runs the loop of a load balancer until it has the expected routes.
async fn balance_until(gateway: &Node<registry::Registry>, expected: &str) -> Result {
    let mut events = gateway.subscribe();
    loop {
        let status = gateway.status()?;
        let routes = gateway.read(|registry| registry::routes(registry, "web", |pod| status.is_here(pod)))?;
        if format!("{routes:?}") == expected {
            return Ok(());
        }
        tokio::time::timeout(Duration::from_secs(60), events.next()).await?.ok_or("the node has ended")?;
    }
}

#[test]
fn two_pods_register_their_service() -> Result {
    registry::main()
}

#[tokio::test]
async fn routes_follow_a_partition_a_rejoin_and_a_shutdown() -> Result {
    let secret = Identity::new_secret();
    let gateway = registry::start("gateway", &secret, &[]).await?;
    let one = registry::start("one", &secret, &[gateway.local_addr()]).await?;
    let two = registry::start("two", &secret, &[gateway.local_addr()]).await?;
    tokio::spawn(registry::advertise(one.clone(), "web", "192.0.2.1:80".parse()?));
    tokio::spawn(registry::advertise(two.clone(), "web", "192.0.2.2:80".parse()?));
    balance_until(&gateway, "[192.0.2.1:80, 192.0.2.2:80]").await?;

    // A partition looks like a crash: the route ends after `Config::missed_after`, ten seconds. It returns with the pod.
    two.cut(None);
    balance_until(&gateway, "[192.0.2.1:80]").await?;
    registry::prune(&gateway)?;
    two.heal();
    balance_until(&gateway, "[192.0.2.1:80, 192.0.2.2:80]").await?;

    // A graceful shutdown ends the route at once.
    one.shutdown().await;
    two.shutdown().await;
    balance_until(&gateway, "[]").await
}

#[tokio::test]
async fn a_removed_pod_registers_again_and_only_a_retired_one_is_pruned() -> Result {
    let secret = Identity::new_secret();
    let gateway = registry::start("gateway", &secret, &[]).await?;
    let pod = registry::start("pod", &secret, &[gateway.local_addr()]).await?;
    tokio::spawn(registry::advertise(pod.clone(), "web", "192.0.2.1:80".parse()?));
    balance_until(&gateway, "[192.0.2.1:80]").await?;
    gateway.update(|registry| registry.clear())?;
    balance_until(&gateway, "[192.0.2.1:80]").await?;

    pod.cut(None);
    balance_until(&gateway, "[]").await?;
    registry::prune(&gateway)?;
    assert_eq!(gateway.read(Doc::live_len)?, 1);
    gateway.retire("pod", GoneForGood)?;
    registry::prune(&gateway)?;
    assert_eq!(gateway.read(Doc::live_len)?, 0);
    Ok(())
}

#[test]
fn a_compaction_keeps_concurrent_increments_on_three_nodes() -> Result {
    compact_counter::main()
}

#[tokio::test]
async fn a_compaction_in_steps_keeps_earlier_resets_concurrent_increments_and_sums_beyond_64_bits() -> Result
{
    let mut writers = Vec::from_iter((0..500).map(|_| Replica::random()));
    let mut add = |doc: &mut Doc<Views>, amount| {
        for writer in &mut writers {
            let _ = doc.update(writer, |views| views.entry("home").add(amount));
        }
    };
    let mut doc = Doc::<Views>::new();
    add(&mut doc, 7);
    let reset = doc.clone().update(&mut Replica::random(), |views| views.remove("home"));
    add(&mut doc, u64::MAX);
    let node = node_with(&doc, 8 << 10).await?;
    node.import(reset)?;
    assert!(is_too_large(&node.update(|views| views.remove("home"))));

    compact(&node, "home")?;
    let state = node.read(Doc::to_delta)?;
    let runs = state.entries().iter().filter(|(_, (_, entry))| matches!(entry, RunEntry::Run { .. }));
    assert!(runs.count() <= 16);
    compact(&node, "home")?;
    add(&mut doc, 1);
    node.import(doc.to_delta())?;
    assert_eq!(node.read(|views| views["home"].value())?, 500 << 64);
    Ok(())
}
