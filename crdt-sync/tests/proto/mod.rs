//! The protocol, one engine and one frame at a time.

mod compact;
mod conflicts;
mod counterexamples;
mod durable;
mod flood;
mod hold;
mod joins;
mod lab;
mod limits;
mod links;
mod members;
mod names;
mod outages;
mod push;
mod reconcile;
mod requests;
mod retire;
mod rights;
mod saving;
mod transfers;
mod trees;
mod unreadable;
mod upgrade;
mod vectors;
mod walks;
mod writes;
