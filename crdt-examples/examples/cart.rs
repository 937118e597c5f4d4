//! One cart on two devices, with a `PnCounter` for each item. No change of a quantity is lost, and no removed item returns.
//!
//! `cargo run -p crdt-examples --example cart`

use crdt_core::{Doc, OrMap, PnCounter, Replica};

type Cart = OrMap<String, PnCounter>;

/// Two devices can take out the same last item, so a quantity can fall below zero. The cart shows only positive ones.
fn lines(cart: &Cart) -> Vec<(&str, i128)> {
    let all = cart.sorted().into_iter().map(|(item, quantity)| (item.as_str(), quantity.value()));
    all.filter(|(_, quantity)| *quantity > 0).collect()
}

fn main() {
    // Each device writes with its own replica id. The cart itself is plain data.
    let mut phone = Replica::random();
    let mut laptop = Replica::random();
    let mut on_phone = Doc::<Cart>::new();
    let mut on_laptop = Doc::<Cart>::new();
    on_laptop.merge(on_phone.update(&mut phone, |cart| cart.entry("pen").add(3)));

    // Both change the cart while they are disconnected. An update returns its changes as a delta.
    let fewer = on_phone.update(&mut phone, |cart| cart.entry("pen").sub(1));
    let more = on_laptop.update(&mut laptop, |cart| {
        cart.entry("pen").add(2);
        cart.entry("book").add(1);
    });
    on_laptop.merge(fewer);
    assert!(on_phone.merge(more.clone()));
    assert!(!on_phone.merge(more), "the network may deliver a delta twice");
    assert_eq!(lines(&on_phone), [("book", 1), ("pen", 4)]);
    println!("3 pens, 1 fewer and 2 more:   {:?}", lines(&on_laptop));

    // The phone removes the four pens that it shows, while the laptop adds one. Only that one stays.
    let old_cart = on_laptop.clone();
    let removal = on_phone.update(&mut phone, |cart| cart.remove("pen"));
    on_phone.merge(on_laptop.update(&mut laptop, |cart| cart.entry("pen").add(1)));
    on_laptop.merge(removal);
    println!("removed and added at once:    {:?}", lines(&on_phone));

    // A device that was away sends its whole cart. It brings nothing back.
    on_phone.merge_from(&old_cart);
    assert_eq!(lines(&on_phone), [("book", 1), ("pen", 1)]);
    assert_eq!(on_phone, on_laptop);
}
