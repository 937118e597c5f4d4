//! The parts of a running edit that only a `Json` document uses.

use alloc::vec::Vec;
use core::cell::{Cell, RefCell};

use crate::clock::Stamp;
use crate::dot::Dot;

/// The state of an edit that all nodes of a `Json` share.
#[derive(Default)]
pub(crate) struct JsonRules {
    /// If the edit creates the document: the stamp of its values, and the number of its first dot.
    pub(crate) creation: Cell<Option<(Stamp, u64)>>,
    pub(crate) has_text: Cell<bool>,
    /// Whether the writer is a page. Unlike a request to a host, its edit never runs on a second replica.
    pub(crate) is_page: Cell<bool>,
    /// The register entries of the places whose string became a text, each with the number of the next dot after that.
    pub(crate) copied: RefCell<Vec<(Dot, u64)>>,
    /// Whether all members have the rules of version 0.1.4 for keys and deliveries.
    pub(crate) is_upgraded: Cell<bool>,
}

/// One run of a request that can run on several replicas.
#[derive(Clone, Copy)]
pub(crate) struct KeyedRun {
    /// The names of the request and of its next step. They are equal in each run.
    pub(crate) name: u64,
    pub(crate) step: u64,
    pub(crate) stamp: Stamp,
    /// Whether delivered units of a stock wait for an agreement.
    pub(crate) holds_units: bool,
    /// If the run has written values or characters, the latest stamp of the values in their places before.
    pub(crate) replaced: Option<Stamp>,
}
