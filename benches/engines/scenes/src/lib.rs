//! The jobs of the sync engine benchmark, for any engine.
//!
//! The data is one map. Keys are strings like `user:000123`, in a shuffled order. Each value has 32 random hexadecimal
//! digits.
//!
//! - `writes`: One node writes 100,000 keys as fast as it can, each in its own transaction. The time counts until both
//!   peers have all.
//! - `transactions`: The same, with 100 keys in a transaction.
//! - `latency`: One node writes a key, waits until both peers have it, and pauses for 1 ms. It does so 1,000 times.
//! - `difference`: Two nodes have the same 100,000 keys and lose their link. Each overwrites 500 other keys, one by
//!   one. Then they link again.
//! - `difference-bulk`: The same, but each node overwrites its keys in one transaction.
//! - `difference-no-log`, `difference-bulk-no-log`: The same two jobs, with a log of 1 KiB in our nodes. Both must use
//!   a state transfer. An update then has at most ten keys.
//! - `join`: An empty node links to a node with 100,000 keys, which were written in transactions of 1,000.
//! - `durable`: One task writes 5,000 keys to a node with a store and without peers. It awaits each write's durability.
//! - `durable-50`: Fifty tasks do the same with 1,000 keys each.
//! - `durable-journal`, `durable-50-journal`: The same two jobs, with `RedbOptions::journal`.

mod durability;
pub mod engine;
pub mod job;
pub mod plan;
mod replication;
mod usage;
pub mod workload;
