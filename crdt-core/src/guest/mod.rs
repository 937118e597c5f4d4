//! Changes from writers that nobody trusts, such as pages in browsers.
//!
//! A *guest* offers a delta to a host. The host [screens](Doc::screen) it, asks the rule of the application, and
//! [seals](Ledger::seal) the rest with receipts. The result is an ordinary delta, and its entries keep the dots of the guest.
//! The engine of `crdt-sync` does all of this. [`Doc::authors`] is for applications.
//!
//! # Receipts
//! A receipt is an entry of the root, in a field with the tag [`LEDGER_TAG`]. No struct has this field, so all builds keep
//! it as an unknown one. Its bytes are the replica id of the guest (16), the SHA-256 of the offered delta (32), the cost, the
//! length and the text of the user's name, and to the end the first number and the further length of each run of admitted
//! entries.
//!
//! Two hosts without a link can admit different entries under one dot. Their receipts then have a common dot and
//! different hashes, and each member that sees both [removes](Ledger::void) these dots. Once all members have a receipt,
//! it is [spare](Ledger::spare), except for the last one of each guest.

mod ledger;
mod receipt;
mod screen;

pub use ledger::Ledger;
pub use receipt::LEDGER_TAG;
pub use screen::Screened;

#[cfg(doc)]
use crate::Doc;
