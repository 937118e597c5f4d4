//! The query database: the SQLite file in which a host keeps a copy of its documents.

use std::fs;

use serde_json::{Value, json};

use super::{HIGH_LIMITS, bearer, names, put};
use crate::{Dir, Host, run, sign_in, token, until};

/// Returns the bytes of the query database and its write-ahead log, as text.
pub(crate) fn database_contents(data: &std::path::Path) -> String {
    let files =
        ["queries.sqlite-wal", "queries.sqlite"].map(|file| fs::read(data.join(file)).unwrap_or_default());
    String::from_utf8_lossy(&files.concat()).into_owned()
}

/// Returns the names of the indexes.
fn indexes(dir: &Dir) -> Vec<String> {
    let flags = rusqlite::OpenFlags::SQLITE_OPEN_READ_ONLY;
    let file = rusqlite::Connection::open_with_flags(dir.join("queries.sqlite"), flags).unwrap();
    let mut select = file.prepare("SELECT name FROM sqlite_schema WHERE sql LIKE 'CREATE INDEX%'").unwrap();
    select.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect()
}

#[test]
fn deleted_and_replaced_values_are_erased_from_rows_indexes_and_the_wal() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &HIGH_LIMITS);
    let is_secret = |number: &usize| number % 7 < 5;
    let post = |number: usize| {
        let word = if is_secret(&number) { "secret" } else { "public" };
        json!({ "word": format!("{:04}{word}", number * 389 % 1100), "text": word.repeat(number % 40) })
    };
    host.batch("", (0..1100).map(|number| put(&number.to_string(), &post(number))));
    host.query(&json!({ "sort": ["word"] }));
    assert!(indexes(&dir).len() == 1 && database_contents(&dir.0).contains("secret"));
    let numbers = (0..1100).map(|number| number * 617 % 1100).filter(is_secret);
    host.batch(
        "",
        numbers.map(|number| match number % 3 {
            0 => put(&number.to_string(), &json!({ "word": number })),
            _ => json!({ "method": "DELETE", "name": number.to_string() }),
        }),
    );
    until("the erasure", || !database_contents(&dir.0).contains("secret"));
    assert!(database_contents(&dir.0).contains("public"));

    host.change("PUT /documents/last", r#""secret""#);
    host.query(&json!({}));
    assert!(host.stop());
    let host = Host::start(&dir.0, &HIGH_LIMITS);
    assert!(database_contents(&dir.0).contains("secret"));
    host.change("DELETE /documents/last", "");
    assert!(host.stop());
    assert!(!database_contents(&dir.0).contains("secret"), "a start without a query continues the copy");
}

#[test]
fn a_corrupt_missing_or_foreign_database_is_rebuilt() {
    let (dir, other) = (Dir::new(), Dir::new());
    let start = |dir: &Dir, value: &str| {
        let host = Host::start(&dir.0, &[]);
        host.change(&format!("PUT /documents/{value}"), &json!(format!("{value} value")).to_string());
        let expected = json!([{ "name": value, "value": format!("{value} value") }]);
        assert_eq!(host.query(&json!({}))["docs"], expected);
        host
    };
    assert!(start(&other, "foreign").stop() && start(&dir, "own").stop());
    let file = dir.join("queries.sqlite");
    let good = fs::read(&file).unwrap();
    let changed = |at: usize, bytes: &[u8]| [&good[..at], bytes, &good[at + bytes.len()..]].concat();
    let value = good.windows(9).position(|bytes| bytes == b"own value").unwrap();
    let foreign = fs::read(other.join("queries.sqlite")).unwrap();
    let format = changed(63, &[99]);
    for bad in [changed(value, b"OWN"), changed(8192, &[7; 8192]), format, foreign, vec![], b"text".to_vec()]
    {
        fs::write(&file, bad).unwrap();
        let host = start(&dir, "own");
        assert!(host.log().contains("making a new copy for queries"));
        assert!(host.stop());
    }
    let host = start(&dir, "own");
    assert!(!host.log().contains("making a new copy"));
    fs::remove_file(&file).unwrap();
    assert_eq!(names(&host.query(&json!({}))), ["own"]);
    #[cfg(unix)]
    for file in [file.clone(), format!("{file}-wal")] {
        assert_eq!(std::os::unix::fs::MetadataExt::mode(&fs::metadata(file).unwrap()) & 0o777, 0o600);
    }
}

