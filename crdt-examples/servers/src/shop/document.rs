//! The replicated document and its rules.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use crdt_core::{Crdt, ExpiringMap, GCounter, LwwMap, LwwRegister, OrMap, OrSet, PnCounter};

/// The limit of each map's live keys. Each node checks it alone, so concurrent writes can exceed it slightly.
const MAX_KEYS: usize = 1_000;
const MAX_KEY_BYTES: usize = 64;

#[derive(Crdt, serde::Serialize)]
pub(super) struct Shop {
    #[crdt(tag = 1)]
    pub(super) banner: LwwRegister<String>,
    #[crdt(tag = 2)]
    pub(super) prices: LwwMap<String, u32>,
    /// The items that nobody has bought at their current price.
    #[crdt(tag = 3)]
    unsold: OrSet<String>,
    /// The units of all items together.
    #[crdt(tag = 4)]
    pub(super) stock: PnCounter,
    #[crdt(tag = 5)]
    revenue: GCounter,
    // Stores can still have data under tag 6, so do not use it again.
    /// The discount of each code, in cents. In a new program, use an `ExpiringLwwMap<String, u32>`. Here, the stores and the
    /// pods of the last release have this type.
    #[crdt(tag = 7)]
    #[serde(serialize_with = "ExpiringMap::serialize_live")]
    coupons: ExpiringMap<String, LwwRegister<u32>>,
    /// The sold units of each item.
    #[crdt(tag = 8)]
    pub(super) sales: OrMap<String, GCounter>,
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
        self.sales.remove(item);
        self.prices.remove(item)
    }

    /// Sells one unit, and returns its price. Two nodes can each sell the last unit, which makes the stock negative.
    pub(super) fn sell(&self, item: &str, coupon: Option<&str>) -> Result<u32> {
        let mut cents = self.prices.get(item).context("no such item")?;
        ensure!(self.stock.value() > 0, "sold out");
        if let Some(code) = coupon {
            let discount = self.coupons.get(code).and_then(|discount| discount.get());
            cents = cents.saturating_sub(discount.context("unknown or expired coupon")?);
        }
        self.unsold.remove(item);
        self.sales.entry(item).add(1);
        self.stock.sub(1);
        self.revenue.add(cents.into());
        Ok(cents)
    }

    pub(super) fn set_coupon(&self, code: String, cents: u32, ttl: Duration) -> Result<()> {
        check_limits(&code, self.coupons.contains_key(&code), self.coupons.keys().len())?;
        self.coupons.insert(code, ttl).set(cents);
        Ok(())
    }
}

fn check_limits(key: &str, is_in_map: bool, map_len: usize) -> Result<()> {
    ensure!(key.len() <= MAX_KEY_BYTES, "a key has at most {MAX_KEY_BYTES} bytes");
    ensure!(is_in_map || map_len < MAX_KEYS, "a map has at most {MAX_KEYS} keys");
    Ok(())
}
