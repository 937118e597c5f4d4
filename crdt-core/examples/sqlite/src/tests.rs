//! The size of rows, and garbage collection with overlapping requests.

use std::collections::BTreeMap;

use crdt_core::clock::Stamp;

use super::*;

fn database(rows: i64) -> Result<Connection> {
    let db = Connection::open_in_memory()?;
    db.execute_batch(TABLE)?;
    for id in 0..rows {
        db.execute("INSERT INTO posts (id, doc) VALUES (?, ?)", (id, Doc::<Post>::new().encode()?))?;
    }
    Ok(db)
}

fn largest_row(db: &Connection) -> Result<i64> {
    Ok(db.query_row("SELECT max(length(doc)) FROM posts", [], |row| row.get(0))?)
}

/// Returns a generator of numbers below its argument.
fn rng(mut state: u64) -> impl FnMut(usize) -> usize {
    move |below| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize % below
    }
}

#[test]
fn a_busy_counter_among_a_thousand_rows_stays_within_200_bytes() -> Result {
    let requests = if std::env::var_os("EXHAUSTIVE").is_some() { 1_000_000 } else { 3_000 };
    let mut db = database(1_000)?;
    let mut random = rng(0);
    let processes = [Mutex::default(), Mutex::default()];
    for request in 0..requests {
        let id = if request % 5 == 0 { 0 } else { 1 + random(999) as i64 };
        view(&mut db, &processes[random(2)], id, "Ann", None)?;
    }
    assert_eq!(load(&db, 0)?.0.views.value(), requests / 5);
    println!("{} bytes after {requests} requests", largest_row(&db)?);
    assert!(largest_row(&db)? <= 200);
    Ok(())
}

#[test]
fn a_busy_row_keeps_its_replica_while_others_lose_theirs() {
    let mut writers = Writers::default();
    let busy = writers.of(0).id();
    for id in 1..=RECENT_ROWS * 5 / 2 {
        writers.of(id as i64);
        if id % (RECENT_ROWS / 2) == 0 {
            assert_eq!(writers.of(0).id(), busy);
        }
    }
    assert!(writers.recent.len() + writers.older.len() <= 2 * RECENT_ROWS);
}

#[test]
fn changing_keys_do_not_grow_a_row() -> Result {
    let mut db = database(1)?;
    let writers = Mutex::default();
    for reader in 0..200 {
        view(&mut db, &writers, 0, &reader.to_string(), Some(1))?;
        view(&mut db, &writers, 0, &(reader - 10).to_string(), None)?;
        if reader % 5 == 0 {
            collect_garbage(&mut db, 0)?;
        }
        assert!(largest_row(&db)? <= 600, "{} bytes", largest_row(&db)?);
    }
    Ok(())
}

#[test]
fn a_restore_loses_only_the_views_since_the_backup_and_costs_bytes_once() -> Result {
    let mut db = database(1)?;
    let writers = Mutex::default();
    for statement in
        ["", "CREATE TABLE backup AS SELECT * FROM posts", "REPLACE INTO posts SELECT * FROM backup"]
    {
        db.execute_batch(statement)?;
        for _ in 0..100 {
            view(&mut db, &writers, 0, "Ann", None)?;
        }
        collect_garbage(&mut db, 0)?;
    }
    assert_eq!(load(&db, 0)?.0.views.value(), 200);
    assert!(largest_row(&db)? <= 200);
    Ok(())
}

#[test]
fn a_row_with_an_undecodable_value_does_not_load() -> Result {
    #[derive(Crdt)]
    struct Wider {
        #[crdt(tag = 2)]
        bookmarks: LwwMap<String, u64>,
    }
    let mut post = Doc::<Wider>::new();
    let _ = post.update(&mut Replica::random(), |post| {
        post.bookmarks.insert("Ann".into(), 1);
        post.bookmarks.insert("Bob".into(), u64::MAX);
    });
    let db = database(1)?;
    db.execute("UPDATE posts SET doc = ?", [post.encode()?])?;
    assert!(load(&db, 0).is_err_and(|error| error.to_string().contains("some of its values")));
    Ok(())
}

/// The oracle: saved operations in plain collections, which forget nothing.
#[derive(Default)]
struct Operations {
    /// Each addition has its own bit.
    added: u64,
    reset: u64,
    /// Bookmarks and their removals, by time.
    writes: BTreeMap<u32, (String, Option<u32>)>,
}

impl Operations {
    fn check(&self, post: &Post) {
        assert_eq!(post.views.value(), u128::from(self.added & !self.reset));
        let latest: BTreeMap<_, _> = self.writes.values().cloned().collect();
        for (reader, page) in latest {
            assert_eq!(post.bookmarks.get(&reader), page.as_ref());
        }
    }
}

fn edit(post: &mut Doc<Post>, me: &mut Replica, time: u32, choice: usize) -> (Delta<Post>, Operations) {
    let mut done = Operations::default();
    let reader = (choice % 2).to_string();
    // Timestamps far ahead of the system clock follow the order of the edits.
    me.observe(Stamp::from_millis((1 << 45) + u64::from(time)));
    let change = post.update(me, |post| {
        if choice < 2 {
            done.added = 1 << time;
            post.views.add(done.added);
            post.bookmarks.insert(reader.clone(), time);
            done.writes.insert(time, (reader, Some(time)));
        } else {
            done.reset = post.views.value() as u64;
            post.views.reset();
            post.bookmarks.remove(&reader);
            done.writes.insert(time, (reader, None));
        }
    });
    (change, done)
}

/// Two processes have open requests. Some requests roll back, and some saves are retried much later.
#[test]
fn garbage_collection_changes_no_result_of_overlapping_requests() -> Result {
    let histories = if std::env::var_os("EXHAUSTIVE").is_some() { 2_000 } else { 100 };
    let mut expired = 0;
    for seed in 0..histories {
        let mut db = database(1)?;
        let mut random = rng(seed);
        let mut processes = [Writers::default(), Writers::default()];
        let mut oracle = Operations::default();
        let mut open = Vec::new();
        let mut saved = Vec::new();
        for time in 0..64 {
            let (mut post, epoch) = load(&db, 0)?;
            oracle.check(&post);
            match random(20) {
                0..3 => collect_garbage(&mut db, 0)?,
                3 => processes[random(2)] = Writers::default(),
                4 => _ = open.pop(),
                5..15 if open.len() > 2 => {
                    let (loaded, (change, done)): (_, (Delta<Post>, Operations)) =
                        open.swap_remove(random(open.len()));
                    if save(&mut db, 0, loaded, change.clone()).is_err() {
                        assert!(epoch >= loaded + 2, "a copy outlives one collection");
                        expired += 1;
                        continue;
                    }
                    oracle.added |= done.added;
                    oracle.reset |= done.reset;
                    oracle.writes.extend(done.writes);
                    saved.push((loaded, change));
                }
                _ => open.push((epoch, edit(&mut post, processes[random(2)].of(0), time, random(4)))),
            }
        }
        for (loaded, change) in saved {
            save(&mut db, 0, loaded, change)?;
        }
        oracle.check(&load(&db, 0)?.0);
    }
    assert!(expired > 0);
    Ok(())
}
