//! JavaScript bindings for a browser client.

use std::time::Duration;

use crdt_core::codec::Wire;
use crdt_sync::proto::Now;
use js_sys::{Array, Uint8Array};
use wasm_bindgen::prelude::*;

use crate::client::Client;
use crate::key_value::{Change, Entry};

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_namespace = performance, js_name = now)]
    fn performance_now() -> f64;
}

/// Returns the time of the browser's clocks.
#[must_use]
pub fn now() -> Now {
    let mono = Duration::from_micros((performance_now() * 1_000.0) as u64);
    Now { mono, wall_ms: js_sys::Date::now() as u64 }
}

/// A browser client: a [`Client`] with JavaScript types and errors. The macro [`replica!`](crate::replica) exports its
/// methods.
#[doc(alias = "browser client")]
pub struct Page<T: Wire>(pub Client<T>);

impl<T: Wire> Page<T> {
    /// Opens the document with its local store, an array of `[key, value]`.
    ///
    /// # Errors
    /// As [`Client::open`].
    pub fn open(cluster: &str, seed: &[u8], store: &Array) -> Result<Self, JsError> {
        Ok(Self(Client::open(cluster, seed.try_into()?, now(), parse_entries(store)?)?))
    }

    /// Adds the content of another local store.
    ///
    /// # Errors
    /// As [`Client::merge`].
    pub fn merge(&mut self, seed: &[u8], store: &Array) -> Result<(), JsError> {
        Ok(self.0.merge(seed.try_into()?, now(), parse_entries(store)?)?)
    }

    /// Returns the next changes for the local store: `[key, value]` sets a value, and `[from, until]` removes the
    /// keys of a range.
    pub fn next_changes(&mut self) -> Option<Array> {
        let changes = self.0.next_changes()?;
        let pairs = changes.into_iter().map(|change| match change {
            Change::Put(key, value) => Array::of2(&key.into(), &Uint8Array::from(&value[..])),
            Change::Remove(from, until) => Array::of2(&from.into(), &until.into()),
        });
        Some(pairs.collect())
    }

    /// Returns the rejected changes if a rebuild has completed, each as `[reason, note]`.
    pub fn take_rebuilt(&mut self) -> Option<Array> {
        let rejected = self.0.take_rebuilt()?.into_iter();
        Some(rejected.map(|refused| Array::of2(&refused.reason.into(), &refused.note.into())).collect())
    }

    /// Returns the milliseconds until the next timer.
    #[must_use]
    pub fn due_in(&self) -> Option<f64> {
        Some(self.0.due_in(now())?.as_secs_f64() * 1_000.0)
    }
}

fn parse_entries(store: &Array) -> Result<Vec<Entry>, JsError> {
    store.iter().map(|pair| parse_entry(&pair)).collect()
}

fn parse_entry(pair: &JsValue) -> Result<Entry, JsError> {
    let pair = Array::from(pair);
    let key =
        pair.get(0).as_string().ok_or_else(|| JsError::new("a key of the local store is not a string"))?;
    Ok((key, Uint8Array::new(&pair.get(1)).to_vec()))
}

