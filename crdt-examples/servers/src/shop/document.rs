//! The replicated document and its rules.

use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use crdt_core::{Crdt, GCounter, LwwMap, LwwRegister, OrMap, OrSet, PnCounter, RankedRegister, Until};
use crdt_sync::Node;

/// The limit of each map. Each node checks it alone, so concurrent writes can exceed it slightly.
const MAX_KEYS: usize = 1_000;
const MAX_KEY_BYTES: usize = 64;
/// An expired coupon stays this long, so that a node whose clock is behind does not lose it early.
const CLOCK_SKEW_MS: u64 = 60_000;

#[derive(Crdt, serde::Serialize)]
pub(super) struct Shop {
    #[crdt(tag = 1)]
    pub(super) banner: LwwRegister<String>,
    #[crdt(tag = 2)]
    prices: LwwMap<String, u32>,
    /// The items that nobody has bought at their current price.
    #[crdt(tag = 3)]
    unsold: OrSet<String>,
    /// The units of all items together.
    #[crdt(tag = 4)]
    pub(super) stock: PnCounter,
    #[crdt(tag = 5)]
    revenue: GCounter,
    /// The discount of each code, in cents.
    #[crdt(tag = 6)]
    coupons: OrMap<String, RankedRegister<Until<u32>>>,
}

// An update receives the editor, so rules are its methods. Their checks and changes are atomic on one node.
impl ShopEditor<'_> {
    pub(super) fn set_price(&self, item: String, cents: u32) -> Result<()> {
        check_limits(&item, self.prices.contains_key(&item), self.prices.len())?;
        self.unsold.insert(item.clone());
        self.prices.insert(item, cents);
        Ok(())
    }

    pub(super) fn remove_item(&self, item: &str) -> bool {
        self.unsold.remove(item);
        self.prices.remove(item)
    }

    /// Sells one unit, and returns its price. Two nodes can each sell the last unit, which makes the stock negative.
    pub(super) fn sell(&self, item: &str, coupon: Option<&str>, now_ms: u64) -> Result<u32> {
        let mut cents = self.prices.get(item).context("no such item")?;
        ensure!(self.stock.value() > 0, "sold out");
        if let Some(code) = coupon {
            let discount = self.coupons.entry(code).at(now_ms).context("unknown or expired coupon")?;
            cents = cents.saturating_sub(discount);
        }
        self.unsold.remove(item);
        self.stock.sub(1);
        self.revenue.add(cents.into());
        Ok(cents)
    }

    pub(super) fn set_coupon(&self, code: &str, discount: Until<u32>) -> Result<()> {
        check_limits(code, self.coupons.contains_key(code), self.coupons.len())?;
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
pub(super) fn sweep(node: &Node<Shop>) -> Result<()> {
    let cutoff_ms = now_ms().saturating_sub(CLOCK_SKEW_MS);
    let expired: Vec<String> = node.read(|shop| {
        let ended = shop.coupons.iter().filter(|(_, coupon)| coupon.has_ended(cutoff_ms));
        ended.map(|(code, _)| code.clone()).collect()
    })?;
    node.update_each(expired, |shop, code| shop.remove_if_expired(code, cutoff_ms))?;
    Ok(())
}

pub(super) fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |elapsed| elapsed.as_millis() as u64)
}

fn check_limits(key: &str, is_in_map: bool, map_len: usize) -> Result<()> {
    ensure!(key.len() <= MAX_KEY_BYTES, "a key has at most {MAX_KEY_BYTES} bytes");
    ensure!(is_in_map || map_len < MAX_KEYS, "a map has at most {MAX_KEYS} keys");
    Ok(())
}
