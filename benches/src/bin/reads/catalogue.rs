//! A node with products.

use std::sync::atomic::{AtomicU64, Ordering};

use crdt_core::{Crdt, GCounter, LwwRegister, OrMap};
use crdt_sync::{Identity, Node};

use super::Result;

#[derive(Crdt)]
pub(super) struct Shop {
    pub(super) products: OrMap<String, Product>,
}

#[derive(Crdt)]
pub(super) struct Product {
    #[crdt(required)]
    name: LwwRegister<String>,
    pub(super) price: LwwRegister<u64>,
    pub(super) sold: GCounter,
}

/// A product as a page shows it.
#[derive(Clone, PartialEq)]
pub(super) struct Row {
    name: String,
    price: u64,
    sold: u64,
}

pub(super) struct Catalogue {
    pub(super) node: Node<Shop>,
    pub(super) records: u64,
    /// The number of keys that `next_key` has returned.
    visits: AtomicU64,
}

/// Returns a key without spare capacity. Neighbouring numbers are far apart in the order of keys.
pub(super) fn key(number: u64) -> String {
    format!("shop/{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15)).as_str().to_owned()
}

impl Row {
    pub(super) fn numbered(number: u64) -> Self {
        Self { name: format!("Product number {number}"), price: number % 997, sold: 1 + number % 1009 }
    }

    pub(super) fn of(product: &Product) -> Self {
        Self {
            name: product.name.get().cloned().unwrap_or_default(),
            price: product.price.get().copied().unwrap_or_default(),
            sold: product.sold.value() as u64,
        }
    }
}

impl Catalogue {
    pub(super) fn new(records: u64) -> Result<Self> {
        let identity = Identity::from_secret("shop", "tokyo", &Identity::new_secret())?;
        let start = Node::<Shop>::builder().listen("127.0.0.1:0".parse()?).identity(identity).start();
        let node = tokio::runtime::Builder::new_current_thread().build()?.block_on(start)?;
        node.update_each(0..records, |shop, number| {
            let (product, row) = (shop.products.entry(&key(*number)), Row::numbered(*number));
            product.name.set(row.name);
            product.price.set(row.price);
            product.sold.add(row.sold);
        })?;
        Ok(Self { node, records, visits: AtomicU64::new(0) })
    }

    /// Returns all keys in turn, in a scattered order.
    pub(super) fn next_key(&self) -> String {
        key(self.visits.fetch_add(1, Ordering::Relaxed) * 7_919 % self.records)
    }

    pub(super) fn sell(&self) -> Result {
        let key = self.next_key();
        self.node.update(|shop| shop.products.entry(&key).sold.add(1))?;
        Ok(())
    }
}
