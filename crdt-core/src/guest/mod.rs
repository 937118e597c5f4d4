//! Validation of changes from untrusted client replicas, such as browser clients.
//!
//! A client replica (a *guest* in the API) submits a delta to a host. The host screens it, applies the
//! application's validation rule, and seals the accepted part with receipts. The result is an ordinary
//! delta, whose entries keep the client's dots. The engine of `crdt-sync` does all of this. Applications only need
//! [`Doc::authors`].
//!
//! # Receipts
//! A receipt is an entry of the root, in a field with the tag [`LEDGER_TAG`]. No struct has this field, so all builds
//! keep it as an unknown one. It contains, in order:
//!
//! - the client's replica id (16 bytes),
//! - the SHA-256 of the submitted delta (32 bytes),
//! - the cost,
//! - the user name, prefixed with its length,
//! - for each run of admitted entries, its first sequence number and its length minus one.
//!
//! During a partition, two hosts can admit different entries under one dot. Their receipts then share a dot but have
//! different hashes, and each member that sees both removes these dots. Once all members have a
//! receipt, it can be garbage-collected, unless it is the client's last one.

mod ledger;
mod receipt;
mod screen;

#[doc(hidden)]
pub use ledger::Ledger;
pub use receipt::LEDGER_TAG;
#[doc(hidden)]
pub use screen::Screened;

#[cfg(doc)]
use crate::Doc;
