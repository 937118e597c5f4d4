//! Backup, restore and compaction.

use std::fs;

use crate::{Dir, Host, expect, until};

#[test]
fn a_backup_of_a_wrong_folder_fails_and_makes_no_file() {
    let dir = Dir::new();
    expect(&["backup", "--data", &dir.join(""), &dir.join("copy")], 1, "there is no");
    expect(&["compact", "--data", &dir.join("")], 1, "there is no");
    assert_eq!(fs::read_dir(&dir.0).unwrap().count(), 0);
}

#[test]
fn backups_show_their_progress_change_no_store_and_are_restored() {
    let dir = Dir::new();
    let [data, live, closed, cut] = ["data", "live", "closed", "cut"].map(|name| dir.join(name));
    let host = Host::start(data.as_ref(), &[]);
    host.change("PUT /documents/a", "1");
    let text = expect(&["backup", "--url", &host.url(), &live], 0, "(100 %)");
    assert!(text.contains("1 document,"), "{text}");
    expect(&["backup", "--url", &host.url(), &live], 1, "overwrites no file");
    expect(&["compact", "--data", &data], 1, "the host runs");
    host.change("PUT /documents/a", "2");
    drop(host);

    let store = || fs::read(dir.join("data/documents.redb")).unwrap();
    let before = store();
    expect(&["backup", "--data", &data, &closed], 0, "(100 %)");
    expect(&["doctor", "--data", &data, "--http", "127.0.0.1:0"], 0, "1 document,");
    expect(&["restore", "--data", &data, &live], 1, "exists");
    assert!(store() == before, "a command has changed the store");
    expect(&["compact", "--data", &data], 0, "before");
    assert_eq!(Host::start(data.as_ref(), &[]).get("/documents/a"), 2);

    let bytes = fs::read(&live).unwrap();
    fs::write(&cut, &bytes[..bytes.len() - 1]).unwrap();
    for (backup, value) in [(&live, 1), (&closed, 2)] {
        let restored = format!("{backup}-restored");
        expect(&["restore", "--data", &restored, &cut], 1, "");
        expect(&["restore", "--data", &restored, backup], 0, "(100 %)");
        assert_eq!(Host::start(restored.as_ref(), &[]).get("/documents/a"), value);
    }
}

#[test]
fn frequent_commits_outlive_a_kill_and_their_journal_ends_with_them() {
    let dir = Dir::new();
    let [data, backup, restored] = ["data", "backup", "restored"].map(|name| dir.join(name));
    let (journal, mut count) = (dir.0.join("data/documents.redb.journal"), 0);
    let mut add_until_logged = |host: &Host| {
        until("an entry of the journal", || {
            for _ in 0..10 {
                host.change("POST /documents/a", r#"[{"op": "add", "at": "/n", "amount": 1}]"#);
                count += 1;
            }
            journal.metadata().is_ok_and(|file| file.len() > 8)
        });
        count
    };
    let options = ["--max-rate", "100000"];
    let first = add_until_logged(&Host::start(data.as_ref(), &options));
    expect(&["backup", "--data", &data, &backup], 0, "1 document,");
    expect(&["restore", "--data", &restored, &backup], 0, "1 document,");
    assert_eq!(Host::start(restored.as_ref(), &[]).get("/documents/a?at=/n"), first);
    let host = Host::start(data.as_ref(), &options);
    assert_eq!(host.get("/documents/a?at=/n"), first);
    let second = add_until_logged(&host);
    until("the end of the journal", || !journal.exists());
    drop(host);
    assert_eq!(Host::start(data.as_ref(), &[]).get("/documents/a?at=/n"), second);
}
