//! `PnCounter`: concurrent increments and decrements add up. Two devices share a cart.
//!
//! Use a new document for each purchase. Without a node, no garbage collection runs, so an emptied cart keeps its tombstones.
//!
//! `cargo run --example cart`

use crdt_core::editor::OrMapEditor;
use crdt_core::{Doc, OrMap, PnCounter, Replica};

/// One quantity for each item.
pub(crate) type Cart = OrMap<String, PnCounter>;

pub(crate) fn main() {
    // Each device writes with its own replica id. The cart itself is plain data.
    let mut phone = Replica::random();
    let mut laptop = Replica::random();
    let mut on_phone = Doc::<Cart>::new();
    let mut on_laptop = Doc::<Cart>::new();
    on_laptop.merge(on_phone.update(&mut phone, |cart| add(&cart, "pen", 3)));

    // Both change the cart while they are disconnected. An update returns its changes as a delta.
    let fewer = on_phone.update(&mut phone, |cart| cart.entry("pen").sub(1));
    let more = on_laptop.update(&mut laptop, |cart| {
        add(&cart, "pen", 2);
        add(&cart, "book", 1);
    });
    on_laptop.merge(fewer);
    assert!(on_phone.merge(more.clone()));
    assert!(!on_phone.merge(more), "the network may deliver a delta twice");
    assert_eq!(lines(&on_phone), [("book", 1), ("pen", 4)]);
    println!("3 pens, 1 fewer and 2 more:   {:?}", lines(&on_laptop));

    // The phone removes the four pens that it shows, while the laptop adds one. Only that one stays.
    let old_cart = on_laptop.clone();
    let removal = on_phone.update(&mut phone, |cart| cart.remove("pen"));
    on_phone.merge(on_laptop.update(&mut laptop, |cart| add(&cart, "pen", 1)));
    on_laptop.merge(removal);
    println!("removed and added at once:    {:?}", lines(&on_phone));

    // A device that was away sends its whole cart. It brings nothing back.
    on_phone.merge_from(&old_cart);
    assert_eq!(lines(&on_phone), [("book", 1), ("pen", 1)]);
}

/// Two devices can take out the same last item, so a quantity can fall below zero. The cart shows only positive ones.
pub(crate) fn lines(cart: &Cart) -> Vec<(&str, i128)> {
    let all = cart.sorted().into_iter().map(|(item, quantity)| (item.as_str(), quantity.value()));
    all.filter(|(_, quantity)| *quantity > 0).collect()
}

/// Adds to the quantity that the shopper sees. A hidden negative quantity would swallow the click, so it is reset first.
pub(crate) fn add(cart: &OrMapEditor<'_, String, PnCounter>, item: &str, amount: u64) {
    let quantity = cart.entry(item);
    if quantity.value() < 0 {
        // Concurrent resets count once. If two devices added the deficit instead, it would count twice.
        quantity.reset();
    }
    quantity.add(amount);
}
