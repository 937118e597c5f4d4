//! Wrote the files in this folder, with `rmp-serde` and the libraries of release 0.2.0 (commit 4c513ebd).
//! `gzip -9n` has compressed the large ones. Never replace the files with those of a later commit.
//!
//! The node is `oslo`. Its peer `lima` is away, so it has freed no key.
//!
//! - `backup`: four logins, of which `expired` has expired and `removed` is removed
//! - `oslo.redb`: the same snapshot, and later updates that extend `extended`, remove `plain` and insert `late`
//! - `inserted.msgpack`, `final.msgpack`: the deadlines in milliseconds, after the first four insertions and at the end

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use crdt_core::{ExpiringMap, LwwRegister};
use crdt_sync::Node;
use crdt_sync::certs::Ca;
use crdt_sync::store::RedbStore;

type Logins = ExpiringMap<String, LwwRegister<u32>>;

const LIMIT: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(24 * 3600);

fn save_deadlines(node: &Node<Logins>, file: &str) -> Result<(), Box<dyn std::error::Error>> {
    let deadlines: BTreeMap<String, u64> = node.read(|logins| {
        let live = logins.at(node.now());
        live.keys().filter_map(|key| Some((key.clone(), live.expires_at(key)?.millis()))).collect()
    })?;
    Ok(fs::write(file, rmp_serde::to_vec(&deadlines)?)?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let ca = Ca::generate("released")?;
    let node = || Node::<Logins>::builder().listen(([127, 0, 0, 1], 0).into());
    let oslo = node().identity(ca.issue("oslo")?).store(RedbStore::open("oslo.redb")?).start().await?;
    let store = RedbStore::open("lima.redb")?;
    let lima = node().identity(ca.issue("lima")?).store(store).peers([oslo.local_addr()]).start().await?;
    lima.wait_ready(LIMIT).await?;
    lima.update(|logins| logins.insert("extended".to_owned(), DAY).set(1))?;
    oslo.wait_for(&lima.token()?, LIMIT).await?;
    lima.shutdown().await;
    fs::remove_file("lima.redb")?;

    oslo.update(|logins| {
        logins.insert("plain".to_owned(), 2 * DAY).set(2);
        logins.insert("removed".to_owned(), DAY).set(3);
        logins.insert("expired".to_owned(), Duration::from_secs(2)).set(4);
    })?;
    save_deadlines(&oslo, "inserted.msgpack")?;
    oslo.update(|logins| logins.remove("removed"))?;
    tokio::time::sleep(Duration::from_secs(3)).await;
    oslo.back_up("backup").await?;

    oslo.update(|logins| logins.touch("extended", 3 * DAY).is_some())?;
    oslo.update(|logins| logins.remove("plain"))?;
    oslo.update(|logins| logins.insert("late".to_owned(), 4 * DAY).set(5))?;
    save_deadlines(&oslo, "final.msgpack")?;
    oslo.durable(&oslo.token()?, LIMIT).await?;
    oslo.shutdown().await;
    Ok(())
}
