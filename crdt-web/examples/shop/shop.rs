use crdt_core::{Crdt, PnCounter};
use wasm_bindgen::prelude::*;

/// The document.
#[derive(Clone, Crdt)]
pub struct Shop {
    sold: PnCounter,
}

crdt_web::replica! {
    /// The shop in a page.
    pub struct ShopReplica(Shop);
}

#[wasm_bindgen]
impl ShopReplica {
    /// Counts one sale.
    pub fn sell(&mut self) -> Result<(), JsError> {
        Ok(self.page.0.update(crdt_web::now(), |shop| shop.sold.add(1))?)
    }
}
