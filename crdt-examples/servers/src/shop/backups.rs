//! Daily backups, in a folder beside the store: `shop.redb` has `shop.redb.backups/day-N.redb`.
//!
//! `N` counts the days since 1970, in UTC. The files are the only state, so a restart neither skips nor repeats a backup.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use crdt_sync::Node;

use super::document::Shop;

const KEPT_BACKUPS: usize = 7;
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Writes today's backup unless it exists, and then removes the oldest ones.
pub(super) async fn take_daily(node: &Node<Shop>, store: &Path, now_ms: u64) -> Result<()> {
    let mut folder = store.as_os_str().to_owned();
    folder.push(".backups");
    let folder = PathBuf::from(folder);
    let file = |day: u64| folder.join(format!("day-{day}.redb"));
    fs::create_dir_all(&folder)?;
    let mut days = stored_days(&folder)?;
    let today = now_ms / DAY_MS;
    if days.contains(&today) {
        return Ok(());
    }
    node.back_up(file(today)).await?;
    tracing::info!(file = %file(today).display(), "backup written");

    days.sort_unstable();
    for day in days.into_iter().rev().skip(KEPT_BACKUPS - 1) {
        fs::remove_file(file(day))?;
    }
    Ok(())
}

fn stored_days(folder: &Path) -> Result<Vec<u64>> {
    let parse = |name: &str| name.strip_prefix("day-")?.strip_suffix(".redb")?.parse::<u64>().ok();
    let mut days = Vec::new();
    for entry in fs::read_dir(folder)? {
        days.extend(entry?.file_name().to_str().and_then(parse));
    }
    Ok(days)
}
