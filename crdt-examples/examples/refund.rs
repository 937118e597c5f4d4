//! The back office deletes an order while support refunds it. Three designs give three results, and the
//! refund is never lost.
//!
//! `cargo run -p crdt-examples --example refund`

use crdt_core::{Crdt, Doc, EwFlag, GCounter, LwwRegister, OrMap, Replica, RwSet};

const ORDER: u64 = 4711;

#[derive(Crdt)]
struct Order {
    item: LwwRegister<String>,
    refunded_cents: GCounter,
    deleted: EwFlag,
}

#[derive(Crdt)]
struct Shop {
    orders: OrMap<u64, Order>,
    /// For the third design: a removal wins over all concurrent writes.
    open_orders: RwSet<u64>,
}

/// Lets both offices write at once, then merges. Both have the same data in the end.
fn at_once(delete: impl FnOnce(ShopEditor<'_>), refund: impl FnOnce(ShopEditor<'_>)) -> Doc<Shop> {
    let mut tokyo = Replica::random();
    let mut london = Replica::random();
    let mut in_tokyo = Doc::<Shop>::default();
    let mut in_london = Doc::<Shop>::default();
    in_london.merge(in_tokyo.update(&mut tokyo, |shop| {
        shop.orders.entry(&ORDER).item.set("book".to_owned());
        shop.open_orders.insert(ORDER);
    }));

    let deleted = in_tokyo.update(&mut tokyo, delete);
    let refunded = in_london.update(&mut london, refund);
    in_tokyo.merge(refunded);
    in_london.merge(deleted);
    assert_eq!(in_tokyo.fingerprint(), in_london.fingerprint());
    in_tokyo
}

fn refund(shop: &ShopEditor<'_>) {
    shop.orders.entry(&ORDER).refunded_cents.add(1_999);
}

fn main() {
    // 1. Remove the key. The removal takes only the content that it saw, so the refund stays alone.
    let shop = at_once(
        |shop| {
            shop.orders.remove(&ORDER);
        },
        |shop| refund(&shop),
    );
    let order = shop.orders.get(&ORDER).expect("the refund keeps the key");
    assert_eq!(order.refunded_cents.value(), 1_999);
    assert_eq!(order.item.get(), None);
    println!(
        "remove the key:     the refund of {} cents stays, the item is gone",
        order.refunded_cents.value()
    );

    // 2. Set a flag. The order stays complete, and a query finds refunds of deleted orders.
    let shop = at_once(|shop| shop.orders.entry(&ORDER).deleted.enable(), |shop| refund(&shop));
    let order = shop.orders.get(&ORDER).expect("nobody removed it");
    assert!(order.deleted.is_enabled());
    assert_eq!(order.item.get().map(String::as_str), Some("book"));
    let to_check: Vec<_> = shop
        .orders
        .iter()
        .filter(|(_, order)| order.deleted.is_enabled() && order.refunded_cents.value() > 0)
        .map(|(id, _)| *id)
        .collect();
    assert_eq!(to_check, [ORDER]);
    println!("set a flag:         the order is complete; refunded although deleted: {to_check:?}");

    // 3. Keep the open orders in a set in which removals win. The order closes, even though support
    // inserts it again at the same time. The refund stays on record.
    let shop = at_once(
        |shop| {
            shop.open_orders.remove(&ORDER);
        },
        |shop| {
            refund(&shop);
            shop.open_orders.insert(ORDER);
        },
    );
    assert!(!shop.open_orders.contains(&ORDER));
    assert_eq!(shop.orders.get(&ORDER).map(|order| order.refunded_cents.value()), Some(1_999));
    println!("let removals win:   the order is closed, and the refund is on record");
}
