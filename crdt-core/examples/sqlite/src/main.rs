//! A document in a column of SQLite, with concurrent requests: `cargo run --bin sqlite-column`
//!
//! It needs `crdt-core`, `tempfile`, and `rusqlite` with the feature `bundled`. `docs/rust/database.md` has the rules.

use std::collections::HashMap;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use crdt_core::codec::Limits;
use crdt_core::{Crdt, Delta, Doc, GCounter, LwwMap, Replica};
use rusqlite::{Connection, TransactionBehavior};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[derive(Crdt)]
struct Post {
    #[crdt(tag = 1)]
    views: GCounter,
    #[crdt(tag = 2)]
    bookmarks: LwwMap<String, u32>,
}

/// `epoch` counts the garbage collections of a row, and `stable` is the document at the last one.
const TABLE: &str =
    "CREATE TABLE posts (id INTEGER PRIMARY KEY, doc BLOB, epoch INTEGER DEFAULT 0, stable BLOB)";
const RECENT_ROWS: usize = 100_000;

/// One `Replica` for each row that this process has edited recently.
#[derive(Default)]
struct Writers {
    recent: HashMap<i64, Replica>,
    older: HashMap<i64, Replica>,
}

impl Writers {
    fn of(&mut self, id: i64) -> &mut Replica {
        if self.recent.len() > RECENT_ROWS {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.entry(id).or_insert_with(|| self.older.remove(&id).unwrap_or_else(Replica::random))
    }
}

/// Returns a copy of the document, and the epoch of its row.
fn load(db: &Connection, id: i64) -> Result<(Doc<Post>, i64)> {
    let (bytes, epoch): (Vec<u8>, _) =
        db.query_row("SELECT doc, epoch FROM posts WHERE id = ?", [id], |row| row.try_into())?;
    let post = Doc::<Post>::decode(&bytes, &Limits::default())?;
    if post.unreadable_len() > 0 {
        return Err(format!("cannot load post {id}: this build cannot decode some of its values").into());
    }
    Ok((post, epoch))
}

/// Merges a change into the present row. The transaction keeps other saves out between the read and the write.
fn save(db: &mut Connection, id: i64, loaded_epoch: i64, change: Delta<Post>) -> Result {
    let transaction = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let (mut post, epoch) = load(&transaction, id)?;
    let is_new = post.merge(change);
    if is_new && !(epoch - 1..=epoch).contains(&loaded_epoch) {
        return Err("not saved: the copy has expired; load and edit the post again".into());
    }
    transaction.execute("UPDATE posts SET doc = ? WHERE id = ?", (post.encode()?, id))?;
    Ok(transaction.commit()?)
}

/// Removes the tombstones that the row had at the last call. From now on, `save` rejects older copies than that.
fn collect_garbage(db: &mut Connection, id: i64) -> Result {
    let transaction = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let (mut post, _) = load(&transaction, id)?;
    let stable: Option<Vec<u8>> =
        transaction.query_row("SELECT stable FROM posts WHERE id = ?", [id], |row| row.get(0))?;
    if let Some(bytes) = stable {
        let stable = Doc::<Post>::decode(&bytes, &Limits::default())?;
        post.merge(post.collect_tombstones(&stable.context()));
    }
    let update = "UPDATE posts SET doc = ?1, stable = ?1, epoch = epoch + 1 WHERE id = ?2";
    transaction.execute(update, (post.encode()?, id))?;
    Ok(transaction.commit()?)
}

/// Handles one request. Other requests can change the row between its load and its save.
fn view(db: &mut Connection, writers: &Mutex<Writers>, id: i64, reader: &str, page: Option<u32>) -> Result {
    let (mut post, epoch) = load(db, id)?;
    let change = post.update(writers.lock().expect("no edit panics").of(id), |post| {
        post.views.add(1);
        match page {
            Some(page) => post.bookmarks.insert(reader.into(), page),
            None => _ = post.bookmarks.remove(reader),
        }
    });
    save(db, id, epoch, change)
}

fn main() -> Result {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("posts.db");
    let mut db = Connection::open(&file)?;
    db.execute_batch(&format!("PRAGMA journal_mode = WAL; {TABLE}"))?;
    db.execute("INSERT INTO posts (id, doc) VALUES (1, ?)", [Doc::<Post>::new().encode()?])?;

    let writers = Mutex::default();
    let visit = |reader| {
        let mut db = Connection::open(&file)?;
        db.busy_timeout(Duration::from_secs(60))?;
        (0..200).try_for_each(|page| view(&mut db, &writers, 1, reader, Some(page)))
    };
    thread::scope(|scope| {
        let workers = ["Ann", "Bob"].map(|reader| scope.spawn(move || visit(reader)));
        workers.into_iter().try_for_each(|worker| worker.join().expect("no request panics"))
    })?;
    collect_garbage(&mut db, 1)?; // a server calls it from a timer

    let (post, _) = load(&db, 1)?;
    println!("{} views, bookmarks {:?}", post.views, post.bookmarks.sorted());
    assert_eq!((post.views.value(), post.bookmarks.len()), (400, 2));
    assert!(post.live_len() <= 16);
    Ok(())
}

#[test]
fn concurrent_requests_lose_no_view() -> Result {
    main()
}

#[test]
fn the_guide_quotes_this_program() {
    let page = include_str!("../../../../docs/rust/database.md");
    assert!(page.contains("```rust\n"), "the page has no code");
    for code in page.split("```").filter_map(|part| part.strip_prefix("rust\n")) {
        assert!(include_str!("main.rs").contains(code), "this program lacks these lines:\n{code}");
    }
}

#[cfg(test)]
mod tests;