/// Exports a replica of a document type to JavaScript.
///
/// The class has the methods that the npm package needs to connect and store the document. Add methods that read and
/// edit it in an `impl` of your own, where `self.page.0` is the [`Client`]. The crate needs the dependency
/// `wasm-bindgen`.
///
/// ```ignore
/// crdt_web::replica! {
///     /// A shop in the browser.
///     pub struct ShopReplica(Shop);
/// }
///
/// #[wasm_bindgen]
/// impl ShopReplica {
///     pub fn sell(&mut self) -> Result<(), JsError> {
///         Ok(self.page.0.update(crdt_web::now(), |shop| shop.sold.add(1))?)
///     }
/// }
/// ```
#[macro_export]
macro_rules! replica {
    ($(#[$attribute:meta])* pub struct $name:ident($type:ty);) => {
        $(#[$attribute])*
        #[wasm_bindgen::prelude::wasm_bindgen]
        pub struct $name {
            page: $crate::Page<$type>,
        }

        #[wasm_bindgen::prelude::wasm_bindgen]
        #[expect(missing_docs, reason = "`Client` documents these methods")]
        impl $name {
            #[wasm_bindgen(constructor)]
            pub fn new(cluster: &str, seed: &[u8], store: &$crate::js_sys::Array) -> Result<Self, wasm_bindgen::JsError> {
                Ok(Self { page: $crate::Page::open(cluster, seed, store)? })
            }

            pub fn merge(&mut self, seed: &[u8], store: &$crate::js_sys::Array) -> Result<(), wasm_bindgen::JsError> {
                self.page.merge(seed, store)
            }

            pub fn connected(&mut self, node: &str) {
                self.page.0.connected(node, $crate::now());
            }

            pub fn disconnected(&mut self) {
                self.page.0.disconnected($crate::now());
            }

            pub fn receive(&mut self, message: &[u8]) -> Result<bool, wasm_bindgen::JsError> {
                $crate::keep_headroom();
                Ok(self.page.0.receive(message, $crate::now())?)
            }

            #[wasm_bindgen(js_name = nextMessage)]
            pub fn next_message(&mut self) -> Option<Vec<u8>> {
                self.page.0.next_message($crate::now())
            }

            pub fn timeout(&mut self) -> Result<(), wasm_bindgen::JsError> {
                Ok(self.page.0.timeout($crate::now())?)
            }

            #[wasm_bindgen(js_name = dueIn)]
            pub fn due_in(&self) -> Option<f64> {
                self.page.due_in()
            }

            #[wasm_bindgen(js_name = nextChanges)]
            pub fn next_changes(&mut self) -> Option<$crate::js_sys::Array> {
                self.page.next_changes()
            }

            pub fn stored(&mut self, is_stored: bool) {
                self.page.0.stored(is_stored, $crate::now());
            }

            #[wasm_bindgen(js_name = isStored)]
            pub fn is_stored(&self) -> bool {
                self.page.0.is_stored()
            }

            #[wasm_bindgen(js_name = mayWrite)]
            pub fn may_write(&self) -> Option<bool> {
                self.page.0.may_write()
            }

            pub fn unsent(&self) -> Option<f64> {
                self.page.0.unsent().map(|updates| updates as f64)
            }

            #[wasm_bindgen(js_name = hasArrived)]
            pub fn has_arrived(&self) -> bool {
                self.page.0.has_arrived()
            }

            pub fn checkpoint(&mut self) {
                self.page.0.checkpoint();
            }

            #[wasm_bindgen(js_name = isCheckpointSaved)]
            pub fn is_checkpoint_saved(&self) -> bool {
                self.page.0.is_checkpoint_saved()
            }

            #[wasm_bindgen(js_name = waitReason)]
            pub fn wait_reason(&self) -> Option<String> {
                self.page.0.waiting().map(str::to_owned)
            }

            #[wasm_bindgen(js_name = dropWaiting)]
            pub fn drop_waiting(&mut self) -> bool {
                self.page.0.drop_waiting()
            }

            /// Returns `undefined` if no rebuild is needed, and otherwise whether the rebuild is a conversion.
            #[wasm_bindgen(js_name = wantsRebuild)]
            pub fn wants_rebuild(&self) -> Option<bool> {
                self.page.0.wants_rebuild().map(|reason| reason == $crate::Rebuild::Conversion)
            }

            #[wasm_bindgen(js_name = beginRebuild)]
            pub fn begin_rebuild(&mut self) {
                self.page.0.begin_rebuild($crate::now());
            }

            #[wasm_bindgen(js_name = takeRebuilt)]
            pub fn take_rebuilt(&mut self) -> Option<$crate::js_sys::Array> {
                self.page.take_rebuilt()
            }

            #[wasm_bindgen(js_name = isCurrent)]
            pub fn is_current(&self) -> bool {
                self.page.0.is_current()
            }
        }
    };
}
