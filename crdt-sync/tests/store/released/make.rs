//! Wrote each folder with a version as its name, with `crdt-sync` of that release. The commits are 1a589324 (0.1.6),
//! 47cf3c39 (0.1.8), 283c1174 (0.1.9) and 4c513ebd (0.2.0). Never replace the files with those of a later commit.
//!
//! The node is `oslo`, and its peer `lima` is away. `gzip -9n` has compressed the large files.
//!
//! - `oslo.redb`: the store after a crash
//! - `oslo.redb.journal`: its journal, which alone has the last write; only 0.1.9 and later have one, in format version 4
//! - `backup`: a backup before the last 21 writes
//! - `token.msgpack`, `token.txt`: the token of all writes; the text needs 0.1.9 or later, and `--cfg token_text`

use std::fs;
use std::time::Duration;

use crdt_core::{Crdt, LwwMap, OrSet, PnCounter, Text};
use crdt_sync::Node;
use crdt_sync::certs::Ca;
use crdt_sync::store::RedbStore;

const LIMIT: Duration = Duration::from_secs(60);

#[derive(Crdt)]
struct Shop {
    visits: PnCounter,
    tags: OrSet<String>,
    prices: LwwMap<String, u32>,
    note: Text,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let ca = Ca::generate("released")?;
    let node = || Node::<Shop>::builder().listen(([127, 0, 0, 1], 0).into());
    let store = RedbStore::options().journal(true).open("oslo.redb")?;
    let oslo = node().identity(ca.issue("oslo")?).store(store).start().await?;
    oslo.update(|shop| {
        shop.visits.add(7);
        shop.tags.insert("new".to_owned());
        shop.tags.insert("sale".to_owned());
        shop.prices.insert("tea".to_owned(), 3);
        shop.prices.insert("jam".to_owned(), 4);
        shop.note.push_str("Hello wörld 🌱");
    })?;

    let store = RedbStore::open("lima.redb")?;
    let lima = node().identity(ca.issue("lima")?).store(store).peers([oslo.local_addr()]).start().await?;
    lima.wait_for(&oslo.token()?, LIMIT).await?;
    lima.update(|shop| {
        shop.visits.sub(2);
        shop.tags.remove("sale");
        shop.prices.remove("jam");
        shop.note.replace(0..5, "Bye");
    })?;
    oslo.wait_for(&lima.token()?, LIMIT).await?;
    lima.shutdown().await;
    fs::remove_file("lima.redb")?;
    oslo.durable(&oslo.token()?, LIMIT).await?;
    oslo.back_up("backup").await?;

    // Frequent commits begin the journal.
    for _ in 0..20 {
        oslo.update(|shop| shop.visits.add(10))?;
        oslo.durable(&oslo.token()?, LIMIT).await?;
    }
    oslo.update(|shop| shop.tags.insert("before the crash".to_owned()))?;
    let token = oslo.token()?;
    oslo.durable(&token, LIMIT).await?;
    fs::write("token.msgpack", rmp_serde::to_vec(&token)?)?;
    #[cfg(token_text)]
    fs::write("token.txt", token.to_string())?;
    std::process::abort()
}
