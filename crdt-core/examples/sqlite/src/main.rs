//! A document in a column of SQLite, with concurrent requests: `cargo run --bin sqlite-column`

use std::path::Path;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use crdt_core::codec::Limits;
use crdt_core::{Crdt, Delta, Doc, GCounter, OrSet, Replica};
use rusqlite::{Connection, TransactionBehavior};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[derive(Crdt)]
struct Post {
    #[crdt(tag = 1)]
    views: GCounter,
    #[crdt(tag = 2)]
    readers: OrSet<String>,
}

fn load(db: &Connection, id: i64) -> Result<Doc<Post>> {
    let bytes: Vec<u8> = db.query_row("SELECT doc FROM posts WHERE id = ?", [id], |row| row.get(0))?;
    Ok(Doc::decode(&bytes, &Limits::default())?)
}

/// Merges a change into the present row. The transaction keeps other saves out between the read and the write.
fn save(db: &mut Connection, id: i64, change: Delta<Post>) -> Result {
    let transaction = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let mut post = load(&transaction, id)?;
    post.merge(change);
    transaction.execute("UPDATE posts SET doc = ? WHERE id = ?", (post.encode_named()?, id))?;
    Ok(transaction.commit()?)
}

/// Handles one request. Other requests can change the row between its load and its save.
fn view(file: &Path, me: &Mutex<Replica>, id: i64, reader: &str) -> Result {
    let mut db = Connection::open(file)?;
    db.busy_timeout(Duration::from_secs(60))?;
    let mut post = load(&db, id)?;
    let change = post.update(&mut me.lock().expect("no edit panics"), |post| {
        post.views.add(1);
        post.readers.insert(reader.into());
    });
    save(&mut db, id, change)
}

fn main() -> Result {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("posts.db");
    let db = Connection::open(&file)?;
    db.execute_batch("PRAGMA journal_mode = WAL; CREATE TABLE posts (id INTEGER PRIMARY KEY, doc BLOB)")?;
    db.execute("INSERT INTO posts VALUES (1, ?)", [Doc::<Post>::new().encode_named()?])?;

    let me = Mutex::new(Replica::random()); // one for the whole process
    let visit = |reader| (0..200).try_for_each(|_| view(&file, &me, 1, reader));
    thread::scope(|scope| {
        let workers = ["Ann", "Bob"].map(|reader| scope.spawn(move || visit(reader)));
        workers.into_iter().try_for_each(|worker| worker.join().expect("no request panics"))
    })?;

    let post = load(&db, 1)?;
    println!("{} views by {:?}", post.views, post.readers.sorted());
    assert_eq!((post.views.value(), post.readers.len()), (400, 2));
    assert!(post.live_len() <= 16);
    Ok(())
}

#[test]
fn concurrent_requests_lose_no_view() -> Result {
    main()
}

#[test]
fn this_program_is_the_code_of_the_guide() -> Result {
    let page = include_str!("../../../../docs/rust/database.md");
    let code = page.split("```").find_map(|part| part.strip_prefix("rust\n")).ok_or("no code")?;
    assert!(include_str!("main.rs").contains(&format!("column`\n\n{code}\n#[test]")));
    Ok(())
}