#[test]
fn documents_work_while_the_query_database_is_unwritable() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    fs::create_dir(dir.join("queries.sqlite-wal")).unwrap();
    host.check("", "POST /query", "{}", (503, "cannot update its query database"));
    host.change("PUT /documents/a", "1");
    fs::remove_dir(dir.join("queries.sqlite-wal")).unwrap();
    assert_eq!(names(&host.query(&json!({}))), ["a"]);
}

#[test]
fn a_host_keeps_32_indexes_and_limited_users_create_at_most_eight() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let admin = bearer(&token(&tokens, "root", &["*=write", "admin"]));
    let host = sign_in::start(&dir, &[&HIGH_LIMITS[..], &["--tokens", &tokens]].concat());
    let ann = bearer(&sign_in::signed(&json!({})));
    let query_field = |user: &str, field: usize| -> Value {
        host.query_with(user, &json!({ "selector": { field.to_string(): 1 } }))
    };
    host.batch(&admin, (0..1000).map(|number| put(&number.to_string(), &json!(1))));
    query_field(&admin, 0);
    assert_eq!(indexes(&dir).len(), 0);
    host.batch(&admin, [put("one more", &json!(1))]);
    query_field(&admin, 0);
    let used = indexes(&dir).remove(0);
    (1..10).for_each(|field| _ = query_field(&ann, field));
    let first = indexes(&dir);
    assert_eq!(first.len(), 9);
    query_field(&admin, 0);
    (10..35).for_each(|field| _ = query_field(&admin, field));
    let last = indexes(&dir);
    assert!(last.len() == 32 && first.iter().all(|name| last.contains(name)), "an index in use stays");

    assert!(host.stop());
    let host = sign_in::start(&dir, &[&HIGH_LIMITS[..], &["--tokens", &tokens]].concat());
    for field in ["0", "40", "41"] {
        host.query_with(&admin, &json!({ "selector": { field: 1 } }));
    }
    let after = indexes(&dir);
    assert!(after.len() == 32 && after.contains(&used));
    assert_eq!(last.iter().filter(|name| !after.contains(name)).count(), 2, "an unused index makes room");
}

#[test]
fn a_large_changing_document_is_omitted_from_the_database_until_a_query_needs_it() {
    let dir = Dir::new();
    let mut host = Host::start(&dir.0, &HIGH_LIMITS);
    let large = json!({ "filler": "filler".repeat(5000), "count": 0 });
    host.batch("", ["large/a", "large/b", "large/deleted"].map(|name| put(name, &large)));
    let other = json!({ "prefix": "users/" });
    for restarts in [false, true] {
        for count in ["1", "2", if restarts { "4" } else { "3" }] {
            host.query(&other);
            for name in ["a", "b", "deleted"] {
                host.change(&format!("PUT /documents/large/{name}?at=/count"), count);
            }
        }
        until("the erasure", || !database_contents(&dir.0).contains("filler"));
        host.change("DELETE /documents/large/deleted", "");
        if restarts {
            assert!(host.stop());
            host = Host::start(&dir.0, &HIGH_LIMITS);
        }
        let response = host.query(&json!({ "prefix": "large/", "sum": ["count"] }));
        assert_eq!(names(&response), ["large/a", "large/b"]);
        assert_eq!(response["sum"]["count"], if restarts { 8 } else { 6 });
    }
}

#[test]
fn a_query_finds_a_large_document_during_concurrent_writes_and_queries() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &HIGH_LIMITS);
    host.batch("", [put("large", &json!({ "filler": "filler".repeat(5000) }))]);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for count in 0..60 {
                host.change("PUT /documents/large?at=/count", &count.to_string());
                host.query(&json!({ "prefix": "users/" }));
            }
        });
        while !writer.is_finished() {
            assert_eq!(names(&host.query(&json!({ "fields": ["count"] }))), ["large"]);
            std::thread::sleep(std::time::Duration::from_millis(30));
        }
    });
    assert_eq!(host.query(&json!({ "sum": ["count"] }))["sum"]["count"], 59);
}

#[test]
fn compact_reclaims_the_space_of_the_query_database() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    host.change("PUT /documents/a", "1");
    host.query(&json!({}));
    assert!(host.stop());
    assert!(run(&["compact", "--data", &dir.join("")]).status.success());
    assert_eq!(database_contents(&dir.0), "");
    assert_eq!(names(&Host::start(&dir.0, &[]).query(&json!({}))), ["a"]);
}
