//! The transaction state that only a `Json` document uses.

use alloc::vec::Vec;
use core::cell::{Cell, RefCell};

use super::PendingConversion;
use crate::clock::Stamp;
use crate::dot::Dot;

/// The state of an edit that all nodes of a `Json` share.
#[derive(Default)]
pub(crate) struct JsonTxState {
    /// If the edit creates the document: the timestamp of its values.
    pub(crate) creation: Cell<Option<Stamp>>,
    /// Whether the writer is a browser client. Unlike a request to a host, its edit is never retried on a second
    /// replica.
    pub(crate) is_browser: Cell<bool>,
    /// The register entries whose string a browser client has copied into a text, each with the next sequence number
    /// after the copy.
    pub(crate) copied: RefCell<Vec<(Dot, u64)>>,
    pub(crate) conversions: RefCell<Vec<PendingConversion>>,
    /// Whether all members identify a request by its key alone, and take shares of deliveries to bounded counters.
    pub(crate) is_upgraded: Cell<bool>,
}

/// One execution of a request with an idempotency key. Retries can execute the same request on several replicas.
#[derive(Clone, Copy)]
pub(crate) struct KeyedRun {
    /// The id of the request, which is the same in every execution.
    pub(crate) name: u64,
    /// The id of the request's next step, which is also the same in every execution.
    pub(crate) step: u64,
    pub(crate) stamp: Stamp,
    /// Whether units added to a bounded counter grant no escrow rights until they are causally stable.
    pub(crate) holds_units: bool,
    /// If this execution has written values or characters, the latest timestamp of the values that they replaced.
    pub(crate) replaced: Option<Stamp>,
}
