//! Replicas in browsers.
//!
//! A page holds the whole document, and not a remote view of it. Reads and edits need no network. A WebSocket to any
//! node carries the [protocol of the cluster](crdt_sync::proto), and IndexedDB keeps the document between visits.
//!
//! Most pages use the npm package that is built from this crate, and no Rust.
//! Its guide is `docs/browser/guide.md`. Use this
//! crate directly for documents that are Rust structs. [`Client`] has no I/O and works on all targets. On
//! `wasm32-unknown-unknown`, the macro `replica!` exports it to JavaScript.
//!
//! | name | purpose |
//! |---|---|
//! | `replica!` | exports a struct to JavaScript |
//! | [`Client`] | the replica of a page |
//! | [`Change`] | a write for the page's storage |
//! | [`OpenError`] | the reason why a replica did not open |
//! | `server::serve` | links a WebSocket to a node, with the feature `server` |
//! | `server::serve_checked` | the same for pages that nobody trusts |
//! | `server::serve_many` | the same for several documents on one socket |
//! | `server::Guest` | an admitted page, with its document and access |
//! | `server::Admitted` | such a page with the checks for its changes |
//! | `server::Refusal` | the answer to a page that is not admitted |

mod client;
#[cfg(target_arch = "wasm32")]
mod headroom;
#[cfg(target_arch = "wasm32")]
mod json;
mod key_value;
#[cfg(target_arch = "wasm32")]
mod page;
#[cfg(feature = "server")]
pub mod server;

pub use client::{Client, OpenError, Rebuild, Refused};
#[cfg(target_arch = "wasm32")]
#[doc(hidden)]
pub use headroom::keep_headroom;
#[cfg(target_arch = "wasm32")]
#[doc(hidden)]
pub use js_sys;
#[cfg(target_arch = "wasm32")]
pub use json::{History, JsonReplica, Step, TextCopy};
pub use key_value::{Change, DamagedStore, Entry};
#[cfg(target_arch = "wasm32")]
pub use page::{Page, now};
#[cfg(target_arch = "wasm32")]
#[doc(hidden)]
pub use wasm_bindgen;
