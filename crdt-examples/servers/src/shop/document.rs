//! The replicated document and its rules.

use anyhow::{Context, Result, ensure};
use crdt_core::{Crdt, GCounter, LwwMap, LwwRegister, OrMap, OrSet, PnCounter, RankedRegister, Until};
use crdt_sync::Node;
use serde::Serialize;

/// Each node checks this limit for items and for coupons, so concurrent writes can exceed it slightly.
const MAX_KEYS: usize = 1_000;
const MAX_KEY_BYTES: usize = 64;
/// An expired coupon stays this long, so that a node whose clock is behind does not lose it early.
const CLOCK_SKEW_MS: u64 = 60_000;

#[derive(Crdt, Serialize)]
pub(super) struct Shop {
    #[crdt(tag = 1)]
    pub(super) banner: LwwRegister<String>,
    #[crdt(tag = 2)]
    prices: LwwMap<String, u32>,
    #[crdt(tag = 3)]
    featured: OrSet<String>,
    #[crdt(tag = 4)]
    stock: OrMap<String, PnCounter>,
    #[crdt(tag = 5)]
    revenue: GCounter,
    /// The discount of each code, in cents.
    #[crdt(tag = 6)]
    coupons: OrMap<String, RankedRegister<Until<u32>>>,
}

// An update receives the editor, so rules are its methods. Their checks and changes are atomic on one node.
impl ShopEditor<'_> {
    pub(super) fn set_item(&self, item: String, cents: u32, is_featured: bool) -> Result<()> {
        ensure!(item.len() <= MAX_KEY_BYTES, "a name has at most {MAX_KEY_BYTES} bytes");
        ensure!(self.prices.contains_key(&item) || self.prices.len() < MAX_KEYS, "too many items");
        if is_featured {
            self.featured.insert(item.clone());
        } else {
            self.featured.remove(&item);
        }
        self.prices.insert(item, cents);
        Ok(())
    }

    pub(super) fn remove_item(&self, item: &str) -> bool {
        self.featured.remove(item);
        self.stock.remove(item);
        self.prices.remove(item)
    }

    pub(super) fn restock(&self, item: &str, change: i32) -> Result<()> {
        ensure!(self.prices.contains_key(item), "no such item");
        self.stock.entry(item).add_signed(change.into());
        Ok(())
    }

    /// Sells one unit, and returns its price. Two nodes can each sell the last unit, which makes the stock negative.
    pub(super) fn sell(&self, item: &str, coupon: Option<&str>, now_ms: u64) -> Result<u32> {
        let mut cents = self.prices.get(item).context("no such item")?;
        ensure!(self.stock.entry(item).value() > 0, "sold out");
        if let Some(code) = coupon {
            let discount = self.coupons.entry(code).at(now_ms).context("unknown or expired coupon")?;
            cents = cents.saturating_sub(discount);
        }
        self.stock.entry(item).sub(1);
        self.revenue.add(cents.into());
        Ok(cents)
    }

    pub(super) fn set_coupon(&self, code: &str, discount: Until<u32>) -> Result<()> {
        ensure!(code.len() <= MAX_KEY_BYTES, "a code has at most {MAX_KEY_BYTES} bytes");
        ensure!(self.coupons.contains_key(code) || self.coupons.len() < MAX_KEYS, "too many coupons");
        self.coupons.entry(code).set(discount);
        Ok(())
    }

    /// Checks the deadline within the update, so a renewal on this node survives. A concurrent renewal on another node
    /// survives too, because a removal affects only the writes that it has seen.
    pub(super) fn remove_if_expired(&self, code: &str, cutoff_ms: u64) {
        if self.coupons.entry(code).has_ended(cutoff_ms) {
            self.coupons.remove(code);
        }
    }
}

/// Removes the expired coupons. All nodes may do so at once.
pub(super) fn sweep(node: &Node<Shop>, now_ms: u64) -> Result<()> {
    let cutoff_ms = now_ms.saturating_sub(CLOCK_SKEW_MS);
    let expired: Vec<String> = node.read(|shop| {
        let ended = shop.coupons.iter().filter(|(_, coupon)| coupon.has_ended(cutoff_ms));
        ended.map(|(code, _)| code.clone()).collect()
    })?;
    node.update_each(expired, |shop, code| shop.remove_if_expired(code, cutoff_ms))?;
    Ok(())
}
