//! The reads of many items. None of them scans a map while writers wait.

use std::cmp::Reverse;

use anyhow::Result;
use crdt_core::GCounter;
use crdt_sync::{Index, Node, NodeError, Snapshots};
use serde::Serialize;

use super::document::Shop;

const PAGE_LEN: usize = 50;
const BEST_SELLERS: usize = 10;

#[derive(Clone)]
pub(super) struct Catalogue {
    by_name: Index<String, u32, ()>,
    by_sales: Index<String, GCounter, Reverse<u128>>,
    snapshots: Snapshots<Shop>,
}

#[derive(Serialize)]
pub(super) struct Page {
    /// The name and the price of each item.
    items: Vec<(String, u32)>,
    /// The name after which the next page begins.
    next: Option<String>,
}

impl Catalogue {
    pub(super) fn new(node: &Node<Shop>) -> Result<Self, NodeError> {
        Ok(Self {
            // Equal sort keys leave the order to the names.
            by_name: node.index(|shop| &shop.prices, |_, _| Some(()))?,
            by_sales: node.index(|shop| &shop.sales, |_, units| Some(Reverse(units.value())))?,
            snapshots: node.snapshots(),
        })
    }

    pub(super) fn page(&self, after: Option<String>) -> Result<Page, NodeError> {
        let query = self.by_name.all().after(after.map(|item| ((), item)));
        let page = query.page(PAGE_LEN, |item, cents| (item.clone(), *cents))?;
        Ok(Page { items: page.items, next: page.next.map(|((), item)| item) })
    }

    pub(super) fn best_sellers(&self) -> Result<Vec<(String, u128)>, NodeError> {
        Ok(self.by_sales.all().page(BEST_SELLERS, |item, units| (item.clone(), units.value()))?.items)
    }

    /// Passes the whole shop to `write`, on a thread that may block.
    pub(super) async fn export<R: Send + 'static>(&self, write: fn(&Shop) -> R) -> Result<R> {
        let snapshots = self.snapshots.clone();
        Ok(tokio::task::spawn_blocking(move || snapshots.latest().map(|shop| write(&shop))).await??)
    }
}
